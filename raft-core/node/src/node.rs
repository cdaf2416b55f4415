//! The handle of a node.

use std::fmt;
use std::panic::resume_unwind;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_clocks::internal::catch_panic;
use quorate_clocks::{NodeId, SystemClock};
use quorate_raft_core::{Index, Position, Rejection, Term};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::coop::consume_budget;

use crate::apply::{self, ApplyJob};
use crate::command::{Command, Reply};
use crate::env::Task;
use crate::inbox::{Caller, Inbox};
use crate::read::{Closure, ReadWork, Thread};
use crate::staleness::Proof;
use crate::work::{Ended, Jobs, Reported as _, lock};
use crate::{Fault, NodeStatus, ProposeFailed, ReadAt, ReadFailed, ReadLevel, Replicated, Stopped};

/// A running member of a cluster. Clones are handles of the same node.
///
/// The node runs until you call [`shutdown`](Self::shutdown) or drop the last handle, or until a
/// [`Fault`]. Then all futures of its methods end.
///
/// The [crate docs](crate) have a complete example.
pub struct Node<S: Replicated> {
    pub(crate) handle: Arc<Handle<S>>,
}

pub(crate) struct Handle<S: Replicated> {
    pub(crate) id: NodeId,
    pub(crate) clock: SystemClock,
    pub(crate) inbox: Arc<Inbox<S>>,
    pub(crate) apply: Jobs<ApplyJob<S>>,
    /// With it, local reads go directly to the state machine. A group of a host has none, because
    /// its task publishes no proofs while the group is idle.
    pub(crate) proof: Option<Arc<Mutex<Option<Proof>>>>,
    pub(crate) reads: Arc<Semaphore>,
}

impl<S: Replicated> Drop for Handle<S> {
    /// Ends the node. Pending futures hold no handle.
    fn drop(&mut self) {
        self.inbox.abandon();
    }
}

/// The result of a committed command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Applied<R> {
    /// The position of the command in the log. The indexes give the order of all commands.
    pub position: Position,
    /// The result of [`StateMachine::apply`](crate::StateMachine::apply) on this node.
    pub response: R,
}

impl<S: Replicated> Node<S> {
    pub(crate) fn new(handle: Handle<S>) -> Self {
        let handle = Arc::new(handle);
        Self { handle }
    }

    /// It does not keep the node alive.
    pub(crate) fn inbox(&self) -> Arc<Inbox<S>> {
        Arc::clone(&self.handle.inbox)
    }

    /// The id of this member.
    pub fn id(&self) -> NodeId {
        self.handle.id
    }

    /// The clock of the node. Its instants can be compared with those of leases.
    pub fn clock(&self) -> SystemClock {
        self.handle.clock
    }

    /// Replicates a command, and returns the result of applying it on this node.
    ///
    /// The future waits until a majority has the command, or until the command can never run. Put a
    /// timeout around it. Dropping the future does not cancel the command.
    ///
    /// Concurrent calls share a sync (group commit). With five or more open calls and a round trip
    /// below 1 ms, a call waits for the answers to the batch before it, for at most about 5 ms.
    pub fn propose(
        &self,
        command: Bytes,
    ) -> impl Future<Output = Result<Applied<S::Response>, ProposeFailed>> + Send + use<S> {
        let (reply, answer) = Reply::channel();
        outcome(self.inbox(), Command::Propose { command, reply }, answer)
    }

    /// Like [`propose`](Self::propose), for a command that is only valid in one term of this
    /// leader. If this node leads another term, the command is [`Lost`](ProposeFailed::Lost).
    #[doc(hidden)]
    pub fn propose_in_term(
        &self,
        term: Term,
        command: Bytes,
    ) -> impl Future<Output = Result<Applied<S::Response>, ProposeFailed>> + Send + use<S> {
        let (reply, answer) = Reply::channel();
        outcome(
            self.inbox(),
            Command::ProposeInTerm {
                term,
                command,
                reply,
            },
            answer,
        )
    }

    /// Runs `view` on this node's state when the state is as current as `level` requires.
    ///
    /// The closure runs on the thread that applies commands, and blocks it. So copy what you need
    /// and return. A panic in the closure is passed on to the caller who awaits the read. If you
    /// drop the future before the closure has begun, it does not run.
    ///
    /// [`ReadLevel::Local`] fails only if the node has stopped or is overloaded.
    pub fn read<R, F>(
        &self,
        level: ReadLevel,
        view: F,
    ) -> impl Future<Output = Result<R, ReadFailed>> + Send + use<S, R, F>
    where
        R: Send + 'static,
        F: FnOnce(&S::View, ReadAt) -> R + Send + 'static,
    {
        self.read_mut(level, |state: &mut S::View, at| view(state, at))
    }

