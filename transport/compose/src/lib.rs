//! A replicated service made of the state machines, a log on disk and UDP, without a runtime.
//!
//! `docs/composing.md` leads through it. Copy [`service`]; [`story`] and `tests/` test it.
// why: this example is a driver, and nobody imports it.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, missing_docs)]

// A copy of this folder is the `src` of a program.
#[path = "service/main.rs"]
pub mod service;
pub mod story;
