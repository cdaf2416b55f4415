//! Wraps the pool, so that it replaces connections to a silent or read-only server, and no
//! statement joins a transaction that was left open.

use std::borrow::Cow;
use std::future::poll_fn;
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

/// Precedes our statements. A task that is cancelled after a raw `begin` leaves its transaction
/// open in the pool, and a write in it would never commit. This rolls it back. Only in that case
/// does the server answer with a warning.
pub(crate) const END_LEFT_TRANSACTION: &str = "begin; rollback; ";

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
        let mut connection = self.pool.acquire().await?;
        // Somebody has leaked a `Transaction`, and sqlx cannot begin another one here.
        while connection.is_in_transaction() {
            drop(connection.detach());
            connection = self.pool.acquire().await?;
        }
        Ok(Pooled {
            connection: Some(connection),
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

    /// Discards the connection if `sqlstate` says that its server is a standby or read-only, or
    /// that it was left in a failed transaction.
    pub(crate) fn discard_after(&mut self, sqlstate: &str) {
        const READ_ONLY_SQL_TRANSACTION: &str = "25006";
        /// The answer of a standby to any statement at SERIALIZABLE.
        const FEATURE_NOT_SUPPORTED: &str = "0A000";
        const IN_FAILED_SQL_TRANSACTION: &str = "25P02";
        self.discarded |= matches!(
            sqlstate,
            READ_ONLY_SQL_TRANSACTION | FEATURE_NOT_SUPPORTED | IN_FAILED_SQL_TRANSACTION
        );
    }

    /// Records that the server has answered, and discards a connection that cannot write.
    pub(crate) fn note<T>(&mut self, answer: sqlx::Result<T>) -> sqlx::Result<T> {
        self.set_answered();
        answer.inspect_err(|error| self.discard_after(&sqlstate(error)))
    }

    /// Like [`first_text`], in a transaction of its own.
    pub(crate) async fn first_text(&mut self, statements: String) -> sqlx::Result<Option<String>> {
        let answer = first_text(self, [END_LEFT_TRANSACTION, &statements].concat()).await;
        self.note(answer)
    }

    /// Runs a `copy … to stdout` of one line. sqlx does not log the statement.
    pub(crate) async fn copy_line(&mut self, statement: &str) -> sqlx::Result<String> {
        // After an error or a cancellation, sqlx would take the rest of this answer for the answer
        // to the next statement.
        let was_discarded = std::mem::replace(&mut self.discarded, true);
        let copy = async {
            let mut chunks = self.copy_out_raw(statement).await?;
            let mut line = Vec::new();
            while let Some(chunk) = poll_fn(|context| chunks.as_mut().poll_next(context)).await {
                line.extend_from_slice(&chunk?);
            }
            line.pop_if(|last| *last == b'\n');
            String::from_utf8(line).map_err(|error| sqlx::Error::Decode(error.into()))
        };
        let line = copy.await;
        self.set_answered();
        line.inspect(|_| self.discarded = was_discarded)
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        let mut connection = self.connection.take().expect("it is dropped once");
        if self.discarded {
            connection.close_on_drop();
        }
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        if !self.answered {
            let abandoned = Arc::clone(&self.abandoned);
            runtime.spawn(drain(connection, abandoned, self.discarded));
        } else if !self.discarded {
            runtime.spawn(give_back(connection));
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
async fn drain(
    mut connection: PoolConnection<Postgres>,
    abandoned: Arc<Semaphore>,
    discarded: bool,
) {
    let turn = async {
        sleep(GRACE_PERIOD).await;
        abandoned.acquire().await
    };
    select! {
        biased;
        answer = connection.ping() => match answer {
            Ok(()) if !discarded => give_back(connection).await,
            _ => connection.close_on_drop(),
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

/// The SQLSTATE with which the server has answered, or an empty text.
pub(crate) fn sqlstate(error: &sqlx::Error) -> Cow<'_, str> {
    let code = error.as_database_error().and_then(|error| error.code());
    code.unwrap_or_default()
}

/// A timeout in the range of the server's settings, where 0 would disable it.
pub(crate) fn millis(timeout: Duration) -> u128 {
    timeout.as_millis().clamp(1, i32::MAX as u128)
}

/// With these settings, the server ends the open transaction if its client stalls.
pub(crate) const STALL_SETTINGS: [&str; 2] =
    ["idle_in_transaction_session_timeout", "tcp_user_timeout"];

/// Statements to append, which set the [`STALL_SETTINGS`].
pub(crate) fn limit_stalls(timeout: Duration) -> String {
    let millis = millis(timeout);
    // The line break ends a comment of the caller.
    let set = |setting| format!("\n; set local {setting} = {millis}");
    STALL_SETTINGS.map(set).concat()
}
