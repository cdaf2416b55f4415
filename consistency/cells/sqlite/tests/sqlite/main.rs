//! Tests on temporary files.

mod cells;
mod fence;
mod file;
mod formats;
mod once;
mod transactions;
