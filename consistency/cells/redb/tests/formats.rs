//! Files of each format keep opening. The names and bytes here never change: a later format gets a
//! test of its own.
#![allow(clippy::disallowed_methods, reason = "writes a file")]

use std::fs;
use std::path::Path;

use miniz_oxide::inflate::decompress_to_vec_zlib;
use quorate_cells::{CellStore, Version};
use quorate_cells_redb::RedbCells;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};

fn write_format_1(path: &Path) -> Result<(), redb::Error> {
    // The time until which the cell is kept, the write id 258, and the value.
    let cell = |until: [u8; 8]| [&until[..], &[0; 14], &[1, 2], b"ann"].concat();
    let forever = cell([0xff; 8]);
    let expired = cell([0, 0, 0, 0, 0, 0, 0, 0xff]);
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

/// The commit 30c7e66 has written the file. Its cell `expires` is kept until the year 2426.
#[tokio::test]
async fn a_file_of_the_release_keeps_everything() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cells");
    let file = decompress_to_vec_zlib(include_bytes!("format-1.redb.zlib"));
    fs::write(&path, file.unwrap()).unwrap();
    let large = "0123456789".repeat(500);
    let written = [
        (&b"\0\xff"[..], u128::MAX, ""),
        (b"expires", 4, "bob"),
        (b"forever", 1, "ann"),
        (b"large", 5, &large),
        (b"replaced", 3, "new"),
    ];
    let cells = RedbCells::open(&path).unwrap();
    for (key, version, value) in written {
        let found = cells.load(key).await.unwrap().entry.unwrap();
        assert_eq!(found.version, Version(version));
        assert_eq!(found.value, value);
    }
    drop(cells);

    let database = Database::open(&path).unwrap();
    let keys = |table| -> Vec<Vec<u8>> {
        let table = TableDefinition::<&[u8], &[u8]>::new(table);
        let table = database.begin_read().unwrap().open_table(table).unwrap();
        let rows = table.iter().unwrap();
        rows.map(|row| row.unwrap().0.value().to_vec()).collect()
    };
    assert_eq!(keys("cells"), written.map(|(key, ..)| key));
    assert!(matches!(&keys("expiry")[..], [key] if key.ends_with(b"expires")));
}

#[cfg(unix)]
#[test]
fn only_a_new_file_becomes_private() {
    use std::os::unix::fs::{PermissionsExt, symlink};

    let directory = tempfile::tempdir().unwrap();
    let [new, link, old] = ["new", "link", "old"].map(|name| directory.path().join(name));
    symlink("missing", &link).unwrap();
    write_format_1(&old).unwrap();
    fs::set_permissions(&old, PermissionsExt::from_mode(0o640)).unwrap();
    for (path, mode) in [(new, 0o600), (link, 0o600), (old, 0o640)] {
        RedbCells::open(&path).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, mode);
    }
}
