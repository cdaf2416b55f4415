//! Fences: the database refuses the transactions of every lease holder but the newest.
//!
//! A fence is a row with the newest token. A raise updates the row, and each fenced transaction
//! holds a shared lock on it. So a raise waits for the open transactions of earlier holders, and
//! their later transactions find the new token. `quorate-cells-sql` has the statements.

use std::ops::{Deref, DerefMut};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_cells::Fencing;
use quorate_cells::driver::DEFAULT_TTL;
use sqlx::postgres::PgTransactionManager;
use sqlx::{AssertSqlSafe, PgConnection, SqlSafeStr, raw_sql};
use sqlx_core::transaction::TransactionManager;
use thiserror::Error;
use tokio::time::timeout;
use tracing::warn;

use crate::PgCells;
use crate::connection::{
    Connections, END_LEFT_TRANSACTION, Pooled, first_text, limit_stalls, sqlstate,
};
use crate::refusal::{self, Step};
use crate::sql::Schema;
use crate::takeover::Successor;

/// A raise that takes longer is logged.
const SLOW_RAISE: Duration = Duration::from_secs(1);

const SERIALIZATION_FAILURE: &str = "40001";
const UNDEFINED_COLUMN: &str = "42703";

impl PgCells {
    /// Raises the fence with the name of `lease`, which then refuses all earlier holders. Call it
    /// with a `Lease` or a `Term`, before you read or write what the lease protects.
    ///
    /// A store that has lost writes can give one token to two holders. The id of the grant tells
    /// them apart, and only the first one to raise the fence passes.
    ///
    /// Waits for the open transactions of earlier holders, and logs a warning after a second.
    /// After one time to live of `lease`, it ends the sessions of those holders, which rolls their
    /// transactions back. It ends no other session, but if a holder commits in that very instant,
    /// a pooler may have lent its session to another client. `lock_timeout` and
    /// `statement_timeout` do not shorten this wait.
    ///
    /// Transactions that begin later queue behind the raise. They get a turn five times in a time
    /// to live, when the raise gives its connection back so that leases can be renewed.
    ///
    /// Repeating it is harmless, and does not wait.
    ///
    /// # Errors
    ///
    /// - [`FenceError::Stale`] if a larger token was raised before, or the same token for another
    ///   grant. Release the lease.
    /// - [`FenceError::Blocked`] if the role may not end the session of an earlier holder.
    /// - [`FenceError::NeedsMigration`] if the table has no columns for grants.
    /// - [`FenceError::Sql`] if the server [can lose writes](Self::accept_lost_writes).
    pub async fn fence(&self, lease: &impl Fencing) -> Result<PgFence, FenceError> {
        let (resource, token, grant) = lease.fencing();
        self.raise(resource, token, grant, lease.ttl()).await
    }

    /// Like [`fence`](Self::fence), for a resource with another name than its lease, or a token
    /// from another lock service. The token must be from 1 to 2^63 - 1. It ends the sessions of
    /// earlier holders after 10 s. For another time, implement [`Fencing`] and call `fence`.
    ///
    /// # Errors
    ///
    /// As [`fence`](Self::fence).
    pub async fn raise_fence_for(
        &self,
        resource: &str,
        token: u64,
        grant: u128,
    ) -> Result<PgFence, FenceError> {
        self.raise(resource, token, grant, DEFAULT_TTL).await
    }

    /// Deletes the fences whose names begin with `prefix`, and whose newest token was granted
    /// longer than `age` ago. Returns their number. Call it regularly if each order or account has
    /// a lock.
    ///
    /// One row stays for the prefix, with the largest deleted token. Under that prefix, no raise up
    /// to this token succeeds, so old holders are still refused. The holder of a deleted fence is
    /// refused too, so choose an `age` that no lease under the prefix reaches. The row's name is
    /// `"\u{1}floor "` followed by the prefix.
    ///
    /// The age of a token is that of `Leases`, whose tokens count microseconds since 1970. Do not
    /// include fences with other tokens.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer.
    pub async fn delete_fences(&self, prefix: &str, age: Duration) -> sqlx::Result<u64> {
        let mut deleted = 0;
        loop {
            let mut connection = self.connections.acquire().await?;
            let answer = connection.first_text(self.schema.delete_fences(prefix, age));
            match answer.await?.and_then(|count| count.parse::<u64>().ok()) {
                Some(0) | None => return Ok(deleted),
                Some(count) => deleted += count,
            }
        }
    }

