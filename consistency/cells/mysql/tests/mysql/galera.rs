//! Two nodes of Galera, which both take writes.

use quorate_cells::{Swap, SwapIn};
use quorate_cells_mysql::MySqlCells;
use quorate_test_servers::MariaDb;
use sqlx::MySqlPool;

use crate::frozen::{Held, SHORT};
use crate::server::{Database, execute, number};
use crate::shared::done;

#[tokio::test]
#[ignore = "slow"]
async fn slow_fences_and_cells_hold_on_two_nodes() {
    let Some([one, two]) = MariaDb::galera() else {
        return;
    };
    let db = Database::on(&one).await;
    // The database must exist on the second node before anybody can connect to it.
    let admin = MySqlPool::connect(&two.url()).await.unwrap();
    catch_up(&admin).await;
    let there = db.single(two.port(), "set sql_select_limit = 0");
    execute(
        &there,
        "create table slow (n int); insert into slow select seq from seq_1_to_1500",
    )
    .await;

    an_old_holder_on_a_node_that_is_behind_cannot_commit(&db, &there).await;
    a_busy_old_holder_commits_nothing_after_the_raise(&db, &there).await;
    transactions_of_one_holder_overlap(&db).await;
    one_of_two_transactions_creates_a_cell(&db, &there).await;
    a_successor_ends_a_frozen_holder_on_its_node(&db).await;
}

async fn catch_up(pool: &MySqlPool) {
    execute(
        pool,
        "set wsrep_sync_wait = 1; begin; commit; set wsrep_sync_wait = 0",
    )
    .await;
}

/// Keeps the other node busy: without a key, it searches the table for each changed row.
async fn get_ahead(pool: &MySqlPool) {
    execute(pool, "update slow set n = n + 10000").await;
}

async fn an_old_holder_on_a_node_that_is_behind_cannot_commit(db: &Database, there: &MySqlPool) {
    let old = db.cells.raise_fence_for("late", 1, 1).await.unwrap();
    let mut tx = old.begin().await.unwrap();
    execute(&mut *tx, "insert into effect values (0)").await;
    get_ahead(there).await;
    let successor = MySqlCells::new(there.clone());
    successor.raise_fence_for("late", 2, 2).await.unwrap();
    tx.commit()
        .await
        .expect_err("the successor has raised the fence");
    assert_eq!(db.effects().await, 0);
}

async fn a_busy_old_holder_commits_nothing_after_the_raise(db: &Database, there: &MySqlPool) {
    let old = db.cells.raise_fence_for("busy", 1, 1).await.unwrap();
    let write = async || {
        let mut tx = old.begin().await.ok()?;
        let insert = sqlx::raw_sql("insert into effect select count(*) from effect");
        insert.execute(&mut *tx).await.ok()?;
        tx.commit().await.ok()
    };
    get_ahead(&db.pool).await;
    write().await.unwrap();
    let successor = async {
        let cells = MySqlCells::new(there.clone());
        cells.raise_fence_for("busy", 2, 2).await.unwrap();
        number(there, "select count(*) from effect limit 1").await
    };
    let (seen, ()) = tokio::join!(successor, async { while write().await.is_some() {} });
    assert_eq!(seen, db.effects().await);
}

async fn transactions_of_one_holder_overlap(db: &Database) {
    for settings in [
        "set innodb_snapshot_isolation = 0",
        "set innodb_snapshot_isolation = 1",
        "set session transaction isolation level serializable",
    ] {
        let begin = async || {
            let cells = MySqlCells::new(db.single(db.port, settings));
            let fence = cells.raise_fence_for("shared", 1, 1).await.unwrap();
            let mut tx = fence.begin().await.unwrap();
            number(&mut *tx, "select count(*) from effect").await;
            tx
        };
        let a = begin().await;
        let b = begin().await;
        let c = begin().await;
        tokio::try_join!(a.commit(), b.commit(), c.commit()).expect(settings);
    }
}

async fn one_of_two_transactions_creates_a_cell(db: &Database, there: &MySqlPool) {
    get_ahead(there).await;
    let mut open = Vec::new();
    for pool in [there, &db.pool] {
        let mut tx = pool.begin().await.unwrap();
        execute(&mut *tx, "set sql_select_limit = default").await;
        done(
            db.cells
                .swap_in(&mut *tx, &Swap::new("mark", None, ""))
                .await,
        );
        open.push(tx);
    }
    open.remove(0).commit().await.unwrap();
    open.remove(0).commit().await.unwrap_err();
}

async fn a_successor_ends_a_frozen_holder_on_its_node(db: &Database) {
    let old = db.cells.fence(&Held(1, SHORT)).await.unwrap();
    let frozen = old.begin().await.unwrap();
    db.cells.fence(&Held(2, SHORT)).await.unwrap();
    frozen.commit().await.unwrap_err();
}
