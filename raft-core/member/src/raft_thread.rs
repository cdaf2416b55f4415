//! The thread of the Raft node and its connections.

use std::convert::Infallible;
use std::io;
use std::thread;

use quorate_raft_node::StartError;
use quorate_raft_node::env::Task;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;

/// A thread with a tokio runtime of its own, for the Raft node and its connections. So the
/// program's other work cannot delay heartbeats, and a write needs fewer thread switches.
#[derive(Debug)]
pub struct RaftThread {
    runtime: Handle,
    /// The thread ends when this is dropped.
    alive: oneshot::Sender<Infallible>,
}

impl RaftThread {
    /// Starts the thread.
    pub fn start() -> Result<Self, StartError> {
        let name = "Raft";
        Self::named("quorate-raft").map_err(|source| StartError::Thread { name, source })
    }

    #[allow(
        clippy::disallowed_types,
        reason = "the simulator does not use this thread"
    )]
    pub(crate) fn named(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (alive, ended) = oneshot::channel();
        // The runtime follows the start of the thread. A task that drops one would panic.
        let (give, given) = oneshot::channel::<Runtime>();
        let run = move || given.blocking_recv().map(|it| it.block_on(ended));
        if let Err(error) = thread::Builder::new().name(name.to_owned()).spawn(run) {
            runtime.shutdown_background();
            return Err(error);
        }
        give.send(runtime).expect("the thread waits for it");
        Ok(Self {
            runtime: handle,
            alive,
        })
    }

    /// The runtime of the thread.
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Ends the thread after `end`.
    pub fn end_with(self, end: impl Future + Send + 'static) {
        let task: Task = Box::pin(async {
            end.await;
            drop(self.alive);
        });
        self.runtime.spawn(task);
    }
}
