use std::sync::Arc;
use std::time::Duration;

use quorate_cells::{CellError, CellStore, ListCells, Swap, SwapIn, Swapped, contract};
use quorate_cells_mysql::MySqlCells;
use quorate_test_kit::soon;
use quorate_test_servers::MariaDb;

use crate::server::{Database, execute, number};
use crate::shared::{done, refused};

#[tokio::test(flavor = "multi_thread")]
async fn cells_keep_the_contract() {
    let Some(Database { cells, .. }) = Database::new().await else {
        return;
    };
    let clean_up = async || {
        cells.delete_expired().await.unwrap();
    };
    let store = Arc::new(cells.clone());
    contract::check(store.clone(), MySqlCells::MAX_VALUE_BYTES, clean_up)
        .await
        .unwrap();
    contract::check_listing(store).await.unwrap();
}

#[tokio::test]
async fn settings_of_a_connection_change_no_key_value_or_time() {
    let Some(db) = Database::new().await else {
        return;
    };
    let settings = "set sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES', time_zone = '+09:00', \
        names latin1, completion_type = 'CHAIN'";
    let lax = MySqlCells::new(db.single(db.port, settings));
    let longest = "k".repeat(1_024);
    for key in ["a", "A", "a ", "'\\é", &longest] {
        let swap = Swap::new(key.to_owned(), None, key.repeat(100));
        let before = db.cells.load(b"").await.unwrap().time;
        done(lax.swap(&swap).await);
        let seen = lax.load(&swap.key).await.unwrap();
        assert_eq!(seen.entry.unwrap().value, swap.value);
        let after = db.cells.load(b"").await.unwrap().time;
        assert!((before..=after).contains(&seen.time));
    }
    // Without a strict mode, the server would cut the key.
    let answer = lax.swap(&Swap::new(longest + "k", None, "")).await;
    assert!(matches!(answer, Err(CellError::KeyTooLong { .. })));
}

#[tokio::test]
async fn the_time_of_a_write_is_read_after_it_has_waited() {
    let Some(db) = Database::new().await else {
        return;
    };
    let swap = Swap::new("key", None, "");
    let mut tx = db.pool.begin().await.unwrap();
    done(
        db.cells
            .swap_in(&mut *tx, &Swap::new("key", None, ""))
            .await,
    );
    let (answer, freed) = tokio::join!(db.cells.swap(&swap), async {
        db.blocked(1).await;
        let time = db.cells.load(b"").await.unwrap().time;
        tx.rollback().await.unwrap();
        time
    });
    assert!(matches!(answer, Ok(Swapped::Done { time, .. }) if time >= freed));
}

#[tokio::test]
async fn expired_cells_are_deleted_in_batches_beside_an_open_transaction() {
    let Some(db) = Database::new().await else {
        return;
    };
    // The first write sweeps, and the second one does not.
    let first = done(db.cells.swap(&Swap::new("5x", None, "")).await);
    let rows: Vec<_> = (0..1_200)
        .map(|key| format!("('{key}', 'id', '', 1)"))
        .collect();
    execute(
        &db.pool,
        &format!("insert into quorate_cell values {}", rows.join(",")),
    )
    .await;
    let mut tx = db.pool.begin().await.unwrap();
    let open = Swap::new("5x", Some(first), "").keep_for(Duration::MAX);
    done(db.cells.swap_in(&mut *tx, &open).await);
    db.cells.create_tables().await.unwrap();
    assert_eq!(db.cells.delete_expired().await.unwrap(), 1_200);
    tx.commit().await.unwrap();
    assert_eq!(
        number(&db.pool, "select count(*) from quorate_cell").await,
        1
    );
}

#[tokio::test]
async fn the_sweep_of_a_write_waits_for_no_locked_cell() {
    let Some(db) = Database::new().await else {
        return;
    };
    let fill = "insert into quorate_cell values ('a', '', '', 1), ('b', '', '', 1), \
        ('c', '', '', 1)";
    execute(&db.pool, fill).await;
    let mut frozen = db.begin().await;
    let lock = "select * from quorate_cell where cell_key = 'b' for update";
    execute(&mut *frozen, lock).await;
    let settings = "set innodb_lock_wait_timeout = 9999, sql_safe_updates = 1, \
        sql_select_limit = 0";
    let cells = MySqlCells::new(db.single(db.port, settings));
    done(soon("a write", cells.swap(&Swap::new("key", None, ""))).await);
    let left = "select group_concat(cell_key order by cell_key) = 'b,key' from quorate_cell";
    assert_eq!(number(&db.pool, left).await, 1);
}

