//! The callers of a round, which are the same for all systems.

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_benches::decoded;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::coop::unconstrained;

/// How the commands of a round reach the leader.
#[derive(Clone, Copy, Debug)]
pub(super) enum Calls {
    /// Each command has its own caller.
    Single,
    /// One caller passes all commands in one call.
    Batch,
}

/// The runtime of a cluster and its callers. It has one thread.
pub(super) fn runtime() -> Runtime {
    let runtime = Builder::new_current_thread().enable_time().build();
    runtime.expect("a runtime starts")
}

/// Runs all calls at once, and returns the greatest result.
///
/// Each call has its own waker, like a task. tokio lets a task take only 128 steps before it must
/// yield. All calls share one task, so this turns that limit off: otherwise most of a thousand
/// calls would be polled without making progress.
pub(super) async fn greatest<T: Ord>(
    calls: impl Iterator<Item = impl Future<Output = T>>,
) -> Option<T> {
    let mut calls = calls.collect::<FuturesUnordered<_>>();
    let mut greatest = None;
    while let Some(result) = unconstrained(calls.next()).await {
        greatest = greatest.max(Some(result));
    }
    greatest
}

/// No Raft: a task that answers each command at once. It shows how much of a result is the callers'
/// own work.
pub(super) struct Floor {
    runtime: Runtime,
    commands: mpsc::UnboundedSender<(Bytes, oneshot::Sender<()>)>,
}

impl Floor {
    pub(super) fn new() -> Self {
        let runtime = runtime();
        let (commands, mut received) = mpsc::unbounded_channel::<(_, oneshot::Sender<_>)>();
        runtime.spawn(async move {
            while let Some((_, reply)) = received.recv().await {
                reply.send(()).expect("the caller waits");
            }
        });
        Self { runtime, commands }
    }

    /// Like [`commit`](quorate_benches::Replicated::commit).
    pub(super) fn commit(&mut self, count: usize, template: &[u8]) {
        let commands = &self.commands;
        let calls = decoded(count, template).map(|command| async move {
            let (reply, answer) = oneshot::channel();
            commands.send((command, reply)).expect("the task runs");
            answer.await.expect("the task answers");
        });
        self.runtime.block_on(greatest(calls));
    }
}