    async fn raise(
        &self,
        resource: &str,
        token: u64,
        grant: u128,
        ttl: Duration,
    ) -> Result<PgFence, FenceError> {
        let schema = &self.schema;
        let mut connection = self.connections.acquire().await?;
        self.durability.check(schema, &mut connection).await?;
        let successor = Successor {
            schema,
            resource,
            token,
            grant,
            ttl,
        };
        let mut raised = pin!(successor.raise(&self.connections, connection));
        // The timeout only logs. The raise goes on.
        let (mut connection, answer) = if let Ok(answer) = timeout(SLOW_RAISE, &mut raised).await {
            answer?
        } else {
            warn!(
                resource,
                token,
                "still waiting to raise the fence; `pg_blocking_pids` shows whether an earlier \
                 holder has a transaction open"
            );
            raised.await?
        };
        let fence = PgFence {
            connections: self.connections.clone(),
            schema: schema.clone(),
            resource: resource.into(),
            token,
            grant,
            stall_timeout: None,
        };
        fence.pass(&mut connection, Step::Raise, answer).await?;
        Ok(fence)
    }
}

/// Permission for one lease holder to begin transactions, until a successor raises the fence.
///
/// Let functions that change protected data take a [`FencedTransaction`]. Then code that forgot to
/// raise or to check the fence does not compile:
///
/// ```compile_fail
/// # use quorate_cells_sqlx::FencedTransaction;
/// async fn write_report(tx: &mut FencedTransaction) -> sqlx::Result<()> {
///     sqlx::query("insert into report default values").execute(&mut **tx).await?;
///     Ok(())
/// }
///
/// async fn forgets_the_fence(pool: sqlx::PgPool) -> sqlx::Result<()> {
///     let mut tx = pool.begin().await?;
///     write_report(&mut tx).await // expected `&mut FencedTransaction`
/// }
/// ```
#[derive(Clone, Debug)]
pub struct PgFence {
    connections: Connections,
    schema: Schema,
    resource: Arc<str>,
    token: u64,
    grant: u128,
    stall_timeout: Option<Duration>,
}

impl PgFence {
    /// Lets the server end a transaction whose client sends no statement, or reads none of a
    /// result, for this time. By default the settings of the connection apply, and without them the
    /// transaction of a frozen holder keeps its locks until a successor ends it.
    ///
    /// Sets `idle_in_transaction_session_timeout` and `tcp_user_timeout` within each transaction.
    /// The time is rounded into the range from 1 ms to 24 days.
    ///
    /// The first setting ends an idle client, also behind PgBouncer. The second one ends a client
    /// that stops reading, and needs a direct TCP connection to a server on Linux. Behind a pooler
    /// it only concerns the pooler's connection to the server.
    #[must_use]
    pub fn with_stall_timeout(self, timeout: Duration) -> Self {
        Self {
            stall_timeout: Some(timeout),
            ..self
        }
    }

    /// Begins a transaction in which the token is the newest. No successor can raise the fence
    /// before it has ended.
    ///
    /// Transactions may overlap, but one must not wait for another to begin: the second one queues
    /// behind a successor that waits for the first one.
    ///
    /// # Errors
    ///
    /// [`FenceError::Stale`] if a successor has raised the fence, or if the fence went back.
    /// Release the lease.
    pub async fn begin(&self) -> Result<FencedTransaction, FenceError> {
        self.begin_with("BEGIN").await
    }

    /// Like [`begin`](Self::begin), with your own statements before the check, such as
    /// `begin isolation level serializable`.
    ///
    /// # Errors
    ///
    /// As [`begin`](Self::begin). Also fails unless `statements` begin a transaction that can
    /// write.
    pub async fn begin_with(
        &self,
        statements: impl SqlSafeStr,
    ) -> Result<FencedTransaction, FenceError> {
        let mut statements = [END_LEFT_TRANSACTION, statements.into_sql_str().as_str()].concat();
        statements.extend(self.stall_timeout.map(limit_stalls));
        match self.try_begin(&statements).await {
            // Above READ COMMITTED, this is the answer to a check that has waited for a raise. A
            // new snapshot shows the raise.
            Err(FenceError::Sql(error)) if sqlstate(&error) == SERIALIZATION_FAILURE => {
                self.try_begin(&statements).await
            }
            begun => begun,
        }
    }

    async fn try_begin(&self, statements: &str) -> Result<FencedTransaction, FenceError> {
        // Created first, so that its `Drop` rolls back if the check fails.
        let mut transaction = FencedTransaction {
            connection: self.connections.acquire().await?,
        };
        let connection = &mut transaction.connection;
        let statements = AssertSqlSafe(statements).into_sql_str();
        let begun = PgTransactionManager::begin(connection, Some(statements)).await;
        begun.inspect_err(|error| connection.discard_after(&sqlstate(error)))?;
        // The check runs inside the transaction, before the caller gets it. Its lock lasts until
        // the commit, so no successor can raise the fence between the check and the caller's
        // writes.
        let check = self
            .schema
            .check_fence_for(&self.resource, self.token, self.grant);
        let answer = first_text(connection, check).await;
        let answer = connection.note(answer);
        self.pass(connection, Step::Begin, answer).await?;
        Ok(transaction)
    }

