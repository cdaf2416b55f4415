//! The release 0.1.0 (commit 616a96d9) wrote `format-0.1.0/cells.db`, which never changes. It
//! called `create_tables`, `swap` for each cell, and `raise_fence_for("job", 7, 258)`.
//!
//! The cell `expired` was kept for a millisecond, and `expires` is kept for centuries.
#![allow(clippy::disallowed_methods, reason = "writes a file")]

use std::fs;

use quorate_cells::{CellStore, Swap, Swapped, Version, WriteId};
use quorate_cells_sqlite::{FenceError, SqliteCells};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{SqlitePool, query_as};
use tempfile::TempDir;

use crate::shared::done;

async fn open(directory: &TempDir) -> (SqliteCells, SqlitePool) {
    let path = directory.path().join("cells.db");
    fs::write(&path, include_bytes!("../format-0.1.0/cells.db")).unwrap();
    let pool = SqlitePool::connect_lazy_with(SqliteConnectOptions::new().filename(path));
    let cells = SqliteCells::new(pool.clone());
    cells.create_tables().await.unwrap();
    (cells, pool)
}

#[tokio::test]
async fn a_file_of_0_1_0_keeps_its_cells() {
    let directory = TempDir::new().unwrap();
    let (cells, pool) = open(&directory).await;
    let ends = "select cell_key, keep_until from quorate_cell where keep_until > 0 order by 1";
    let ends: Vec<(Vec<u8>, i64)> = query_as(ends).fetch_all(&pool).await.unwrap();
    let expired = 1_798_453_319_542_000;
    let expires = 14_412_853_319_533_000;
    assert_eq!(
        ends,
        [("expired".into(), expired), ("expires".into(), expires)]
    );

    // The clock of this machine may be behind that of the writer.
    let now = cells.load(b"any").await.unwrap().time.unwrap();
    let has_expired = now.as_nanos() / 1_000 > expired as u64;
    assert_eq!(
        cells.delete_expired().await.unwrap(),
        u64::from(has_expired)
    );
    for (key, version, value) in [
        (&b"\0\xff"[..], u128::MAX, ""),
        (b"expires", 4, "bob"),
        (b"forever", 1, "ann"),
        (b"replaced", 3, "new"),
    ] {
        let found = cells.load(key).await.unwrap().entry.unwrap();
        assert_eq!(
            (found.version, found.value),
            (Version(version), value.into())
        );
    }

    let mut retry = Swap::new("replaced", Some(Version(2)), "new");
    assert!(matches!(cells.swap(&retry).await, Ok(Swapped::Conflict(_))));
    retry.write = WriteId(3);
    assert_eq!(done(cells.swap(&retry).await), Version(3));
    let next = Swap::new("replaced", Some(Version(3)), "newer");
    done(cells.swap(&next).await);
}

#[tokio::test]
async fn a_file_of_0_1_0_keeps_its_fence() {
    let directory = TempDir::new().unwrap();
    let (cells, _) = open(&directory).await;
    for (token, grant) in [(6, 258), (7, 259)] {
        let refused = cells.raise_fence_for("job", token, grant).await;
        assert!(matches!(refused, Err(FenceError::Stale { newest: 7, .. })));
    }
    let fence = cells.raise_fence_for("job", 7, 258).await.unwrap();
    fence.begin().await.unwrap().commit().await.unwrap();
    cells.raise_fence_for("job", 8, 1).await.unwrap();
    let refused = fence.begin().await;
    assert!(matches!(refused, Err(FenceError::Stale { newest: 8, .. })));
}
