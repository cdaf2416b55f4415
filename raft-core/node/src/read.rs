//! Consistency levels of reads.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::Duration;

use quorate_raft_core::Index;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::ReadFailed;

/// How current the state must be for a read.
///
/// For **bounded staleness**, read with `Local`, and compare [`ReadAt::staleness`] with your bound.
/// `None` means that the age is unknown.
///
/// For a **session** on a `Node`, call [`wait_applied`](crate::Node::wait_applied) with the newest
/// index that the client has seen, and then read with `Local`. On a `Member` of `quorate-raft`, use
/// `Local` while the client stays with one running member. Its first read on another member, or
/// after a restart, needs `Linearizable`.
///
/// ```
/// # use quorate_raft_node::{
/// #     Bytes, Config, Index, Log, LogOptions, Memory, Message, Node, NodeId, NodeOptions, RestoreError,
/// #     StateMachine,
/// # };
/// use quorate_raft_node::{ReadAt, ReadLevel};
///
/// # struct Count(u64);
/// # impl StateMachine for Count {
/// #     type Response = ();
/// #     fn apply(&mut self, _: Index, _: &Bytes) { self.0 += 1 }
/// #     fn snapshot(&self) -> Bytes { Bytes::new() }
/// #     fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> { Ok(()) }
/// # }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let (log, opened) = Log::open(directory.path(), LogOptions::default())?;
/// # let transport = Memory::<Message>::mesh([NodeId(1)], 1).remove(0);
/// # let options = NodeOptions::new(Config::new(NodeId(1), [NodeId(1)]));
/// # let node = Node::start(options, log, opened, transport, Count(0))?;
/// # node.leader().await?;
/// let applied = node.propose("add one".into()).await?;
/// let look = |count: &Count, at: ReadAt| (count.0, at);
/// let (count, at) = node.read(ReadLevel::Linearizable, look).await?;
/// assert_eq!((count, at.level_served), (1, ReadLevel::Linearizable));
/// assert!(at.applied >= applied.position.index && at.staleness.is_some());
/// # node.shutdown().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum ReadLevel {
    /// Sees every command that was acknowledged before the read began. Only works on the leader,
    /// which asks a majority. All waiting reads share one round trip.
    Linearizable,
    /// Like [`Linearizable`](Self::Linearizable), but without a round trip while the leader holds a
    /// lease. Correct only if the rates of the members' clocks differ by at most
    /// [`Config::clock_drift_ppm`](quorate_raft_core::Config::clock_drift_ppm), and the clock of
    /// the leader does not stand still while its host pauses or migrates the virtual machine.
    ///
    /// The first such read after a quiet time is a linearizable one, and makes the leader ask the
    /// others not to vote. While it [asks](quorate_raft_core::Raft::lease_read), replacing it after
    /// a crash takes an election timeout. With
    /// [`Config::leases`](quorate_raft_core::Config::leases) off it never asks, and each such read
    /// is a linearizable one.
    Lease,
    /// Like [`Linearizable`](Self::Linearizable), but works on every member that has a state,
    /// including learners. The member asks the leader for the index that it must have applied, and
    /// then reads its own state. A witness refuses it with [`ReadFailed::NotLeader`].
    Anywhere,
    /// The state as this node has applied it. Works on every member, even without a leader.
    /// [`ReadAt::staleness`] bounds its age.
    ///
    /// **After a start, the state can be older than before**, even after a shutdown: it is that of
    /// the newest snapshot, or the durable one, until a leader says what is committed. On a witness
    /// it is always the first state. In both cases `staleness` is `None`, so check that, or
    /// [`ReadAt::applied`].
    Local,
}

/// The state that a read saw. [`ReadLevel`] has an example.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ReadAt {
    /// The last applied entry.
    ///
    /// A `Member` of `quorate-raft` packs several commands into one entry, and reports this in the
    /// numbers of its `Context::index`: the state has exactly the commands up to that number.
    pub applied: Index,
    /// The level that was served. Without a lease, a `Lease` read is served as `Linearizable`. If
    /// the lease expires while the closure runs, the closure sees `Lease`, and a majority confirms
    /// the read before it returns.
    pub level_served: ReadLevel,
    /// An upper bound for the age of the state: it contains every command that was acknowledged
    /// longer ago than this. `None` if there is no bound yet, because the node has just started or
    /// has not heard from a leader.
    ///
    /// The bound holds at every level and on every member. It only assumes that this machine's
    /// clock runs at the right rate (see
    /// [`Raft::current_as_of`](quorate_raft_core::Raft::current_as_of)). On a healthy follower it
    /// is two to three heartbeat intervals and a round trip.
    pub staleness: Option<Duration>,
}

/// Where the closure of a read runs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Thread {
    /// On the thread that applies commands.
    Apply,
    /// In a task that awaits such a read, if possible.
    Caller,
}

/// Sends the result of the closure to the caller, or the error.
pub(crate) type ReadReply = Box<dyn FnOnce(Result<(), ReadFailed>) + Send>;

/// A read with its closure and its caller. Hides the type of the result.
pub(crate) trait ReadWork<S>: Send {
    /// Runs the closure, and keeps the result until the read is confirmed.
    fn run(self: Box<Self>, state: &mut S, at: ReadAt) -> ReadReply;

    /// Whether the caller has dropped its future.
    fn is_abandoned(&self) -> bool;

    /// Ends the read without running the closure.
    fn fail(self: Box<Self>, error: ReadFailed);
}

/// The result for the caller of a read. A panic in the closure continues in the caller.
pub(crate) type Outcome<R> = Result<thread::Result<R>, ReadFailed>;

pub(crate) struct Closure<F, R> {
    pub(crate) view: F,
    pub(crate) reply: oneshot::Sender<Outcome<R>>,
    pub(crate) place: OwnedSemaphorePermit,
}

impl<S, F, R> ReadWork<S> for Closure<F, R>
where
    F: FnOnce(&mut S, ReadAt) -> R + Send,
    R: Send + 'static,
{
    fn run(self: Box<Self>, state: &mut S, at: ReadAt) -> ReadReply {
        let Self { view, reply, place } = *self;
        // The closure only reads the state, so a panic leaves it intact.
        let value = catch_unwind(AssertUnwindSafe(|| view(state, at)));
        Box::new(move |outcome| {
            // Free the permit first: the caller may start the next read immediately.
            drop(place);
            // Fails if the caller has dropped the future.
            let _ = reply.send(outcome.map(|()| value));
        })
    }

    fn is_abandoned(&self) -> bool {
        self.reply.is_closed()
    }

    fn fail(self: Box<Self>, error: ReadFailed) {
        drop(self.place);
        let _ = self.reply.send(Err(error));
    }
}
