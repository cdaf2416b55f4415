//! The runtimes on which leases are renewed.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::thread;

use quorate_clocks::internal::lock;
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinSet;

const MAX_THREADS: usize = 16;

/// The threads that renew leases. They never end: a pool that the store shares with the program
/// opens connections here and lends them to the program, and a socket dies with its runtime.
pub(crate) struct Threads(Mutex<Vec<Renewals>>);

static THREADS: Threads = Threads::new();

impl Threads {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// Returns an unused thread, so that a store that blocks delays only its own leases. With
    /// `MAX_THREADS` in use, returns the one with the fewest users.
    pub(crate) fn take(&self) -> Renewals {
        let mut threads = lock(&self.0);
        let users = |thread: &Renewals| Arc::strong_count(&thread.runtime) - 1;
        match threads.iter().min_by_key(|thread| users(thread)) {
            Some(thread) if users(thread) == 0 || threads.len() == MAX_THREADS => thread.clone(),
            _ => {
                let thread = Renewals::on_new_thread();
                threads.push(thread.clone());
                thread
            }
        }
    }
}

/// The runtime of the tasks that renew leases. Each clone counts as a user of its thread.
#[derive(Clone, Debug)]
pub(crate) struct Renewals {
    runtime: Arc<Handle>,
}

impl Renewals {
    /// Work that blocks the runtime of the program must not delay a renewal.
    pub(crate) fn on_own_thread() -> Self {
        THREADS.take()
    }

    pub(crate) fn on_this_runtime() -> Self {
        let runtime = Arc::new(Handle::current());
        Self { runtime }
    }

    fn on_new_thread() -> Self {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("the operating system offers timers and sockets");
        let handle = Arc::new(runtime.handle().clone());
        thread::Builder::new()
            .name("leases".into())
            .spawn(move || runtime.block_on(pending::<()>()))
            .expect("the operating system starts a thread");
        Self { runtime: handle }
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(self.clone().used_by(task));
    }

    /// Runs `task` on this runtime, and passes on its panic. Dropping the future cancels the task.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let mut running = JoinSet::new();
        running.spawn_on(self.clone().used_by(task), &self.runtime);
        running.join_all().await.remove(0)
    }

    /// Counts `task` as a user of the thread, because a task can outlive its `Leases`.
    async fn used_by<T>(self, task: impl Future<Output = T>) -> T {
        task.await
    }
}
