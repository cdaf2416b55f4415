//! Tests against a private MariaDB server.

mod cells;
mod connections;
mod fence;
mod once;
mod refusals;
mod server;
mod transactions;
