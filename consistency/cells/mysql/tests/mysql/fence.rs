use quorate_cells::{Swap, SwapIn};
use quorate_cells_mysql::MySqlCells;
use quorate_test_kit::soon;

use crate::frozen::{Held, LONG};
use crate::server::{Database, execute};
use crate::shared::{done, stale};

#[tokio::test]
async fn a_raise_waits_for_open_transactions_and_later_ones_queue_behind_it() {
    let Some(db) = Database::new().await else {
        return;
    };
    // Only MariaDB runs these comments.
    for (id, settings) in [
        (1, "set @unused = 0 /*M! , innodb_snapshot_isolation = 0 */"),
        (2, "set @unused = 0 /*M! , innodb_snapshot_isolation = 1 */"),
    ] {
        let token = 2 * id as u64;
        let cells = MySqlCells::new(db.single(db.port, settings));
        let queued = cells.fence(&Held(token, LONG)).await.unwrap();
        let old = db.cells.fence(&Held(token, LONG)).await.unwrap();
        let mut tx = old.begin().await.unwrap();
        // Neither a repeated raise nor a second transaction waits.
        db.cells.fence(&Held(token, LONG)).await.unwrap();
        old.begin().await.unwrap().commit().await.unwrap();
        let successor = async {
            db.cells.fence(&Held(token + 1, LONG)).await.unwrap();
            assert_eq!(db.effects().await, id);
        };
        let late = async {
            db.blocked(1).await;
            stale(queued.begin().await, "newer holder");
        };
        tokio::join!(successor, late, async {
            db.blocked(2).await;
            execute(&mut *tx, &format!("insert into effect values ({id})")).await;
            done(
                db.cells
                    .swap_in(&mut *tx, &Swap::new(id.to_string(), None, ""))
                    .await,
            );
            tx.commit().await.unwrap();
        });
    }
}

#[tokio::test]
async fn nothing_is_written_after_the_server_has_ended_a_fenced_transaction() {
    let Some(db) = Database::new().await else {
        return;
    };
    let fence = db.cells.raise_fence_for("report", 1, 1).await.unwrap();
    let mut tx = fence.begin().await.unwrap();
    // A deadlock has the same effect.
    execute(&mut *tx, "rollback").await;
    db.cells.raise_fence_for("report", 2, 2).await.unwrap();
    execute(&mut *tx, "insert into effect values (1)").await;
    assert!(
        tx.commit()
            .await
            .unwrap_err()
            .to_string()
            .contains("has ended")
    );
    assert_eq!(db.effects().await, 0);
}

#[tokio::test]
async fn a_dropped_or_idle_transaction_is_rolled_back_and_frees_the_fence() {
    let Some(db) = Database::new().await else {
        return;
    };
    let cells = MySqlCells::new(db.single(db.port, "do 0"));
    let fence = cells.raise_fence_for("report", 1, 1).await.unwrap();
    execute(
        &mut *fence.begin().await.unwrap(),
        "insert into effect values (1)",
    )
    .await;
    let fence = soon("a raise", cells.fence(&Held(2, LONG))).await.unwrap();
    let mut frozen = fence.begin().await.unwrap();
    execute(
        &mut *frozen,
        "insert into effect values (2); set wait_timeout = 1",
    )
    .await;
    soon("a raise", db.cells.fence(&Held(3, LONG)))
        .await
        .unwrap();
    assert!(frozen.commit().await.is_err());
    assert_eq!(db.effects().await, 0);
}

#[tokio::test]
async fn a_raise_that_is_overtaken_does_not_lower_the_fence() {
    let Some(db) = Database::new().await else {
        return;
    };
    db.cells.raise_fence_for("report", 1, 7).await.unwrap();
    let mut tx = db.pool.begin().await.unwrap();
    execute(&mut *tx, "update quorate_fence set newest = 3").await;
    let (raised, ()) = tokio::join!(db.cells.fence(&Held(2, LONG)), async {
        db.blocked(1).await;
        tx.commit().await.unwrap();
    });
    stale(raised, "newer holder");
    // The fence has token 3 and still the first grant.
    db.cells.raise_fence_for("report", 3, 7).await.unwrap();
}
