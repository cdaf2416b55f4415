//! Deletes expired cells: a few after some writes, or all on demand.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use quorate_cells::Swap;
use sqlx::{query, query_scalar};
use sqlx_sqlite::SqliteConnection;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::SqliteCells;
use crate::cells::now_between;

const WRITES_PER_SWEEP: u64 = 32;
/// A write creates one cell, so a backlog of expired cells shrinks.
const CELLS_PER_WRITE: u64 = 4;
/// How many cells one transaction deletes.
const BATCH: u64 = 1_000;

const HAS_EXPIRED: &str = now_between!(
    "select exists (select 1 from quorate_cell where keep_until <",
    ")"
);
const DELETE: &str = now_between!(
    "delete from quorate_cell where cell_key in (select cell_key from quorate_cell where \
     keep_until <",
    "limit ?1)"
);

impl SqliteCells {
    /// Deletes all expired cells at once, and returns their number. Writes delete them too, a few
    /// at a time.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be written.
    pub async fn delete_expired(&self) -> sqlx::Result<u64> {
        let mut deleted = 0;
        loop {
            // Other calls get the connection between two batches.
            let batch = self.delete_up_to(BATCH).await?;
            deleted += batch;
            if batch < BATCH {
                return Ok(deleted);
            }
        }
    }

    /// Counts a write in the caller's transaction. Its sweep runs in a task, on another connection,
    /// and waits for the end of that transaction.
    pub(crate) fn sweep_in_background(&self, swap: &Swap) {
        if let Some(sweep) = self.sweeps.count_write(swap) {
            let cells = self.clone();
            tokio::spawn(async move {
                let _ = cells.delete_up_to(sweep.cells).await;
                drop(sweep);
            });
        }
    }

    async fn delete_up_to(&self, most: u64) -> sqlx::Result<u64> {
        let mut writer = self.writer(self.acquire().await?).await?;
        let deleted = delete(&mut writer, most).await;
        writer.restore().await;
        deleted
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
    /// Ignores an error, because the write before the sweep is done. A later write tries again.
    pub(crate) async fn run(self, connection: &mut SqliteConnection) {
        let _ = delete(connection, self.cells).await;
    }
}

/// Deletes up to `most` expired cells, and returns their number.
async fn delete(connection: &mut SqliteConnection, most: u64) -> sqlx::Result<u64> {
    let mut deleted = 0;
    // The read needs no write lock.
    while deleted < most
        && query_scalar(HAS_EXPIRED)
            .fetch_one(&mut *connection)
            .await?
    {
        let limit = BATCH.min(most - deleted);
        let batch = query(DELETE).bind(limit as i64).execute(&mut *connection);
        let batch = batch.await?.rows_affected();
        deleted += batch;
        if batch < limit {
            break;
        }
    }
    Ok(deleted)
}
