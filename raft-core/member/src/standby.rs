//! Finishes work that its owner does not poll, so that no caller can hold up another one.
//!
//! Writes share a session, a window of sequence numbers, bundles and connections. That work runs
//! on the runtime of its callers, because a thread switch for each write would lower the rates. But
//! a caller may never be polled again, and its runtime may stand still or end. And if it blocks its
//! worker, no other worker can steal the task that it has spawned or woken last.
//!
//! So each piece of shared work is a [`Job`], which the standby polls whenever its owner is late.
//! The standby has one thread for the whole process. That thread also has the timers of the jobs,
//! and their sockets when needed, so no wake-up depends on a runtime of the program.

mod job;

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::process;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Once, OnceLock, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use quorate_raft_node::env::{Env, System, Task};
use quorate_tcp::Backing;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use self::job::{Job, Step};
use crate::lock;
use crate::raft_thread::RaftThread;

/// An owner has between one and two grace periods to poll its job. Many wake-ups mean that the
/// runtimes are working through long queues, where help would only cost processor time. So the
/// period grows with their number.
const GRACE_PER_WAKE_UP: Duration = Duration::from_micros(100);
const MIN_GRACE: Duration = Duration::from_millis(5);
const MAX_GRACE: Duration = Duration::from_millis(50);

/// It never ends, because the sockets that a program's connector opens die with their runtime.
static THREAD: OnceLock<StandbyThread> = OnceLock::new();

thread_local! {
    /// Whether the program's code runs on this thread after the current poll or drop of a job.
    static IS_IN_CALLER: Cell<bool> = const { Cell::new(false) };
}

/// Makes each connection for calls a job.
pub(crate) const BACKING: Backing = Backing {
    steady: || {
        notice_fork();
        runtime()
    },
    spawn: |connection| {
        let thread = THREAD.get().expect("`steady` has started it");
        thread.standby.spawn(connection);
    },
};

/// Its timers are on the standby's thread. Without `tasks`, it spawns on the current runtime.
pub(crate) fn env(tasks: Option<Handle>) -> Arc<dyn Env> {
    notice_fork();
    System::on(tasks, runtime)
}

/// Asking for the process id is a system call, so only new clients and connections do it.
fn notice_fork() {
    if let Some(thread) = THREAD.get()
        && thread.process != process::id()
    {
        thread.is_lost.store(true, Relaxed);
    }
}

/// The standby of all members, hosts and clients of this process.
struct StandbyThread {
    runtime: Handle,
    standby: Arc<Standby>,
    process: u32,
    /// A forked child has a copy of this value, but not the thread.
    is_lost: AtomicBool,
}

/// The thread starts at its first use, because a program may fork after it has created a client.
/// If the system has no room for it, or a later fork has lost it, the work depends on its callers.
fn runtime() -> Option<&'static Handle> {
    static WARNING: Once = Once::new();
    if let Some(thread) = THREAD.get() {
        return (!thread.is_lost.load(Relaxed)).then_some(&thread.runtime);
    }
    let thread = RaftThread::named("quorate-standby").inspect_err(|error| {
        WARNING.call_once(|| {
            tracing::warn!(
                %error,
                "cannot start the thread quorate-standby, so a caller that blocks can delay other \
                 writes. Raise the limits on threads and open files"
            );
        });
    });
    let thread = thread.ok()?;
    let runtime = thread.runtime().clone();
    let (standby, work) = Standby::new(System::on(Some(runtime.clone()), || None));
    // If another call wins the race, this standby is dropped, which ends its thread.
    thread.end_with(work);
    let thread = THREAD.get_or_init(|| StandbyThread {
        runtime,
        standby,
        process: process::id(),
        is_lost: AtomicBool::new(false),
    });
    Some(&thread.runtime)
}

/// Polls the jobs whose owners are late. Its task ends when it is dropped.
pub(crate) struct Standby {
    env: Arc<dyn Env>,
    /// Jobs with their numbers of events. The task empties it after each grace period.
    watched: mpsc::UnboundedSender<(Weak<Job>, u64)>,
    /// Has at most a few tasks for each job.
    urgent: mpsc::UnboundedSender<Task>,
}

