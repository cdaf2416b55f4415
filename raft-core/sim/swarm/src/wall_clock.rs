//! A wall clock that the operator can set forward.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::{Instant, SystemClock, WallTime};
use quorate_raft_log::files::FileSystem;
use quorate_raft_node::env::{Env, Limits, Schedule, Stop, Task, Timer};
use quorate_raft_sim::real::lock;

#[derive(Debug)]
pub(crate) struct Ahead {
    pub(crate) env: Arc<dyn Env>,
    pub(crate) lead: Arc<Mutex<Duration>>,
}

impl Env for Ahead {
    fn wall(&self) -> WallTime {
        self.env.wall().saturating_add(*lock(&self.lead))
    }

    fn now(&self) -> Instant {
        self.env.now()
    }

    fn clock(&self) -> SystemClock {
        self.env.clock()
    }

    fn timer(&self) -> Box<dyn Timer> {
        self.env.timer()
    }

    fn spawn(&self, task: Task) {
        self.env.spawn(task);
    }

    fn pool(&self, name: String, threads: usize) -> io::Result<Arc<dyn Schedule>> {
        self.env.pool(name, threads)
    }

    fn wait(&self, until: Instant, stop: &Stop) {
        self.env.wait(until, stop);
    }

    fn files(&self) -> &Arc<dyn FileSystem> {
        self.env.files()
    }

    fn limits(&self) -> &Limits {
        self.env.limits()
    }
}
