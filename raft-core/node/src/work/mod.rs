//! Work that must not block the node's task: the log, the state machine and snapshots.
//!
//! Each is a [`Worker`] that does its jobs in order, on a thread of a [`Pool`]. A single node has a
//! thread for each worker. The groups of a [`Host`](crate::Host) share their pools, and the one
//! worker of the disk.

#[cfg(all(test, loom))]
mod loom_tests;
mod pool;
#[cfg(test)]
mod tests;
mod worker;

use std::sync::Arc;

pub(crate) use quorate_clocks::internal::lock;

pub(crate) use pool::Pool;
pub(crate) use worker::{Ended, Jobs, Reported, Reports, Work, Worker};

use crate::env::Env;
use crate::snapshots::{Pace, TransferSlots};
use crate::{NodeOptions, StartError};

/// The threads and the limits that the workers of a node, or of all groups of a host, use.
pub(crate) struct Pools {
    pub(crate) env: Arc<dyn Env>,
    pub(crate) disk: Pool,
    pub(crate) apply: Pool,
    pub(crate) save: Pool,
    pub(crate) transfer: Pool,
    pub(crate) pace: Pace,
    /// For snapshots that travel as files.
    pub(crate) slots: TransferSlots,
}

/// How many threads there are for each kind of work.
pub(crate) struct Threads {
    /// False for a log that never blocks. The driver then writes it by itself.
    pub(crate) has_disk: bool,
    pub(crate) apply: usize,
    /// For writing snapshots, and as many for transferring them.
    pub(crate) snapshot: usize,
}

impl Pools {
    pub(crate) fn start(
        options: &NodeOptions,
        env: &Arc<dyn Env>,
        threads: &Threads,
    ) -> Result<Arc<Self>, StartError> {
        let pool = |name, threads| Pool::start(&**env, name, options.raft.id.0, threads);
        Ok(Arc::new(Self {
            env: Arc::clone(env),
            disk: if threads.has_disk {
                pool("disk", 1)?
            } else {
                Pool::of_caller()
            },
            apply: if options.apply_on_runtime {
                Pool::of_tasks(Arc::clone(env))
            } else {
                pool("apply", threads.apply)?
            },
            save: pool("snapshot", threads.snapshot)?,
            transfer: pool("transfer", threads.snapshot)?,
            pace: Pace::new_in(Arc::clone(env), options.snapshot_bytes_per_second),
            slots: TransferSlots::default(),
        }))
    }
}
