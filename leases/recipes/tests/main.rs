//! The recipes as real processes, on private PostgreSQL servers.
#![allow(clippy::disallowed_types, reason = "starts processes")]

mod forms;
mod leader;
#[path = "../../../consistency/recipes/tests/wait.rs"]
mod wait;
