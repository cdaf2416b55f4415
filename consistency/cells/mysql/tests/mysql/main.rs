//! Tests against a private MariaDB server.

mod cells;
mod connections;
mod durability;
mod fence;
mod formats;
mod frozen;
mod galera;
mod logs;
mod refusals;
mod server;
#[path = "../../../sqlite/tests/sqlite/shared.rs"]
mod shared;
mod transactions;

// For the shared tests.
use self::server::{Database, execute};
use quorate_cells_mysql::FenceError;

async fn database() -> Option<Database> {
    Database::new().await
}
