//! Cells as rows of the table `quorate_cell`.

use std::sync::Arc;
use std::time::Duration;

use quorate_cells::driver::{Forgetful, Sweeps};
use quorate_cells::locks::LockedKeys;
use quorate_cells::rows::{self, CellRow};
use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Swap, SwapIn, Swapped, Version,
    check_key,
};
use sqlx::{Connection, MySqlConnection, MySqlPool};

use crate::CREATE_TABLES;
use crate::connection::{
    Lent, NO_SUCH_SAVEPOINT, fetch, is_locked, literal, number, only, transact,
};
use crate::settings::LastSettings;
use crate::unlogged::{Unlogged, Value};

/// When the statement began, in microseconds since 1970. It ignores the time zone. A write may wait
/// for a lock, so the time of its answer comes from a statement after it.
pub(crate) const NOW: &str = "timestampdiff(microsecond, '1970-01-01', utc_timestamp(6))";

/// Larger values are compared with `max_allowed_packet` first, because the server closes a
/// connection that exceeds it.
const SMALL_VALUE_BYTES: usize = 16 << 10;
/// The most bytes that a write sends beside its value.
const STATEMENT_BYTES: usize = 8 << 10;
/// How many expired cells or old fences one transaction deletes.
pub(crate) const BATCH: u64 = 500;

/// How often a write finds its cell locked before it gives up.
const TRIES_TO_REPLACE: usize = 4;

const DUPLICATE_KEY: u16 = 1062;
/// Errors that undo a write: a changed row, a deadlock, and three kinds of read-only mode.
const REFUSALS: [u16; 5] = [1020, 1213, 1290, 1792, 1836];

/// Cells in a MySQL or MariaDB database. Clones share the pool.
///
/// The pool must lead to the primary. A call closes its connection if it fails, is cancelled, or
/// finds a read-only server.
#[derive(Clone, Debug)]
pub struct MySqlCells {
    pub(crate) pool: MySqlPool,
    locked: LockedKeys,
    pub(crate) accepts_lost_writes: bool,
    pub(crate) settings: LastSettings,
    pub(crate) sweeps: Arc<Sweeps>,
}

impl MySqlCells {
    /// The largest value of a cell. It needs a `max_allowed_packet` of at least 9 MiB.
    pub const MAX_VALUE_BYTES: usize = 4 << 20;

    /// Cells in the tables that [`create_tables`](Self::create_tables) made in the pool's database.
    pub fn new(pool: MySqlPool) -> Self {
        Self {
            pool,
            locked: LockedKeys::default(),
            accepts_lost_writes: false,
            settings: LastSettings::default(),
            sweeps: Arc::default(),
        }
    }

    /// Accepts a server whose settings [may lose writes](crate#durability). After a crash or a
    /// failover, work can then run twice, and a lease can have two holders.
    #[must_use]
    pub fn accept_lost_writes(mut self) -> Self {
        self.accepts_lost_writes = true;
        self
    }

    /// Creates the tables if they do not exist. Instances that start at the same time may all call
    /// it. If you have your own migrations, add [`CREATE_TABLES`] to them instead.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer, or [may lose writes](crate#durability). If a table is
    /// missing, it also fails without the permission `create`.
    pub async fn create_tables(&self) -> sqlx::Result<()> {
        let mut lent = Lent::from(&self.pool).await?;
        self.check_settings(&mut lent.connection).await?;
        // `create table if not exists` needs that permission even if the table exists.
        let probe = "select 1 from quorate_cell, quorate_fence limit 0";
        if lent.transact::<()>(probe).await.is_ok() {
            return Ok(());
        }
        drop(lent);
        let statements = CREATE_TABLES.trim_end_matches(';');
        transact::<()>(&self.pool, statements).await.map(drop)
    }

    /// Refuses a write that the server would not take or not keep, and otherwise returns its value.
    async fn prepare(
        &self,
        connection: &mut MySqlConnection,
        swap: &Swap,
    ) -> Result<Value, CellError> {
        self.check_settings(connection).await.map_err(not_done)?;
        check_packet(connection, swap).await?;
        let value = Value::prepare(connection, &swap.value).await;
        value.map_err(not_done)
    }

