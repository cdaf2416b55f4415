// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]

mod cells;
mod fence;
mod notice;

pub use cells::SqliteCells;
pub use fence::{FenceError, FencedTransaction, SqliteFence};

/// Creates the tables `quorate_cell` and `quorate_fence` unless they exist, for your own
/// migrations.
pub const CREATE_TABLES: &str = "\
create table if not exists quorate_cell (
    cell_key blob primary key,
    write_id blob not null,
    value blob not null,
    keep_until integer
) strict;
create index if not exists quorate_cell_keep_until on quorate_cell (keep_until) where keep_until is not null;
create table if not exists quorate_fence (
    resource text primary key,
    newest integer not null,
    grant_id blob not null
) strict;";