/// The transaction locks its cells in the opposite order of a sweep.
#[tokio::test(flavor = "multi_thread")]
async fn sweeps_do_not_deadlock_with_a_transaction_that_rewrites_expired_cells() {
    let Some(db) = Database::new().await else {
        return;
    };
    let rows: Vec<_> = (10..60)
        .map(|key| format!("('{key}', '', '', 1)"))
        .collect();
    let fill = format!("insert into quorate_cell values {}", rows.join(","));
    let rewrite =
        |key| format!("update quorate_cell set keep_until = null where cell_key = '{key}';");
    let rewrite: String = (10..60).rev().map(rewrite).collect();
    for _ in 0..20 {
        execute(&db.pool, &format!("delete from quorate_cell; {fill}")).await;
        let mut tx = db.begin().await;
        let (one, other, ()) = tokio::join!(
            db.cells.delete_expired(),
            db.cells.delete_expired(),
            async {
                execute(&mut *tx, &rewrite).await;
                tx.commit().await.unwrap();
            }
        );
        let kept = "select count(*) from quorate_cell where keep_until is null";
        let kept = number(&db.pool, kept).await.unsigned_abs();
        assert_eq!(one.unwrap() + other.unwrap() + kept, 50);
    }
}

#[tokio::test]
async fn an_expired_cell_that_is_rewritten_during_its_deletion_survives() {
    let Some(db) = Database::new().await else {
        return;
    };
    let old = done(db.cells.swap(&Swap::new("key", None, "")).await);
    execute(&db.pool, "update quorate_cell set keep_until = 1").await;
    let mut tx = db.pool.begin().await.unwrap();
    let new = done(
        db.cells
            .swap_in(&mut *tx, &Swap::new("key", Some(old), ""))
            .await,
    );
    let (deleted, committed) = tokio::join!(db.cells.delete_expired(), tx.commit());
    committed.unwrap();
    assert_eq!(deleted.unwrap(), 0);
    assert_eq!(db.version("key").await, Some(new));
}

/// Both settings are global, so they need a server of their own.
#[tokio::test]
async fn a_read_only_server_and_values_above_the_packet_size_are_refused() {
    let Some(server) = MariaDb::start() else {
        return;
    };
    let db = Database::on(&server).await;
    let fence = db.cells.raise_fence_for("report", 1, 1).await.unwrap();
    let swap = Swap::new("key", None, "");

    // The server would let `root` write.
    execute(&db.pool, "set global read_only = 1").await;
    refused(db.cells.load(b"key").await, "read-only");
    refused(db.cells.swap(&swap).await, "read-only");
    refused(db.cells.list(b"", None).await, "read-only");
    let mut tx = db.pool.begin().await.unwrap();
    refused(db.cells.swap_in(&mut *tx, &swap).await, "read-only");
    tx.commit().await.unwrap();
    assert!(db.cells.raise_fence_for("report", 2, 2).await.is_err());
    assert!(fence.begin().await.is_err());
    execute(&db.pool, "set global read_only = 0").await;
    assert_eq!(db.version("key").await, None);

    execute(&db.pool, "set global max_allowed_packet = 65536").await;
    let pool = db.single(db.port, "do 0");
    let cells = MySqlCells::new(pool.clone());
    let large = Swap::new("key", None, vec![7; 65_536]);
    let Err(CellError::TooLarge { most, .. }) = cells.swap(&large).await else {
        panic!("the value does not fit into a packet");
    };
    let largest = Swap::new(vec![7; 1_024], None, vec![7; most]).keep_for(Duration::MAX);
    done(cells.swap(&largest).await);
    let mut tx = pool.begin().await.unwrap();
    let answer = cells.swap_in(&mut *tx, &large).await;
    assert!(matches!(answer, Err(CellError::TooLarge { .. })));
    tx.commit().await.unwrap();
}
