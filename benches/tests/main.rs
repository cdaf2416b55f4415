//! Checks of the whole workspace.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "reads files and runs cargo"
)]

mod allocations;
mod architecture;
mod arrows;
mod comments;
mod packages;
mod readme;
