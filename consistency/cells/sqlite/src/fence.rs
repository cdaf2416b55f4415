//! Fences as rows of the table `quorate_fence`, and the transactions that they protect.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use quorate_cells::Fencing;
use quorate_cells::rows::{self, AFTER_FLOORS, FLOOR, FenceRow, Holder};
use sqlx::{Connection as _, Transaction, query, query_as, query_scalar};
use sqlx_sqlite::{Sqlite, SqliteConnection, SqlitePool};

use crate::SqliteCells;
use crate::cells::now_between;
use crate::notice::Notice;

const SELECT: &str = "select newest, grant_id from quorate_fence where resource = ?1";
/// Writes nothing unless the token exceeds its floors. `?4` and `?5` enclose the names of all
/// floors.
const RAISE: &str = "insert into quorate_fence (resource, newest, grant_id) select ?1, ?2, ?3 \
                     where not exists (select 1 from quorate_fence where resource >= ?4 and \
                     resource < ?5 and instr(?4 || ?1, resource) = 1 and newest >= ?2) on \
                     conflict do update set newest = ?2, grant_id = ?3 where newest < ?2";
const RAISE_FLOOR: &str = "insert into quorate_fence (resource, newest, grant_id) values (?1, ?2, \
                           x'') on conflict do update set newest = max(newest, ?2)";
const DELETE_OLD: &str = now_between!(
    "delete from quorate_fence where resource in (select resource from quorate_fence where \
     resource >= ?1 and instr(resource, ?1) = 1 and instr(resource, ?2) != 1 and newest + ?3 <",
    "limit 1000) returning newest"
);

/// Why a fence was not raised, or a transaction not begun.
pub type FenceError = rows::FenceError<sqlx::Error>;

impl SqliteCells {
    /// Raises the fence with the name of `lease`, which then refuses all earlier holders. Call it
    /// with a `Lease` or a `Term`, before you read or write what the lease protects.
    ///
    /// Waits for the open write transaction of the file, for at most the pool's `busy_timeout`.
    /// Fenced transactions that begin later let it go first. Repeating it is harmless, and does not
    /// write.
    ///
    /// # Errors
    ///
    /// [`FenceError::Stale`] if a larger token was raised before, or the same token for another
    /// grant. Release the lease.
    pub async fn fence(&self, lease: &impl Fencing) -> Result<SqliteFence, FenceError> {
        let (resource, token, grant) = lease.fencing();
        self.raise_fence_for(resource, token, grant).await
    }

    /// Like [`fence`](Self::fence), for a resource with another name than its lease, or a token
    /// from another lock service. The token must be from 1 to 2^63 - 1.
    ///
    /// # Errors
    ///
    /// As [`fence`](Self::fence).
    pub async fn raise_fence_for(
        &self,
        resource: &str,
        token: u64,
        grant: u128,
    ) -> Result<SqliteFence, FenceError> {
        let holder = Holder::new(resource, token, grant)?;
        let mut connection = self.acquire().await?;
        let notice = Notice::of(&mut connection).await?;
        let mut fence = select(&mut connection, &holder).await?;
        if holder.is_above(fence.as_ref()) {
            let raise = query(RAISE)
                .bind(resource)
                .bind(holder.token)
                .bind(&holder.grant[..])
                .bind(FLOOR)
                .bind(AFTER_FLOORS);
            let mut writer = self.writer(connection).await?;
            let raised = notice.show_during(async {
                raise.execute(&mut *writer).await?;
                select(&mut writer, &holder).await
            });
            let raised = raised.await;
            writer.restore().await;
            fence = raised?;
        }
        holder.check(fence)?;
        let pool = self.pool.clone();
        Ok(SqliteFence {
            pool,
            holder,
            notice,
        })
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
            let mut writer = self.writer(self.acquire().await?).await?;
            let mut transaction = writer.begin_with("begin immediate").await?;
            let delete = query_scalar(DELETE_OLD).bind(prefix).bind(FLOOR);
            let delete = delete.bind(rows::age_micros(age));
            let tokens: Vec<i64> = delete.fetch_all(&mut *transaction).await?;
            let Some(largest) = tokens.iter().max() else {
                transaction.rollback().await?;
                writer.restore().await;
                return Ok(deleted);
            };
            let floor = query(RAISE_FLOOR).bind(format!("{FLOOR}{prefix}"));
            floor.bind(largest).execute(&mut *transaction).await?;
            transaction.commit().await?;
            writer.restore().await;
            deleted += tokens.len() as u64;
        }
    }
}

/// Permission for one lease holder to begin transactions, until a successor raises the fence.
#[derive(Clone, Debug)]
pub struct SqliteFence {
    pool: SqlitePool,
    holder: Holder,
    notice: Notice,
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
        let mut transaction = loop {
            let transaction = self.pool.begin_with("begin immediate").await?;
            // Checked with the lock, because a raise may have come while this call waited for it.
            if !self.notice.is_shown() {
                break transaction;
            }
            transaction.rollback().await?;
            self.notice.gone().await;
        };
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
