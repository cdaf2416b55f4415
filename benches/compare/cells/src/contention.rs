//! PostgreSQL: tasks of one process that all want the same lock.

use std::time::Duration;

use quorate_cells_sqlx::PgCells;
use quorate_leases_tokio::Leases;
use sqlx::{PgPool, query};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::measure::Table;

const WORK: Duration = Duration::from_millis(20);

pub(crate) fn table(pool: PgPool) -> Table {
    let leases = Leases::new(PgCells::new(pool.clone()));
    Table::new("PostgreSQL, five contended locks of 20 ms")
        .system("quorate", move || five(leases.clone(), with_lease))
        .system("by hand", move || five(pool.clone(), with_advisory_lock))
}

async fn five<T: Clone, F: Future<Output = ()> + Send + 'static>(locks: T, task: fn(T) -> F) {
    let tasks: JoinSet<()> = (0..5).map(|_| task(locks.clone())).collect();
    tasks.join_all().await;
}

async fn with_lease(leases: Leases) {
    let lease = leases.acquire("account/7").await.expect("the server is up");
    sleep(WORK).await;
    lease.release().await;
}

async fn with_advisory_lock(pool: PgPool) {
    let mut tx = pool.begin().await.expect("the server is up");
    let lock = query("select pg_advisory_xact_lock(7)");
    lock.execute(&mut *tx).await.expect("the server is up");
    sleep(WORK).await;
    tx.commit().await.expect("the server is up");
}
