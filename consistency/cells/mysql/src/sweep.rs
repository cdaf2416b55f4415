//! Deletes expired cells: a few after some writes, or all on demand.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use quorate_cells::Swap;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::MySqlCells;
use crate::cells::{BATCH, NOW};
use crate::cluster::is_conflict;
use crate::connection::{Lent, literal, only};

const WRITES_PER_SWEEP: u64 = 32;
/// A write creates one cell, so a backlog of expired cells shrinks.
const CELLS_PER_WRITE: u64 = 4;

impl MySqlCells {
    /// Deletes all expired cells at once, and returns their number. Writes delete them too, a few
    /// at a time. Several instances may call it at the same time.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer.
    pub async fn delete_expired(&self) -> sqlx::Result<u64> {
        let mut deleted = 0;
        loop {
            // Other calls get the connection between two batches.
            let batch = delete(&mut Lent::from(&self.pool).await?, BATCH).await?;
            deleted += batch;
            if batch < BATCH {
                return Ok(deleted);
            }
        }
    }

    /// Counts a write in the caller's transaction. Its sweep runs in a task, on another connection.
    pub(crate) fn sweep_in_background(&self, swap: &Swap) {
        if let Some(sweep) = self.sweeps.count_write(swap) {
            let pool = self.pool.clone();
            tokio::spawn(async move {
                if let Ok(mut lent) = Lent::from(&pool).await {
                    sweep.run(&mut lent).await;
                }
            });
        }
    }
}

/// Counts the writes of all clones, and lets one of them sweep at a time.
#[derive(Debug)]
pub(crate) struct Sweeps {
    writes_since: AtomicU64,
    running: Arc<Mutex<()>>,
}

/// Permission to delete up to `cells` expired cells.
pub(crate) struct Sweep {
    cells: u64,
    _running: OwnedMutexGuard<()>,
}

impl Sweeps {
    /// The first write sweeps, because a program may end before it has made many.
    pub(crate) fn new() -> Self {
        Self {
            writes_since: WRITES_PER_SWEEP.into(),
            running: Arc::default(),
        }
    }

    /// Counts a write that has created a cell, and returns a sweep if one is due. Other writes do
    /// not count, so no renewal of a lease waits for a sweep.
    pub(crate) fn count_write(&self, swap: &Swap) -> Option<Sweep> {
        if swap.expected.is_some() || self.writes_since.fetch_add(1, Relaxed) + 1 < WRITES_PER_SWEEP
        {
            return None;
        }
        let running = Arc::clone(&self.running).try_lock_owned().ok()?;
        Some(Sweep {
            cells: self.writes_since.swap(0, Relaxed) * CELLS_PER_WRITE,
            _running: running,
        })
    }
}

impl Sweep {
    /// An error is only logged, because the write before the sweep is done.
    pub(crate) async fn run(self, lent: &mut Lent) {
        if let Err(error) = delete(lent, self.cells).await
            && !is_conflict(&error)
        {
            tracing::warn!(%error, "cannot delete expired cells; a later write tries again");
        }
    }
}

/// Deletes up to `most` expired cells, the oldest first, and returns their number.
async fn delete(lent: &mut Lent, most: u64) -> sqlx::Result<u64> {
    let mut deleted = 0;
    let mut skipped = 0;
    while deleted < most {
        // Deleting by a range of `keep_until` would lock cells that have not expired, and the gaps
        // between them.
        let limit = BATCH.min(most - deleted);
        let find = format!(
            "select cell_key from quorate_cell where keep_until < {NOW} order by keep_until, \
             cell_key limit {skipped}, {limit}"
        );
        let expired: Vec<(Vec<u8>,)> = lent.transact(&find).await?;
        let found = expired.len() as u64;
        if found > 0 {
            let (batch,): (i64,) = only(lent.transact(&delete_unlocked(&expired)).await?)?;
            deleted += batch.unsigned_abs();
            skipped += found - batch.unsigned_abs();
        }
        if found < limit {
            break;
        }
    }
    Ok(deleted)
}

/// Deletes those of the cells that are still expired and not locked, and selects their number.
///
/// The statement never waits for a row, so it cannot be part of a deadlock: the inner query skips
/// locked rows, and the join reaches only the rows that the inner query has locked.
fn delete_unlocked(keys: &[(Vec<u8>,)]) -> String {
    let keys: Vec<_> = keys.iter().map(|(key,)| literal(key)).collect();
    let keys = keys.join(", ");
    format!(
        "/*M!100300 set statement sql_safe_updates = 0 for */ delete cell from (select cell_key \
         from quorate_cell force index (primary) where cell_key in ({keys}) and keep_until < {NOW} \
         limit {BATCH} for update /*!80001 skip locked */ /*M!100600 skip locked */) as unlocked \
         straight_join quorate_cell as cell force index (primary) on cell.cell_key = \
         unlocked.cell_key; select row_count() limit 1"
    )
}
