//! The real world: the clocks and files of the operating system, and tokio.

use std::io;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::Context;
use std::time::Duration;

use quorate_clocks::internal::{catch_panic, panic_message};
use quorate_clocks::{Instant, SystemClock, WallTime};
use quorate_raft_log::files::{self, FileSystem};
use tokio::runtime::Handle as Runtime;
use tokio::time::{Sleep, sleep};

use super::threads::Threads;
use super::{Env, Limits, Schedule, Task, Timer};
use crate::StartError;
use crate::work::lock;

/// `None` is the runtime of the caller.
type FindRuntime = fn() -> Option<&'static Runtime>;

/// The real [`Env`].
#[derive(Debug)]
pub struct System {
    clock: SystemClock,
    /// `None` is the runtime of the caller.
    runtime: Option<Runtime>,
    timers: FindRuntime,
    files: Arc<dyn FileSystem>,
}

impl System {
    /// The system with the current runtime. Its clock begins now.
    pub fn current() -> Result<Arc<dyn Env>, StartError> {
        let runtime = Runtime::try_current().map_err(|_| StartError::NoRuntime)?;
        Ok(Self::on(Some(runtime), || None))
    }

    /// The system for work that needs no tasks and no timers.
    pub fn without_runtime() -> Arc<dyn Env> {
        Self::on(None, || None)
    }

    /// The system with one runtime for tasks, and one for timers. `None` is that of the caller.
    pub fn on(runtime: Option<Runtime>, timers: FindRuntime) -> Arc<dyn Env> {
        Arc::new(Self {
            clock: SystemClock::new(),
            runtime,
            timers,
            files: Arc::new(files::System),
        })
    }
}

impl Env for System {
    fn now(&self) -> Instant {
        self.clock.now()
    }

    fn wall(&self) -> WallTime {
        SystemClock::wall()
    }

    fn clock(&self) -> SystemClock {
        self.clock
    }

    fn timer(&self) -> Box<dyn Timer> {
        let _inside = self.timer_runtime().map(Runtime::enter);
        Box::new(TokioTimer {
            clock: self.clock,
            sleep: Box::pin(sleep(Duration::ZERO)),
            at: None,
        })
    }

    fn has_tokio_timers(&self) -> bool {
        true
    }

    fn timer_runtime(&self) -> Option<&Runtime> {
        (self.timers)()
    }

    fn spawn(&self, task: Task) {
        let task = async {
            if let Err(panic) = catch_panic(task).await {
                tracing::error!(panic = panic_message(&*panic), "a task has panicked");
                resume_unwind(panic);
            }
        };
        match &self.runtime {
            Some(runtime) => runtime.spawn(task),
            None => tokio::spawn(task),
        };
    }

    fn pool(&self, name: String, threads: usize) -> io::Result<Arc<dyn Schedule>> {
        Ok(Arc::new(Threads::start(&name, threads)?))
    }

    fn wait(&self, until: Instant, stop: &Stop) {
        let left = until.since(self.clock.now());
        let is_set = lock(&stop.is_set);
        let waited = stop.set.wait_timeout_while(is_set, left, |is_set| !*is_set);
        drop(waited.unwrap_or_else(PoisonError::into_inner));
    }

    fn files(&self) -> &Arc<dyn FileSystem> {
        &self.files
    }

    fn limits(&self) -> &Limits {
        &Limits::REAL
    }
}

/// Ends each [`Env::wait`], also those that begin later.
#[derive(Debug, Default)]
pub struct Stop {
    is_set: Mutex<bool>,
    set: Condvar,
}

impl Stop {
    pub(crate) fn set(&self) {
        *lock(&self.is_set) = true;
        self.set.notify_all();
    }

    pub(crate) fn is_set(&self) -> bool {
        *lock(&self.is_set)
    }
}

struct TokioTimer {
    clock: SystemClock,
    sleep: Pin<Box<Sleep>>,
    at: Option<Instant>,
}

impl Timer for TokioTimer {
    fn set(&mut self, due: Option<Instant>) {
        let was = std::mem::replace(&mut self.at, due);
        if let Some(due) = due
            && (self.at != was || self.sleep.is_elapsed())
        {
            let deadline = tokio::time::Instant::now() + due.since(self.clock.now());
            self.sleep.as_mut().reset(deadline);
        }
    }

    fn is_due(&mut self, cx: &mut Context<'_>) -> bool {
        self.at.is_some() && self.sleep.as_mut().poll(cx).is_ready()
    }
}
