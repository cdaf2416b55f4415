//! A thread pool. A worker is queued here while it has jobs.
#![allow(clippy::disallowed_types, reason = "starts threads")]

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, PoisonError};

use super::{Run, Schedule};
use crate::sync::{Builder, Condvar, Mutex, MutexGuard, lock};

/// Dropping this closes the pool. The threads first run the queued workers.
pub(super) struct Threads(Arc<Queue>);

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    filled: Condvar,
}

#[derive(Default)]
struct State {
    ready: VecDeque<Arc<dyn Run>>,
    /// The workers that were scheduled between `hold` and `release`. `None` outside of a hold.
    held: Option<Vec<Arc<dyn Run>>>,
    idle_threads: usize,
    /// An idle thread was notified, and does not run yet. It will wake the next one if necessary.
    is_waking: bool,
    is_closed: bool,
}

impl Threads {
    pub(super) fn start(name: &str, threads: usize) -> io::Result<Self> {
        let started = Self(Arc::default());
        for _ in 0..threads {
            let queue = Arc::clone(&started.0);
            let builder = Builder::new().name(name.to_owned());
            builder.spawn(move || queue.run())?;
        }
        Ok(started)
    }
}

impl Schedule for Threads {
    fn schedule(&self, worker: Arc<dyn Run>) {
        let mut state = lock(&self.0.state);
        if let Some(held) = &mut state.held {
            return held.push(worker);
        }
        state.ready.push_back(worker);
        self.0.wake_one(state);
    }

    fn hold(&self) {
        lock(&self.0.state).held.get_or_insert_default();
    }

    fn release(&self) {
        let mut state = lock(&self.0.state);
        let held = state.held.take();
        state.ready.extend(held.into_iter().flatten());
        self.0.wake_one(state);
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

    fn run(&self) {
        let mut unfinished = None;
        while let Some(worker) = self.exchange(unfinished) {
            worker.work();
            unfinished = worker.finish().then_some(worker);
        }
    }

    /// Puts `unfinished` at the end of the queue, and waits for the first worker. Returns `None` if
    /// the pool is closed.
    fn exchange(&self, unfinished: Option<Arc<dyn Run>>) -> Option<Arc<dyn Run>> {
        let mut state = lock(&self.state);
        state.ready.extend(unfinished);
        while state.ready.is_empty() {
            if state.is_closed {
                return None;
            }
            state.idle_threads += 1;
            let waited = self.filled.wait(state);
            state = waited.unwrap_or_else(PoisonError::into_inner);
            state.idle_threads -= 1;
            state.is_waking = false;
        }
        let worker = state.ready.pop_front();
        self.wake_one(state);
        worker
    }
}
