//! Cells on private Redis servers.

mod cells;
mod checks;
mod connection;
mod failover;
mod processes;
mod support;
