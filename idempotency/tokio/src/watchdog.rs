//! Renews the lease of work that blocks its thread.
//!
//! A task alone is not enough. It can wait in the queue of the blocked worker, and if that worker
//! was the one that watched the timers, the idle ones sleep on. So a thread outside of the runtime
//! spawns the task, and wakes an idle worker from time to time. Quick work needs no task at all.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a driver may have a thread and read the clock"
)]

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::{Arc, LazyLock, Mutex};
use std::task::Poll;
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use quorate_cells::BoxFuture;
use quorate_clocks::internal::lock;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::AbortHandle;
use tracing::Instrument as _;
use tracing::instrument::WithSubscriber as _;

const TICK: Duration = Duration::from_millis(20);

static WATCHED: Mutex<Vec<Watched>> = Mutex::new(Vec::new());

/// `None` if the operating system has refused the thread. It is parked while no work runs.
static WATCHDOG: LazyLock<Option<Thread>> = LazyLock::new(|| {
    let started = thread::Builder::new().name("once".into()).spawn(watch);
    started.ok().map(|handle| handle.thread().clone())
});

struct Watched {
    runtime: Handle,
    period: Duration,
    last_wake: Instant,
    renewals: Arc<Mutex<Renewals>>,
}

enum Renewals {
    Waiting(BoxFuture<'static, ()>),
    Running(AbortHandle),
    Ended,
}

/// Ends the renewals when it is dropped.
struct Guard(Arc<Mutex<Renewals>>);

/// Runs `work`, and meanwhile `renewals`, which can start and wake up to `period` late.
pub(crate) async fn run_beside<T>(
    work: impl Future<Output = T>,
    renewals: impl Future<Output = ()> + Send + 'static,
    period: Duration,
) -> T {
    let runtime = Handle::current();
    if runtime.runtime_flavor() == RuntimeFlavor::MultiThread
        && let Some(watchdog) = &*WATCHDOG
    {
        let renewals = Box::pin(renewals.in_current_span().with_current_subscriber());
        let guard = Guard(Arc::new(Mutex::new(Renewals::Waiting(renewals))));
        lock(&WATCHED).push(Watched {
            runtime,
            period,
            last_wake: Instant::now(),
            renewals: Arc::clone(&guard.0),
        });
        watchdog.unpark();
        return work.await;
    }
    // With a single thread, a task would be blocked as well.
    let mut work = pin!(work);
    let mut renewals = pin!(async {
        renewals.await;
        pending().await
    });
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Pending => renewals.as_mut().poll(context),
        done => done,
    })
    .await
}

fn watch() {
    let mut watched = Vec::new();
    loop {
        thread::sleep(TICK);
        watched.append(&mut lock(&WATCHED));
        let now = Instant::now();
        watched.retain_mut(|watched| watched.tend(now));
        if watched.is_empty() {
            thread::park();
        }
    }
}

impl Watched {
    /// Wakes the runtime if that is due. Returns whether the work still runs.
    fn tend(&mut self, now: Instant) -> bool {
        let mut renewals = lock(&self.renewals);
        if now.duration_since(self.last_wake) >= self.period {
            self.last_wake = now;
            *renewals = match std::mem::replace(&mut *renewals, Renewals::Ended) {
                Renewals::Waiting(task) => {
                    Renewals::Running(self.runtime.spawn(task).abort_handle())
                }
                other => {
                    self.runtime.spawn(async {});
                    other
                }
            };
        }
        !matches!(*renewals, Renewals::Ended)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let renewals = std::mem::replace(&mut *lock(&self.0), Renewals::Ended);
        if let Renewals::Running(task) = renewals {
            task.abort();
        }
    }
}
