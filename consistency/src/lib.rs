// These definitions precede those of the README, whose links lead to files.
//! [`quorate-session`]: quorate_session
//!
#![doc = include_str!("../README.md")]
//!
//! # Which type to use
//!
//! | To | Use |
//! |---|---|
//! | record what clients see | [`SharedRecorder`] for threads, [`Recorder`] without `std` |
//! | check a history for linearizability | [`check`], with a model of your data (below) |
//! | check a long history in steps, with progress | [`Checker`] |
//! | find out which isolation a database kept | [`isolation::diagnose`] |
//! | check transactions while clients run them, for days | [`isolation::Monitor`] |
//! | check all four session guarantees, or causal consistency | [`isolation::diagnose`], with [`Promise::CAUSAL`](isolation::Promise::CAUSAL) |
//! | check that no session goes back to an older revision of a key | [`check_sessions_per_key`] |
//! | find lost or duplicated increments | [`CounterAudit`] |
//! | verify a verdict independently of the search | [`verify`], [`verify_violation`] |
//! | draw a history with its violation | [`Picture`] |
//! | read histories of Jepsen, Knossos, Elle, Porcupine, AWDIT or Plume | [`formats`] |
//! | store histories as JSON lines | the module `json`, with the feature `json` |
//! | choose how fresh a read must be | [`Level`] |
//! | choose a consistency model for an operation, and what to give up in a partition | [`choose::Policy`] |
//! | let users read their own writes from any replica | [`session::Session`] and its token; [`session::VectorSession`] without a leader |
//!
//! | Your data | Model |
//! |---|---|
//! | one value: read, write, compare-and-set | [`Register`] |
//! | keys and values, with deletes, compare-and-set, revisions and counters | [`KeyValue`] |
//! | several values that a transaction reads and writes at once | [`MultiRegister`] |
//! | strings that are appended to | [`Strings`] |
//! | a number, a set | [`Counter`], [`Set`] |
//! | a queue, a stack, a priority queue | [`Queue`], [`Stack`], [`PriorityQueue`] |
//! | a lock, a lease with fencing tokens | [`Mutex`], [`FencedLease`] |
//! | something else | your own [`Model`], or a [`Nondeterministic`] one |
//!
//! # Features
//!
//! - `std` (default): [`formats`] and [`SharedRecorder`]. Without it, the crate is `no_std` with
//!   `alloc`.
//! - `json`: the JSON file format for histories.
//! - `serde`: `Serialize` and `Deserialize` for levels, models, tokens and histories.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]
#![allow(clippy::needless_doctest_main)] // Readers paste the program of the README.

#[cfg(any(feature = "std", test))]
extern crate std;

extern crate alloc;

mod abridge;
pub mod audit;
#[cfg(feature = "std")]
pub mod formats;
pub mod history;
pub mod isolation;
#[cfg(feature = "json")]
#[doc = include_str!("json/grammar.md")]
pub mod json;
pub mod linearizability;
pub mod model;
pub mod picture;
#[cfg(feature = "std")]
mod sync;
mod verdict;

#[doc(hidden)]
pub use abridge::abridge;
#[cfg(feature = "std")]
#[doc(inline)]
pub use history::SharedRecorder;
#[doc(inline)]
pub use history::{History, Operation, Outcome};
#[doc(inline)]
pub use linearizability::{Budget, check};
#[doc(inline)]
pub use model::{KeyValue, Model, Register, RegisterInput, RegisterOutput};
#[doc(inline)]
pub use picture::Picture;
#[doc(no_inline)]
pub use quorate_session::{Guarantee, Level, LevelParseError, choose, session};
pub use verdict::{Inconclusive, Verdict};

#[doc(no_inline)]
pub use audit::*;
#[doc(no_inline)]
pub use bytes::Bytes;
#[cfg(feature = "std")]
#[doc(no_inline)]
pub use formats::ReadLimits;
#[doc(no_inline)]
pub use history::*;
#[cfg(feature = "json")]
#[doc(no_inline)]
pub use json::*;
#[doc(no_inline)]
pub use linearizability::*;
#[doc(no_inline)]
pub use model::*;
#[doc(no_inline)]
pub use picture::*;
