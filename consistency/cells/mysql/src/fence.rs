//! Fences as rows of the table `quorate_fence`, and the transactions that they protect.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use quorate_cells::Fencing;
use quorate_cells::driver::DEFAULT_TTL;
use quorate_cells::rows::{self, AFTER_FLOORS, FLOOR, FenceRow, Holder};
use sqlx::mysql::MySqlTransactionManager;
use sqlx::{AssertSqlSafe, MySqlConnection, MySqlPool, Row, SqlStr, raw_sql};
use sqlx_core::transaction::TransactionManager;
use tokio::time::Instant;

use crate::cells::{BATCH, NOW};
use crate::cluster::{is_conflict, witness};
use crate::connection::{
    Lent, NO_SUCH_SAVEPOINT, fetch, is_locked, literal, number, only, transact,
};
use crate::{MySqlCells, holders};

/// After a deadlock, the server ends the transaction and frees the fence. Without `autocommit = 0`,
/// it would then commit each further statement. The savepoint exists for as long as the transaction
/// that has checked the fence.
const BEGIN: &str = "set @quorate_autocommit = @@autocommit; set autocommit = 0; start \
                     transaction; savepoint quorate_fence";
const CHECK_STILL_OPEN: &str = "release savepoint quorate_fence";
const RESTORE_AUTOCOMMIT: &str = "set autocommit = @quorate_autocommit";
const RESTORE_LOCK_WAIT: &str = "set innodb_lock_wait_timeout = @quorate_lock_wait";
/// The columns of a [`FenceRow`].
const COLUMNS: &str = "newest, grant_id";

/// The longest `innodb_lock_wait_timeout` that all servers take, in seconds.
const MAX_LOCK_WAIT: u128 = 100_000_000;

/// In a cluster, an old holder causes conflicts until its server has applied the raise.
const MAX_CONFLICTS: u32 = 100;

/// Why a fence was not raised, or a transaction not begun.
pub type FenceError = rows::FenceError<sqlx::Error>;

impl MySqlCells {
    /// Raises the fence with the name of `lease`, which then refuses all earlier holders. Call it
    /// with a `Lease` or a `Term`, before you read or write what the lease protects.
    ///
    /// Waits for the open transactions of earlier holders. Transactions that begin later queue
    /// behind it. After one TTL of `lease`, rounded up to whole seconds, it ends the sessions of
    /// those transactions, which rolls them back. Repeating it is harmless, and does not wait.
    /// In a cluster, the open transactions of earlier holders on other servers fail instead.
    ///
    /// # Errors
    ///
    /// - [`FenceError::Stale`] if a larger token was raised before, or the same token for another
    ///   grant. Release the lease.
    /// - [`FenceError::Sql`] if the fence stays locked by a session that this call may not end. The
    ///   error names the permissions for the sessions of other users.
    pub async fn fence(&self, lease: &impl Fencing) -> Result<MySqlFence, FenceError> {
        let (resource, token, grant) = lease.fencing();
        let holder = Holder::new(resource, token, grant)?;
        self.raise(holder, lease.ttl()).await
    }

