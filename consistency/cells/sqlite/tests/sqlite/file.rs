use std::time::Duration;

use quorate_cells_sqlite::SqliteCells;
use quorate_test_kit::PATIENCE;
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteSynchronous};
use sqlx::{Sqlite, SqliteExecutor, SqlitePool, Transaction, query_scalar, raw_sql};
use tempfile::TempDir;

/// A file for one test, with the tables of the crate and a table `effect`.
pub(crate) struct Database {
    pub(crate) options: SqliteConnectOptions,
    pub(crate) pool: SqlitePool,
    pub(crate) cells: SqliteCells,
    _directory: TempDir,
}

impl Database {
    pub(crate) async fn new() -> Self {
        Self::with(SqliteJournalMode::Wal).await
    }

    pub(crate) async fn with(journal: SqliteJournalMode) -> Self {
        let directory = TempDir::new().unwrap();
        let options = SqliteConnectOptions::new()
            .filename(directory.path().join("cells.db"))
            .create_if_missing(true)
            .journal_mode(journal)
            .synchronous(SqliteSynchronous::Off)
            .busy_timeout(PATIENCE);
        let pool = SqlitePoolOptions::new()
            .max_connections(4)
            .acquire_timeout(PATIENCE);
        let pool = pool.connect_with(options.clone()).await.unwrap();
        let cells = SqliteCells::new(pool.clone());
        let (one, other) = tokio::join!(cells.create_tables(), cells.create_tables());
        one.and(other).unwrap();
        execute(&pool, "create table effect (id integer primary key)").await;
        Self {
            options,
            pool,
            cells,
            _directory: directory,
        }
    }

    /// Cells in the same file through another pool, which has one connection.
    pub(crate) fn other(&self, busy_timeout: Duration) -> SqliteCells {
        let options = self.options.clone().busy_timeout(busy_timeout);
        SqliteCells::new(
            SqlitePoolOptions::new()
                .max_connections(1)
                .connect_lazy_with(options),
        )
    }

    pub(crate) async fn begin(&self) -> Transaction<'static, Sqlite> {
        self.pool.begin_with("begin immediate").await.unwrap()
    }

    pub(crate) fn neighbour(&self) -> SqliteCells {
        self.other(PATIENCE)
    }

    /// Returns at once: SQLite does not show who waits for a lock.
    pub(crate) async fn until_one_waits(&self) {}

    pub(crate) async fn effects(&self) -> i64 {
        let count = query_scalar("select count(*) from effect");
        count.fetch_one(&self.pool).await.unwrap()
    }
}

pub(crate) async fn execute(on: impl SqliteExecutor<'_>, text: &str) {
    raw_sql(sqlx::AssertSqlSafe(text))
        .execute(on)
        .await
        .unwrap();
}
