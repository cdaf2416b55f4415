//! Fences as rows of the table `quorate_fence`, and the transactions that they protect.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use quorate_cells::Fencing;
use quorate_cells::rows::{self, AFTER_FLOORS, FLOOR, FenceRow, Holder};
use sqlx::mysql::MySqlTransactionManager;
use sqlx::{MySqlConnection, MySqlPool, SqlStr, raw_sql};
use sqlx_core::transaction::TransactionManager;

use crate::MySqlCells;
use crate::cells::{BATCH, NOW};
use crate::cluster::{is_conflict, witness};
use crate::connection::{Lent, NO_SUCH_SAVEPOINT, fetch, literal, number, only, transact};

/// After a deadlock, the server ends the transaction and frees the fence. Without `autocommit = 0`,
/// it would then commit each further statement. The savepoint exists for as long as the transaction
/// that has checked the fence.
const BEGIN: &str = "set @quorate_autocommit = @@autocommit; set autocommit = 0; start \
                     transaction; savepoint quorate_fence";
const CHECK_STILL_OPEN: &str = "release savepoint quorate_fence";
const RESTORE_AUTOCOMMIT: &str = "set autocommit = @quorate_autocommit";

/// In a cluster, an old holder causes conflicts until its server has applied the raise.
const MAX_CONFLICTS: u32 = 100;

/// Why a fence was not raised, or a transaction not begun.
pub type FenceError = rows::FenceError<sqlx::Error>;

impl MySqlCells {
    /// Raises the fence with the name of `lease`, which then refuses all earlier holders. Call it
    /// with a `Lease` or a `Term`, before you read or write what the lease protects.
    ///
    /// Waits for the open transactions of earlier holders, for at most `innodb_lock_wait_timeout`.
    /// Transactions that begin later queue behind it. Repeating it is harmless, and does not wait.
    /// In a cluster, the open transactions of earlier holders on other servers fail instead.
    ///
    /// # Errors
    ///
    /// [`FenceError::Stale`] if a larger token was raised before, or the same token for another
    /// grant. Release the lease.
    pub async fn fence(&self, lease: &impl Fencing) -> Result<MySqlFence, FenceError> {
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
    ) -> Result<MySqlFence, FenceError> {
        let holder = Holder::new(resource, token, grant)?;
        let fence = MySqlFence {
            pool: self.pool.clone(),
            holder,
            witness: witness(&self.pool, resource).await?,
        };
        let mut conflicts = 0;
        loop {
            match fence.raise().await {
                Err(FenceError::Sql(error)) if is_conflict(&error) && conflicts < MAX_CONFLICTS => {
                    conflicts += 1
                }
                raised => return raised.map(|()| fence),
            }
        }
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
    /// include fences with other tokens. Where several servers take writes, the second row of each
    /// fence stays too.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer.
    pub async fn delete_fences(&self, prefix: &str, age: Duration) -> sqlx::Result<u64> {
        let floor = literal(format!("{FLOOR}{prefix}"));
        let end = literal([prefix.as_bytes(), b"\xff"].concat());
        let mut from = prefix.as_bytes().to_vec();
        let mut deleted = 0;
        loop {
            let find = format!(
                "select resource, newest from quorate_fence where resource >= {} and resource < \
                 {end} and instr(resource, {}) != 1 and newest < {NOW} - {} order by resource \
                 limit {BATCH}",
                literal(&from),
                literal(FLOOR),
                rows::age_micros(age)
            );
            let old: Vec<(Vec<u8>, i64)> = transact(&self.pool, &find).await?;
            let Some(largest) = old.iter().map(|(_, token)| token).max() else {
                return Ok(deleted);
            };
            // The floor is committed first, so a raise that finds no row sees it.
            let raise_floor = format!(
                "insert into quorate_fence (resource, newest, grant_id) values ({floor}, \
                 {largest}, x'00') on duplicate key update newest = greatest(newest, {largest})"
            );
            transact::<()>(&self.pool, &raise_floor).await?;
            // One transaction for each fence, so that a locked one keeps no other locked.
            for (resource, token) in &old {
                let delete = format!(
                    "delete from quorate_fence where resource = {} and newest = {token}; select \
                     row_count()",
                    literal(resource)
                );
                let (count,): (i64,) = only(transact(&self.pool, &delete).await?)?;
                deleted += count.unsigned_abs();
                from = [resource, &b"\0"[..]].concat();
            }
        }
    }
}

/// Permission for one lease holder to begin transactions, until a successor raises the fence.
#[derive(Clone, Debug)]
pub struct MySqlFence {
    pool: MySqlPool,
    holder: Holder,
    /// The statement that makes a commit conflict with a raise on another server.
    witness: Option<String>,
}

impl MySqlFence {
    /// Begins a transaction in which the token is the newest. No successor can raise the fence
    /// before it has ended. In a cluster, a raise on another server makes it fail instead.
    ///
    /// Transactions may overlap, but one must not wait for another to begin: the second one queues
    /// behind a successor that waits for the first one.
    ///
    /// # Errors
    ///
    /// [`FenceError::Stale`] if a successor has raised the fence, or if the fence went back.
    /// Release the lease.
    pub async fn begin(&self) -> Result<FencedTransaction, FenceError> {
        let mut lent = Lent::from(&self.pool).await?;
        let begin = Some(SqlStr::from_static(BEGIN));
        MySqlTransactionManager::begin(&mut lent.connection, begin).await?;
        let check = format!("{} lock in share mode", select(&self.holder));
        let mut fence: Vec<FenceRow> = fetch(&mut lent.connection, &check).await?;
        self.holder.check(fence.pop())?;
        let witness = self.witness.clone();
        Ok(FencedTransaction { lent, witness })
    }