    /// Like [`fence`](Self::fence), for a resource with another name than its lease, or a token
    /// from another lock service. The token must be from 1 to 2^63 - 1. It ends the sessions of
    /// earlier holders after 10 s.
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
        self.raise(holder, DEFAULT_TTL).await
    }

    async fn raise(&self, holder: Holder, ttl: Duration) -> Result<MySqlFence, FenceError> {
        let mut conflicts = 0;
        loop {
            let mut lent = Lent::from(&self.pool).await?;
            let settings = self.check_settings(&mut lent.connection).await?;
            let fence = MySqlFence {
                pool: self.pool.clone(),
                holder: holder.clone(),
                witness: witness(&settings, &holder.resource),
            };
            match fence.raise(&mut lent, ttl).await {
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
    /// before it has ended, but a successor that has waited for one TTL ends it. In a cluster, a
    /// raise on another server makes it fail instead.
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
        let resource = &self.holder.resource;
        let lock = |columns: &str| format!("{} lock in share mode", select(resource, columns));
        let marking = lock(&format!("{COLUMNS}, {}", holders::take_mark(resource)));
        let mut fence = fetch(&mut lent.connection, &marking).await;
        let is_marked = !fence.as_ref().is_err_and(holders::is_unsupported);
        if !is_marked {
            fence = fetch(&mut lent.connection, &lock(COLUMNS)).await;
        }
        self.holder.check(fence?.pop())?;
        Ok(FencedTransaction {
            lent,
            witness: self.witness.clone(),
            marked_for: is_marked.then(|| self.holder.clone()),
        })
    }

    async fn raise(&self, lent: &mut Lent, ttl: Duration) -> Result<(), FenceError> {
        let fence = raise_row(lent, &self.holder, ttl).await?;
        self.holder.check(fence)?;
        // Also for a repeated raise, because the first one may have ended before this step.
        if let Some(witness) = &self.witness {
            lent.transact::<()>(witness).await?;
        }
        Ok(())
    }
}

/// Raises the row of the fence if it is below `holder`, and returns the row.
async fn raise_row(
    lent: &mut Lent,
    holder: &Holder,
    ttl: Duration,
) -> sqlx::Result<Option<FenceRow>> {
    let resource = &holder.resource;
    let read = select(resource, COLUMNS);
    let mut fence = lent.transact(&read).await?.pop();
    let began = Instant::now();
    let mut has_found_nobody = false;
    while holder.is_above(fence.as_ref()) {
        let raise = raise_within(holder, ttl.saturating_sub(began.elapsed()));
        match lent.transact(&format!("{raise}; {read}")).await {
            Err(error) if is_locked(&error) => {}
            raised => return Ok(raised?.pop()),
        }
        let restore = format!("{RESTORE_LOCK_WAIT}; {read}");
        fence = lent.transact(&restore).await?.pop();
        if holder.is_above(fence.as_ref()) && began.elapsed() >= ttl {
            let older = fence.as_ref().map_or(0, |(newest, _)| *newest);
            let has_found = holders::end(lent, resource, older).await?;
            // The first search may come just after the holder has ended its transaction.
            if !has_found && has_found_nobody {
                return Err(holders::not_found(resource, ttl));
            }
            has_found_nobody = !has_found;
        }
    }
    Ok(fence)
}

/// The statements of a raise. They wait for the lock for `wait` and at least 1 s, whatever the
/// session's own limits are. After a timeout, the session needs [`RESTORE_LOCK_WAIT`].
fn raise_within(holder: &Holder, wait: Duration) -> String {
    let seconds = wait.as_millis().div_ceil(1_000).clamp(1, MAX_LOCK_WAIT);
    let resource = literal(&*holder.resource);
    let grant = literal(holder.grant);
    let token = holder.token;
    // The second assignment changes `newest`, so the one that compares it must come first.
    format!(
        "set @quorate_lock_wait = @@innodb_lock_wait_timeout, innodb_lock_wait_timeout = \
         {seconds}; /*M!100300 set statement max_statement_time = 0 for */ insert into \
         quorate_fence (resource, newest, grant_id) values ({resource}, {token}, {grant}) on \
         duplicate key update grant_id = if(newest < {token}, {grant}, grant_id), newest = \
         greatest(newest, {token}); {RESTORE_LOCK_WAIT}; {}",
        lift_above_floors(&resource)
    )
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

fn select(resource: &str, columns: &str) -> String {
    let resource = literal(resource);
    format!("select {columns} from quorate_fence where resource = {resource} limit 1")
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
    /// `None` if the server cannot mark a session.
    marked_for: Option<Holder>,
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
        let is_reusable = match &self.marked_for {
            Some(holder) => holders::remove_mark(&holder.resource, holder.token),
            None => "1".into(),
        };
        let restore = format!("{RESTORE_AUTOCOMMIT}; select {is_reusable} limit 1");
        let rows = raw_sql(AssertSqlSafe(restore)).fetch_all(&mut *self).await;
        if let Ok(Some(1_i64)) = rows.and_then(only).and_then(|row| row.try_get(0)) {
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
