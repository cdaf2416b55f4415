//! Commands from the handles to the node's task.

use std::io;
use std::iter::Peekable;
use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{Explanation, Founding, Index, MembershipChange, Position, Recovery, Term};
use tokio::sync::oneshot;

use crate::confirmation::Confirm;
use crate::group_commit::weigh;
use crate::many::Outcomes;
use crate::read::ReadWork;
use crate::work::lock;
use crate::{
    Applied, ChangeFailed, NodeStatus, ProposeFailed, ReadLevel, RecoverFailed, Replicated,
    TransferFailed,
};

pub(crate) type Outcome<R> = Result<Applied<R>, ProposeFailed>;

/// Where the outcome of a proposal goes. If this is dropped, the outcome is unknown.
pub(crate) enum Reply<R> {
    One(oneshot::Sender<Outcome<R>>),
    OfMany(Arc<Outcomes<R>>, usize),
}

impl<R> Reply<R> {
    pub(crate) fn channel() -> (Self, oneshot::Receiver<Outcome<R>>) {
        let (reply, answer) = oneshot::channel();
        (Self::One(reply), answer)
    }

    pub(crate) fn send(self, outcome: Outcome<R>) {
        match self {
            // Fails if the caller has dropped the future.
            Self::One(reply) => drop(reply.send(outcome)),
            Self::OfMany(outcomes, at) => lock(&outcomes.all)[at] = outcome,
        }
    }

    /// Takes the next answers that belong to the same call, and stores them under one lock. That
    /// wakes nobody, because the call also waits for this reply.
    pub(crate) fn store_siblings(
        &self,
        answers: &mut Peekable<impl Iterator<Item = (Self, Applied<R>)>>,
    ) {
        let Self::OfMany(call, _) = self else {
            return;
        };
        let is_sibling =
            |(reply, _): &(Self, _)| matches!(reply, Self::OfMany(of, _) if Arc::ptr_eq(of, call));
        let mut outcomes = lock(&call.all);
        while let Some((Self::OfMany(_, at), applied)) = answers.next_if(is_sibling) {
            outcomes[at] = Ok(applied);
        }
    }
}

pub(crate) type ChangeReply = oneshot::Sender<Result<Position, ChangeFailed>>;
pub(crate) type MarkReply = oneshot::Sender<io::Result<()>>;
pub(crate) type HandoverReply = oneshot::Sender<Result<NodeId, TransferFailed>>;
/// Receives the recovery, and a receiver for the result of its membership.
pub(crate) type RecoverReply = oneshot::Sender<
    Result<(Recovery, oneshot::Receiver<Result<Position, ChangeFailed>>), RecoverFailed>,
>;

pub(crate) enum Command<S: Replicated> {
    Propose {
        command: Bytes,
        reply: Reply<S::Response>,
    },
    ProposeMany {
        proposals: Vec<(Bytes, Reply<S::Response>)>,
    },
    ProposeEach {
        proposals: Vec<(Bytes, Reply<S::Response>)>,
    },
    ProposeInTerm {
        term: Term,
        command: Bytes,
        reply: Reply<S::Response>,
    },
    ProposeAnywhere {
        command: Bytes,
        reply: Reply<S::Response>,
    },
    Read {
        level: ReadLevel,
        work: Box<dyn ReadWork<S::View>>,
    },
    /// Any number of linearizable reads.
    Confirm(Confirm<S::View>),
    Members {
        request: MembersRequest,
        reply: ChangeReply,
    },
    Recover {
        /// `None` for all members that do not answer.
        lost: Option<Vec<NodeId>>,
        command: Option<Bytes>,
        reply: RecoverReply,
    },
    /// Transfers the leadership. Private names call that a handover, and keep "transfer" for
    /// snapshots.
    Handover {
        /// `None` for the voter that can lead soonest.
        to: Option<NodeId>,
        reply: HandoverReply,
    },
    Campaign {
        reply: oneshot::Sender<Result<(), TransferFailed>>,
    },
    ForgetLeader {
        reply: oneshot::Sender<bool>,
    },
    Snapshot,
    /// Marks the state as diverged, or clears the mark.
    Mark {
        found_at: Option<Index>,
        reply: MarkReply,
    },
    /// The result of a comparison of whole states.
    Compared {
        at: Index,
        is_tie: bool,
        reply: oneshot::Sender<()>,
    },
    SetFounding(Founding),
    SuggestAddress(NodeId, String),
    Explain {
        reply: oneshot::Sender<Explanation>,
    },
    Recording {
        reply: oneshot::Sender<Option<Bytes>>,
    },
    Status {
        reply: oneshot::Sender<NodeStatus>,
    },
}

/// The calls that share [batches](crate::group_commit) with each other.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Kind {
    Proposals,
    Reads,
}

impl Kind {
    pub(crate) const ALL: [Self; 2] = [Self::Proposals, Self::Reads];
}

impl<S: Replicated> Command<S> {
    /// The kind and the size of a call that can wait for others.
    pub(crate) fn for_batch(&self, commands_in: fn(&[u8]) -> u64) -> Option<(Kind, usize)> {
        match self {
            Self::Propose { command, .. }
            | Self::ProposeInTerm { command, .. }
            | Self::ProposeAnywhere { command, .. } => Some((Kind::Proposals, command.len())),
            Self::ProposeEach { proposals } => {
                let bytes = proposals.iter().map(|(entry, _)| weigh(entry, commands_in));
                Some((Kind::Proposals, bytes.sum()))
            }
            Self::Read {
                level: ReadLevel::Linearizable | ReadLevel::Anywhere,
                ..
            } => Some((Kind::Reads, 0)),
            _ => None,
        }
    }
}

pub(crate) enum MembersRequest {
    Change(MembershipChange),
    LeaveJoint,
}
