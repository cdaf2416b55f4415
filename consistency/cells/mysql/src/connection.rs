//! Sends statements so that their effect does not depend on the state or the settings of a
//! connection.
//!
//! All statements of a call travel as one text. So a client that freezes during a call holds no
//! lock.

use sqlx::mysql::{MySqlDatabaseError, MySqlRow};
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, FromRow, MySql, MySqlConnection, MySqlPool, raw_sql};

/// Ends a transaction whatever `completion_type` says.
const COMMIT: &str = "commit and no chain no release";
/// Also forgets the value of a write, because the error has skipped that step.
const ROLLBACK: &str = "rollback and no chain no release; set @quorate_value = null";

/// Fails with [`SEVERAL_ROWS`] on a read-only server, so that the statements after it do not run.
/// The server itself would answer reads, and let an administrator write. MariaDB shows these
/// settings as words, and MySQL as numbers.
const REFUSE_REPLICA: &str = "set @quorate = (select 1 union all select 2 from dual where \
                              concat(@@read_only) not in ('0', 'OFF') or \
                              concat(@@innodb_read_only) not in ('0', 'OFF'))";
const SEVERAL_ROWS: u16 = 1242;
pub(crate) const NO_SUCH_SAVEPOINT: u16 = 1305;

/// A connection of the pool that is closed unless its last use has ended cleanly.
///
/// After an error or a cancelled call, a transaction may be open, and sqlx may have read half of a
/// packet. Closing also lets the pool leave a server that is silent or has become a replica.
#[derive(Debug)]
pub(crate) struct Lent {
    pub(crate) connection: PoolConnection<MySql>,
    reusable: bool,
}

impl Lent {
    pub(crate) async fn from(pool: &MySqlPool) -> sqlx::Result<Self> {
        Ok(Self {
            connection: pool.acquire().await?,
            reusable: false,
        })
    }

    pub(crate) fn give_back(mut self) {
        self.reusable = true;
    }

    /// Runs `statements` in a transaction of their own, and returns their rows after the commit.
    pub(crate) async fn transact<R: Row>(&mut self, statements: &str) -> sqlx::Result<Vec<R>> {
        // The first commit ends a transaction that was left open in the pool, as `begin` would. Its
        // snapshot may be old.
        let text = format!(
            "{COMMIT}; set transaction isolation level repeatable read; start transaction; \
             {statements}; {COMMIT}"
        );
        self.reusable = false;
        let rows = fetch(&mut self.connection, &text).await;
        self.reusable = match &rows {
            // The retries of a locked key must not open a connection each.
            Err(error) if is_locked(error) => {
                fetch::<()>(&mut self.connection, ROLLBACK).await.is_ok()
            }
            rows => rows.is_ok(),
        };
        rows
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if !self.reusable {
            self.connection.close_on_drop();
        }
    }
}

pub(crate) trait Row: for<'r> FromRow<'r, MySqlRow> {}

impl<R: for<'r> FromRow<'r, MySqlRow>> Row for R {}

/// Like [`Lent::transact`], on any connection of the pool.
pub(crate) async fn transact<R: Row>(pool: &MySqlPool, statements: &str) -> sqlx::Result<Vec<R>> {
    Lent::from(pool).await?.transact(statements).await
}

/// Runs `statements` up to the first error, unless the server is read-only.
pub(crate) async fn fetch<R: Row>(
    connection: &mut MySqlConnection,
    statements: &str,
) -> sqlx::Result<Vec<R>> {
    let text = AssertSqlSafe(format!("{REFUSE_REPLICA}; {statements}"));
    match raw_sql(text).fetch_all(connection).await {
        Err(error) if number(&error) == Some(SEVERAL_ROWS) => Err(sqlx::Error::Configuration(
            "this server is read-only and may be behind; connect to the primary".into(),
        )),
        rows => rows?.iter().map(R::from_row).collect(),
    }
}

/// The row of a statement that always has one.
pub(crate) fn only<R>(mut rows: Vec<R>) -> sqlx::Result<R> {
    rows.pop().ok_or(sqlx::Error::RowNotFound)
}

/// The server's number for an error.
pub(crate) fn number(error: &sqlx::Error) -> Option<u16> {
    let error = error.as_database_error()?;
    Some(error.try_downcast_ref::<MySqlDatabaseError>()?.number())
}

/// Whether a statement gave up on a lock: after a timeout, or because of MySQL's `nowait`.
pub(crate) fn is_locked(error: &sqlx::Error) -> bool {
    matches!(number(error), Some(1205 | 3572))
}

/// A literal that no character set or `sql_mode` changes, and into which nothing can be injected.
pub(crate) fn literal(bytes: impl AsRef<[u8]>) -> String {
    format!("x'{}'", hex::encode(bytes))
}
