//! Short locks in two processes, on a private PostgreSQL server.

use std::time::Duration;

use quorate_cells_sqlx::PgCells;
use quorate_leases_tokio::Leases;
use quorate_test_servers::Postgres;
use sqlx::{PgPool, query_scalar, raw_sql};
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
async fn two_busy_processes_take_turns() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let pool = PgPool::connect(&postgres.url()).await.unwrap();
    let table = raw_sql("create table entry (n bigint primary key, process int)");
    table.execute(&pool).await.unwrap();
    let cells = PgCells::new(pool.clone());
    cells.create_tables().await.unwrap();
    let mut callers = JoinSet::new();
    for process in 0..2 {
        // Each of these has its own queue, as a process has.
        let leases = Leases::on_this_runtime(cells.clone()).for_short_locks();
        for _ in 0..2 {
            let leases = leases.clone();
            let cells = cells.clone();
            callers.spawn(async move {
                for _ in 0..10 {
                    let lease = leases.acquire("account/1").await.unwrap();
                    let fence = cells.fence(&lease).await.unwrap();
                    let mut tx = fence.begin().await.unwrap();
                    let add = sqlx::query("insert into entry select count(*), $1 from entry");
                    add.bind(process).execute(&mut *tx).await.unwrap();
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    tx.commit().await.unwrap();
                    lease.release().await;
                }
            });
        }
    }
    callers.join_all().await;
    let order = query_scalar("select process from entry order by n");
    let mut order: Vec<i32> = order.fetch_all(&pool).await.unwrap();
    assert_eq!(order.len(), 40);
    order.dedup();
    assert!(
        order.len() > 2,
        "one process has waited for the end of the other"
    );

    let deleted = cells.delete_fences("account/", Duration::ZERO).await;
    assert_eq!(deleted.unwrap(), 1);
}
