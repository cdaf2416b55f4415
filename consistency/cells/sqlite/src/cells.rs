//! Cells as rows of the table `quorate_cell`.

use std::sync::Arc;

use quorate_cells::driver::{Forgetful, Sweeps};
use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Swap, SwapIn, Swapped, Version,
    check_key, rows,
};
use sqlx::pool::PoolConnection;
use sqlx::{Connection, query_as, query_scalar, raw_sql};
use sqlx_sqlite::{Sqlite, SqliteConnection, SqlitePool};

use crate::CREATE_TABLES;

/// A statement with the time between its two parts, in microseconds since 1970. The clock ticks in
/// milliseconds.
macro_rules! now_between {
    ($before:expr, $after:expr) => {
        concat!(
            $before,
            " cast(round((julianday('now') - 2440587.5) * 86400000) as integer) * 1000 ",
            $after
        )
    };
}
pub(crate) use now_between;

const LOAD: &str = now_between!(
    "select",
    ", write_id, value from (select 1) left join quorate_cell on cell_key = ?1"
);
const CREATE: &str = now_between!(
    "insert into quorate_cell (cell_key, write_id, value, keep_until) values (?1, ?2, ?3, ?4 +",
    now_between!(") on conflict do nothing returning", "")
);
const REPLACE: &str = now_between!(
    "update quorate_cell set write_id = ?2, value = ?3, keep_until = ?4 +",
    now_between!("where cell_key = ?1 and write_id = ?5 returning", "")
);
const LIST: &str = "select cell_key, iif(length(value) <= ?3, value, null) from quorate_cell \
                    where cell_key >= ?1 and cell_key < ?2 order by cell_key limit ?4";

const SQLITE_ERROR: u32 = 1;
/// Errors that undo or prevent a write: a bad statement, `SQLITE_BUSY`, `SQLITE_LOCKED` and
/// `SQLITE_READONLY`.
const REFUSALS: [u32; 4] = [SQLITE_ERROR, 5, 6, 8];

/// Cells in an SQLite database. Clones share the pool.
#[derive(Clone, Debug)]
pub struct SqliteCells {
    pub(crate) pool: SqlitePool,
    pub(crate) accepts_lost_writes: bool,
    pub(crate) sweeps: Arc<Sweeps>,
}

impl SqliteCells {
    /// The largest value of a cell.
    pub const MAX_VALUE_BYTES: usize = 4 << 20;

    /// Cells in the tables that [`create_tables`](Self::create_tables) made.
    pub fn new(pool: SqlitePool) -> Self {
        Self {
            pool,
            accepts_lost_writes: false,
            sweeps: Arc::default(),
        }
    }

    /// Accepts a database in memory or without a journal, and leaves `synchronous` as the pool has
    /// set it. After a crash or a power cut, work can then run twice, and a lease can have two
    /// holders.
    #[must_use]
    pub fn accept_lost_writes(mut self) -> Self {
        self.accepts_lost_writes = true;
        self
    }

    /// Creates the tables if they do not exist. Processes that start at the same time may all call
    /// it. If you have your own migrations, add [`CREATE_TABLES`] to them instead.
    ///
    /// # Errors
    ///
    /// Fails if a table is missing and the file cannot be written, or if the database
    /// [may lose writes](crate#durability).
    pub async fn create_tables(&self) -> sqlx::Result<()> {
        let mut writer = self.writer(self.acquire().await?).await?;
        let created = raw_sql(CREATE_TABLES).execute(&mut *writer).await;
        writer.restore().await;
        created.map(drop)
    }

    /// A connection without a transaction, so that reads are current and writes commit.
    ///
    /// A task that is cancelled after a raw `begin` leaves its transaction open in the pool, and
    /// sqlx does not notice.
    pub(crate) async fn acquire(&self) -> sqlx::Result<PoolConnection<Sqlite>> {
        let mut connection = self.pool.acquire().await?;
        // Without a transaction, `rollback` fails with `SQLITE_ERROR`.
        match raw_sql("rollback").execute(&mut *connection).await {
            Err(error) if code(&error) != Some(SQLITE_ERROR) => Err(error),
            _ => Ok(connection),
        }
    }
}

impl CellStore for SqliteCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async move {
            check_key(key)?;
            let mut connection = self.acquire().await.map_err(not_done)?;
            load(&mut connection, key).await.map_err(not_done)
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async move {
            swap.check(Self::MAX_VALUE_BYTES)?;
            let mut connection = self.acquire().await.map_err(not_done)?;
            // Each duplicate of a request tries to create its cell. A read refuses it without
            // waiting for the write lock.
            if swap.expected.is_none() {
                let seen = load(&mut connection, &swap.key).await.map_err(not_done)?;
                if seen.entry.is_some() {
                    return Ok(rows::outcome(swap, seen));
                }
            }
            let mut writer = self.writer(connection).await.map_err(not_done)?;
            let answer = write_or_load(&mut writer, swap).await;
            if let Ok(Swapped::Done { .. }) = answer
                && let Some(sweep) = self.sweeps.count_write(swap)
            {
                crate::sweep::run(sweep, &mut writer).await;
            }
            writer.restore().await;
            answer
        })
    }
}

