//! Connections of the pool that do not stay with a server that is silent or cannot write.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, PgConnection, PgPool, Postgres, Row, raw_sql};
use tokio::runtime::Handle;
use tokio::time::timeout;

/// How long the server may take to answer after a call has ended or was dropped. Then its connection is closed.
const PATIENCE: Duration = Duration::from_secs(1);

/// A connection that frees its place in the pool, whatever its server does.
#[derive(Debug)]
pub(crate) struct Pooled {
    connection: PoolConnection<Postgres>,
    discarded: bool,
}

impl Pooled {
    pub(crate) async fn acquire(pool: &PgPool) -> sqlx::Result<Self> {
        Ok(Self {
            connection: pool.acquire().await?,
            discarded: false,
        })
    }

    /// Closes the connection instead of returning it. The pool then resolves the name of the server again.
    pub(crate) fn discard(&mut self) {
        self.connection.close_on_drop();
        self.discarded = true;
    }

    /// Discards the connection if `error` says that its server is a standby or read-only.
    pub(crate) fn discard_if_read_only(&mut self, error: &sqlx::Error) {
        const READ_ONLY_SQL_TRANSACTION: &str = "25006";
        /// The answer of a standby to any statement at SERIALIZABLE.
        const FEATURE_NOT_SUPPORTED: &str = "0A000";
        if has_code(error, READ_ONLY_SQL_TRANSACTION) || has_code(error, FEATURE_NOT_SUPPORTED) {
            self.discard();
        }
    }

    /// Like [`first_text`], and discards a connection that cannot write.
    pub(crate) async fn first_text(&mut self, statements: String) -> sqlx::Result<Option<String>> {
        let answer = first_text(self, statements).await;
        answer.inspect_err(|error| self.discard_if_read_only(error))
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        // sqlx spawns the same future, which pings the server, but without a timeout. Dropping it closes the connection.
        if !self.discarded
            && let Ok(runtime) = Handle::try_current()
        {
            let returned = self.connection.return_to_pool();
            runtime.spawn(async { timeout(PATIENCE, returned).await });
        }
    }
}

impl Deref for Pooled {
    type Target = PgConnection;

    fn deref(&self) -> &PgConnection {
        &self.connection
    }
}

impl DerefMut for Pooled {
    fn deref_mut(&mut self) -> &mut PgConnection {
        &mut self.connection
    }
}

/// Runs statements by the simple protocol, and returns the text in the first column of the first row.
pub(crate) async fn first_text(
    connection: &mut PgConnection,
    statements: String,
) -> sqlx::Result<Option<String>> {
    let rows = raw_sql(AssertSqlSafe(statements))
        .fetch_all(connection)
        .await?;
    rows.first().map(|row| row.try_get(0)).transpose()
}

/// Whether the server has answered with this SQLSTATE.
pub(crate) fn has_code(error: &sqlx::Error, code: &str) -> bool {
    let found = error.as_database_error().and_then(|error| error.code());
    found.is_some_and(|found| found == code)
}
