//! Wraps the pool, so that it replaces connections to a silent or read-only server.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Connection, PgConnection, PgPool, Postgres, Row, raw_sql};
use tokio::runtime::Handle;
use tokio::select;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// How long the server may take to answer after a call has ended or was dropped. Then the pool may
/// replace its connection.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// How long an abandoned connection stays open without an answer.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// A pool, and the limit for the connections that were taken out of it while they waited for an
/// answer.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    pool: PgPool,
    /// Each abandoned connection holds a permit.
    abandoned: Arc<Semaphore>,
}

impl Connections {
    pub(crate) fn new(pool: PgPool) -> Self {
        let limit = pool.options().get_max_connections() as usize;
        let abandoned = Arc::new(Semaphore::new(limit.min(Semaphore::MAX_PERMITS)));
        Self { pool, abandoned }
    }

    pub(crate) async fn acquire(&self) -> sqlx::Result<Pooled> {
        Ok(Pooled {
            connection: Some(self.pool.acquire().await?),
            abandoned: Arc::clone(&self.abandoned),
            answered: true,
            discarded: false,
        })
    }
}

/// A connection that frees its place in the pool if its server is silent.
#[derive(Debug)]
pub(crate) struct Pooled {
    /// Only `drop` takes it.
    connection: Option<PoolConnection<Postgres>>,
    abandoned: Arc<Semaphore>,
    /// False while the server may still run a statement. Each mutable borrow may send one.
    answered: bool,
    discarded: bool,
}

impl Pooled {
    /// Records that the server has answered every statement, which saves a ping when the connection
    /// is dropped.
    pub(crate) fn set_answered(&mut self) {
        self.answered = true;
    }

    /// Closes the connection instead of returning it. The pool then resolves the name of the server
    /// again.
    pub(crate) fn discard(&mut self) {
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
        self.set_answered();
        answer.inspect_err(|error| self.discard_if_read_only(error))
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        let mut connection = self.connection.take().expect("it is dropped once");
        if self.discarded {
            connection.close_on_drop();
        } else if let Ok(runtime) = Handle::try_current() {
            if self.answered {
                runtime.spawn(give_back(connection));
            } else {
                runtime.spawn(drain(connection, Arc::clone(&self.abandoned)));
            }
        }
    }
}

/// Returns a connection on which no statement runs, or closes it if the server is silent.
fn give_back(mut connection: PoolConnection<Postgres>) -> impl Future<Output = ()> {
    // sqlx spawns the same future, which pings the server, but without a timeout. Dropping it
    // closes the connection. It has several kilobytes, and the box keeps `timeout` and `spawn` from
    // copying them.
    let returned = Box::pin(connection.return_to_pool());
    async { timeout(GRACE_PERIOD, returned).await.unwrap_or_default() }
}

/// Waits for the answer to a call that was dropped.
///
/// A silent server looks like one that waits for a lock or a standby. The pool must replace its
/// connections to the first. But a process of the second outlives its socket, so replacing them
/// without a limit would use up the server's `max_connections`.
async fn drain(mut connection: PoolConnection<Postgres>, abandoned: Arc<Semaphore>) {
    let turn = async {
        sleep(GRACE_PERIOD).await;
        abandoned.acquire().await
    };
    select! {
        biased;
        answer = connection.ping() => match answer {
            Ok(()) => give_back(connection).await,
            Err(_) => connection.close_on_drop(),
        },
        _permit = turn => {
            let mut connection = connection.detach();
            // Each outcome closes the connection.
            let _ = timeout(DRAIN_TIMEOUT, async {
                connection.ping().await?;
                connection.close().await
            })
            .await;
        }
    }
}

impl Deref for Pooled {
    type Target = PgConnection;

    fn deref(&self) -> &PgConnection {
        self.connection.as_ref().expect("it is not dropped")
    }
}

impl DerefMut for Pooled {
    fn deref_mut(&mut self) -> &mut PgConnection {
        self.answered = false;
        self.connection.as_mut().expect("it is not dropped")
    }
}

/// Runs statements by the simple protocol, and returns the text in the first column of the first
/// row.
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

/// Statements to append, so that the server ends the open transaction if its client stalls.
pub(crate) fn limit_stalls(timeout: Duration) -> String {
    let millis = timeout.as_millis().clamp(1, i32::MAX as u128);
    // The line break ends a comment of the caller.
    format!(
        "\n; set local idle_in_transaction_session_timeout = {millis}; set local tcp_user_timeout \
         = {millis}"
    )
}
