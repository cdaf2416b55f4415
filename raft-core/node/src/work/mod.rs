//! Work that must not block the node's task: the log, the state machine and snapshots.
//!
//! Each is a [`Worker`] that does its jobs in order, on a thread of a [`Pool`]. A single node has a thread for each worker. The groups of a
//! [`Host`](crate::Host) share their pools.

#[cfg(all(test, loom))]
mod loom_tests;
mod pool;
#[cfg(test)]
mod tests;
mod worker;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) use pool::Pool;
pub(crate) use worker::{Ended, Jobs, Work, Worker};

use crate::env::Env;
use crate::snapshots::{Pace, TransferSlots};
use crate::{NodeOptions, StartError};

/// A leader keeps a small snapshot in memory until it has arrived, and a host that returns may need one of each group.
const SENT_BYTES_PER_SECOND: u64 = 100_000_000;

/// The threads and the limits that the workers of a node use.
pub(crate) struct Crew {
    pub(crate) env: Arc<dyn Env>,
    pub(crate) disk: Pool,
    pub(crate) apply: Pool,
    pub(crate) save: Pool,
    pub(crate) transfer: Pool,
    pub(crate) pace: Pace,
    /// For snapshots that travel in messages of Raft.
    pub(crate) sends: Pace,
    /// For snapshots that travel as files.
    pub(crate) slots: TransferSlots,
}

impl Crew {
    /// Starts one thread for the log, and `snapshot_threads` each for writing and for transferring snapshots.
    pub(crate) fn start(
        options: &NodeOptions,
        env: &Arc<dyn Env>,
        apply_threads: usize,
        snapshot_threads: usize,
    ) -> Result<Self, StartError> {
        let pool = |name, threads| Pool::start(&**env, name, options.raft.id.0, threads);
        Ok(Self {
            env: Arc::clone(env),
            disk: pool("disk", 1)?,
            apply: if options.apply_on_runtime {
                Pool::of_tasks(Arc::clone(env))
            } else {
                pool("apply", apply_threads)?
            },
            save: pool("snapshot", snapshot_threads)?,
            transfer: pool("transfer", snapshot_threads)?,
            pace: Pace::new_in(Arc::clone(env), options.snapshot_bytes_per_second),
            sends: Pace::new_in(Arc::clone(env), SENT_BYTES_PER_SECOND),
            slots: TransferSlots::default(),
        })
    }
}

/// No code panics in the middle of a change under these locks, so a poisoned lock has valid data.
pub(crate) fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