    /// Like [`read`](Self::read), but `view` can run in a task that awaits such a read, which
    /// saves a thread switch. Use it for a view that never blocks, and needs microseconds.
    ///
    /// That happens while the state machine is idle, for a `Linearizable` read, and on a single
    /// node also for a `Local` one.
    pub fn read_inline<R, F>(
        &self,
        level: ReadLevel,
        view: F,
    ) -> impl Future<Output = Result<R, ReadFailed>> + Send + use<S, R, F>
    where
        R: Send + 'static,
        F: FnOnce(&S::View, ReadAt) -> R + Send + 'static,
    {
        self.read_on(Thread::Caller, level, |state: &mut S::View, at| {
            view(state, at)
        })
    }

    /// Like [`read`](Self::read), for [`copy`](crate::DurableStateMachine::copy). `view` must leave
    /// the content of the state as it is.
    #[doc(hidden)]
    pub fn read_mut<R, F>(
        &self,
        level: ReadLevel,
        view: F,
    ) -> impl Future<Output = Result<R, ReadFailed>> + Send + use<S, R, F>
    where
        R: Send + 'static,
        F: FnOnce(&mut S::View, ReadAt) -> R + Send + 'static,
    {
        self.read_on(Thread::Apply, level, view)
    }

    /// [`read_mut`](Self::read_mut) with a choice of the thread.
    #[doc(hidden)]
    pub fn read_on<R, F>(
        &self,
        thread: Thread,
        level: ReadLevel,
        view: F,
    ) -> impl Future<Output = Result<R, ReadFailed>> + Send + use<S, R, F>
    where
        R: Send + 'static,
        F: FnOnce(&mut S::View, ReadAt) -> R + Send + 'static,
    {
        let place = Arc::clone(&self.handle.reads).try_acquire_owned();
        let proof = self.handle.proof.as_ref();
        let route = ReadRoute {
            inbox: self.inbox(),
            apply: self.handle.apply.clone(),
            proof: proof.filter(|_| level == ReadLevel::Local).cloned(),
        };
        async move {
            let place = place.map_err(|_| ReadFailed::Overloaded)?;
            let (reply, answer) = oneshot::channel();
            let sent = route.send(thread, level, Box::new(Closure { view, reply, place }));
            let _caller = sent.await.map_err(|Stopped| ReadFailed::Stopped)?;
            // A worker that has ended drops the read, and so ends `answer`.
            match answer.await {
                Ok(Ok(Ok(value))) => Ok(value),
                Ok(Ok(Err(panic))) => resume_unwind(panic),
                Ok(Err(failed)) => Err(failed),
                Err(_) => Err(ReadFailed::Stopped),
            }
        }
    }

    /// Waits until this node has applied the entry at `index`, so that a client can read its own
    /// write here. On a witness, which applies nothing, it waits until the node stops.
    ///
    /// While writes follow each other closely, a follower without callers learns of a commit about
    /// a millisecond later.
    pub fn wait_applied(
        &self,
        index: Index,
    ) -> impl Future<Output = Result<(), Stopped>> + Send + use<S> {
        let inbox = self.inbox();
        async move { inbox.published.wait_applied(index).await }
    }

    /// Waits until a leader is known, and returns it. The leader can change at any time.
    pub fn leader(&self) -> impl Future<Output = Result<NodeId, Stopped>> + Send + use<S> {
        let mut status = self.subscribe();
        async move {
            loop {
                let (leader, stopped) = {
                    let status = status.borrow_and_update();
                    (status.raft.leader, status.stopped)
                };
                match leader {
                    _ if stopped => return Err(Stopped),
                    Some(leader) => return Ok(leader),
                    None => status.changed().await.map_err(|_| Stopped)?,
                }
            }
        }
    }

    /// The last published status. Changes of the role are published immediately, all others within
    /// 50 ms.
    ///
    /// The status of an idle group of a host stays as it is, even if one of its followers goes
    /// down. [`fresh_status`](Self::fresh_status) is current.
    pub fn status(&self) -> NodeStatus {
        self.handle.inbox.published.status()
    }

    /// Whether clients may get answers from this member's state. The caller enforces it, because
    /// its own reads and proposals must go on.
    #[doc(hidden)]
    pub fn may_answer(&self) -> bool {
        self.handle.inbox.published.may_answer()
    }

