//! Tests on temporary files.

mod cells;
mod durability;
mod fence;
mod file;
mod formats;
mod shared;
mod transactions;

// For the shared tests.
use self::file::{Database, execute};
use quorate_cells_sqlite::FenceError;

async fn database() -> Option<Database> {
    Some(Database::new().await)
}
