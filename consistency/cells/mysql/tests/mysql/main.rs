//! Tests against a private MariaDB server.

mod cells;
mod connections;
mod fence;
mod galera;
mod once;
mod refusals;
mod server;
mod transactions;