    /// The current status, from the node's task.
    pub fn fresh_status(
        &self,
    ) -> impl Future<Output = Result<NodeStatus, Stopped>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            inbox.send(Command::Status { reply }).await?;
            answer.await.map_err(|_| Stopped)
        }
    }

    /// The last calls of the Raft core, for
    /// [`Recording::decode`](quorate_raft_core::recording::Recording::decode). `None` without a
    /// [`flight_recorder`](crate::NodeOptions::flight_recorder).
    pub fn recording(
        &self,
    ) -> impl Future<Output = Result<Option<Bytes>, Stopped>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            inbox.send(Command::Recording { reply }).await?;
            answer.await.map_err(|_| Stopped)
        }
    }

    /// A receiver of all published statuses.
    pub fn subscribe(&self) -> watch::Receiver<NodeStatus> {
        self.handle.inbox.published.subscribe()
    }

    /// Stops the node: syncs and applies what it can, answers all callers, closes the transport and
    /// unlocks the directory. Fails if a fault had already ended the node. The end after a removal
    /// that the node has seen in its log is no failure.
    ///
    /// A leader first hands over to the voter that can lead soonest, so that writes are interrupted
    /// only for a few round trips. The node also waits for the results of its open proposals. Both
    /// together take at most an election timeout. Meanwhile, further proposals fail with an error
    /// that names the next [leader](ProposeFailed::leader).
    pub async fn shutdown(&self) -> Result<(), Fault> {
        self.handle.inbox.shut_down();
        let ended = self.ended().await;
        let raft = self.status().raft;
        let has_left =
            raft.membership.removed().contains(&raft.id) && raft.membership_index <= raft.commit;
        match ended {
            Err(Fault::Rejected(Rejection::Removed { .. })) if has_left => Ok(()),
            ended => ended,
        }
    }

    /// Waits until the node has ended. Returns the fault, or `None` after a shutdown.
    pub fn failed(&self) -> impl Future<Output = Option<Fault>> + Send + use<S> {
        let ended = self.ended();
        async { ended.await.err() }
    }

    /// Wraps a task that the node's owner needs, so that its panic stops the node with
    /// [`Fault::Panicked`]. The wrapper does not keep the node running.
    #[doc(hidden)]
    pub fn supervise(&self, task: Task) -> Task {
        let inbox = self.inbox();
        Box::pin(async move {
            if let Err(payload) = catch_panic(task).await {
                let name = "background";
                let panic = Some(Fault::panicked(name, &*payload));
                inbox.report(Ended { name, panic });
                // The `Env` logs the panic, or fails its simulation.
                resume_unwind(payload);
            }
        })
    }

    fn ended(&self) -> impl Future<Output = Result<(), Fault>> + Send + use<S> {
        let inbox = self.inbox();
        async move { inbox.published.wait_end().await }
    }
}

impl<S: Replicated> Clone for Node<S> {
    fn clone(&self) -> Self {
        Self {
            handle: Arc::clone(&self.handle),
        }
    }
}

impl<S: Replicated> fmt::Debug for Node<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.handle.id)
            .finish_non_exhaustive()
    }
}

/// The part of a read that is compiled once, and not for each closure.
struct ReadRoute<S: Replicated> {
    inbox: Arc<Inbox<S>>,
    apply: Jobs<ApplyJob<S>>,
    /// Only for a read that goes directly to the state machine.
    proof: Option<Arc<Mutex<Option<Proof>>>>,
}

impl<S: Replicated> ReadRoute<S> {
    /// Keep the result until the answer has arrived.
    async fn send(
        &self,
        thread: Thread,
        level: ReadLevel,
        work: Box<dyn ReadWork<S::View>>,
    ) -> Result<Option<Caller<'_, S>>, Stopped> {
        if let Some(proof) = &self.proof {
            let job = ApplyJob::Read(apply::Read::local(work, *lock(proof)));
            match thread {
                Thread::Apply => drop(self.apply.send(job)),
                Thread::Caller => self.apply.run_or_send(job),
            }
            Ok(None)
        } else if (thread, level) == (Thread::Caller, ReadLevel::Linearizable) {
            // Yields now and then, or a caller that retries in a loop would block its thread.
            consume_budget().await;
            let (confirmation, caller) = self.inbox.confirm()?;
            let run = |proof, works| self.apply.run_or_send(ApplyJob::Confirmed(proof, works));
            confirmation.settle(work, run).await;
            Ok(Some(caller))
        } else {
            self.inbox.send(Command::Read { level, work }).await
        }
    }
}

/// Hands a proposal to the node, and waits for its outcome.
pub(crate) async fn outcome<S: Replicated>(
    inbox: Arc<Inbox<S>>,
    proposal: Command<S>,
    answer: oneshot::Receiver<Result<Applied<S::Response>, ProposeFailed>>,
) -> Result<Applied<S::Response>, ProposeFailed> {
    let _caller = inbox
        .send(proposal)
        .await
        .map_err(|Stopped| ProposeFailed::Stopped)?;
    // The node may have stopped after it proposed the command.
    let outcome = answer.await.unwrap_or(Err(ProposeFailed::Unknown));
    inbox.send_responses();
    outcome
}
