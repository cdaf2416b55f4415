//! Cells and fences with sqlx 0.8.

use std::time::Duration;

use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Source, Swap, SwapIn, Swapped, Version,
    check_key,
};
use quorate_cells_sql as sql;
use sqlx::{Executor as _, PgConnection, PgPool, Row as _};
use tokio::time::sleep;

const MAX_VALUE_BYTES: usize = 4 << 20;

/// Cells in the tables of [`sql::CREATE_TABLES`]. Clones share their connections.
#[derive(Clone)]
pub struct Cells(PgPool);

impl Cells {
    /// Opens a pool for the cells alone. In sqlx 0.8, a cancelled `begin` can leave its transaction
    /// open in the pool. A write on that connection would look done, and never commit.
    ///
    /// Refuses a server that would lose cells in a crash.
    pub async fn connect(url: &str) -> Result<Self, Source> {
        let cells = Self(PgPool::connect(url).await?);
        let risks = cells.ask(&sql::check_durability(), Ok).await?;
        if !risks.is_empty() {
            return Err(format!("a crash would lose cells: {}", risks.join(", ")).into());
        }
        Ok(cells)
    }

    /// Deletes all expired cells now. Writes do the same bit by bit.
    pub async fn delete_expired(&self) -> sqlx::Result<()> {
        while self.0.execute(sql::DELETE_EXPIRED).await?.rows_affected() > 0 {}
        Ok(())
    }

    /// Makes the fence refuse all earlier lease holders. Returns `false` if it refuses this one.
    ///
    /// Once this has waited for the lease's `ttl`, it ends the sessions of those holders. That
    /// takes a second connection.
    pub async fn raise_fence(
        &self,
        name: &str,
        token: u64,
        grant: u128,
        ttl: Duration,
    ) -> Result<bool, Source> {
        let raise = sql::raise_fence_for(name, token, grant);
        let end_holders = async {
            loop {
                sleep(ttl).await;
                self.ask(&sql::end_older_holders(name, token), Ok).await?;
            }
        };
        tokio::select! {
            raised = self.ask(&raise, |rows| Ok(!rows.is_empty())) => raised,
            failed = end_holders => failed,
        }
    }

    /// Runs statements outside of a transaction. An error closes the connection, so that the pool
    /// follows a failover.
    async fn ask<T>(
        &self,
        statements: &str,
        parse: fn(Vec<String>) -> Result<T, sql::ParseError>,
    ) -> Result<T, Source> {
        let mut connection = self.0.acquire().await?;
        let rows = rows(&mut connection, statements).await;
        let answer = rows.and_then(|rows| Ok(parse(rows)?));
        answer.inspect_err(|_| connection.close_on_drop())
    }

    async fn write(&self, swap: &Swap, text: fn(&Swap) -> String) -> Result<Swapped, CellError> {
        swap.check(MAX_VALUE_BYTES)?;
        let parse = |rows: Vec<String>| rows.first().map(|row| sql::parse(row)).transpose();
        let version = Version(swap.write.0);
        Ok(
            match self.ask(&text(swap), parse).await.map_err(classify)? {
                Some(Seen { time, .. }) => Swapped::Done { version, time },
                None => sql::after_conflict(swap, self.load(&swap.key).await?),
            },
        )
    }
}

/// `Unknown` is always true. The caller sends the write again to find out.
fn classify(cause: Source) -> CellError {
    let refusal = cause
        .downcast_ref()
        .and_then(sqlx::Error::as_database_error);
    let said = refusal.and_then(|it| Some((it.code()?.into_owned(), it.message().to_owned())));
    let (sqlstate, message) = said.unwrap_or_default();
    sql::classify(CellError::Unknown(cause), &sqlstate, &message)
}

/// Call this first in a transaction. Roll back if it returns `false`: a later lease holder has
/// raised the fence.
pub async fn check_fence(
    transaction: &mut PgConnection,
    name: &str,
    token: u64,
    grant: u128,
) -> Result<bool, Source> {
    let check = sql::check_fence_for(name, token, grant);
    Ok(!rows(transaction, &check).await?.is_empty())
}

/// sqlx sends a plain string by the simple query protocol.
async fn rows(connection: &mut PgConnection, statements: &str) -> Result<Vec<String>, Source> {
    let rows = connection.fetch_all(statements).await?;
    rows.iter().map(|row| Ok(row.try_get(0)?)).collect()
}

impl CellStore for Cells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async {
            check_key(key)?;
            let parse = |rows: Vec<String>| sql::parse(&rows.concat());
            self.ask(&sql::load(key), parse).await.map_err(classify)
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.write(swap, sql::swap))
    }

    fn swap_unless_locked<'a>(
        &'a self,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.write(swap, sql::swap_unless_locked))
    }
}

impl SwapIn<PgConnection> for Cells {
    fn swap_in<'a>(
        &'a self,
        transaction: &'a mut PgConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            swap.check(MAX_VALUE_BYTES)?;
            // Unlike `sql::swap`, this write deletes nothing, so some writes start a deletion.
            if swap.write.0.is_multiple_of(256) {
                let cells = self.clone();
                tokio::spawn(async move { cells.ask(sql::DELETE_EXPIRED, Ok).await });
            }
            let rows = rows(transaction, &sql::swap_in(swap)).await;
            let rows = rows.map_err(classify)?;
            let swapped = sql::parse_swap_in(swap, rows.first().map(String::as_str));
            swapped.map_err(|error| CellError::Unknown(error.into()))
        })
    }
}

impl ListCells for Cells {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(async move {
            let page = self.ask(&sql::list(prefix, cursor), sql::parse_page).await;
            page.map_err(classify)
        })
    }
}
