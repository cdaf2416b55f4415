// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//! [`quorate-cells-sql`]: quorate_cells_sql
//!
#![doc = include_str!("../README.md")]

mod cells;
mod connection;
mod fence;
mod refusal;

pub use cells::PgCells;
pub use fence::{FenceError, FencedTransaction, PgFence};
/// The SQL text of every statement.
pub use quorate_cells_sql as sql;
