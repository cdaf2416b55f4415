//! Work that goes on when its caller leaves.

use std::future::{Future, poll_fn};
use std::pin::pin;

use quorate_cells::BoxFuture;
use tokio::runtime::Handle;

/// Runs in the task of its caller, which saves a change of the thread. When this is dropped before
/// the work is done, the rest runs in a task of its own.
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

    /// Works until `answer` is there, or longer.
    pub(crate) async fn until<T>(mut self, answer: impl Future<Output = T>) -> T {
        let mut answer = pin!(answer);
        poll_fn(|context| {
            // Work that panics is not put back.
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
