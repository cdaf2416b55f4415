//! Jobs that are done in order, on any thread of a pool.

use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use smallvec::SmallVec;

use super::Pool;
use crate::Fault;
use crate::env::Run;
use crate::sync::{Mutex, MutexGuard, lock};

/// How often a caller tries the lock of an idle worker. Another caller holds it for less time than
/// a thread needs to wake.
const TRIES: usize = if cfg!(loom) { 1 } else { 64 };

/// What a [`Worker`] does. After a `Break` or a panic, it is dropped with all further jobs.
pub(crate) trait Work: Send + 'static {
    type Job: Send + 'static;

    /// Names the work in errors.
    const NAME: &'static str;

    /// Whether any thread can drop it. Then an idle worker ends at once, even if all threads of its
    /// pool are busy.
    const IS_QUICK_TO_DROP: bool = false;

    fn take(&mut self, job: Self::Job) -> ControlFlow<()>;

    /// Called after each batch of jobs, for work that they share, such as a sync.
    fn finish(&mut self) {}
}

/// Where a worker sends its reports. They are dropped if the member has ended.
pub(crate) type Reports<R> = Arc<dyn Reported<R>>;

pub(crate) trait Reported<R>: Send + Sync {
    fn report(&self, report: R);
}

#[cfg(test)]
impl<R: Send> Reported<R> for std::sync::mpsc::Sender<R> {
    fn report(&self, report: R) {
        let _ = self.send(report);
    }
}

/// The last report of a worker. Its [`Work`] has been dropped.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) name: &'static str,
    pub(crate) panic: Option<Fault>,
}

/// The owner of a worker. The worker ends when this is dropped.
pub(crate) struct Worker<J> {
    name: &'static str,
    jobs: Jobs<J>,
}

/// Sends jobs to a worker, and does not keep it alive. The senders limit the number of jobs.
pub(crate) struct Jobs<J>(Arc<dyn Queue<J>>);

trait Queue<J>: Send + Sync {
    /// `None` ends the worker after the queued jobs. Returns false if it has ended already.
    fn push(self: Arc<Self>, job: Option<J>) -> bool;

    /// Does the job on this thread if the worker is idle, and otherwise returns it.
    fn run_if_idle(&self, job: J) -> Option<J>;
}

struct Shared<W: Work> {
    waiting: Mutex<Waiting<W::Job>>,
    /// `None` after the end.
    running: Mutex<Option<Running<W>>>,
}

struct Waiting<J> {
    /// The worker of a group seldom has more than one, which needs no allocation.
    jobs: SmallVec<J, 1>,
    /// `None` if no more jobs are accepted.
    pool: Option<Pool>,
    /// The pool has the worker, in its queue or on a thread.
    is_scheduled: bool,
}

struct Running<W> {
    work: W,
    ended: Reports<Ended>,
}

impl<J: Send + 'static> Worker<J> {
    pub(crate) fn start<W: Work<Job = J>>(work: W, pool: &Pool, ended: Reports<Ended>) -> Self {
        let shared = Shared {
            waiting: Mutex::new(Waiting {
                jobs: SmallVec::new(),
                pool: Some(pool.clone()),
                is_scheduled: false,
            }),
            running: Mutex::new(Some(Running { work, ended })),
        };
        Self {
            name: W::NAME,
            jobs: Jobs(Arc::new(shared)),
        }
    }
}

impl<J> Worker<J> {
    /// Returns false if the worker has ended, which its reports show, too.
    pub(crate) fn send(&self, job: J) -> bool {
        self.jobs.send(job)
    }

    pub(crate) fn jobs(&self) -> Jobs<J> {
        self.jobs.clone()
    }

    /// Lets the worker end after the last job. Returns the name in its [`Ended`].
    pub(crate) fn end(&self) -> &'static str {
        Arc::clone(&self.jobs.0).push(None);
        self.name
    }
}