    /// Reads the answer to a raise or a check. Both answer with the token if the holder passes.
    async fn pass(
        &self,
        connection: &mut Pooled,
        step: Step,
        answer: sqlx::Result<Option<String>>,
    ) -> Result<(), FenceError> {
        match answer {
            Ok(answer) if answer == Some(self.token.to_string()) => Ok(()),
            Ok(_) => {
                let resource = Arc::clone(&self.resource);
                let token = self.token;
                // The refusal stands, also if its cause cannot be read.
                let read = refusal::read_fence(&self.schema, &resource);
                let fence = first_text(connection, read).await;
                if let Ok(Some(fence)) = connection.note(fence) {
                    let cause = refusal::explain(token, step, &fence);
                    warn!(%resource, token, "the fence refuses this holder: {cause}");
                }
                Err(FenceError::Stale { resource, token })
            }
            Err(error) if sqlstate(&error) == UNDEFINED_COLUMN => {
                let migration = self.schema.add_grant_columns();
                Err(FenceError::NeedsMigration { migration })
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// A transaction that only the newest lease holder can have. Use it like a [`PgConnection`].
/// Dropping it rolls it back.
#[derive(Debug)]
#[must_use = "dropping the transaction rolls it back, and the fence protects nothing outside it"]
pub struct FencedTransaction {
    /// A `sqlx::Transaction` would keep its place in the pool for as long as the server is silent.
    connection: Pooled,
}

impl FencedTransaction {
    /// Commits the transaction.
    ///
    /// # Errors
    ///
    /// Fails if a statement of the transaction failed before, also if its error was ignored. Then
    /// nothing was changed. After a lost connection, the transaction may be committed.
    pub async fn commit(mut self) -> sqlx::Result<()> {
        // PostgreSQL answers the commit of a failed transaction with a rollback, which sqlx reports
        // as success.
        raw_sql("select 1").execute(&mut *self.connection).await?;
        PgTransactionManager::commit(&mut self.connection).await?;
        self.connection.set_answered();
        Ok(())
    }

    /// Ends the transaction without any change.
    ///
    /// # Errors
    ///
    /// Fails if the connection is lost. Nothing was changed then, either.
    pub async fn rollback(mut self) -> sqlx::Result<()> {
        PgTransactionManager::rollback(&mut self.connection).await?;
        self.connection.set_answered();
        Ok(())
    }
}

impl Drop for FencedTransaction {
    fn drop(&mut self) {
        if PgTransactionManager::get_transaction_depth(&self.connection) > 0 {
            PgTransactionManager::start_rollback(&mut self.connection);
        }
    }
}

impl Deref for FencedTransaction {
    type Target = PgConnection;

    fn deref(&self) -> &PgConnection {
        &self.connection
    }
}

impl DerefMut for FencedTransaction {
    fn deref_mut(&mut self) -> &mut PgConnection {
        &mut self.connection
    }
}

/// Why a fence was not raised, or a transaction not begun.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum FenceError {
    /// The fence refuses this holder. Stop the work that the lease protects, and release the lease.
    ///
    /// A warning in the log has the token of the fence and the cause: a newer holder, another grant
    /// with the same token, a fence that went back, or tokens that are behind after the store of
    /// the leases lost writes.
    #[error(
        "the fence of {resource:?} refuses token {token}: it belongs to another holder, or its \
         database has lost writes. Stop the work and release the lease. If new holders are \
         refused too, the store of the leases has lost writes and its clock is behind"
    )]
    #[allow(missing_docs)]
    Stale { resource: Arc<str>, token: u64 },
    /// The database did not answer as expected.
    // No `source`: the messages of sqlx include their causes.
    #[error("{0}")]
    Sql(sqlx::Error),
    /// An earlier holder has kept a transaction open for one time to live, and the role may not end
    /// its session.
    #[error(
        "cannot raise the fence of {resource:?}: an earlier holder keeps a transaction open, and \
         this role may not end its session ({refusal}). Grant `pg_signal_backend` to this role, \
         or let all holders use one role. Only a superuser can end the session of a superuser"
    )]
    #[non_exhaustive]
    #[allow(missing_docs)]
    Blocked {
        resource: Arc<str>,
        refusal: sqlx::Error,
    },
    /// The table `quorate_fence` has no columns for grants, which [`PgCells::fence`] needs.
    #[error("the table of the fences has no columns for grants; let its owner run `{migration}`")]
    #[non_exhaustive]
    NeedsMigration {
        /// The statement that adds the columns.
        migration: String,
    },
}

impl From<sqlx::Error> for FenceError {
    fn from(error: sqlx::Error) -> Self {
        Self::Sql(error)
    }
}
