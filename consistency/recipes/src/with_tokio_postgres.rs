//! Cells and fences with tokio-postgres, and the pool of deadpool-postgres.

use std::time::Duration;

use deadpool_postgres::{Object, Pool};
use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Source, Swap, SwapIn, Swapped, Version,
    check_key,
};
use quorate_cells_sql as sql;
use tokio::time::sleep;
use tokio_postgres::error::DbError;
use tokio_postgres::{Client, SimpleQueryMessage, Transaction};

const MAX_VALUE_BYTES: usize = 4 << 20;

/// Cells in the tables of [`sql::CREATE_TABLES`]. Clones share their connections.
#[derive(Clone)]
pub struct Cells(Pool);

impl Cells {
    /// Refuses a server that would lose cells in a crash.
    pub async fn new(pool: Pool) -> Result<Self, Source> {
        let cells = Self(pool);
        let risks = cells.ask(&sql::check_durability(), Ok).await?;
        if !risks.is_empty() {
            return Err(format!("a crash would lose cells: {}", risks.join(", ")).into());
        }
        Ok(cells)
    }

    /// Deletes all expired cells now. Writes do the same bit by bit.
    pub async fn delete_expired(&self) -> Result<(), Source> {
        let client = self.0.get().await?;
        while let [SimpleQueryMessage::CommandComplete(1..)] =
            client.simple_query(sql::DELETE_EXPIRED).await?[..]
        {}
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
        let client = self.0.get().await?;
        let rows = rows(&client, statements).await;
        let answer = rows.and_then(|rows| Ok(parse(rows)?));
        answer.inspect_err(|_| drop(Object::take(client)))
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
    let mut causes = std::iter::successors(cause.source(), |&it| it.source());
    let refusal = causes.find_map(|it| it.downcast_ref::<DbError>());
    let said = refusal.map(|it| (it.code().code().to_owned(), it.message().to_owned()));
    let (sqlstate, message) = said.unwrap_or_default();
    sql::classify(CellError::Unknown(cause), &sqlstate, &message)
}

/// Call this first in a transaction. Roll back if it returns `false`: a later lease holder has
/// raised the fence.
pub async fn check_fence(
    transaction: &Transaction<'_>,
    name: &str,
    token: u64,
    grant: u128,
) -> Result<bool, Source> {
    let check = sql::check_fence_for(name, token, grant);
    Ok(!rows(transaction.client(), &check).await?.is_empty())
}

async fn rows(client: &Client, statements: &str) -> Result<Vec<String>, Source> {
    let mut rows = Vec::new();
    for message in client.simple_query(statements).await? {
        if let SimpleQueryMessage::Row(row) = message {
            rows.extend(row.try_get(0)?.map(str::to_owned));
        }
    }
    Ok(rows)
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

impl<'t> SwapIn<Transaction<'t>> for Cells {
    fn swap_in<'a>(
        &'a self,
        transaction: &'a mut Transaction<'t>,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            swap.check(MAX_VALUE_BYTES)?;
            // Unlike `sql::swap`, this write deletes nothing, so some writes start a deletion.
            if swap.write.0.is_multiple_of(256) {
                let cells = self.clone();
                tokio::spawn(async move { cells.ask(sql::DELETE_EXPIRED, Ok).await });
            }
            let rows = rows(transaction.client(), &sql::swap_in(swap)).await;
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
