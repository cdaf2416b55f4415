//! What the tests of this workspace share.
//!
//! | to | use |
//! |---|---|
//! | wait for a future or a condition, and fail with its name | [`soon`], [`until`], [`eventually`], [`block_until`], [`block_for`] |
//! | get a port that stays free between two starts of a server | [`free_address`], [`nowhere`] |
//! | run a program that ends with the test | [`Process`], [`this_test`] |
//! | run a test on a disk that is nearly full | [`run_with_small_files`] |
//! | run a test that listens beyond loopback | [`has_own_network`] |
//! | copy a data directory, or put the copy back | [`copy_directory`] |
//! | cut a node off from the others | [`Cable`] |
//! | cut a TCP connection at a certain request | [`Proxy`] |
//! | let the caller choose the seeds of a simulation | [`seeds`] |
//! | explore less in `cargo test` than in `cargo thorough` | [`bound`], [`scaled`], [`is_thorough`] |
//! | skip a test whose tools are missing, except in CI | [`not_tested`] |
//! | start a process like a pod of our manifests | [`variables_in`] |
//! | check every state of a small system | [`search`] |
//!
//! Random numbers come from `quorate_clocks::SplitMix64`, and database servers from
//! `quorate-test-servers`.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts programs, opens sockets and waits"
)]

mod bounds;
mod cable;
mod files;
mod manifests;
mod missing;
#[cfg(unix)]
mod modes;
mod network;
// With loom, tokio has no sockets.
#[cfg(not(loom))]
mod ports;
mod process;
mod proxy;
pub mod search;
mod wait;

pub use bounds::{bound, is_thorough, scaled, seeds};
pub use cable::{Cable, Switch};
pub use files::copy_directory;
pub use manifests::variables_in;
pub use missing::not_tested;
#[cfg(unix)]
pub use modes::{share, shared_in};
pub use network::has_own_network;
#[cfg(not(loom))]
pub use ports::{free_address, nowhere};
#[cfg(unix)]
pub use process::Signal;
pub use process::{Process, run_with_small_files, this_test};
pub use proxy::{Cut, Proxy};
pub use wait::{PATIENCE, block_for, block_until, eventually, soon, until};
