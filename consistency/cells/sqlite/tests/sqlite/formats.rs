//! The release 0.1.0 (commit 616a96d9) wrote `format-0.1.0/cells.db`, which never changes. It
//! called `create_tables`, `swap` for each cell, and `raise_fence_for("job", 7, 258)`.
//!
//! The cell `expired` was kept for a millisecond, and `expires` is kept for centuries.
//!
//! The release 0.1.2 (commit cb5bbe81) wrote the table in `format-0.1.2/cells.db`, which never
//! changes. It raised `order/1` to 7, `order/2` to 9 and `job` to 3, each with the grant 258. Then
//! it called `delete_fences` for `order/`.
#![allow(clippy::disallowed_methods, reason = "writes a file")]

use std::fs;

use quorate_cells::{CellStore, Swap, Swapped, Version, WriteId};
use quorate_cells_sqlite::{FenceError, SqliteCells};
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{SqlitePool, query_as};
use tempfile::TempDir;

use crate::shared::done;

async fn open(directory: &TempDir) -> (SqliteCells, SqlitePool) {
    open_file(directory, include_bytes!("../format-0.1.0/cells.db")).await
}

async fn open_file(directory: &TempDir, file: &[u8]) -> (SqliteCells, SqlitePool) {
    let path = directory.path().join("cells.db");
    fs::write(&path, file).unwrap();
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

#[tokio::test]
async fn a_table_of_0_1_2_keeps_the_floor_of_its_deleted_fences() {
    let directory = TempDir::new().unwrap();
    let (cells, _) = open_file(&directory, include_bytes!("../format-0.1.2/cells.db")).await;
    for (name, token) in [("order/1", 7), ("order/2", 9), ("order/3", 9), ("job", 2)] {
        let refused = cells.raise_fence_for(name, token, 258).await;
        assert!(matches!(refused, Err(FenceError::Stale { .. })), "{name}");
    }
    for (name, token) in [("order/4", 10), ("other", 1), ("job", 3)] {
        let fence = cells.raise_fence_for(name, token, 258).await.unwrap();
        fence.begin().await.unwrap().commit().await.unwrap();
    }
}
