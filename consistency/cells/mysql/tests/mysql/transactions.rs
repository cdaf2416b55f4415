//! Cells in the user's transaction.

use quorate_cells::{CellStore, Swap, SwapIn, Swapped};

use crate::server::{Database, execute, number};
use crate::shared::{done, refused};

#[tokio::test]
async fn a_connection_without_a_transaction_is_refused() {
    let Some(db) = Database::new().await else {
        return;
    };
    let swap = Swap::new("key", None, "");
    let mut connection = db.pool.acquire().await.unwrap();
    refused(db.cells.swap_in(&mut *connection, &swap).await, "has none");
    let mut tx = db.pool.begin().await.unwrap();
    execute(&mut *tx, quorate_cells_mysql::CREATE_TABLES).await;
    refused(db.cells.swap_in(&mut *tx, &swap).await, "has none");
    assert_eq!(db.version("key").await, None);
}

#[tokio::test]
async fn a_write_compares_the_newest_cell_and_not_the_snapshot() {
    let Some(db) = Database::new().await else {
        return;
    };
    let is_mariadb = number(&db.pool, "select version() like '%MariaDB%'").await == 1;
    // Only MariaDB runs these comments.
    for (key, settings) in [
        (
            "off",
            "set @unused = 0 /*M! , innodb_snapshot_isolation = 0 */",
        ),
        (
            "on",
            "set @unused = 0 /*M! , innodb_snapshot_isolation = 1 */",
        ),
    ] {
        let old = Some(done(db.cells.swap(&Swap::new(key, None, "")).await));
        let mut tx = db.single(db.port, settings).begin().await.unwrap();
        execute(&mut *tx, "select * from quorate_cell").await;
        done(db.cells.swap(&Swap::new(key, old, "")).await);
        let answer = db.cells.swap_in(&mut *tx, &Swap::new(key, old, "")).await;
        if is_mariadb && key == "on" {
            refused(answer, "1020");
        } else {
            assert_eq!(answer.unwrap(), Swapped::Conflict(None));
        }
    }
}

#[tokio::test]
async fn of_two_writes_that_wait_for_a_rollback_one_is_done() {
    let Some(db) = Database::new().await else {
        return;
    };
    let mut first = db.pool.begin().await.unwrap();
    done(
        db.cells
            .swap_in(&mut *first, &Swap::new("key", None, ""))
            .await,
    );
    let create = async || {
        let mut tx = db.pool.begin().await.unwrap();
        match db
            .cells
            .swap_in(&mut *tx, &Swap::new("key", None, ""))
            .await
        {
            Ok(Swapped::Done { .. }) => return tx.commit().await.is_ok(),
            Ok(Swapped::Conflict(_)) => {}
            error => refused(error, "Deadlock"),
        }
        false
    };
    let (second, third, ()) = tokio::join!(create(), create(), async {
        db.blocked(2).await;
        first.rollback().await.unwrap();
    });
    assert_ne!(second, third);
}
