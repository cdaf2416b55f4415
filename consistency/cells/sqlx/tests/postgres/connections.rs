//! The address of the server moves, and the open connections stay with a server that is of no use.

use std::error::Error;
use std::time::Duration;

use quorate_cells::CellStore;
use quorate_cells_sqlx::{PgCells, PgFence};
use quorate_test_kit::{PATIENCE, Proxy, eventually};
use quorate_test_servers::Postgres;
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgPool, raw_sql};
use tokio::time::timeout;

use crate::server::{
    SERVER, cells_at, create, done, execute, in_schema, number, until_number, url_at,
};

#[derive(Clone, Copy, Debug)]
enum Call {
    Load,
    Swap,
    DeleteExpired,
    Raise,
    Begin,
}

const WRITES: [Call; 4] = [Call::Swap, Call::DeleteExpired, Call::Raise, Call::Begin];

/// A client with a pool of one connection.
struct Client {
    pool: PgPool,
    cells: PgCells,
    fence: PgFence,
}

impl Client {
    async fn connect(url: &str) -> Self {
        let pool = PgPoolOptions::new()
            .max_connections(1)
            .acquire_timeout(PATIENCE)
            // So a call reaches the server first, as when the server fails right after the test of
            // the pool.
            .test_before_acquire(false);
        let pool = pool.connect(url).await.expect("the server is up");
        let cells = PgCells::new(pool.clone());
        let fence = cells.raise_fence_for("moving", 1, 1).await;
        let fence = fence.expect("the server is the primary");
        Self { pool, cells, fence }
    }

    async fn call(&self, call: Call) -> Result<(), Box<dyn Error>> {
        match call {
            Call::Load => drop(self.cells.load(b"key").await?),
            Call::Swap => drop(self.cells.swap(&create("value")).await?),
            Call::DeleteExpired => drop(self.cells.delete_expired().await?),
            Call::Raise => drop(self.cells.raise_fence_for("moving", 1, 1).await?),
            Call::Begin => self.fence.begin().await?.commit().await?,
        }
        Ok(())
    }

    /// Waits until the connection is back in the pool, and opens one if it was closed.
    async fn settle(&self) {
        let is_idle = async || {
            if self.pool.size() == 0 {
                execute(&self.pool, "select 1").await;
            }
            (self.pool.num_idle() > 0).then_some(())
        };
        eventually("an idle connection", is_idle).await;
    }
}

#[tokio::test]
async fn a_connection_to_a_standby_is_replaced() -> Result<(), Box<dyn Error>> {
    let Some(primary) = Postgres::start() else {
        return Ok(());
    };
    cells_at(&primary.url()).await;
    let standby = primary.standby().expect("it comes with the server");
    let proxy = Proxy::start(primary.port());
    for settings in ["", "?options[default_transaction_isolation]=serializable"] {
        let client = Client::connect(&(url_at(proxy.port()) + settings)).await;
        for call in [Call::Load].into_iter().chain(WRITES) {
            client.pool.acquire().await?.close().await?;
            proxy.move_to(standby.port());
            let on_standby = client.pool.acquire().await?;
            proxy.move_to(primary.port());
            drop(on_standby);
            assert!(client.call(call).await.is_err(), "{call:?}");
            let again = client.call(call).await;
            again.unwrap_or_else(|error| panic!("{call:?} {settings}: {error}"));
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_connection_that_cannot_write_is_replaced() {
    let Some(server) = SERVER.as_ref() else {
        return;
    };
    cells_at(&server.url()).await;
    let client = Client::connect(&server.url()).await;
    for call in WRITES {
        execute(&client.pool, "set default_transaction_read_only = on").await;
        assert!(client.call(call).await.is_err(), "{call:?}");
        let again = client.call(call).await;
        again.unwrap_or_else(|error| panic!("{call:?}: {error}"));
    }
}

#[tokio::test]
async fn a_call_that_is_dropped_while_the_server_is_silent_frees_its_place() {
    let Some(server) = SERVER.as_ref() else {
        return;
    };
    cells_at(&server.url()).await;
    let connect = async || {
        let proxy = Proxy::start(server.port());
        let client = Client::connect(&url_at(proxy.port())).await;
        client.settle().await;
        (proxy, client)
    };
    let moment = Duration::from_millis(50);
    let dropped = async |call| {
        let (proxy, client) = connect().await;
        proxy.silence();
        assert!(timeout(moment, client.call(call)).await.is_err());
        let again = client.call(call).await;
        again.unwrap_or_else(|error| panic!("{call:?}: {error}"));
    };
    let in_transaction = async {
        let (proxy, client) = connect().await;
        let mut tx = client.fence.begin().await.expect("the server is up");
        proxy.silence();
        let query = raw_sql("select 1").execute(&mut *tx);
        assert!(timeout(moment, query).await.is_err());
        drop(tx);
        client.call(Call::Begin).await.expect("the pool has room");
    };
    tokio::join!(
        dropped(Call::Load),
        dropped(Call::Swap),
        dropped(Call::DeleteExpired),
        dropped(Call::Raise),
        dropped(Call::Begin),
        in_transaction,
    );
}

/// A server process that waits for a lock does not notice that its socket is closed.
#[tokio::test]
async fn dropped_calls_leave_at_most_twice_the_pool_on_the_server() -> Result<(), Box<dyn Error>> {
    const PROCESSES: &str =
        "select count(*) from pg_stat_activity where application_name = 'hasty'";
    // The function and the sweep wait only briefly.
    const WAITING: &str = "select count(*) from pg_stat_activity \
        where application_name = 'hasty' and wait_event_type = 'Lock' and query !~ '^copy|delete'";
    let Some((_, admin)) = in_schema("crowded").await else {
        return Ok(());
    };
    let url = SERVER.as_ref().expect("it runs").url();
    let url = format!("{url}?options[search_path]=crowded&application_name=hasty");
    let client = Client::connect(&url).await;
    let mut lock = admin.begin().await?;
    let lock_tables = "lock quorate_cell, quorate_fence in exclusive mode";
    raw_sql(lock_tables).execute(&mut *lock).await?;
    for (call, waiting) in [(Call::Begin, 1), (Call::Swap, 2)] {
        tokio::select! {
            answer = client.call(call) => panic!("the tables are locked: {answer:?}"),
            () = until_number(&admin, WAITING, waiting) => {}
        }
    }
    // The first connection is abandoned, so the second one keeps its place.
    let third = timeout(Duration::from_secs(3), client.call(Call::Swap)).await;
    assert!(third.is_err());
    assert_eq!(number(&admin, PROCESSES).await, 2);

    lock.commit().await?;
    done(client.cells.swap(&create("value")).await);
    until_number(&admin, PROCESSES, 1).await;

    // The abandoned connection has answered, so another one can be abandoned.
    let mut lock = admin.begin().await?;
    raw_sql(lock_tables).execute(&mut *lock).await?;
    tokio::select! {
        answer = client.call(Call::Swap) => panic!("the tables are locked: {answer:?}"),
        () = until_number(&admin, WAITING, 1) => {}
    }
    client.call(Call::Load).await
}
