//! The recipes as real processes, on private PostgreSQL servers.
#![allow(clippy::disallowed_types, reason = "starts processes")]

mod forms;
mod leader;
mod short_locks;
#[path = "../../../consistency/recipes/tests/wait.rs"]
mod wait;
