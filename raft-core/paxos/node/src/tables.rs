//! The tables of a node's redb database.
//!
//! | table | key | value |
//! |---|---|---|
//! | `records` | 0 and the key, 1 for the floor, 2 for the members | the time of the write (8 bytes), the record |
//! | `about` | `format`, `node`, `life`, `disk`, `commits`, and `new` until peers admit the disk; `backs` and `backs_disk` for the backed initial member; `sum` and `checked` | a number each |
//! | `disks` | a voter | the epoch in which it joined, its disk, its incarnation |
//!
//! Versions without admission write only `records` and the first three numbers. They ignore the
//! rest, so they open this format, too. `format` is 1 until the members have the id of a cluster,
//! and 2 from then on.
//!
//! `sum` is the sum of the [`checksum`]s of all records. `checked` is the last incarnation that
//! has kept `sum` current and the file `commits` valid. 0.1.0 does neither, but raises `life`.

use redb::TableDefinition;

pub(crate) const NEWEST_FORMAT: u64 = 2;

pub(crate) const RECORDS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("records");
pub(crate) const ABOUT: TableDefinition<'_, &str, u64> = TableDefinition::new("about");
pub(crate) const DISKS: TableDefinition<'_, u64, (u64, u64, u64)> = TableDefinition::new("disks");

/// redb verifies its checksums only at a start. If a page is damaged later, a write to a
/// neighbouring record copies the damage, and gives it a valid checksum. `sum` reveals that.
pub(crate) fn checksum(key: &[u8], value: &[u8]) -> u64 {
    u64::from(crc32fast::hash(key)) << 32 | u64::from(crc32fast::hash(value))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_checksum_of_a_record_never_changes() {
        assert_eq!(super::checksum(b"a", b"123456789"), 0xe8b7_be43_cbf4_3926);
    }
}
