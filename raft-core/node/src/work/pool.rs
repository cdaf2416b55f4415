//! Threads that run the workers that have jobs.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::Builder;

use tokio::runtime::Handle as Runtime;

use super::lock;
use crate::StartError;

/// A worker, for its pool. It is on one thread at a time.
pub(super) trait Run: Send + Sync {
    /// Does the jobs that wait.
    fn work(&self);
    /// Finishes these jobs. Returns whether more have arrived.
    fn finish(&self) -> bool;
    /// Ends the worker without its jobs, because nothing will run it again.
    fn abandon(&self);
}

/// The threads end when the last clone is dropped. Each worker has one.
#[derive(Clone)]
pub(crate) struct Pool(Place);

#[derive(Clone)]
enum Place {
    Threads(Arc<Threads>),
    Runtime(Runtime),
}

struct Threads(Arc<Queue>);

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    filled: Condvar,
}

#[derive(Default)]
struct State {
    ready: VecDeque<Arc<dyn Run>>,
    /// Workers that become ready when the [`Hold`] ends. `None` without one.
    held: Option<Vec<Arc<dyn Run>>>,
    idle_threads: usize,
    /// An idle thread was notified, and does not run yet. It will wake the next one if necessary.
    is_waking: bool,
    is_closed: bool,
}

impl Pool {
    /// A single thread lets all ready workers work before any of them finishes. So their logs need one sync.
    pub(crate) fn start(name: &'static str, node: u64, threads: usize) -> Result<Self, StartError> {
        let queue = Arc::<Queue>::default();
        let pool = Self(Place::Threads(Arc::new(Threads(Arc::clone(&queue)))));
        let at_once = if threads == 1 { usize::MAX } else { 1 };
        for _ in 0..threads {
            let queue = Arc::clone(&queue);
            Builder::new()
                .name(format!("quorate-{name}-{node}"))
                .spawn(move || queue.run(at_once))
                .map_err(|source| StartError::Thread { name, source })?;
        }
        Ok(pool)
    }

    /// Runs the workers as tasks.
    pub(crate) const fn on_runtime(runtime: Runtime) -> Self {
        Self(Place::Runtime(runtime))
    }

    /// Delays the workers that get jobs until the [`Hold`] is dropped. A thread then wakes once for all of them, and their logs share a sync.
    #[must_use]
    pub(crate) fn hold(&self) -> Hold {
        let Place::Threads(threads) = &self.0 else {
            return Hold(None);
        };
        lock(&threads.0.state).held.get_or_insert_default();
        Hold(Some(Arc::clone(threads)))
    }

    pub(super) fn schedule(&self, worker: Arc<dyn Run>) {
        match &self.0 {
            Place::Threads(threads) => {
                let mut state = lock(&threads.0.state);
                if let Some(held) = &mut state.held {
                    return held.push(worker);
                }
                state.ready.push_back(worker);
                threads.0.wake_one(state);
            }
            Place::Runtime(runtime) => {
                runtime.spawn(Task(Some(worker)).run());
            }
        }
    }
}

/// See [`Pool::hold`]. A pool on the runtime has no queue to hold.
pub(crate) struct Hold(Option<Arc<Threads>>);

impl Drop for Hold {
    fn drop(&mut self) {
        if let Some(Threads(queue)) = self.0.as_deref() {
            let mut state = lock(&queue.state);
            let held = state.held.take();
            state.ready.extend(held.into_iter().flatten());
            queue.wake_one(state);
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        lock(&self.0.state).is_closed = true;
        self.0.filled.notify_all();
    }
}

impl Queue {
    fn wake_one(&self, mut state: MutexGuard<'_, State>) {
        if state.idle_threads > 0 && !state.is_waking && !state.ready.is_empty() {
            state.is_waking = true;
            drop(state);
            self.filled.notify_one();
        }
    }

    fn run(&self, at_once: usize) {
        let mut workers = Vec::new();
        while self.exchange(&mut workers, at_once) {
            workers.iter().for_each(|worker| worker.work());
            workers.retain(|worker| worker.finish());
        }
    }

    /// Puts `workers` at the end of the queue, and replaces them by the first ones. Returns false if the pool is closed.
    fn exchange(&self, workers: &mut Vec<Arc<dyn Run>>, at_once: usize) -> bool {
        let mut state = lock(&self.state);
        state.ready.extend(workers.drain(..));
        while state.ready.is_empty() {
            if state.is_closed {
                return false;
            }
            state.idle_threads += 1;
            let waited = self.filled.wait(state);
            state = waited.unwrap_or_else(PoisonError::into_inner);
            state.idle_threads -= 1;
            state.is_waking = false;
        }
        let count = state.ready.len().min(at_once);
        workers.extend(state.ready.drain(..count));
        self.wake_one(state);
        true
    }
}

/// A worker on the runtime, which drops its tasks when it shuts down.
struct Task(Option<Arc<dyn Run>>);

impl Task {
    async fn run(mut self) {
        while let Some(worker) = &self.0 {
            worker.work();
            if worker.finish() {
                tokio::task::yield_now().await;
            } else {
                self.0 = None;
            }
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if let Some(worker) = &self.0 {
            worker.abandon();
        }
    }
}
