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
/// migrations.
///
/// Each of the two statements commits an open transaction.
pub const CREATE_TABLES: &str = "\
create table if not exists quorate_cell (
    cell_key varbinary(1024) primary key,
    write_id binary(16) not null,
    value longblob not null,
    keep_until bigint,
    index (keep_until)
) engine = InnoDB row_format = dynamic;
create table if not exists quorate_fence (
    resource varbinary(1024) primary key,
    newest bigint not null,
    grant_id binary(16) not null
) engine = InnoDB row_format = dynamic;";
