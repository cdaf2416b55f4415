//! A future that runs to its end even if its caller is cancelled.

use std::future::{Future, poll_fn};
use std::pin::pin;

use quorate_cells::BoxFuture;
use tokio::runtime::Handle;

/// Runs in the task of its caller, which saves a switch of threads. If it is dropped early, the
/// rest of the work is spawned.
pub(crate) struct Task {
    work: Option<BoxFuture<'static, ()>>,
    runtime: Handle,
}

impl Task {
    pub(crate) fn new(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self {
            work: Some(Box::pin(work)),
            runtime: Handle::current(),
        }
    }

    /// Polls the work until `answer` is ready. Unfinished work continues in a task of its own.
    pub(crate) async fn until<T>(mut self, answer: impl Future<Output = T>) -> T {
        let mut answer = pin!(answer);
        poll_fn(|context| {
            // Taken out while it is polled, so that `Drop` does not spawn work that has panicked.
            if let Some(mut work) = self.work.take()
                && work.as_mut().poll(context).is_pending()
            {
                self.work = Some(work);
            }
            answer.as_mut().poll(context)
        })
        .await
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if let Some(work) = self.work.take() {
            self.runtime.spawn(work);
        }
    }
}