    async fn swap_in_transaction(
        &self,
        connection: &mut MySqlConnection,
        swap: &Swap,
        wait: Option<Duration>,
    ) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        if !connection.is_in_transaction() {
            return Err(no_transaction());
        }
        let value = self.prepare(connection, swap).await?;
        // Only MariaDB can limit the wait of one statement. 50 s is the server's default.
        let limit = match wait {
            Some(wait) => format!(
                "/*M!100300 set statement innodb_lock_wait_timeout = \
                 if(@@innodb_lock_wait_timeout = 50, {}, @@innodb_lock_wait_timeout) for */",
                wait.as_secs()
            ),
            None => String::new(),
        };
        // sqlx does not notice when the server ends a transaction. With `autocommit = 1`, the
        // release then fails before the write.
        let statements = format!(
            "savepoint quorate; release savepoint quorate; {limit} {}; select row_count(), {NOW}{}",
            write(swap, &value.expression),
            value.clean_up
        );
        let rows = Unlogged::new(fetch(connection, &statements)).await;
        if let Err(error) = &rows {
            value.forget_after(error, connection).await;
        }
        let answer = match rows.and_then(only) {
            Ok((1_i64, micros)) => Ok(rows::done(swap, micros)),
            Ok(_) => Ok(Swapped::Conflict(None)),
            Err(error) => match number(&error) {
                Some(DUPLICATE_KEY) => Ok(Swapped::Conflict(None)),
                Some(NO_SUCH_SAVEPOINT) => Err(no_transaction()),
                _ => Err(classify(error)),
            },
        };
        self.locked.note(swap, &answer);
        if let Ok(Swapped::Done { .. }) = answer {
            self.sweep_in_background(swap);
        }
        answer
    }

    async fn swap_cell(
        &self,
        swap: &Swap,
        write: fn(&Swap, &str) -> String,
    ) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let mut lent = Lent::from(&self.pool).await.map_err(not_done)?;
        let value = self.prepare(&mut lent.connection, swap).await?;
        // A duplicate key must not raise an error, which would skip the commit. The row count
        // is the same for new and existing keys, so the write id in the cell shows who wrote
        // it.
        let on_duplicate = match swap.expected {
            None => "on duplicate key update write_id = write_id",
            Some(_) => "",
        };
        let foreign_value = format!("if(write_id = {}, null, value)", id(swap.write.0));
        let write = write(swap, &value.expression);
        let select = select(&swap.key, &foreign_value);
        let statements = format!("{write} {on_duplicate}; {select}{}", value.clean_up);
        let rows = Unlogged::new(lent.transact(&statements)).await;
        let answer = rows::outcome(swap, rows.and_then(seen).map_err(classify)?);
        if let Swapped::Done { .. } = answer
            && let Some(sweep) = self.sweeps.count_write(swap)
        {
            crate::sweep::run(sweep.cells(), &mut lent).await;
        }
        Ok(answer)
    }
}

impl CellStore for MySqlCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async move {
            check_key(key)?;
            let rows = transact(&self.pool, &select(key, "value")).await;
            rows.and_then(seen).map_err(not_done)
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap, write))
    }

    fn swap_unless_locked<'a>(
        &'a self,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async move {
            // The server cannot wait for less than a second. Duplicates lock the cell for a moment.
            for _ in 1..swap.expected.map_or(1, |_| TRIES_TO_REPLACE) {
                match self.swap_cell(swap, write_unless_locked).await {
                    Err(error) if error.is_locked() => {}
                    answer => return answer,
                }
            }
            self.swap_cell(swap, write_unless_locked).await
        })
    }
}

/// Fails with [`CellError::NotDone`] unless sqlx has begun a transaction on the connection. With
/// `autocommit = 1`, it also fails if the server has ended that transaction. With `autocommit = 0`,
/// as in a fenced transaction, it writes in a new one.
impl SwapIn<MySqlConnection> for MySqlCells {
    fn swap_in<'a>(
        &'a self,
        connection: &'a mut MySqlConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_in_transaction(connection, swap, None))
    }

    fn swap_in_unless_locked<'a>(
        &'a self,
        connection: &'a mut MySqlConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        let wait = Some(self.locked.wait_for(swap));
        Box::pin(self.swap_in_transaction(connection, swap, wait))
    }
}

impl ListCells for MySqlCells {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(async move {
            let (from, below) = Page::range(prefix, cursor);
            let select = format!(
                "select cell_key, if(length(value) <= {}, value, null) from quorate_cell where \
                 cell_key >= {} and cell_key < {} order by cell_key limit {}",
                Page::MAX_VALUE_BYTES,
                literal(from),
                literal(below),
                Page::MAX_CELLS
            );
            let rows = transact(&self.pool, &select).await.map_err(not_done)?;
            Ok(rows::page(rows))
        })
    }
}

