//! The recipes as real processes, on private PostgreSQL servers.
#![allow(clippy::disallowed_types, reason = "starts processes")]

mod cron;
mod forms;
mod jobs;
mod once;
mod payments;
#[path = "../../../consistency/recipes/tests/wait.rs"]
mod wait;
mod webhook;
