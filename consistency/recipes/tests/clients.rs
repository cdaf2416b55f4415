//! Both stores on a private PostgreSQL server.

use std::sync::Arc;
use std::time::Duration;

use deadpool_postgres::{Manager, Pool};
use quorate_cells::{CellStore, ListCells, Swap, SwapIn, Swapped, WriteId, contract};
use quorate_consistency_recipes::{with_sqlx, with_tokio_postgres};
use quorate_test_kit::{eventually, soon};
use quorate_test_servers::Postgres;
use sqlx08::{Connection as _, Executor as _, PgConnection};

const TTL: Duration = Duration::from_millis(200);
const UNLOG: &str = "alter table quorate_cell set unlogged";

async fn server() -> Option<(Postgres, PgConnection)> {
    let server = Postgres::start()?;
    let mut connection = PgConnection::connect(&server.url()).await.unwrap();
    let created = connection.execute(quorate_cells_sql::CREATE_TABLES).await;
    created.unwrap();
    Some((server, connection))
}

async fn keeps_the_contract(cells: impl ListCells + 'static, delete_expired: impl AsyncFn()) {
    let cells = Arc::new(cells);
    let checked = contract::check(cells.clone(), 4 << 20, delete_expired).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
    let checked = contract::check_listing(cells).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

/// Creates and replaces a cell in an open transaction.
async fn write_twice<C>(cells: &impl SwapIn<C>, transaction: &mut C) {
    let create = Swap::new("key", None, "first");
    let Ok(Swapped::Done { version, .. }) = cells.swap_in(transaction, &create).await else {
        panic!("the cell was not created");
    };
    let locked = cells.swap_unless_locked(&create).await.unwrap_err();
    assert!(locked.is_locked(), "{locked}");
    let again = cells.swap_in(transaction, &create).await.unwrap();
    assert_eq!(again, Swapped::Conflict(None));
    let replace = Swap::new("key", Some(version), "second");
    let replaced = cells.swap_in(transaction, &replace).await.unwrap();
    assert!(matches!(replaced, Swapped::Done { .. }));
    let absent = Swap::new("absent", Some(version), "third");
    let absent = cells.swap_in(transaction, &absent).await.unwrap();
    assert_eq!(absent, Swapped::Conflict(None));
    assert_eq!(value(cells).await, None);
}

async fn value(cells: &impl CellStore) -> Option<Vec<u8>> {
    let entry = cells.load(b"key").await.unwrap().entry;
    entry.map(|entry| entry.value.to_vec())
}

/// Waits until a query has a row.
async fn until_found(server: &Postgres, query: &str) {
    let mut connection = PgConnection::connect(&server.url()).await.unwrap();
    eventually(query, async || {
        connection.fetch_optional(query).await.unwrap()
    })
    .await;
}

/// A consumer of messages writes only in its own transactions.
async fn mark_beside_an_expired_cell<C>(
    server: &Postgres,
    cells: &impl SwapIn<C>,
    transaction: &mut C,
) {
    let mut other = PgConnection::connect(&server.url()).await.unwrap();
    let insert = "insert into quorate_cell values ('old', gen_random_uuid(), '', '2000-01-01')";
    other.execute(insert).await.unwrap();
    let mut mark = Swap::new("mark", None, "");
    mark.write = WriteId(1 << 100);
    let marked = cells.swap_in(transaction, &mark).await.unwrap();
    assert!(matches!(marked, Swapped::Done { .. }));
    let is_deleted = "select where not exists (select from quorate_cell where key = 'old')";
    until_found(server, is_deleted).await;
}

/// Tokens and grants after token 2 was raised with grant 20, and whether the fence passes them.
const HOLDERS: [(u64, u128, bool); 3] = [(1, 10, false), (2, 21, false), (2, 20, true)];

/// The holder of token 2 freezes in a transaction. `raise` raises the fence for its successor.
async fn replace_frozen_holder(server: &Postgres, raise: impl Future<Output = bool>) {
    let mut holder = PgConnection::connect(&server.url()).await.unwrap();
    let mut frozen = holder.begin().await.unwrap();
    let checked = with_sqlx::check_fence(&mut frozen, "data", 2, 20).await;
    assert!(checked.unwrap());
    assert!(soon("the successor's fence", raise).await);
    assert!(frozen.commit().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn sqlx_0_8_has_cells_transactions_and_fences() {
    let Some((server, mut connection)) = server().await else {
        return;
    };
    let cells = with_sqlx::Cells::connect(&server.url()).await.unwrap();
    keeps_the_contract(cells.clone(), async || {
        cells.delete_expired().await.unwrap()
    })
    .await;

    let outside = Swap::new("key", None, "outside of a transaction");
    assert!(cells.swap_in(&mut connection, &outside).await.is_err());
    let mut transaction = connection.begin().await.unwrap();
    write_twice(&cells, &mut *transaction).await;
    mark_beside_an_expired_cell(&server, &cells, &mut *transaction).await;
    transaction.rollback().await.unwrap();
    let serializable = connection.begin_with("begin isolation level serializable");
    let mut transaction = serializable.await.unwrap();
    write_twice(&cells, &mut *transaction).await;
    transaction.commit().await.unwrap();
    assert_eq!(value(&cells).await.unwrap(), b"second");

    assert!(cells.raise_fence("data", 2, 20, TTL).await.unwrap());
    for (token, grant, passes) in HOLDERS {
        let raised = cells.raise_fence("data", token, grant, TTL).await;
        let mut transaction = connection.begin().await.unwrap();
        let checked = with_sqlx::check_fence(&mut transaction, "data", token, grant).await;
        assert_eq!((raised.unwrap(), checked.unwrap()), (passes, passes));
        transaction.rollback().await.unwrap();
    }
    let raise = async { cells.raise_fence("data", 3, 30, TTL).await.unwrap() };
    replace_frozen_holder(&server, raise).await;

    connection.execute(UNLOG).await.unwrap();
    let refusal = with_sqlx::Cells::connect(&server.url())
        .await
        .err()
        .unwrap();
    assert!(refusal.to_string().contains("is unlogged"), "{refusal}");
    connection.execute("drop table quorate_cell").await.unwrap();
    assert!(cells.load(b"key").await.unwrap_err().is_permanent());
}

#[tokio::test(flavor = "multi_thread")]
async fn tokio_postgres_has_cells_transactions_and_fences() {
    let Some((server, mut connection)) = server().await else {
        return;
    };
    let manager = Manager::new(server.url().parse().unwrap(), tokio_postgres::NoTls);
    let pool = Pool::builder(manager).max_size(10).build().unwrap();
    let cells = with_tokio_postgres::Cells::new(pool.clone()).await.unwrap();
    keeps_the_contract(cells.clone(), async || {
        cells.delete_expired().await.unwrap()
    })
    .await;

    let mut client = pool.get().await.unwrap();
    let mut transaction = client.transaction().await.unwrap();
    write_twice(&cells, &mut *transaction).await;
    mark_beside_an_expired_cell(&server, &cells, &mut *transaction).await;
    transaction.rollback().await.unwrap();
    let mut transaction = client.transaction().await.unwrap();
    write_twice(&cells, &mut *transaction).await;
    transaction.commit().await.unwrap();
    assert_eq!(value(&cells).await.unwrap(), b"second");

    assert!(cells.raise_fence("data", 2, 20, TTL).await.unwrap());
    for (token, grant, passes) in HOLDERS {
        let raised = cells.raise_fence("data", token, grant, TTL).await;
        let transaction = client.transaction().await.unwrap();
        let checked = with_tokio_postgres::check_fence(&transaction, "data", token, grant).await;
        assert_eq!((raised.unwrap(), checked.unwrap()), (passes, passes));
        transaction.rollback().await.unwrap();
    }
    let raise = async { cells.raise_fence("data", 3, 30, TTL).await.unwrap() };
    replace_frozen_holder(&server, raise).await;

    connection.execute(UNLOG).await.unwrap();
    let refusal = with_tokio_postgres::Cells::new(pool).await.err().unwrap();
    assert!(refusal.to_string().contains("is unlogged"), "{refusal}");
    connection.execute("drop table quorate_cell").await.unwrap();
    assert!(cells.load(b"key").await.unwrap_err().is_permanent());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raise_without_a_second_connection_ends_when_the_holder_commits() {
    let Some((server, mut holder)) = server().await else {
        return;
    };
    let manager = Manager::new(server.url().parse().unwrap(), tokio_postgres::NoTls);
    let pool = Pool::builder(manager).max_size(1).build().unwrap();
    let cells = with_tokio_postgres::Cells::new(pool).await.unwrap();
    assert!(cells.raise_fence("data", 1, 10, TTL).await.unwrap());
    let mut slow = holder.begin().await.unwrap();
    let checked = with_sqlx::check_fence(&mut slow, "data", 1, 10).await;
    assert!(checked.unwrap());
    let raise = soon("the raise", cells.raise_fence("data", 2, 20, TTL));
    let (raised, ()) = tokio::join!(raise, async {
        let has_waited = "select from pg_locks where waitstart < now() - interval '400 ms'";
        until_found(&server, has_waited).await;
        slow.commit().await.unwrap();
    });
    assert!(raised.unwrap());
}
