//! An environment on tokio's clock.

use std::io;
use std::sync::Arc;

use quorate_clocks::{Instant, SystemClock, WallTime};
use quorate_raft_log::files::FileSystem;
use quorate_raft_node::env::{Env, Limits, Schedule, Stop, System, Task, Timer};
use tokio::runtime::Handle;

/// Its timers are on the current runtime, if there is one.
pub(super) fn env(limits: Limits) -> Arc<dyn Env> {
    Arc::new(TokioTime {
        system: System::without_runtime(),
        timers: Handle::try_current().ok(),
        origin: tokio::time::Instant::now(),
        limits,
    })
}

/// Unlike the clock of [`System`], this one pauses with tokio's.
#[derive(Debug)]
struct TokioTime {
    system: Arc<dyn Env>,
    timers: Option<Handle>,
    origin: tokio::time::Instant,
    limits: Limits,
}

impl Env for TokioTime {
    fn now(&self) -> Instant {
        Instant::ORIGIN + self.origin.elapsed()
    }

    fn has_tokio_timers(&self) -> bool {
        true
    }

    fn timer_runtime(&self) -> Option<&Handle> {
        self.timers.as_ref()
    }

    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn wall(&self) -> WallTime {
        self.system.wall()
    }

    fn clock(&self) -> SystemClock {
        self.system.clock()
    }

    fn timer(&self) -> Box<dyn Timer> {
        unreachable!("sleeps and timeouts use tokio directly")
    }

    fn spawn(&self, task: Task) {
        self.system.spawn(task);
    }

    fn pool(&self, name: String, threads: usize) -> io::Result<Arc<dyn Schedule>> {
        self.system.pool(name, threads)
    }

    fn wait(&self, until: Instant, stop: &Stop) {
        self.system.wait(until, stop);
    }

    fn files(&self) -> &Arc<dyn FileSystem> {
        self.system.files()
    }
}
