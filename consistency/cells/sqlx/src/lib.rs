#![doc = include_str!("../README.md")]

mod call;
mod cells;
mod connection;
mod fence;
mod refusal;
mod schema;
pub mod sql;

pub use cells::PgCells;
pub use fence::{FenceError, FencedTransaction, PgFence};
