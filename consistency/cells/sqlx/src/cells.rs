use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use quorate_cells::{
    BoxFuture, CellError, CellStore, Seen, Swap, SwapIn, Swapped, Version, check_key,
};
use sqlx::postgres::{PgDatabaseError, PgSeverity};
use sqlx::{AssertSqlSafe, PgConnection, PgPool, raw_sql};
use tracing::info;

use crate::call::{self, Call};
use crate::connection::{Pooled, first_text, has_code};
use crate::sql::{self, ParseError, Schema, SchemaError};

/// Cells in a PostgreSQL database. Clones share the pool.
///
/// The pool must lead to the primary. A call closes its connection if it finds a standby, if the server is read-only and refuses a
/// write, or if the server is silent for a second after the call has ended or was dropped.
#[derive(Clone, Debug)]
pub struct PgCells {
    pub(crate) pool: PgPool,
    pub(crate) schema: Schema,
    /// Whether the database has the function of [`call`]: [`UNKNOWN`], [`PRESENT`] or [`ABSENT`].
    function: Arc<AtomicU8>,
}

const UNKNOWN: u8 = 0;
const PRESENT: u8 = 1;
const ABSENT: u8 = 2;

const NO_ACTIVE_SQL_TRANSACTION: &str = "25P01";
const UNDEFINED_FUNCTION: &str = "42883";

impl PgCells {
    /// The largest value of a cell.
    pub const MAX_VALUE_BYTES: usize = 4 << 20;

    /// Cells in the tables that [`create_tables`](Self::create_tables) made. The `search_path` of each connection finds them.
    pub fn new(pool: PgPool) -> Self {
        Self {
            pool,
            schema: Schema::default(),
            function: Arc::new(UNKNOWN.into()),
        }
    }

    /// Uses the tables of this schema for cells, fences and [`swap_in`](SwapIn::swap_in), whatever the `search_path` is. The schema
    /// must exist, and its name is case-sensitive.
    ///
    /// # Errors
    ///
    /// Fails unless the name has 1 to 48 ASCII letters, digits, `_` or `-`.
    pub fn with_schema(self, name: &str) -> Result<Self, SchemaError> {
        Ok(Self {
            schema: Schema::named(name)?,
            ..Self::new(self.pool)
        })
    }

    /// Creates the tables if they do not exist. Instances that start at the same time may all call it. If you have your own
    /// migrations, add [`sql::CREATE_TABLES`] to them instead.
    ///
    /// It never locks or alters a table that exists, and then needs no right to create anything.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer. If a table is missing, it also fails if the role may not create it, or if it waits
    /// for another client for longer than `lock_timeout`, by default 5 s.
    pub async fn create_tables(&self) -> sqlx::Result<()> {
        let mut connection = Pooled::acquire(&self.pool).await?;
        connection.first_text(self.schema.create_tables()).await?;
        self.function.store(UNKNOWN, Relaxed);
        Ok(())
    }

    /// Deletes the expired cells, and returns their number. Call it every few minutes. Several instances may do
    /// so at the same time.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer.
    pub async fn delete_expired(&self) -> sqlx::Result<u64> {
        let mut deleted = 0;
        loop {
            let mut connection = Pooled::acquire(&self.pool).await?;
            let delete = raw_sql(AssertSqlSafe(self.schema.delete_expired()));
            let batch = delete.execute(&mut *connection).await;
            let batch = batch.inspect_err(|error| connection.discard_if_read_only(error))?;
            if batch.rows_affected() == 0 {
                return Ok(deleted);
            }
            deleted += batch.rows_affected();
        }
    }

    async fn load_cell(&self, key: &[u8]) -> Result<Seen, CellError> {
        check_key(key)?;
        let mut connection = Pooled::acquire(&self.pool).await.map_err(not_done)?;
        self.load_on(&mut connection, key).await
    }

    async fn load_on(&self, connection: &mut Pooled, key: &[u8]) -> Result<Seen, CellError> {
        let answer = self.run(connection, &Call::load(key)).await?;
        let answer = answer.unwrap_or_default();
        let seen = sql::parse(answer.strip_prefix(call::SEEN).unwrap_or(&answer));
        if seen == Err(ParseError::Standby) {
            connection.discard();
        }
        seen.map_err(|error| CellError::NotDone(error.into()))
    }

