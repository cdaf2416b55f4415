//! What a damaged member tells a recovery about the lost part of its log.

use alloc::vec::Vec;

use quorate_clocks::NodeId;

use crate::membership::Records;
use crate::{Index, Position, Raft, SurveyReply, Term};

const MARK: [NodeId; 2] = Records::NO_MEMBERS;

/// The part of a log that damage has destroyed.
///
/// A [`SurveyReply`] carries it in place of the removed members, which no release reads there. So
/// members that do not know it can decode the reply.
pub(super) struct Loss {
    /// The last entry that the log had.
    pub(super) last: Position,
    /// See [`Status::remembered`](crate::Status::remembered).
    pub(super) members: Vec<NodeId>,
}

impl Loss {
    /// The mark, the term and the index of `last`, and the members.
    pub(super) fn into_list(self) -> Vec<NodeId> {
        let last = [self.last.term.0, self.last.index.0].map(NodeId);
        let list = MARK.into_iter().chain(last).chain(self.members);
        list.take(Records::MAX_REMOVED).collect()
    }

    /// `None` if the sender's log is intact, or if its release tells no details.
    pub(super) fn of(reply: &SurveyReply) -> Option<Self> {
        let [term, index, members @ ..] = reply.membership.removed().strip_prefix(&MARK)? else {
            return None;
        };
        reply.has_lost.then(|| Self {
            last: Position {
                term: Term(term.0),
                index: Index(index.0),
            },
            members: members.to_vec(),
        })
    }
}

impl Raft {
    /// See [`Status::remembered`](crate::Status::remembered).
    pub(crate) fn remembered_members(&self) -> Vec<NodeId> {
        let record = self.disk_record().filter(|_| self.log.last() < self.lost);
        record.map_or_else(Vec::new, |record| record.others.keys().copied().collect())
    }
}