/// Fails with [`CellError::NotDone`] unless sqlx has begun a transaction on the connection, and
/// SQLite still has it.
impl SwapIn<SqliteConnection> for SqliteCells {
    fn swap_in<'a>(
        &'a self,
        connection: &'a mut SqliteConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async move {
            swap.check(Self::MAX_VALUE_BYTES)?;
            if !has_transaction(connection).await.map_err(not_done)? {
                return Err(CellError::NotDone(
                    "cannot write the cell in a transaction: the connection has none. Call \
                     `begin_with(\"begin immediate\")` first. An error such as a full disk ends a \
                     transaction"
                        .into(),
                ));
            }
            // A transaction cannot change `synchronous`. The cell is as durable as the data in it.
            self.check_settings(connection).await.map_err(not_done)?;
            let done = write(connection, swap).await?;
            if done.is_some() {
                self.sweep_in_background(swap);
            }
            Ok(done.unwrap_or(Swapped::Conflict(None)))
        })
    }
}

impl ListCells for SqliteCells {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(async move {
            let (from, below) = Page::range(prefix, cursor);
            let list = query_as(LIST)
                .bind(from)
                .bind(below)
                .bind(Page::MAX_VALUE_BYTES as i64)
                .bind(Page::MAX_CELLS as i64);
            let mut connection = self.acquire().await.map_err(not_done)?;
            let rows = list.fetch_all(&mut *connection).await.map_err(not_done)?;
            Ok(rows::page(rows))
        })
    }
}

async fn load(connection: &mut SqliteConnection, key: &[u8]) -> sqlx::Result<Seen> {
    let row = query_as(LOAD).bind(key).fetch_one(connection).await?;
    rows::seen(row).map_err(sqlx::Error::decode)
}

async fn write_or_load(
    connection: &mut SqliteConnection,
    swap: &Swap,
) -> Result<Swapped, CellError> {
    if let Some(done) = write(connection, swap).await? {
        return Ok(done);
    }
    // An earlier copy of this write may have been done, so an error is `Unknown`.
    let seen = load(connection, &swap.key).await;
    let seen = seen.map_err(|error| CellError::Unknown(error.into()))?;
    Ok(rows::outcome(swap, seen))
}

/// Returns `None` after a conflict.
async fn write(
    connection: &mut SqliteConnection,
    swap: &Swap,
) -> Result<Option<Swapped>, CellError> {
    let mut write = query_scalar(swap.expected.map_or(CREATE, |_| REPLACE))
        .bind(&swap.key[..])
        .bind(swap.write.0.to_be_bytes().to_vec())
        .bind(&swap.value[..])
        .bind(rows::keep_micros(swap));
    if let Some(Version(expected)) = swap.expected {
        write = write.bind(expected.to_be_bytes().to_vec());
    }
    // The row arrives before the commit, which can still fail. Only `fetch_all` waits for the
    // commit.
    let mut times = write.fetch_all(connection).await.map_err(classify)?;
    Ok(times.pop().map(|micros| rows::done(swap, micros)))
}

/// sqlx does not notice when SQLite rolls a transaction back after an error. But `begin` only fails
/// within a transaction.
async fn has_transaction(connection: &mut SqliteConnection) -> sqlx::Result<bool> {
    if !connection.is_in_transaction() {
        return Ok(false);
    }
    match raw_sql("begin; rollback").execute(connection).await {
        Err(error) if code(&error) == Some(SQLITE_ERROR) => Ok(true),
        begun => begun.map(|_| false),
    }
}

/// The primary result code of an error.
fn code(error: &sqlx::Error) -> Option<u32> {
    let extended: u32 = error.as_database_error()?.code()?.parse().ok()?;
    Some(extended & 0xff)
}

fn not_done(error: sqlx::Error) -> CellError {
    const INVALID: [&str; 4] = [
        "syntax error",
        "no such function",
        "no such column",
        "no column",
    ];
    if let Some(refusal) = Forgetful::behind(&error) {
        return refusal;
    }
    let extended = error.as_database_error().and_then(|error| error.code());
    let advice = match extended.as_deref() {
        Some("1") if error.to_string().contains("no such table") => "Call `create_tables`",
        Some("1") if INVALID.iter().any(|it| error.to_string().contains(it)) => {
            rows::NOT_UNDERSTOOD
        }
        // The other kinds of `SQLITE_READONLY` end when another process has recovered the file.
        Some("8" | "1032" | "1544") => "Allow writes to the file and its directory",
        // `SQLITE_CANTOPEN` and `SQLITE_NOTADB`.
        Some("14" | "26") => "Check the path of the file, and the limit for open files",
        _ => return CellError::NotDone(error.into()),
    };
    CellError::permanent(error, advice)
}

/// Whether a write that failed may have been done. After an error of the disk, the commit may be in
/// the file.
fn classify(error: sqlx::Error) -> CellError {
    if code(&error).is_some_and(|code| REFUSALS.contains(&code)) {
        not_done(error)
    } else {
        CellError::Unknown(error.into())
    }
}
