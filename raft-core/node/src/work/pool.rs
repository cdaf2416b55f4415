//! Where workers run: on threads, as tasks, or in their caller.

use std::sync::Arc;

use crate::StartError;
use crate::env::{Env, Run, Schedule};

/// The threads end when the last clone is dropped. Each worker has one.
#[derive(Clone)]
pub(crate) struct Pool(Arc<dyn Schedule>);

impl Pool {
    pub(crate) fn start(
        env: &dyn Env,
        name: &'static str,
        node: u64,
        threads: usize,
    ) -> Result<Self, StartError> {
        let started = env.pool(format!("quorate-{name}-{node}"), threads);
        Ok(Self(
            started.map_err(|source| StartError::Thread { name, source })?,
        ))
    }

    /// Runs the workers as tasks.
    pub(crate) fn of_tasks(env: Arc<dyn Env>) -> Self {
        Self(Arc::new(Tasks(env)))
    }

    /// Runs a worker inside the call that sends its job.
    pub(crate) fn of_caller() -> Self {
        Self(Arc::new(Caller))
    }

    /// Delays the workers that get jobs until the [`Hold`] is dropped. A thread then wakes once for
    /// all of them.
    #[must_use]
    pub(crate) fn hold(&self) -> Hold {
        self.0.hold();
        Hold(self.clone())
    }

    pub(super) fn schedule(&self, worker: Arc<dyn Run>) {
        self.0.schedule(worker);
    }
}

/// See [`Pool::hold`].
pub(crate) struct Hold(Pool);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.0.release();
    }
}

struct Caller;

impl Schedule for Caller {
    fn schedule(&self, worker: Arc<dyn Run>) {
        worker.work();
        while worker.finish() {
            worker.work();
        }
    }
}

struct Tasks(Arc<dyn Env>);

impl Schedule for Tasks {
    fn schedule(&self, worker: Arc<dyn Run>) {
        self.0.spawn(Box::pin(Task(Some(worker)).run()));
    }
}

/// A worker as a task. A runtime drops its tasks when it shuts down.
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
