use quorate_cells::{
    BoxFuture, CellError, CellStore, Seen, Swap, SwapIn, Swapped, Version, check_key,
};
use sqlx::postgres::{PgDatabaseError, PgSeverity};
use sqlx::{AssertSqlSafe, PgConnection, PgPool, Row, raw_sql};

use crate::call::Call;
use crate::sql;

/// Cells in a PostgreSQL database. Clones share the pool.
///
/// The pool must lead to the primary. A load from a standby fails.
#[derive(Clone, Debug)]
pub struct PgCells {
    pub(crate) pool: PgPool,
}

impl PgCells {
    /// The largest value of a cell.
    pub const MAX_VALUE_BYTES: usize = 4 << 20;

    /// Cells in the tables that [`create_tables`](Self::create_tables) made.
    pub fn new(pool: PgPool) -> Self {
        Self { pool }
    }

    /// Creates the tables if they do not exist. Instances that start at the same time may all call it. If you have your own
    /// migrations, add [`sql::CREATE_TABLES`] to them instead.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer, or if its user may not create tables.
    pub async fn create_tables(&self) -> sqlx::Result<()> {
        raw_sql(sql::CREATE_TABLES).execute(&self.pool).await?;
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
            let batch = raw_sql(sql::DELETE_EXPIRED).execute(&self.pool).await?;
            if batch.rows_affected() == 0 {
                return Ok(deleted);
            }
            deleted += batch.rows_affected();
        }
    }

    async fn load_cell(&self, key: &[u8]) -> Result<Seen, CellError> {
        check_key(key)?;
        let mut connection = self.pool.acquire().await.map_err(not_done)?;
        load(&mut connection, key).await
    }

    async fn swap_cell(&self, swap: &Swap) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let mut connection = self.pool.acquire().await.map_err(not_done)?;
        if let Some(answer) = run(&mut connection, &Call::swap(swap)).await? {
            return done(swap, &answer);
        }
        // An earlier copy of this write may have been done, so an error leaves that open.
        let seen = match load(&mut connection, &swap.key).await {
            Err(CellError::NotDone(source)) => return Err(CellError::Unknown(source)),
            answer => answer?,
        };
        Ok(sql::after_conflict(swap, seen))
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

impl SwapIn<PgConnection> for PgCells {
    fn swap_in<'a>(
        &'a self,
        connection: &'a mut PgConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            swap.check(Self::MAX_VALUE_BYTES)?;
            // A prepared statement that is missing would end the transaction of the caller.
            let answer = first_text(connection, sql::swap(swap)).await;
            match answer.map_err(fate)? {
                Some(answer) => done(swap, &answer),
                None => Ok(Swapped::Conflict(None)),
            }
        })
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

async fn load(connection: &mut PgConnection, key: &[u8]) -> Result<Seen, CellError> {
    let answer = run(connection, &Call::load(key)).await?;
    sql::parse(&answer.unwrap_or_default()).map_err(|error| CellError::NotDone(error.into()))
}

/// Runs a statement by its plan in the server. Behind a pooler, each try may use another server connection: one that does not
/// have the plan yet, or one that already has it.
async fn run(connection: &mut PgConnection, call: &Call) -> Result<Option<String>, CellError> {
    const INVALID_SQL_STATEMENT_NAME: &str = "26000";
    const DUPLICATE_PREPARED_STATEMENT: &str = "42P05";
    for statement in [Call::execute, Call::prepare_and_execute] {
        let answer = first_text(connection, statement(call)).await;
        let error = answer
            .as_ref()
            .err()
            .and_then(sqlx::Error::as_database_error);
        match error.and_then(|error| error.code()).as_deref() {
            Some(INVALID_SQL_STATEMENT_NAME | DUPLICATE_PREPARED_STATEMENT) => {}
            _ => return answer.map_err(fate),
        }
    }
    let answer = first_text(connection, call.statement()).await;
    answer.map_err(fate)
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
