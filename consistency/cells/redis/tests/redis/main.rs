//! Cells on private Redis servers.

mod cells;
mod checks;
mod cluster;
mod connection;
mod failover;
mod listing;
mod processes;
mod support;
