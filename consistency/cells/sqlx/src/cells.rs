//! Cells as rows of the table `quorate_cell`. `quorate-cells-sql` has the statements.

use std::convert::identity;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_cells::locks::LockedKeys;
use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Swap, SwapIn, Swapped, Version,
    check_key,
};
use sqlx::postgres::{PgDatabaseError, PgSeverity};
use sqlx::{AssertSqlSafe, PgConnection, PgPool, Row as _, raw_sql};
use tracing::info;

use crate::connection::{Connections, Pooled, first_text, has_code, limit_stalls};
use crate::sql::call::{self, Call};
use crate::sql::{self, ParseError, Schema, SchemaError};

/// Cells in a PostgreSQL database. Clones share the pool.
///
/// The pool must lead to the primary. A call closes its connection if it finds a standby, or if the
/// server is read-only and refuses a write. The pool also replaces connections to a silent server,
/// within [a limit](crate#set-up-your-database) that clones share.
#[derive(Clone, Debug)]
pub struct PgCells {
    pub(crate) connections: Connections,
    pub(crate) schema: Schema,
    function: Arc<Mutex<Function>>,
    locked: LockedKeys,
    stall_timeout: Option<Duration>,
}

/// Whether the database has the PL/pgSQL function of [`call`].
#[derive(Debug, Default)]
enum Function {
    #[default]
    Unknown,
    /// The answer to [`call::find_function`]. The name includes the schema, so all connections call
    /// the function that was checked. Without a named schema, the function uses the table on the
    /// `search_path` of its caller.
    Present(Arc<str>),
    Absent,
}

/// Adds to the text of a statement before it is sent.
type Wrap = fn(String) -> String;

const NO_ACTIVE_SQL_TRANSACTION: &str = "25P01";
/// The function is gone, its schema is gone, or the role lacks a permission.
const CANNOT_CALL: [&str; 3] = ["42883", "3F000", "42501"];

impl PgCells {
    /// The largest value of a cell.
    pub const MAX_VALUE_BYTES: usize = 4 << 20;

    /// Cells in the tables that [`create_tables`](Self::create_tables) made. The `search_path` of
    /// each connection finds them.
    pub fn new(pool: PgPool) -> Self {
        Self {
            connections: Connections::new(pool),
            schema: Schema::default(),
            function: Arc::default(),
            locked: LockedKeys::default(),
            stall_timeout: None,
        }
    }

    /// Uses the tables of this schema for cells, fences and [`swap_in`](SwapIn::swap_in), whatever
    /// the `search_path` is. The schema must exist, and its name is case-sensitive.
    ///
    /// # Errors
    ///
    /// Fails unless the name has 1 to 48 ASCII letters, digits, `_` or `-`.
    pub fn with_schema(self, name: &str) -> Result<Self, SchemaError> {
        Ok(Self {
            schema: Schema::named(name)?,
            function: Arc::default(),
            ..self
        })
    }

    /// Lets the server end a transaction whose client stalls for this time after
    /// [`swap_in`](SwapIn::swap_in), which records answers and marks. By default the settings
    /// of the connection apply, and without them a frozen client keeps its key locked forever.
    ///
    /// Choose more than the longest pause between two statements of such a transaction. It works
    /// like [`PgFence::with_stall_timeout`](crate::PgFence::with_stall_timeout), and does not
    /// replace it for fences.
    #[must_use]
    pub fn with_stall_timeout(mut self, timeout: Duration) -> Self {
        self.stall_timeout = Some(timeout);
        self
    }

    /// Creates the tables if they do not exist. Instances that start at the same time may all call
    /// it. If you have your own migrations, add [`sql::CREATE_TABLES`] to them instead.
    ///
    /// It never locks or alters a table that exists, and then needs no permission to create one.
    ///
    /// A table exists if any schema on the `search_path` has it. With the path `tenant, public` and
    /// tables in `public`, the tenant shares those tables. To give it tables of its own, use
    /// [`with_schema`](Self::with_schema).
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer. If a table is missing, it also fails if the role may
    /// not create it, or if it waits for another client for longer than `lock_timeout`, by default
    /// 5 s.
    pub async fn create_tables(&self) -> sqlx::Result<()> {
        let mut connection = self.connections.acquire().await?;
        connection.first_text(self.schema.create_tables()).await?;
        *self.function() = Function::Unknown;
        Ok(())
    }

    /// Deletes the expired cells, and returns their number. Call it every few minutes. Several
    /// instances may do so at the same time.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer.
    pub async fn delete_expired(&self) -> sqlx::Result<u64> {
        let mut deleted = 0;
        loop {
            let mut connection = self.connections.acquire().await?;
            let delete = raw_sql(AssertSqlSafe(self.schema.delete_expired()));
            let batch = delete.execute(&mut *connection).await;
            connection.set_answered();
            let batch = batch.inspect_err(|error| connection.discard_if_read_only(error))?;
            if batch.rows_affected() == 0 {
                return Ok(deleted);
            }
            deleted += batch.rows_affected();
        }
    }

    async fn load_cell(&self, key: &[u8]) -> Result<Seen, CellError> {
        check_key(key)?;
        let mut connection = self.connections.acquire().await.map_err(not_done)?;
        self.load_on(&mut connection, key).await
    }

    async fn load_on(&self, connection: &mut Pooled, key: &[u8]) -> Result<Seen, CellError> {
        let answer = self.run(connection, &Call::load(key), identity).await?;
        let answer = answer.unwrap_or_default();
        let seen = sql::parse(answer.strip_prefix(call::SEEN).unwrap_or(&answer));
        if seen == Err(ParseError::Standby) {
            connection.discard();
        }
        seen.map_err(|error| CellError::NotDone(error.into()))
    }