    async fn swap_cell(&self, swap: &Swap) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let mut connection = Pooled::acquire(&self.pool).await.map_err(not_done)?;
        // After a conflict, an error is `Unknown`, because an earlier copy of this write may have been done.
        let seen = match self.run(&mut connection, &Call::swap(swap)).await? {
            Some(answer) => match answer.strip_prefix(call::SEEN) {
                Some(cell) => sql::parse(cell).map_err(|error| CellError::Unknown(error.into()))?,
                None => return done(swap, &answer),
            },
            None => match self.load_on(&mut connection, &swap.key).await {
                Err(CellError::NotDone(source)) => return Err(CellError::Unknown(source)),
                answer => answer?,
            },
        };
        Ok(sql::after_conflict(swap, seen))
    }

    async fn swap_in_transaction(
        &self,
        connection: &mut PgConnection,
        swap: &Swap,
    ) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let write = self.statement(connection, &Call::swap(swap)).await;
        let write = write.map_err(not_done)?;
        // The server refuses a savepoint outside of a transaction, and then skips the write.
        let statements = format!("savepoint quorate; release quorate; {write}");
        match first_text(connection, statements).await {
            Ok(Some(answer)) if !answer.starts_with(call::SEEN) => done(swap, &answer),
            Ok(_) => Ok(Swapped::Conflict(None)),
            Err(error) if has_code(&error, NO_ACTIVE_SQL_TRANSACTION) => Err(CellError::NotDone(
                "cannot write the cell in a transaction: the connection has none. Call `begin` first".into(),
            )),
            Err(error) => {
                self.notice_missing_function(&error);
                Err(fate(error))
            }
        }
    }

    async fn run(&self, connection: &mut Pooled, call: &Call) -> Result<Option<String>, CellError> {
        let statement = self.statement(connection, call).await;
        let statement = statement.inspect_err(|error| connection.discard_if_read_only(error));
        let mut answer = connection.first_text(statement.map_err(not_done)?).await;
        if let Err(error) = &answer
            && self.notice_missing_function(error)
        {
            answer = connection.first_text(call.statement(&self.schema)).await;
        }
        answer.map_err(fate)
    }

    /// The faster of the two statements for `call` that the database can run. Only the first calls ask the database.
    async fn statement(&self, connection: &mut PgConnection, call: &Call) -> sqlx::Result<String> {
        if self.function.load(Relaxed) == UNKNOWN {
            let found = first_text(connection, call::find_function(&self.schema)).await?;
            if found.as_deref() == Some("true") {
                self.function.store(PRESENT, Relaxed);
            } else {
                self.work_without_function();
            }
        }
        Ok(if self.function.load(Relaxed) == PRESENT {
            call.by_function(&self.schema)
        } else {
            call.statement(&self.schema)
        })
    }

    /// Returns whether `error` says that the function is gone, as after a restore.
    fn notice_missing_function(&self, error: &sqlx::Error) -> bool {
        let missing = has_code(error, UNDEFINED_FUNCTION);
        if missing {
            self.work_without_function();
        }
        missing
    }

    fn work_without_function(&self) {
        if self.function.swap(ABSENT, Relaxed) != ABSENT {
            let function = self.schema.function();
            info!(
                function,
                "cells are slower without their function; run `create_tables` once with a role that may create it, and restart"
            );
        }
    }
}

impl CellStore for PgCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.load_cell(key))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap))
    }
}

/// Fails with [`CellError::NotDone`] if no transaction is open on the connection.
impl SwapIn<PgConnection> for PgCells {
    fn swap_in<'a>(
        &'a self,
        connection: &'a mut PgConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_in_transaction(connection, swap))
    }
}

/// Reads the answer to a write that was done.
fn done(swap: &Swap, answer: &str) -> Result<Swapped, CellError> {
    let seen = sql::parse(answer).map_err(|error| CellError::Unknown(error.into()))?;
    Ok(Swapped::Done {
        version: Version(swap.write.0),
        time: seen.time,
    })
}

fn not_done(error: sqlx::Error) -> CellError {
    CellError::NotDone(error.into())
}

/// Whether a statement that failed may have been done.
///
/// An `ERROR` of the server rolls the statement back. Everything else ends the connection, and may hide that the statement
/// was committed before.
fn fate(error: sqlx::Error) -> CellError {
    /// The server says itself that it does not know.
    const STATEMENT_COMPLETION_UNKNOWN: &str = "40003";
    let rolled_back = error
        .as_database_error()
        .and_then(|error| error.try_downcast_ref::<PgDatabaseError>())
        .is_some_and(|error| {
            error.severity() == PgSeverity::Error && error.code() != STATEMENT_COMPLETION_UNKNOWN
        });
    if rolled_back {
        CellError::NotDone(error.into())
    } else {
        CellError::Unknown(error.into())
    }
}
