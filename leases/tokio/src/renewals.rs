//! The runtime on which leases are renewed.

use std::convert::Infallible;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// The runtime of the tasks that renew leases.
#[derive(Debug)]
pub(crate) struct Renewals {
    runtime: Handle,
    /// Ends the thread when dropped.
    _thread: Option<oneshot::Sender<Infallible>>,
}

impl Renewals {
    /// Work that blocks the runtime of the program must not delay a renewal.
    pub(crate) fn on_own_thread() -> Self {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("the operating system offers timers and sockets");
        let handle = runtime.handle().clone();
        let (thread, ended) = oneshot::channel();
        let main = move || drop(runtime.block_on(ended));
        let started = thread::Builder::new().name("leases".into()).spawn(main);
        started.expect("the operating system starts a thread");
        Self {
            runtime: handle,
            _thread: Some(thread),
        }
    }

    pub(crate) fn on_this_runtime() -> Self {
        Self {
            runtime: Handle::current(),
            _thread: None,
        }
    }

    pub(crate) fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        // The task keeps the runtime alive, so that it can release its lease after the last handle
        // is dropped.
        let renewals = Arc::clone(self);
        self.runtime.spawn(async move {
            task.await;
            drop(renewals);
        });
    }

    pub(crate) async fn run<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let done = self.runtime.spawn(task).await;
        done.unwrap_or_else(|error| resume_unwind(error.into_panic()))
    }
}
