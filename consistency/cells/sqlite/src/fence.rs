//! Fences as rows of the table `quorate_fence`, and the transactions that they protect.

use std::ops::{Deref, DerefMut};

use quorate_cells::rows::{self, FenceRow, Holder};
use sqlx::{Transaction, query, query_as};
use sqlx_sqlite::{Sqlite, SqliteConnection, SqlitePool};

use crate::SqliteCells;

const SELECT: &str = "select newest, grant_id from quorate_fence where resource = ?1";
const RAISE: &str = "insert into quorate_fence (resource, newest, grant_id) values (?1, ?2, ?3) \
    on conflict do update set newest = ?2, grant_id = ?3 where newest < ?2";

/// Why a fence was not raised, or a transaction not begun.
pub type FenceError = rows::FenceError<sqlx::Error>;

impl SqliteCells {
    /// Refuses all other holders of `resource` whose tokens are not larger. Call it when you got
    /// the lease, before you read or write what it protects. `token` and `grant` are those of the
    /// lease's `Term`.
    ///
    /// Waits for the open write transaction of the file, for at most the pool's `busy_timeout`.
    /// Repeating it is harmless, and does not write.
    ///
    /// # Errors
    ///
    /// [`FenceError::Stale`] if a larger token was raised before, or the same token for another
    /// grant. Release the lease.
    pub async fn raise_fence_for(
        &self,
        resource: &str,
        token: u64,
        grant: u128,
    ) -> Result<SqliteFence, FenceError> {
        let holder = Holder::new(resource, token, grant)?;
        let mut connection = self.acquire().await?;
        let mut fence = select(&mut connection, &holder).await?;
        if holder.is_above(fence.as_ref()) {
            let raise = query(RAISE)
                .bind(resource)
                .bind(holder.token)
                .bind(&holder.grant[..]);
            raise.execute(&mut *connection).await?;
            fence = select(&mut connection, &holder).await?;
        }
        holder.check(fence)?;
        let pool = self.pool.clone();
        Ok(SqliteFence { pool, holder })
    }
}

/// The right of one lease holder to begin transactions, until a successor raises the fence.
#[derive(Clone, Debug)]
pub struct SqliteFence {
    pool: SqlitePool,
    holder: Holder,
}

impl SqliteFence {
    /// Begins a transaction in which the token is the newest. It has the write lock of the file, so
    /// no successor can raise the fence before it has ended.
    ///
    /// # Errors
    ///
    /// [`FenceError::Stale`] if a successor has raised the fence, or if the fence went back.
    /// Release the lease.
    pub async fn begin(&self) -> Result<FencedTransaction, FenceError> {
        let mut transaction = self.pool.begin_with("begin immediate").await?;
        let fence = select(&mut transaction, &self.holder).await?;
        self.holder.check(fence)?;
        Ok(FencedTransaction(transaction))
    }
}

async fn select(
    connection: &mut SqliteConnection,
    holder: &Holder,
) -> sqlx::Result<Option<FenceRow>> {
    let select = query_as(SELECT).bind(&*holder.resource);
    select.fetch_optional(connection).await
}

/// A transaction that only the newest lease holder can have. Use it like an [`SqliteConnection`].
/// Dropping it rolls it back.
///
/// Drop it after an error. SQLite may have rolled it back, and then commits each further statement
/// without the fence.
#[derive(Debug)]
#[must_use = "dropping the transaction rolls it back, and the fence protects nothing outside it"]
pub struct FencedTransaction(Transaction<'static, Sqlite>);

impl FencedTransaction {
    /// Commits the transaction.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be written, or if SQLite has rolled the transaction back.
    pub async fn commit(self) -> sqlx::Result<()> {
        self.0.commit().await
    }

    /// Ends the transaction without any change.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be written.
    pub async fn rollback(self) -> sqlx::Result<()> {
        self.0.rollback().await
    }
}

impl Deref for FencedTransaction {
    type Target = SqliteConnection;

    fn deref(&self) -> &SqliteConnection {
        &self.0
    }
}

impl DerefMut for FencedTransaction {
    fn deref_mut(&mut self) -> &mut SqliteConnection {
        &mut self.0
    }
}