    async fn raise(&self) -> Result<(), FenceError> {
        let Self { pool, holder, .. } = self;
        let select = select(holder);
        let token = holder.token;
        let mut fence = transact(pool, &select).await?.pop();
        if holder.is_above(fence.as_ref()) {
            let resource = literal(&*holder.resource);
            let grant = literal(holder.grant);
            // The second assignment changes `newest`, so the one that compares it must come first.
            let raise = format!(
                "insert into quorate_fence (resource, newest, grant_id) values ({resource}, \
                 {token}, {grant}) on duplicate key update grant_id = if(newest < {token}, \
                 {grant}, grant_id), newest = greatest(newest, {token}); {}; {select}",
                lift_above_floors(&resource)
            );
            fence = transact(pool, &raise).await?.pop();
        }
        holder.check(fence)?;
        // Also for a repeated raise, because the first one may have ended before this step.
        if let Some(witness) = &self.witness {
            transact::<()>(pool, witness).await?;
        }
        Ok(())
    }
}

/// Moves a fence past the tokens of deleted fences, in the transaction of its raise. The snapshot
/// begins here, after the insert, so it has the floor of each deletion that made room for it.
fn lift_above_floors(resource: &str) -> String {
    let first = literal(FLOOR);
    let end = literal(AFTER_FLOORS);
    format!(
        "select max(newest) into @quorate_floor from quorate_fence where resource >= {first} and \
         resource < {end} and instr(concat({first}, {resource}), resource) = 1 limit 1; update \
         quorate_fence set newest = @quorate_floor + 1, grant_id = x'00' where resource = \
         {resource} and newest <= @quorate_floor"
    )
}

fn select(holder: &Holder) -> String {
    let resource = literal(&*holder.resource);
    format!("select newest, grant_id from quorate_fence where resource = {resource} limit 1")
}

/// A transaction that only the newest lease holder can have. Use it like a [`MySqlConnection`].
///
/// Never run DDL such as `create table` or `truncate` in it. DDL commits and frees the fence.
/// Further DDL then commits the statements in between without the fence.
///
/// Dropping it closes its connection, which rolls it back. [`rollback`](Self::rollback) keeps the
/// connection.
#[derive(Debug)]
#[must_use = "dropping the transaction rolls it back, and the fence protects nothing outside it"]
pub struct FencedTransaction {
    lent: Lent,
    witness: Option<String>,
}

impl FencedTransaction {
    /// Commits the transaction.
    ///
    /// # Errors
    ///
    /// Fails if the server has ended the transaction before, as it does after a deadlock.
    /// Uncommitted statements are rolled back, because the fence did not protect them. After a lost
    /// connection, the transaction may be committed.
    pub async fn commit(mut self) -> sqlx::Result<()> {
        match raw_sql(CHECK_STILL_OPEN).execute(&mut *self).await {
            Err(error) if number(&error) == Some(NO_SUCH_SAVEPOINT) => {
                return Err(sqlx::Error::InvalidArgument(
                    "cannot commit: a deadlock or DDL such as `truncate` has ended the fenced \
                     transaction. After a deadlock, retry it. DDL commits all statements before \
                     it, even without the fence: remove the DDL and check the data"
                        .into(),
                ));
            }
            checked => checked?,
        };
        if let Some(witness) = &self.witness {
            fetch::<()>(&mut self.lent.connection, witness).await?;
        }
        MySqlTransactionManager::commit(&mut self).await?;
        self.give_back().await;
        Ok(())
    }

    /// Ends the transaction without any change.
    ///
    /// # Errors
    ///
    /// Fails if the connection is lost. Nothing was changed then, either.
    pub async fn rollback(mut self) -> sqlx::Result<()> {
        MySqlTransactionManager::rollback(&mut self).await?;
        self.give_back().await;
        Ok(())
    }

    async fn give_back(mut self) {
        let restored = raw_sql(RESTORE_AUTOCOMMIT).execute(&mut *self).await;
        if restored.is_ok() {
            self.lent.give_back();
        }
    }
}

impl Deref for FencedTransaction {
    type Target = MySqlConnection;

    fn deref(&self) -> &MySqlConnection {
        &self.lent.connection
    }
}

impl DerefMut for FencedTransaction {
    fn deref_mut(&mut self) -> &mut MySqlConnection {
        &mut self.lent.connection
    }
}
