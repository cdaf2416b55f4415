//! `quorate serve` with real sockets and disks.

pub(crate) mod access;
mod admin;
mod api_page;
mod backup;
mod cells;
mod cluster;
mod commands;
mod connections;
mod digests;
mod errors;
mod formats;
mod idempotency;
mod join;
mod kv;
mod leases;
mod levels;
mod limits;
mod list;
mod members;
mod metrics;
mod process;
pub(crate) mod processes;
pub(crate) mod support;
mod tls;
mod unit;
mod upgrade;
mod watch;
