//! A replicated key-value and lock service, built from the crates of Quorate, and the `quorate`
//! command that runs and tests it.
//!
//! A request that gets no answer may not have arrived, may have run, or may run later. So a client
//! cannot tell whether a retry is safe, or whether it still holds its lock. This service shows how
//! to solve that: writes with idempotency keys run once, writes with fencing tokens fail after
//! another client got the lock, and each read says how stale it may be.
//!
//! ```toml
//! [dependencies] # Rust 1.88 or newer
//! quorate = { git = "file:///path/to/quorate" }
//! tempfile = "3"
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! This program runs a cluster of one node. A program that only sends requests needs just the
//! crate `quorate-client`.
//!
//! ```rust
//! use quorate::client::{Client, Level, Route, WriteOptions};
//! use quorate::serve::{ServeOptions, Server};
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let data = tempfile::tempdir()?;
//!     let server = Server::start(ServeOptions::new(1, data.path())).await?;
//!     server.node().leader().await?;
//!
//!     let mut client = Client::new([server.http_address().to_string()], Duration::from_secs(5));
//!     let write = WriteOptions::default().idempotency_key("order-17"); // safe to retry
//!     assert!(client.put("colour", "blue", &write).await.ok().is_some());
//!     let read = client.get("colour", Level::Linearizable, Route::Leader).await;
//!     assert_eq!(read.ok().and_then(|read| read.found).unwrap().value, "blue");
//!     server.shutdown().await?;
//!     Ok(())
//! }
//! ```
//!
//! | to | use |
//! |---|---|
//! | run a node | `quorate serve`, or [`Server`](serve::Server) in your own program |
//! | add, replace and remove nodes | `quorate serve --join` and `quorate members`, see [`members`] |
//! | save the data of a running cluster, and begin a new one with it | `quorate backup` and `quorate restore`, see [`backup`] |
//! | send requests from a terminal or a script | `quorate kv`, `quorate lease` and `quorate status`, see [`commands`] |
//! | send requests from Rust | [`Client`](client::Client) |
//! | send requests from other languages | the HTTP [`api`] |
//! | attack a cluster, and check what its clients saw | `quorate demo`, see [`demo`] |
//! | check a recorded history of any store, or the isolation of its transactions | `quorate check`, see [`check`] |
//! | run simulated clusters with random faults | `quorate sim`, see [`sim`] |
//! | simulate this service with its files, and cut the power inside any file operation | `quorate sim --real`, see [`sim`] |
//! | repeat the last steps of a node that failed | `quorate replay`, see [`replay`] |
//! | replicate a state machine of your own | the crate `quorate-raft` |
//!
//! `transport/cluster/README.md` introduces the command, and lists its exit codes.
//!
//! # Limits
//!
//! - The state is kept in memory. [`service`] lists its limits.
//! - HTTPS and two bearer tokens, one for data and one for administration, are optional. There are
//!   no users and no roles.
//! - It runs on Unix systems only, and its build needs a C compiler.
// why: this package is a driver. It opens sockets and files, reads the clock and starts processes.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod cli;
pub mod commands;
pub mod serve;
pub mod service;

mod interrupts;
mod numbers;
mod sync;
mod terminal;
mod tools;

#[doc(inline)]
pub use quorate_client::{self as client, api};
pub use tools::{check, demo, replay, sim};

/// `quorate backup` and `quorate restore`: saves the keys and counters of a running cluster, and
/// begins a new cluster with them.
pub mod backup {
    pub use crate::commands::backup::{restore, save};
}

/// `quorate members`: lists and changes the members of a running cluster.
pub mod members {
    pub use crate::commands::members::run;
}