    async fn swap_cell(&self, swap: &Swap, wrap: Wrap) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let mut connection = self.connections.acquire().await.map_err(not_done)?;
        // After a conflict, an error is `Unknown`, because an earlier copy of this write may have
        // been done.
        let seen = match self.run(&mut connection, &Call::swap(swap), wrap).await? {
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
        wait: Option<Duration>,
    ) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        // An error would abort the caller's transaction, whose role and `search_path` are unknown.
        // So the function is not used.
        let mut statements = self.schema.swap_in_within(swap, wait);
        statements.extend(self.stall_timeout.map(limit_stalls));
        let answer = match first_text(connection, statements).await {
            Ok(row) => sql::parse_swap_in(swap, row.as_deref())
                .map_err(|error| CellError::Unknown(error.into())),
            Err(error) if has_code(&error, NO_ACTIVE_SQL_TRANSACTION) => Err(CellError::NotDone(
                "cannot write the cell in a transaction: the connection has none. Call `begin` \
                 first"
                    .into(),
            )),
            Err(error) => Err(classify(error)),
        };
        self.locked.note(swap, &answer);
        answer
    }

    async fn list_cells(&self, prefix: &[u8], cursor: Option<&[u8]>) -> Result<Page, CellError> {
        let mut connection = self.connections.acquire().await.map_err(not_done)?;
        let list = raw_sql(AssertSqlSafe(self.schema.list(prefix, cursor)));
        let rows = list.fetch_all(&mut *connection).await;
        connection.set_answered();
        let rows = rows.map_err(not_done)?;
        let texts: sqlx::Result<Vec<&str>> = rows.iter().map(|row| row.try_get(0)).collect();
        sql::parse_page(texts.map_err(not_done)?).map_err(|error| CellError::NotDone(error.into()))
    }

    /// Runs `call` by the function if possible, and otherwise as a plain statement.
    async fn run(
        &self,
        connection: &mut Pooled,
        call: &Call,
        wrap: Wrap,
    ) -> Result<Option<String>, CellError> {
        let function = self.find_function(connection).await.map_err(not_done)?;
        if let Some(function) = &function {
            match connection
                .first_text(wrap(call.by_function(function)))
                .await
            {
                Err(error) if CANNOT_CALL.iter().any(|code| has_code(&error, code)) => {}
                answer => return answer.map_err(classify),
            }
        }
        let statement = wrap(call.statement(&self.schema));
        let answer = connection.first_text(statement).await;
        // If this fails too, the cause is the table, and the function may come with it.
        if answer.is_ok() {
            self.work_without_function();
        }
        answer.map_err(classify)
    }

    /// Only the first calls ask the database.
    async fn find_function(&self, connection: &mut Pooled) -> sqlx::Result<Option<Arc<str>>> {
        match &*self.function() {
            Function::Present(name) => return Ok(Some(Arc::clone(name))),
            Function::Absent => return Ok(None),
            Function::Unknown => {}
        }
        let found = connection.first_text(call::find_function(&self.schema));
        let found = found.await?.map(Arc::from);
        if let Some(name) = &found {
            *self.function() = Function::Present(Arc::clone(name));
        }
        Ok(found)
    }

    fn work_without_function(&self) {
        let before = std::mem::replace(&mut *self.function(), Function::Absent);
        if !matches!(before, Function::Absent) {
            info!(
                function = self.schema.function(),
                "cells are slower because their function is missing, forbidden, or belongs to \
                 another role than `quorate_cell`; drop it if it exists, run `create_tables` as \
                 the owner of that table, and restart"
            );
        }
    }

    fn function(&self) -> MutexGuard<'_, Function> {
        self.function.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CellStore for PgCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.load_cell(key))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap, identity))
    }

    fn swap_unless_locked<'a>(
        &'a self,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap, call::unless_locked))
    }
}

impl ListCells for PgCells {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(self.list_cells(prefix, cursor))
    }
}

/// Fails with [`CellError::NotDone`] if no transaction is open on the connection.
impl SwapIn<PgConnection> for PgCells {
    fn swap_in<'a>(
        &'a self,
        connection: &'a mut PgConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_in_transaction(connection, swap, None))
    }

    fn swap_in_unless_locked<'a>(
        &'a self,
        connection: &'a mut PgConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        let wait = Some(self.locked.wait_for(swap));
        Box::pin(self.swap_in_transaction(connection, swap, wait))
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
    let refusal = error.as_database_error();
    let said = refusal.and_then(|it| Some((it.code()?.into_owned(), it.message().to_owned())));
    let (sqlstate, message) = said.unwrap_or_default();
    sql::classify(CellError::NotDone(error.into()), &sqlstate, &message)
}

/// Whether a statement that failed may have been done.
///
/// An `ERROR` of the server rolls the statement back. Everything else ends the connection, and may
/// hide that the statement was committed before.
fn classify(error: sqlx::Error) -> CellError {
    /// The server says itself that it does not know.
    const STATEMENT_COMPLETION_UNKNOWN: &str = "40003";
    let rolled_back = error
        .as_database_error()
        .and_then(|error| error.try_downcast_ref::<PgDatabaseError>())
        .is_some_and(|error| {
            error.severity() == PgSeverity::Error && error.code() != STATEMENT_COMPLETION_UNKNOWN
        });
    if rolled_back {
        not_done(error)
    } else {
        CellError::Unknown(error.into())
    }
}
