//! The test kit for transports.

mod run;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use quorate_clocks::NodeId;

use crate::Transport;
use run::Run;

/// Tests whether a transport keeps the contract of [`Transport`], and the promises of its
/// [type](Transport::GUARANTEES) and of the [`TransportPlan`].
///
/// `build` makes one connected endpoint for each id, in order. `message` makes a different message
/// for each number.
///
/// * A message arrives unchanged, at its receiver, with its true sender.
/// * A refused message is returned unchanged. Messages to unknown nodes and to the sender itself
///   are refused.
/// * A message wakes the task that waits for it.
/// * A closed transport neither accepts nor delivers messages. This does not apply to a transport
///   with the default [`poll_close`](Transport::poll_close), or to a wrapper around one.
///
/// Use it for transports inside one process that need no background tasks. If the transport panics,
/// the test fails with that panic.
///
/// # Errors
///
/// The first violation. The same plan finds it again.
///
/// ```
/// use quorate_transport::Memory;
/// use quorate_transport::contract::{TransportPlan, check_transport};
///
/// // `Memory` promises more than a transport must.
/// let plan = TransportPlan::new(42).lossless().once().ordered();
/// let report = check_transport(&plan, |ids| Memory::mesh(ids.iter().copied(), 8), |number| number)?;
/// assert!(report.delivered > 0 && report.refused > 0);
/// # Ok::<(), quorate_transport::contract::TransportViolation>(())
/// ```
pub fn check_transport<T>(
    plan: &TransportPlan,
    build: impl FnOnce(&[NodeId]) -> Vec<T>,
    message: impl Fn(u64) -> T::Message,
) -> Result<TransportReport, TransportViolation>
where
    T: Transport,
    T::Message: Clone + fmt::Debug + PartialEq,
{
    let ids: Vec<_> = (1..=plan.nodes).map(NodeId).collect();
    Run::new(plan, build(&ids), message).run()
}

/// How many nodes and calls [`check_transport`] uses, and what the transport promises.
///
/// ```
/// use quorate_transport::contract::TransportPlan;
///
/// let plan = TransportPlan::new(7).nodes(5).steps(10_000).once();
/// # let _ = plan;
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct TransportPlan {
    seed: u64,
    nodes: u64,
    steps: u64,
    lossless: bool,
    once: bool,
    ordered: bool,
}

impl TransportPlan {
    /// Three nodes, 4,000 calls, and no extra promises.
    pub const fn new(seed: u64) -> Self {
        Self {
            seed,
            nodes: 3,
            steps: 4_000,
            lossless: false,
            once: false,
            ordered: false,
        }
    }

    /// Sets the number of nodes, at least 2. The ids start at 1.
    #[must_use]
    pub const fn nodes(mut self, nodes: u64) -> Self {
        self.nodes = if nodes < 2 { 2 } else { nodes };
        self
    }

    /// Sets the number of calls.
    #[must_use]
    pub const fn steps(mut self, steps: u64) -> Self {
        self.steps = steps;
        self
    }

    /// Every accepted message arrives.
    #[must_use]
    pub const fn lossless(mut self) -> Self {
        self.lossless = true;
        self
    }

    /// Every message arrives at most once.
    #[must_use]
    pub const fn once(mut self) -> Self {
        self.once = true;
        self
    }

    /// Messages from one sender in one lane arrive in order.
    #[must_use]
    pub const fn ordered(mut self) -> Self {
        self.ordered = true;
        self
    }
}

/// What happened. Check it in your test, to be sure that the interesting cases happened.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct TransportReport {
    /// Messages that the transport accepted.
    pub taken: u64,
    /// Messages that the transport refused.
    pub refused: u64,
    /// Messages that arrived. A duplicated message counts twice.
    pub delivered: u64,
    /// Messages that arrived again.
    pub doubled: u64,
    /// Messages that arrived after a later one of the same lane.
    pub overtaken: u64,
    /// Accepted messages that did not arrive.
    pub lost: u64,
    /// Endpoints that closed. Zero with the default [`poll_close`](Transport::poll_close), so check
    /// it to see that your wrapper forwards that call.
    pub closed: u64,
}

/// How a transport breaks its contract.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum TransportViolation {
    /// `build` returned a wrong number of endpoints.
    #[error("build returned {found} endpoints for {expected} nodes")]
    Endpoints { found: usize, expected: u64 },
    /// A message arrived that its sender did not send to this node.
    #[error("{at} received a message that was never sent: {what}")]
    Invented { at: NodeId, what: String },
    /// A refused message was returned with changes.
    #[error("{from} sent a message that was refused and returned with changes: {what}")]
    Altered { from: NodeId, what: String },
    /// A message to an unknown node, or to the sender itself, was accepted.
    #[error("the endpoint of {from} accepted a message for {to}, which is not a peer")]
    TakenForNobody { from: NodeId, to: NodeId },
    /// A message arrived twice, against the promise of [`TransportPlan::once`].
    #[error("{at} received a message twice: {what}")]
    Doubled { at: NodeId, what: String },
    /// A message arrived after a later one, against the promise of [`TransportPlan::ordered`].
    #[error("{at} received a message after one that was sent later: {what}")]
    Overtaken { at: NodeId, what: String },
    /// Messages did not arrive, against the promise of [`TransportPlan::lossless`].
    #[error(
        "{messages} messages from {from} to {to} were accepted but did not arrive; they were \
         lost, or did not wake the receiver"
    )]
    Lost {
        from: NodeId,
        to: NodeId,
        messages: u64,
    },
    /// An endpoint keeps waking its task, but receives nothing.
    #[error("the endpoint of {at} wakes its task again and again, but receives nothing")]
    Endless { at: NodeId },
    /// An endpoint did not close, or was still usable afterwards.
    #[error("the endpoint of {at} did not close, or still accepts or delivers messages")]
    NotClosed { at: NodeId },
}