impl<J> Drop for Worker<J> {
    fn drop(&mut self) {
        self.end();
    }
}

impl<J> Jobs<J> {
    /// Returns false if the worker has ended.
    pub(crate) fn send(&self, job: J) -> bool {
        Arc::clone(&self.0).push(Some(job))
    }

    /// Like [`send`](Self::send), but an idle worker does the job within this call, and without
    /// [`Work::finish`]. Never waits for another job.
    pub(crate) fn run_or_send(&self, job: J) {
        if let Some(job) = self.0.run_if_idle(job) {
            self.send(job);
        }
    }
}

impl<J> Clone for Jobs<J> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<W: Work> Queue<W::Job> for Shared<W> {
    fn run_if_idle(&self, job: W::Job) -> Option<W::Job> {
        if lock(&self.waiting).is_scheduled {
            return Some(job);
        }
        for _ in 0..TRIES {
            if let Ok(running) = self.running.try_lock() {
                self.step_locked(running, |work| work.take(job));
                return None;
            }
            std::hint::spin_loop();
        }
        Some(job)
    }

    fn push(self: Arc<Self>, job: Option<W::Job>) -> bool {
        let mut waiting = lock(&self.waiting);
        if waiting.pool.is_none() {
            return false;
        }
        let was_scheduled = std::mem::replace(&mut waiting.is_scheduled, true);
        let ends_here = job.is_none() && W::IS_QUICK_TO_DROP;
        let pool = match job {
            Some(job) => {
                waiting.jobs.push(job);
                if was_scheduled {
                    return true;
                }
                waiting.pool.clone()
            }
            None => waiting.pool.take(),
        };
        drop(waiting);
        match pool.filter(|_| !was_scheduled) {
            Some(_) if ends_here => self.abandon(),
            Some(pool) => pool.schedule(self),
            None => {}
        }
        true
    }
}

impl<W: Work> Run for Shared<W> {
    fn work(&self) {
        let jobs = std::mem::take(&mut lock(&self.waiting).jobs);
        self.step(|work| jobs.into_iter().try_for_each(|job| work.take(job)));
    }

    fn finish(&self) -> bool {
        self.step(|work| {
            work.finish();
            ControlFlow::Continue(())
        });
        let mut waiting = lock(&self.waiting);
        waiting.is_scheduled = !waiting.jobs.is_empty();
        if waiting.is_scheduled || waiting.pool.is_some() {
            return waiting.is_scheduled;
        }
        drop(waiting);
        self.abandon();
        false
    }

    fn abandon(&self) {
        self.step(|_| ControlFlow::Break(()));
    }
}

impl<W: Work> Shared<W> {
    /// Ends the worker if `step` breaks or panics. After a panic, the work is never used again.
    fn step(&self, step: impl FnOnce(&mut W) -> ControlFlow<()>) {
        self.step_locked(lock(&self.running), step);
    }

    fn step_locked(
        &self,
        mut running: MutexGuard<'_, Option<Running<W>>>,
        step: impl FnOnce(&mut W) -> ControlFlow<()>,
    ) {
        let Some(Running { work, .. }) = &mut *running else {
            return;
        };
        let stepped = catch_unwind(AssertUnwindSafe(|| step(work)));
        let has_ended = |_: &mut _| !matches!(stepped, Ok(ControlFlow::Continue(())));
        let Some(Running { work, ended }) = running.take_if(has_ended) else {
            return;
        };
        let left = {
            let mut waiting = lock(&self.waiting);
            (waiting.pool.take(), std::mem::take(&mut waiting.jobs))
        };
        let dropped = catch_unwind(AssertUnwindSafe(|| drop((left, work))));
        let panic = stepped.err().or_else(|| dropped.err());
        ended.report(Ended {
            name: W::NAME,
            panic: panic.map(|panic| Fault::panicked(W::NAME, panic.as_ref())),
        });
    }
}
