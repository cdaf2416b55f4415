//! Servers that may lose acknowledged writes.

use quorate_cells::{CellStore, Swap, SwapIn};
use quorate_cells_mysql::MySqlCells;
use quorate_test_kit::eventually;
use quorate_test_servers::MariaDb;

use crate::server::{Database, execute, number};
use crate::shared::{done, refused};

/// The settings are global, so they need a server of their own.
#[tokio::test]
async fn a_server_that_does_not_flush_is_refused_unless_the_risk_is_accepted() {
    let Some(server) = MariaDb::with_binary_log() else {
        return;
    };
    let db = Database::on(&server).await;
    for (token, name, value) in [
        (1, "innodb_flush_log_at_trx_commit", 0),
        (2, "innodb_flush_log_at_trx_commit", 2),
        (3, "sync_binlog", 0),
        (4, "sync_binlog", 100),
    ] {
        execute(&db.pool, &format!("set global {name} = {value}")).await;
        let cells = db.neighbour();
        let swap = Swap::new(token.to_string(), None, "");
        let refusal = cells.swap(&swap).await.unwrap_err();
        assert!(refusal.is_permanent(), "{refusal}");
        let mut tx = db.begin().await;
        refused(cells.swap_in(&mut *tx, &swap).await, name);
        tx.commit().await.unwrap();
        let raise = cells.raise_fence_for("report", token, 1).await.unwrap_err();
        let start = cells.create_tables().await.unwrap_err();
        for text in [refusal.to_string(), raise.to_string(), start.to_string()] {
            assert!(text.contains(&format!("`{name}` is {value}")), "{text}");
            assert!(text.contains("accept_lost_writes()"), "{text}");
        }
        assert_eq!(db.version(&token.to_string()).await, None);

        let daring = cells.clone().accept_lost_writes();
        daring.create_tables().await.unwrap();
        done(daring.swap(&swap).await);
        daring.raise_fence_for("report", token, 1).await.unwrap();
        refused(cells.swap(&swap).await, name);

        execute(&db.pool, &format!("set global {name} = 1")).await;
        done(cells.swap(&swap).await);
    }

    // A running program notices a change, too.
    execute(&db.pool, "set global sync_binlog = 0").await;
    let swap = Swap::new("key", None, "");
    let refusal = async || db.cells.swap(&swap).await.err();
    let refusal = eventually("a refusal", refusal).await;
    assert!(refusal.to_string().contains("sync_binlog"), "{refusal}");
}

#[tokio::test]
async fn a_write_on_a_connection_that_was_left_in_a_transaction_is_committed() {
    let Some(db) = Database::new().await else {
        return;
    };
    let pool = db.single(db.port, "do 0");
    let cells = MySqlCells::new(pool.clone());
    execute(&pool, "begin").await;
    let version = done(cells.swap(&Swap::new("key", None, "")).await);
    pool.close().await;
    assert_eq!(db.version("key").await, Some(version));
}

#[tokio::test]
async fn a_check_of_the_settings_that_fails_cuts_off_no_later_result() {
    let Some(db) = Database::new().await else {
        return;
    };
    let pool = db.single(db.port, "set sql_select_limit = 1000, max_join_size = 1");
    let mut tx = pool.begin().await.unwrap();
    let swap = Swap::new("key", None, "");
    refused(db.neighbour().swap_in(&mut *tx, &swap).await, "JOIN_SIZE");
    assert!(number(&mut *tx, "select @@sql_select_limit").await >= 1_000);
}
