//! Files of each format keep opening. The names and bytes here never change: a later format gets a test of its own.

use std::path::Path;

use quorate_cells::{CellStore, Version};
use quorate_cells_redb::RedbCells;
use redb::{Database, TableDefinition};

fn write_format_1(path: &Path) -> Result<(), redb::Error> {
    // The time until which the cell is kept, the write id 258, and the value.
    let cell = |until: [u8; 8]| [&until[..], &[0; 14], &[1, 2], b"ann"].concat();
    let (forever, expired) = (cell([0xff; 8]), cell([0, 0, 0, 0, 0, 0, 0, 0xff]));
    let database = Database::create(path)?;
    let transaction = database.begin_write()?;
    for (table, key, value) in [
        ("about", &b"format"[..], &[1][..]),
        ("cells", b"kept", &forever),
        ("cells", b"expired", &expired),
        ("expiry", b"\0\0\0\0\0\0\0\xffexpired", &[]),
    ] {
        let table = TableDefinition::<&[u8], &[u8]>::new(table);
        transaction.open_table(table)?.insert(key, value)?;
    }
    Ok(transaction.commit()?)
}

#[tokio::test]
async fn a_file_of_format_1_keeps_its_cells() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cells");
    write_format_1(&path).unwrap();
    let cells = RedbCells::open(&path).unwrap();
    let kept = cells.load(b"kept").await.unwrap().entry;
    let kept = kept.expect("the cell is in the file");
    assert_eq!((kept.version, &kept.value[..]), (Version(258), &b"ann"[..]));
    assert!(cells.load(b"expired").await.unwrap().entry.is_none());
}
