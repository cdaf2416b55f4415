//! The log on real files, and the contract of a store.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the tests use files and start processes"
)]

mod contract;
mod drive;
mod files;
mod known_bugs;
#[cfg(unix)]
mod private;
mod renames;