impl Standby {
    /// In a simulation, the standby is a new task of `env`.
    pub(crate) fn of(env: &Arc<dyn Env>) -> Arc<Self> {
        if let Some(timers) = env.timer_runtime()
            && let Some(thread) = THREAD.get()
            && timers.id() == thread.runtime.id()
        {
            return Arc::clone(&thread.standby);
        }
        let (standby, work) = Self::new(Arc::clone(env));
        env.spawn(work);
        standby
    }

    fn new(env: Arc<dyn Env>) -> (Arc<Self>, Task) {
        let (watched, to_watch) = mpsc::unbounded_channel();
        let (urgent, mut to_run) = mpsc::unbounded_channel();
        let standby = Arc::new(Self {
            env: Arc::clone(&env),
            watched,
            urgent,
        });
        let work = async move {
            let run = async {
                while let Some(task) = to_run.recv().await {
                    env.spawn(task);
                }
            };
            tokio::join!(run, check_after_grace(&env, to_watch));
        };
        (standby, Box::pin(work))
    }

    /// Work that a caller polls itself. Dropping the result cancels the work.
    pub(crate) fn back(self: &Arc<Self>, work: Task) -> CallerJob {
        CallerJob(Job::new(self, work, Self::wake_caller))
    }

    /// Spawns a task on the current runtime. The work goes on if that runtime ends.
    pub(crate) fn spawn(self: &Arc<Self>, work: Task) {
        let Some(runtime) = self.current_runtime() else {
            return self.env.spawn(work);
        };
        let job = Job::new(self, work, |_, owner| owner.wake());
        self.watch(&job, 0);
        runtime.spawn(TaskJob(job).run());
    }

    /// `None` in a simulation, even if that runs inside a runtime.
    pub(crate) fn current_runtime(&self) -> Option<Handle> {
        let is_real = self.env.has_tokio_timers();
        is_real.then(Handle::try_current)?.ok()
    }

    fn watch(&self, job: &Arc<Job>, events: u64) {
        let _ = self.watched.send((Arc::downgrade(job), events));
    }

    /// Unlike `Env::spawn`, this is safe inside a waker, and on any thread.
    fn run(&self, task: Task) {
        let _ = self.urgent.send(task);
    }

    /// A caller must not wake another one. tokio would reserve the woken task for the worker of the
    /// first, which may then block.
    fn wake_caller(&self, caller: Waker) {
        if IS_IN_CALLER.get() {
            self.run(Box::pin(async { caller.wake() }));
        } else {
            caller.wake();
        }
    }
}

async fn check_after_grace(
    env: &Arc<dyn Env>,
    mut watched: mpsc::UnboundedReceiver<(Weak<Job>, u64)>,
) {
    let mut jobs = Vec::new();
    while watched.recv_many(&mut jobs, usize::MAX).await > 0 {
        let grace = GRACE_PER_WAKE_UP * jobs.len() as u32;
        env.sleep(grace.clamp(MIN_GRACE, MAX_GRACE)).await;
        for (job, events) in jobs.drain(..) {
            if let Some(job) = job.upgrade() {
                job.check(events);
            }
        }
    }
}

/// A job that the future of a caller owns.
pub(crate) struct CallerJob(Arc<Job>);

impl Future for CallerJob {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if ready!(as_caller(|| self.0.poll_as_owner(cx))) == Step::Ended {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Drop for CallerJob {
    fn drop(&mut self) {
        as_caller(|| drop(self.0.take_work()));
    }
}

/// After a panic, the flag stays set until the next call. That only costs thread switches.
fn as_caller<T>(step: impl FnOnce() -> T) -> T {
    IS_IN_CALLER.set(true);
    let result = step();
    IS_IN_CALLER.set(false);
    result
}

/// A job that a task owns.
struct TaskJob(Arc<Job>);

impl TaskJob {
    async fn run(self) {
        while poll_fn(|cx| self.0.poll_as_owner(cx)).await == Step::Yielded {
            tokio::task::yield_now().await;
        }
    }
}

impl Drop for TaskJob {
    fn drop(&mut self) {
        if let Some(unfinished) = self.0.take_work() {
            self.0.standby.run(unfinished);
        }
    }
}
