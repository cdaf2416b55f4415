//! Decides which writes of an SQL store also delete expired cells, and how many.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use tokio::runtime::Handle;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::Swap;

const WRITES_PER_SWEEP: u64 = 32;
/// A write creates one cell, so a backlog of expired cells shrinks.
const CELLS_PER_WRITE: u64 = 4;

/// Counts the writes of a store and its clones, and lets one of them sweep at a time.
#[derive(Debug)]
pub struct Sweeps {
    writes_since: AtomicU64,
    running: Arc<Mutex<()>>,
}

/// Permission to delete expired cells. No other sweep begins until it is dropped.
#[derive(Debug)]
pub struct Sweep {
    cells: u64,
    _running: OwnedMutexGuard<()>,
}

impl Default for Sweeps {
    /// The first write sweeps, because a program may end before it has made many.
    fn default() -> Self {
        Self {
            writes_since: WRITES_PER_SWEEP.into(),
            running: Arc::default(),
        }
    }
}

impl Sweeps {
    /// Counts a write that is done, and returns a sweep if one is due.
    pub fn count_write(&self, swap: &Swap) -> Option<Sweep> {
        self.count(swap);
        self.take_turn(swap)
    }

    /// Counts a write that is done, if it has created a cell.
    pub fn count(&self, swap: &Swap) {
        if swap.expected.is_none() {
            self.writes_since.fetch_add(1, Relaxed);
        }
    }

    /// Returns a sweep if one is due. A write that replaces a cell gets none, so no renewal of a
    /// lease waits for a sweep.
    pub fn take_turn(&self, swap: &Swap) -> Option<Sweep> {
        if swap.expected.is_some() || self.writes_since.load(Relaxed) < WRITES_PER_SWEEP {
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
    /// The maximum number of cells to delete.
    pub const fn cells(&self) -> u64 {
        self.cells
    }

    /// Runs `delete` in a task, for a write in the caller's transaction. The caller may hold the
    /// pool's last connection, so the write cannot wait for the sweep.
    pub fn in_background(self, delete: impl Future + Send + 'static) {
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move {
                delete.await;
                drop(self);
            });
        }
    }
}

/// Calls `delete` until it deletes fewer than `batch` cells, and returns the sum. Other calls can
/// get the connection between two batches.
///
/// # Errors
///
/// Returns the first error of `delete`.
pub async fn delete_in_batches<E, F>(batch: u64, delete: impl Fn(u64) -> F) -> Result<u64, E>
where
    F: Future<Output = Result<u64, E>>,
{
    let mut sum = 0;
    loop {
        let deleted = delete(batch).await?;
        sum += deleted;
        if deleted < batch {
            return Ok(sum);
        }
    }
}
