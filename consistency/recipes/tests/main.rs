//! The recipes as real processes, on private PostgreSQL servers.
#![allow(clippy::disallowed_types, reason = "starts processes")]

mod clients;
mod isolation;
mod read_your_writes;
mod wait;
