//! A computer whose wall clock was set forward.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::{Instant, SystemClock, WallTime};
use quorate_raft_log::files::FileSystem;
use quorate_raft_node::env::{Env, Limits, Schedule, Stop, Task, Timer};
use quorate_raft_sim::real::lock;

/// How far a wall clock is ahead. An operator can change it.
pub(crate) type Lead = Arc<Mutex<Duration>>;

#[derive(Debug)]
pub(crate) struct Ahead(pub(crate) Arc<dyn Env>, pub(crate) Lead);

impl Env for Ahead {
    fn wall(&self) -> WallTime {
        self.0.wall().saturating_add(*lock(&self.1))
    }

    fn now(&self) -> Instant {
        self.0.now()
    }

    fn clock(&self) -> SystemClock {
        self.0.clock()
    }

    fn timer(&self) -> Box<dyn Timer> {
        self.0.timer()
    }

    fn spawn(&self, task: Task) {
        self.0.spawn(task);
    }

    fn pool(&self, name: String, threads: usize) -> io::Result<Arc<dyn Schedule>> {
        self.0.pool(name, threads)
    }

    fn wait(&self, until: Instant, stop: &Stop) {
        self.0.wait(until, stop);
    }

    fn files(&self) -> &Arc<dyn FileSystem> {
        self.0.files()
    }

    fn limits(&self) -> &Limits {
        self.0.limits()
    }
}
