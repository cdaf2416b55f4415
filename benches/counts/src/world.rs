//! An [`Env`] of one thread, in which the drivers do the same in each run. Unlike the simulator, it
//! adds next to nothing to their counts.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::{fmt, io};

use quorate_clocks::internal::lock;
use quorate_clocks::{Instant, SystemClock, WallTime};
use quorate_raft_log::files::FileSystem;
use quorate_raft_node::env::{Env, Limits, Run, Schedule, Stop, Task, Timer};

use crate::files::Files;

/// Runs tasks and workers in turn. Time passes only while a caller waits and nothing can run.
pub(crate) struct World {
    ready: Arc<Ready>,
    millis: Arc<AtomicU64>,
    alarms: Mutex<Vec<Weak<Alarm>>>,
    files: Arc<dyn FileSystem>,
}

/// The queues of runnable tasks and workers. They replace all threads.
#[derive(Default)]
struct Ready {
    tasks: Mutex<VecDeque<Arc<Spawned>>>,
    workers: Mutex<VecDeque<Arc<dyn Run>>>,
}

struct Spawned {
    /// `None` after its end.
    task: Mutex<Option<Task>>,
    is_ready: AtomicBool,
    ready: Weak<Ready>,
}

/// The deadline of a timer, and the task that waits for it.
type Alarm = Mutex<Option<(Instant, Waker)>>;

struct WorldTimer {
    due: Option<Instant>,
    millis: Arc<AtomicU64>,
    alarm: Arc<Alarm>,
}

impl World {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            ready: Arc::default(),
            millis: Arc::default(),
            alarms: Mutex::default(),
            files: Arc::new(Files::default()),
        })
    }

    /// Runs the world until the call has ended, and all members have done what follows from it.
    pub(crate) fn call<T>(&self, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        self.run_until(|cx| call.as_mut().poll(cx))
    }

    /// Like [`call`](Self::call). `poll` is called whenever nothing else can run.
    pub(crate) fn run_until<T>(&self, mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> T {
        loop {
            let polled = poll(&mut Context::from_waker(Waker::noop()));
            let has_run = self.run_ready();
            match polled {
                Poll::Ready(result) => return result,
                Poll::Pending if has_run => {}
                Poll::Pending => self.tick(),
            }
        }
    }

    /// Runs until nothing is ready. Returns whether anything was.
    fn run_ready(&self) -> bool {
        let mut has_run = false;
        loop {
            // The tasks go first, because a thread needs time to wake up.
            if let Some(task) = pop(&self.ready.tasks) {
                task.poll();
            } else if let Some(worker) = pop(&self.ready.workers) {
                worker.work();
                if worker.finish() {
                    self.ready.schedule(worker);
                }
            } else {
                return has_run;
            }
            has_run = true;
        }
    }

    /// Lets a millisecond pass.
    fn tick(&self) {
        let millis = self.millis.fetch_add(1, Relaxed);
        assert!(millis < 600_000, "a call has waited for ten minutes");
        let now = self.now();
        lock(&self.alarms).retain(|alarm| {
            let Some(alarm) = alarm.upgrade() else {
                return false;
            };
            if let Some((_, task)) = lock(&alarm).take_if(|(due, _)| *due <= now) {
                task.wake();
            }
            true
        });
    }
}

impl Env for World {
    fn now(&self) -> Instant {
        Instant::from_millis(self.millis.load(Relaxed))
    }

    fn wall(&self) -> WallTime {
        WallTime::from_millis(self.millis.load(Relaxed))
    }

    fn clock(&self) -> SystemClock {
        SystemClock::new()
    }

    fn timer(&self) -> Box<dyn Timer> {
        let alarm = Arc::default();
        lock(&self.alarms).push(Arc::downgrade(&alarm));
        Box::new(WorldTimer {
            due: None,
            millis: Arc::clone(&self.millis),
            alarm,
        })
    }

    fn spawn(&self, task: Task) {
        let spawned = Arc::new(Spawned {
            task: Mutex::new(Some(task)),
            is_ready: AtomicBool::new(false),
            ready: Arc::downgrade(&self.ready),
        });
        spawned.wake();
    }

    fn pool(&self, _: String, _: usize) -> io::Result<Arc<dyn Schedule>> {
        Ok(Arc::<Ready>::clone(&self.ready))
    }

    fn wait(&self, _: Instant, _: &Stop) {
        unreachable!("only large snapshots make a worker wait");
    }

    fn files(&self) -> &Arc<dyn FileSystem> {
        &self.files
    }

    fn limits(&self) -> &Limits {
        &Limits::REAL
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").finish_non_exhaustive()
    }
}

// Workers never run during a task, so no wake-up needs to be held back.
impl Schedule for Ready {
    fn schedule(&self, worker: Arc<dyn Run>) {
        lock(&self.workers).push_back(worker);
    }

    fn hold(&self) {}

    fn release(&self) {}
}

impl Spawned {
    fn poll(self: Arc<Self>) {
        self.is_ready.store(false, Relaxed);
        let waker = Waker::from(Arc::clone(&self));
        let mut cx = Context::from_waker(&waker);
        lock(&self.task).take_if(|task| task.as_mut().poll(&mut cx).is_ready());
    }
}

impl Wake for Spawned {
    fn wake(self: Arc<Self>) {
        if !self.is_ready.swap(true, Relaxed)
            && let Some(ready) = self.ready.upgrade()
        {
            lock(&ready.tasks).push_back(self);
        }
    }
}

impl Timer for WorldTimer {
    fn set(&mut self, due: Option<Instant>) {
        self.due = due;
    }

    fn is_due(&mut self, cx: &mut Context<'_>) -> bool {
        *lock(&self.alarm) = self.due.map(|due| (due, cx.waker().clone()));
        let now = Instant::from_millis(self.millis.load(Relaxed));
        self.due.is_some_and(|due| due <= now)
    }
}

fn pop<T>(queue: &Mutex<VecDeque<T>>) -> Option<T> {
    lock(queue).pop_front()
}
