//! The worker that owns the store. redb has one writer at a time, and it blocks its thread.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, iter, mem};

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_clocks::internal::lock;
use quorate_paxos::Save;
use quorate_raft_node::env::{Env, Run, Schedule};
use quorate_transport::{Receipt, Write};
use tokio::sync::{mpsc, oneshot, watch};

use crate::store::{Found, Store};

/// The time between two runs of [`Store::check`].
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The disk is stalled if the worker finishes nothing during this many intervals between checks.
/// A pause of the whole process counts as one.
const STALL_CHECKS: u64 = 4;

/// Follows "the node".
pub(crate) const STALLED: &str = "cannot vote: its disk has hung for 2 s or more. Check the disk";

/// Asks for expired cells, beginning at a key.
pub(crate) struct Search {
    pub(crate) from: Bytes,
    pub(crate) reply: oneshot::Sender<Found>,
}

/// The result of a commit: its newest write. An error is the last result.
pub(crate) type Written = Result<Receipt, redb::Error>;

/// Sends jobs to the worker. When this is dropped, the worker does the jobs that wait, and closes
/// the store.
pub(crate) struct Disk {
    worker: Arc<Worker>,
    pool: Arc<dyn Schedule>,
    /// How many writes may wait. Further ones stay in the machine.
    max_writes: usize,
    /// When to call [`check`](Self::check).
    pub(crate) check_at: Instant,
    pub(crate) is_stalled: watch::Sender<bool>,
}

struct Worker {
    waiting: Mutex<Waiting>,
    /// `None` after the end, and during a commit. So a panic closes the store, too.
    running: Mutex<Option<Running>>,
}

#[derive(Default)]
struct Waiting {
    jobs: Jobs,
    /// The worker is queued in the pool, or running.
    is_scheduled: bool,
    is_closed: bool,
    /// The checks that were asked for since the worker last finished its jobs.
    checks: u64,
}

#[derive(Default)]
struct Jobs {
    writes: Vec<Write<Save>>,
    /// The sweep waits for one search before it begins the next.
    search: Option<Search>,
    check: bool,
}

struct Running {
    jobs: Jobs,
    store: Store,
    /// Dropped after the store: the end of this channel says that the directory is free. Each
    /// commit adds one report.
    written: mpsc::UnboundedSender<Written>,
}

impl Disk {
    pub(crate) fn start(
        env: &dyn Env,
        store: Store,
        is_stalled: watch::Sender<bool>,
    ) -> io::Result<(Self, mpsc::UnboundedReceiver<Written>)> {
        let (written, reports) = mpsc::unbounded_channel();
        let running = Running {
            jobs: Jobs::default(),
            store,
            written,
        };
        let disk = Self {
            worker: Arc::new(Worker {
                waiting: Mutex::default(),
                running: Mutex::new(Some(running)),
            }),
            pool: env.pool("paxos-disk".into(), 1)?,
            max_writes: env.limits().max_queued,
            check_at: env.now() + CHECK_EVERY,
            is_stalled,
        };
        Ok((disk, reports))
    }

    /// Takes as many writes as there is room for. Without room, the thread reports when there is
    /// some again.
    pub(crate) fn write(&self, next: impl FnMut() -> Option<Write<Save>>) {
        self.change(|waiting| {
            let writes = &mut waiting.jobs.writes;
            writes.extend(iter::from_fn(next).take(self.max_writes - writes.len()));
        });
    }

    pub(crate) fn search(&self, search: Search) {
        self.change(|waiting| {
            debug_assert!(waiting.jobs.search.is_none(), "one search at a time");
            waiting.jobs.search = Some(search);
        });
    }

    /// Asks for a check of the store, and reports the beginning and the end of a stall.
    pub(crate) fn check(&mut self, now: Instant) {
        self.check_at = now + CHECK_EVERY;
        let is_stalled = lock(&self.worker.waiting).checks >= STALL_CHECKS;
        match (self.is_stalled.send_replace(is_stalled), is_stalled) {
            (false, true) => tracing::warn!("the node {STALLED}"),
            (true, false) => tracing::info!("the disk works again"),
            _ => {}
        }
        self.change(|waiting| {
            waiting.jobs.check = true;
            waiting.checks += 1;
        });
    }

    fn change(&self, change: impl FnOnce(&mut Waiting)) {
        let mut waiting = lock(&self.worker.waiting);
        change(&mut waiting);
        let has_work = waiting.is_closed || !waiting.jobs.is_empty();
        if has_work && !mem::replace(&mut waiting.is_scheduled, true) {
            drop(waiting);
            self.pool.schedule(self.worker.clone());
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.change(|waiting| waiting.is_closed = true);
    }
}

impl Run for Worker {
    fn work(&self) {
        let mut waiting = lock(&self.waiting);
        if let Some(running) = &mut *lock(&self.running) {
            debug_assert!(running.jobs.is_empty(), "`finish` has done these jobs");
            mem::swap(&mut running.jobs, &mut waiting.jobs);
        }
    }

    /// After the end, the worker stays marked as scheduled, so that it never runs again.
    fn finish(&self) -> bool {
        let Some(mut running) = lock(&self.running).take() else {
            return false;
        };
        if let Err(error) = running.do_jobs() {
            running.report(Err(error));
            return false;
        }
        let mut waiting = lock(&self.waiting);
        waiting.checks = 0;
        let has_jobs = !waiting.jobs.is_empty();
        if has_jobs || !waiting.is_closed {
            *lock(&self.running) = Some(running);
            waiting.is_scheduled = has_jobs;
        }
        has_jobs
    }

    fn abandon(&self) {
        lock(&self.running).take();
    }
}

impl Jobs {
    const fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.search.is_none() && !self.check
    }
}

impl Running {
    /// All writes share one commit, and so one flush of the disk.
    fn do_jobs(&mut self) -> Result<(), redb::Error> {
        if let Some(receipt) = self.jobs.writes.last().map(|write| write.receipt) {
            let saves = || self.jobs.writes.iter().map(|write| &write.what);
            let records = saves().filter_map(|save| match save {
                Save::Data(record) => Some(record),
                Save::Disk(_) => None,
            });
            let newest_disks = saves().rev().find_map(|save| match save {
                Save::Data(_) => None,
                Save::Disk(disks) => Some(&**disks),
            });
            self.store.write(records, newest_disks)?;
            self.report(Ok(receipt));
            self.jobs.writes.clear();
        }
        if mem::take(&mut self.jobs.check) {
            self.store.check()?;
        }
        if let Some(Search { from, reply }) = self.jobs.search.take() {
            // The node may have stopped meanwhile.
            let _ = reply.send(self.store.find_expired(&from)?);
        }
        Ok(())
    }

    fn report(&self, written: Written) {
        // Fails if the node's task was dropped with its runtime.
        let _ = self.written.send(written);
    }
}
