//! The tables of a node's redb database.
//!
//! | table | key | value |
//! |---|---|---|
//! | `records` | 0 and the key, 1 for the floor, 2 for the members | the time of the write (8 bytes), the record |
//! | `about` | `format`, `node`, `life`, `disk`, `commits`, and `new` until peers admit the disk; `backs` and `backs_disk` for the backed founder | a number each |
//! | `disks` | a voter | the epoch in which it joined, its disk, its incarnation |
//!
//! Versions without admission write only `records` and the first three numbers. They ignore the
//! rest, so they open this format, too. `format` is 1 until the members have the id of a cluster,
//! and 2 from then on.

use redb::TableDefinition;

pub(crate) const NEWEST_FORMAT: u64 = 2;

pub(crate) const RECORDS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("records");
pub(crate) const ABOUT: TableDefinition<'_, &str, u64> = TableDefinition::new("about");
pub(crate) const DISKS: TableDefinition<'_, u64, (u64, u64, u64)> = TableDefinition::new("disks");
