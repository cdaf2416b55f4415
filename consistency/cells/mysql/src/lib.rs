// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]

mod cells;
mod cluster;
mod connection;
mod fence;

pub use cells::MySqlCells;
pub use fence::{FenceError, FencedTransaction, MySqlFence};

/// Creates the tables `quorate_cell` and `quorate_fence` unless they exist, for your own
/// migrations. The file `schema.sql` of this package has the same text.
///
/// Each of the two statements commits an open transaction.
pub const CREATE_TABLES: &str = include_str!("../schema.sql").trim_ascii_end();
