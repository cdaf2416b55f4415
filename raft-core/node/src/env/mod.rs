//! The seam between a driver and the world: time, tasks, threads and files. A simulator replaces
//! the real [`System`].

mod system;
mod threads;
mod timer;

use std::fmt::Debug;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::{Instant, SystemClock, WallTime};
use quorate_raft_log::files::FileSystem;
use tokio::runtime::Handle;

#[doc(hidden)]
pub use crate::frozen::Draft;
pub use system::{Stop, System};
pub use timer::{Elapsed, Timer};

/// A future that runs by itself.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Everything that a driver needs besides its transport. Random numbers come from
/// [`FileSystem::random`].
pub trait Env: Debug + Send + Sync {
    /// The time of the monotonic clock.
    fn now(&self) -> Instant;
    /// The time of the wall clock.
    fn wall(&self) -> WallTime;
    /// The clock behind [`now`](Self::now). In a simulation, the two are unrelated.
    fn clock(&self) -> SystemClock;
    /// A timer that is not set. Call it inside a task.
    fn timer(&self) -> Box<dyn Timer>;
    /// Whether the timers are those of tokio. Then sleeps and timeouts allocate nothing.
    fn has_tokio_timers(&self) -> bool {
        false
    }
    /// The runtime that has tokio's timers. `None` is the runtime of the task that waits.
    fn timer_runtime(&self) -> Option<&Handle> {
        None
    }
    /// Starts a task. It can be dropped at each `await`, for example with its runtime.
    ///
    /// A panic of the task is only logged. So a long-lived task must stop its owner when it ends,
    /// or run in `Node::supervise`.
    fn spawn(&self, task: Task);
    /// Starts threads with this name. They end when the result is dropped.
    fn pool(&self, name: String, threads: usize) -> io::Result<Arc<dyn Schedule>>;
    /// Blocks a worker until this time, or until the stop.
    fn wait(&self, until: Instant, stop: &Stop);
    /// The disk.
    fn files(&self) -> &Arc<dyn FileSystem>;
    /// The sizes of queues and steps.
    fn limits(&self) -> &Limits;
}

/// Threads that run workers.
pub trait Schedule: Send + Sync {
    /// Runs a worker until [`Run::finish`] returns false.
    fn schedule(&self, worker: Arc<dyn Run>);
    /// Delays the workers that are scheduled from now on, until [`release`](Self::release). A
    /// thread then wakes once for all of them.
    fn hold(&self) {}
    /// Ends a [`hold`](Self::hold).
    fn release(&self) {}
}

/// A worker, for its pool. It is on one thread at a time.
pub trait Run: Send + Sync {
    /// Does the jobs that wait.
    fn work(&self);
    /// Finishes these jobs. Returns whether more have arrived.
    fn finish(&self) -> bool;
    /// Ends the worker without its jobs, because nothing will run it again.
    fn abandon(&self);
}

/// The sizes of queues and steps. A simulation makes them small, so that short runs reach them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Limits {
    /// A state up to this size is stored in its record in the log.
    pub max_here_bytes: usize,
    /// About how many bytes of entries the log removes at once. New entries wait meanwhile.
    pub purge_step_bytes: u64,
    /// A snapshot from another member must leave this much room for the log.
    pub reserved_bytes: u64,
    /// The bytes of a snapshot between two syncs are a multiple of this, from 1 to 64 times.
    pub sync_step_bytes: u64,
    /// Maximum number of writes in the queue to the disk thread. While it syncs, the core collects
    /// further entries into larger writes.
    pub max_writes: usize,
    /// After this many writes in quick succession, a commit index waits for the next append.
    pub writes_in_a_row: u8,
    /// Maximum number of batches in the queue to the state machine. Further entries stay in the
    /// core.
    pub max_batches: usize,
    /// Maximum number of commands in the queue to the node's task. Further callers wait.
    pub max_queued: usize,
    /// Maximum number of turns of groups whose jobs go to the threads together. More would keep the
    /// threads idle for longer.
    pub turns_at_once: usize,
    /// With this many open calls, further ones wait until the last batch of them is answered.
    pub many_callers: u32,
    /// How long they wait at most, from when that batch has left.
    pub max_hold: Duration,
    /// Calls wait only on a link with a shorter round trip than this.
    pub near: Duration,
}

impl Limits {
    /// The limits of the real [`System`].
    pub const REAL: Self = Self {
        max_here_bytes: 1 << 20,
        purge_step_bytes: 8 << 20,
        reserved_bytes: 64 << 20,
        sync_step_bytes: 64 << 10,
        max_writes: 32,
        writes_in_a_row: 4,
        max_batches: 8,
        max_queued: 1_024,
        turns_at_once: 256,
        many_callers: 5,
        max_hold: Duration::from_millis(5),
        near: Duration::from_millis(1),
    };
}
