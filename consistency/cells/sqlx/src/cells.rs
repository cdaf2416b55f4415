//! Cells as rows of the table `quorate_cell`. `quorate-cells-sql` has the statements.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_cells::driver::Sweeps;
use quorate_cells::locks::LockedKeys;
use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Swap, Swapped, Version, check_key,
};
use quorate_clocks::internal::lock;
use sqlx::{AssertSqlSafe, Connection as _, PgPool, Row as _, raw_sql};
use tracing::info;

use crate::connection::{Connections, END_LEFT_TRANSACTION, Pooled, first_text, sqlstate};
use crate::durability::Durability;
use crate::errors::{INSUFFICIENT_PRIVILEGE, LOCK_NOT_AVAILABLE, caught, classify, not_done};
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
    pub(crate) durability: Durability,
    pub(crate) sweeps: Arc<Sweeps>,
    pub(crate) has_warned_of_sweep: Arc<AtomicBool>,
    pub(crate) locked: LockedKeys,
    pub(crate) stall_timeout: Option<Duration>,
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

/// What a write does if a transaction has locked its cell.
#[derive(Clone, Copy, Eq, PartialEq)]
enum IfLocked {
    Wait,
    Fail,
}

/// The function is gone, its schema is gone, or the role lacks a permission.
const CANNOT_CALL: [&str; 3] = ["42883", "3F000", INSUFFICIENT_PRIVILEGE];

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
            durability: Durability::default(),
            sweeps: Arc::default(),
            has_warned_of_sweep: Arc::default(),
            locked: LockedKeys::default(),
            stall_timeout: None,
        }
    }

    /// Accepts a server that can lose committed writes in a crash, because `fsync` is off or a
    /// table is unlogged. **Work can then run twice, and a lease can have two holders.** Without
    /// this call, [`create_tables`](Self::create_tables), writes and raises fail on such a server.
    #[must_use]
    pub fn accept_lost_writes(mut self) -> Self {
        self.durability.accepts_loss = true;
        self
    }

    /// Uses the tables of this schema for cells, fences and your transactions, whatever the
    /// `search_path` is. The schema must exist, and its name is case-sensitive.
    ///
    /// # Errors
    ///
    /// Fails unless the name has 1 to 48 ASCII letters, digits, `_` or `-`.
    pub fn with_schema(self, name: &str) -> Result<Self, SchemaError> {
        Ok(Self {
            schema: Schema::named(name)?,
            function: Arc::default(),
            durability: Durability {
                passed: Arc::default(),
                ..self.durability
            },
            sweeps: Arc::default(),
            has_warned_of_sweep: Arc::default(),
            ..self
        })
    }

    /// Lets the server end a transaction whose client stalls for this time after
    /// [`swap_in`](quorate_cells::SwapIn::swap_in), which records answers and marks. By default the
    /// settings of the connection apply, and without them a frozen client keeps its key locked
    /// forever.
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
    /// 5 s. Fails with [`sqlx::Error::Configuration`] if the server
    /// [can lose writes](Self::accept_lost_writes).
    pub async fn create_tables(&self) -> sqlx::Result<()> {
        let mut connection = self.connections.acquire().await?;
        connection.first_text(self.schema.create_tables()).await?;
        *self.function() = Function::Unknown;
        self.durability.reset();
        self.durability.check(&self.schema, &mut connection).await
    }

    /// Deletes all expired cells now, and returns their number. Writes that create cells do the
    /// same bit by bit, so call it only if expired values must be gone by a certain time.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer.
    pub async fn delete_expired(&self) -> sqlx::Result<u64> {
        let mut deleted = 0;
        loop {
            let mut connection = self.connections.acquire().await?;
            let delete = [END_LEFT_TRANSACTION, &self.schema.delete_expired()].concat();
            let batch = raw_sql(AssertSqlSafe(delete))
                .execute(&mut *connection)
                .await;
            let batch = connection.note(batch)?;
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
        let answer = self.read(connection, key).await.map_err(not_done)?;
        let answer = answer.unwrap_or_default();
        let seen = sql::parse(answer.strip_prefix(call::SEEN).unwrap_or(&answer));
        if seen == Err(ParseError::Standby) {
            connection.discard();
        }
        seen.map_err(|error| CellError::NotDone(error.into()))
    }

    /// Reads by the function if possible, and otherwise by a plain statement.
    async fn read(&self, connection: &mut Pooled, key: &[u8]) -> sqlx::Result<Option<String>> {
        if let Some(function) = self.find_function(connection).await? {
            let answer = first_text(connection, call::load_by_function(&function, key)).await;
            match connection.note(answer) {
                Ok(Some(answer)) if answer == call::DECLINED => {
                    return connection.first_text(self.schema.load(key)).await;
                }
                Err(error) if CANNOT_CALL.contains(&&*sqlstate(&error)) => {}
                answer => return answer,
            }
        }
        // If this fails too, the cause is the table, and the function may come with it.
        let answer = connection.first_text(self.schema.load(key)).await?;
        self.work_without_function();
        Ok(answer)
    }

    async fn swap_cell(&self, swap: &Swap, if_locked: IfLocked) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let mut connection = self.connections.acquire().await.map_err(not_done)?;
        let checked = self.durability.check(&self.schema, &mut connection).await;
        checked.map_err(not_done)?;
        if let Some(most) = self.due_sweep(swap) {
            self.sweep(most, &mut connection).await;
        }
        let answer = self.write(connection, swap, if_locked).await;
        self.count_write(swap, &answer);
        answer
    }

    /// Writes by the function if possible, and otherwise by plain statements.
    async fn write(
        &self,
        mut connection: Pooled,
        swap: &Swap,
        if_locked: IfLocked,
    ) -> Result<Swapped, CellError> {
        let function = self.find_function(&mut connection).await;
        if let Some(function) = function.map_err(not_done)? {
            let statement = Call::new(&self.schema, swap).by_function(&function);
            match connection.copy_line(&statement).await {
                Ok(answer) => {
                    if let Some(swapped) = judge(&mut connection, swap, if_locked, &answer) {
                        return swapped;
                    }
                    return self.write_staged(&mut connection, swap, if_locked).await;
                }
                Err(error) if CANNOT_CALL.contains(&&*sqlstate(&error)) => {
                    // The failed `copy` has spoiled this connection. It may be the pool's only one.
                    drop(connection);
                    connection = self.connections.acquire().await.map_err(not_done)?;
                }
                Err(error) => return Err(classify(error)),
            }
        }
        // If this fails too, the cause is the table, and the function may come with it.
        let swapped = self.write_staged(&mut connection, swap, if_locked).await?;
        self.work_without_function();
        Ok(swapped)
    }

    async fn write_staged(
        &self,
        connection: &mut Pooled,
        swap: &Swap,
        if_locked: IfLocked,
    ) -> Result<Swapped, CellError> {
        let (begin, mut write) = Call::new(&self.schema, swap).staged();
        if if_locked == IfLocked::Fail {
            write = call::unless_locked(write);
        }
        let staged = async {
            // sqlx does not log the statements that begin a transaction. The guard rolls back the
            // transaction that remains, together with the next message to the server.
            let begin = AssertSqlSafe([END_LEFT_TRANSACTION, &begin].concat());
            let mut transaction = connection.begin_with(begin).await?;
            first_text(&mut transaction, write).await
        };
        let answer = staged.await;
        if let Some(time) = connection.note(answer).map_err(classify)? {
            return done(swap, &time);
        }
        // After a conflict, an error is `Unknown`, because an earlier copy of this write may have
        // been done.
        let seen = self.load_on(connection, &swap.key).await;
        let seen = seen.map_err(CellError::into_unknown)?;
        Ok(sql::after_conflict(swap, seen))
    }

    async fn list_cells(&self, prefix: &[u8], cursor: Option<&[u8]>) -> Result<Page, CellError> {
        let mut connection = self.connections.acquire().await.map_err(not_done)?;
        let list = [END_LEFT_TRANSACTION, &self.schema.list(prefix, cursor)].concat();
        let rows = raw_sql(AssertSqlSafe(list))
            .fetch_all(&mut *connection)
            .await;
        let rows = connection.note(rows).map_err(not_done)?;
        let texts: sqlx::Result<Vec<&str>> = rows.iter().map(|row| row.try_get(0)).collect();
        sql::parse_page(texts.map_err(not_done)?).map_err(|error| CellError::NotDone(error.into()))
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
        lock(&self.function)
    }
}

impl CellStore for PgCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.load_cell(key))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap, IfLocked::Wait))
    }

    fn swap_unless_locked<'a>(
        &'a self,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap, IfLocked::Fail))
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

/// Reads the function's answer to a write. Returns `None` if the write needs plain statements.
fn judge(
    connection: &mut Pooled,
    swap: &Swap,
    if_locked: IfLocked,
    answer: &str,
) -> Option<Result<Swapped, CellError>> {
    if let Some(failure) = answer.strip_prefix(call::FAILED) {
        let error = caught(failure);
        connection.discard_after(&sqlstate(&error));
        let must_wait = if_locked == IfLocked::Wait && sqlstate(&error) == LOCK_NOT_AVAILABLE;
        (!must_wait).then(|| Err(not_done(error)))
    } else if let Some(cell) = answer.strip_prefix(call::SEEN) {
        // An earlier copy of this write may have been done.
        let seen = sql::parse(cell).map_err(|error| CellError::Unknown(error.into()));
        Some(seen.map(|seen| sql::after_conflict(swap, seen)))
    } else {
        (answer != call::DECLINED).then(|| done(swap, answer))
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
