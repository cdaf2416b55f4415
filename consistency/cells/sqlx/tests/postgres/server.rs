//! One server for most tests.

use std::cell::RefCell;
use std::io;
use std::sync::{LazyLock, Once};
use std::time::Duration;

use quorate_cells::{Fencing, Swap, Swapped, Version};
use quorate_cells_sqlx::{FenceError, PgCells};
use quorate_test_kit::{PATIENCE, eventually};
use quorate_test_servers::Postgres;
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{AssertSqlSafe, PgPool};

pub(crate) static SERVER: LazyLock<Option<Postgres>> = LazyLock::new(Postgres::start);

/// Cells on the shared server, with tables. `None` if PostgreSQL is not installed.
pub(crate) async fn cells() -> Option<PgCells> {
    Some(cells_at(&SERVER.as_ref()?.url()).await)
}

/// A pool on the shared server whose `search_path` and `application_name` are a new, empty schema.
pub(crate) async fn empty_schema(name: &str) -> Option<PgPool> {
    let settings = [("search_path", name), ("application_name", name)];
    let pool = pool(&SERVER.as_ref()?.url(), &settings).await;
    execute(&pool, &format!("create schema {name}")).await;
    Some(pool)
}

/// Cells whose tables no other test uses.
pub(crate) async fn in_schema(name: &str) -> Option<(PgCells, PgPool)> {
    let pool = empty_schema(name).await?;
    let cells = PgCells::new(pool.clone());
    cells.create_tables().await.expect("tables can be created");
    Some((cells, pool))
}

pub(crate) fn url_at(port: u16) -> String {
    format!("postgres://postgres@127.0.0.1:{port}/postgres")
}

pub(crate) async fn cells_at(url: &str) -> PgCells {
    let cells = PgCells::new(pool(url, &[]).await);
    cells.create_tables().await.expect("tables can be created");
    cells
}

/// A pool whose connections have these settings.
pub(crate) async fn pool(url: &str, settings: &[(&str, &str)]) -> PgPool {
    static LOGGING: Once = Once::new();
    LOGGING.call_once(|| {
        let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
        log.with_writer(|| ThreadLog).init();
    });
    let mut options: PgConnectOptions = url.parse().expect("a valid URL");
    // Poolers refuse even an empty list.
    if !settings.is_empty() {
        options = options.options(settings.iter().copied());
    }
    PgPoolOptions::new()
        .max_connections(16)
        .acquire_timeout(PATIENCE)
        .connect_with(options)
        .await
        .expect("the server accepts connections")
}

pub(crate) async fn execute(pool: &PgPool, statements: &str) {
    let statements = sqlx::raw_sql(AssertSqlSafe(statements.to_owned()));
    statements.execute(pool).await.expect("valid SQL");
}

/// The number that a query returns.
pub(crate) async fn number(pool: &PgPool, query: &'static str) -> i64 {
    let number = sqlx::query_scalar(query).fetch_one(pool).await;
    number.expect("the query returns a number")
}

/// Waits until `query` returns `expected`.
pub(crate) async fn until_number(pool: &PgPool, query: &'static str, expected: i64) {
    let look = async || (number(pool, query).await == expected).then_some(());
    eventually(&format!("{expected} from `{query}`"), look).await;
}

/// Waits until the number of connections that wait for a lock is `connections`, in a pool from
/// [`empty_schema`].
pub(crate) async fn until_waiting(pool: &PgPool, connections: i64) {
    let waiting = "select count(*) from pg_stat_activity \
        where wait_event_type = 'Lock' and application_name = current_setting('application_name')";
    until_number(pool, waiting, connections).await;
}

/// A successor, with its resource and token, that waits for longer than any test. So only the
/// server or the holder can end a transaction.
pub(crate) struct Patient<'a>(pub(crate) &'a str, pub(crate) u64);

impl Fencing for Patient<'_> {
    fn fencing(&self) -> (&str, u64, u128) {
        (self.0, self.1, 1)
    }

    fn ttl(&self) -> Duration {
        Duration::MAX
    }
}

thread_local! {
    static WARNINGS: RefCell<Vec<u8>> = RefCell::default();
}

struct ThreadLog;

impl io::Write for ThreadLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        WARNINGS.with_borrow_mut(|warnings| warnings.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// What this thread has logged since the last call.
pub(crate) fn warnings() -> String {
    String::from_utf8(WARNINGS.take()).expect("the log is text")
}

/// Expects a refusal by a fence. Returns what this thread has logged since the last refusal.
#[track_caller]
pub(crate) fn stale<T>(answer: Result<T, FenceError>) -> String {
    match answer {
        Err(
            error @ FenceError::Stale {
                resource: _,
                token: _,
            },
        ) => {
            let message = error.to_string();
            assert!(
                message.contains("lost writes") && !message.contains("newer"),
                "{message}"
            );
            warnings()
        }
        Err(error) => panic!("expected Stale, got {error}"),
        Ok(_) => panic!("the fence has let the wrong holder pass"),
    }
}

/// The version of a write that must be done.
#[track_caller]
pub(crate) fn done(answer: Result<Swapped, quorate_cells::CellError>) -> Version {
    match answer {
        Ok(Swapped::Done { version, .. }) => version,
        other => panic!("expected Done, got {other:?}"),
    }
}

/// A key that no other test uses.
pub(crate) fn create(value: &'static str) -> Swap {
    let write = quorate_cells::WriteId::random();
    let key = write.0.to_le_bytes().to_vec();
    Swap {
        write,
        ..Swap::new(key, None, value)
    }
}