/// Reads a [`CellRow`]. `value` is the expression for its last column.
fn select(key: &[u8], value: &str) -> String {
    let key = literal(key);
    format!(
        "select {NOW}, write_id, {value} from (select 1) as one left join quorate_cell on \
         cell_key = {key} limit 1"
    )
}

fn seen(rows: Vec<CellRow>) -> sqlx::Result<Seen> {
    rows::seen(only(rows)?).map_err(sqlx::Error::decode)
}

/// `value` is the expression for the new value.
fn write(swap: &Swap, value: &str) -> String {
    let key = literal(&swap.key);
    let write = id(swap.write.0);
    let until =
        rows::keep_micros(swap).map_or_else(|| "null".into(), |keep| format!("{NOW} + {keep}"));
    let columns = format!("write_id = {write}, value = {value}, keep_until = {until}");
    match swap.expected {
        None => format!("insert into quorate_cell set cell_key = {key}, {columns}"),
        Some(Version(expected)) => format!(
            "update quorate_cell set {columns} where cell_key = {key} and write_id = {}",
            id(expected)
        ),
    }
}

/// Like [`write()`], and fails at once if the row is locked. Each server skips the comment that is
/// for the other one.
fn write_unless_locked(swap: &Swap, value: &str) -> String {
    // MySQL's test locks a gap if the row is missing. Two inserts into that gap would deadlock.
    let free_gap = swap.expected.map_or("commit and chain no release;", |_| "");
    let key = literal(&swap.key);
    let write = write(swap, value);
    format!(
        "set @quorate = 0 /*!80001 + (select count(*) from quorate_cell where cell_key = {key} \
         for update nowait) */; {free_gap} /*M!100300 set statement innodb_lock_wait_timeout = 0 \
         for */ {write}"
    )
}

fn id(number: u128) -> String {
    literal(number.to_be_bytes())
}

async fn check_packet(connection: &mut MySqlConnection, swap: &Swap) -> Result<(), CellError> {
    if swap.value.len() <= SMALL_VALUE_BYTES {
        return Ok(());
    }
    let rows = fetch(connection, "select cast(@@max_allowed_packet as signed)").await;
    let (packet,): (i64,) = rows.and_then(only).map_err(not_done)?;
    // Each byte of the value is sent as two digits.
    swap.check((packet as usize).saturating_sub(STATEMENT_BYTES) / 2)
}

fn no_transaction() -> CellError {
    CellError::NotDone(
        "cannot write the cell in a transaction: the connection has none. Call `begin` first. A \
         deadlock or a statement such as `create table` ends a transaction"
            .into(),
    )
}

fn not_done(error: sqlx::Error) -> CellError {
    if let Some(refusal) = Forgetful::behind(&error) {
        return refusal;
    }
    let advice = match number(&error) {
        Some(1146) => "Call `create_tables`",
        Some(1142 | 1143) => "Grant `select`, `insert`, `update` and `delete`",
        Some(1044..=1046 | 1049 | 1698) => "Check the user, the password and the database's name",
        // The syntax, an unsupported feature, or an unknown column, variable or function.
        Some(1054 | 1064 | 1149 | 1193 | 1235 | 1305) => rows::NOT_UNDERSTOOD,
        // Vitess has this number for errors of many kinds.
        Some(1105) if error.to_string().contains("syntax error") => rows::NOT_UNDERSTOOD,
        // MySQL asks for RSA after a wrong password, and at a user's first login since its start.
        None if error.to_string().contains("RSA auth backend disabled") => {
            "Check the user and the password, and enable `tls-rustls` or `mysql-rsa` of `sqlx`"
        }
        _ if is_locked(&error) => return CellError::locked(error),
        _ => return CellError::NotDone(error.into()),
    };
    CellError::permanent(error, advice)
}

/// Whether a write that failed may have been done. Any error that is not a known refusal may come
/// after the commit.
fn classify(error: sqlx::Error) -> CellError {
    let is_replica = matches!(error, sqlx::Error::Configuration(_));
    let is_refusal = number(&error).is_some_and(|number| REFUSALS.contains(&number));
    let error = not_done(error);
    if is_replica || is_refusal || error.is_permanent() || error.is_locked() {
        error
    } else {
        error.into_unknown()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// MariaDB never asks for RSA, so this test has the text of sqlx.
    #[test]
    fn a_login_that_needs_rsa_is_permanent_and_a_replica_is_not() {
        let refusal = |text: &str| not_done(sqlx::Error::Configuration(text.into()));
        assert!(refusal("RSA auth backend disabled; enable feature `mysql-rsa`").is_permanent());
        assert!(!refusal("this server is read-only and may be behind").is_permanent());
    }
}
