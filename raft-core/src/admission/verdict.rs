//! Verdicts: the leader tells an admitted member that it was removed, or that its id has another
//! disk. The member then stops for good (rule 10).

use alloc::vec::Vec;

use quorate_clocks::NodeId;

use super::introduce::Purpose;
use crate::message::Credentials;
use crate::{Admission, DiskState, Index, Introduction, Raft, Rejection, Role};

/// A node that waits for a verdict.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct PendingVerdict {
    id: NodeId,
    question: u64,
    /// The first round of heartbeats after the question.
    round: u64,
}

crate::saved::saved!(struct PendingVerdict {
    id, question, round
});

// On the leader.
impl Raft {
    /// Starts a round of heartbeats if this leader has a verdict for an admitted node. The verdict
    /// is sent when a quorum has answered, like a read: a deposed leader may not know that the node
    /// was added again.
    pub(super) fn prepare_verdict(&mut self, id: NodeId, said: &Introduction, question: u64) {
        let (decision, disk, _) = self.decision_for(id);
        let is_adverse =
            decision == Admission::Removed || disk.is_some_and(|disk| disk != said.disk);
        if self.role != Role::Leader || !is_adverse || said.admitted_since.is_none() {
            return;
        }
        let round = self.reads.round() + 1;
        if let Some(own) = self.admission.as_mut()
            && !own
                .verdicts
                .iter()
                .any(|open| (open.id, open.question) == (id, question))
        {
            own.verdicts
                .retain(|open| open.id != id && own.peers.get(open.id).is_some());
            own.verdicts.push(PendingVerdict {
                id,
                question,
                round,
            });
            self.reads.want_round();
        }
    }

    /// Sends the verdicts whose round a quorum has answered.
    #[inline(never)]
    pub(crate) fn send_verdicts(&mut self, confirmed: u64) {
        let own = self.admission.as_ref();
        if own.is_none_or(|own| own.verdicts.is_empty()) {
            return;
        }
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        let is_asked = |open: &PendingVerdict| {
            own.peers
                .get(open.id)
                .is_some_and(|peer| peer.answer == Some(open.question))
        };
        let done = own.verdicts.extract_if(.., |open| open.round <= confirmed);
        for open in done.filter(is_asked).collect::<Vec<_>>() {
            self.introduce(open.id, Purpose::Verdict);
        }
    }
}

// On an admitted member.
impl Raft {
    /// Ends this member if the introduction has a verdict of its own cluster. `answers` says that
    /// it repeats the current question.
    pub(super) fn hear_verdict(
        &mut self,
        peer: NodeId,
        said: &Introduction,
        credentials: Option<&Credentials>,
        answers: bool,
    ) {
        let Some(own) = self.admission.as_ref() else {
            return;
        };
        let DiskState::Admitted { since } = own.record.state else {
            return;
        };
        let is_confirmed = credentials.is_none_or(|theirs| theirs.is_confirmed && answers);
        if !is_confirmed || said.decided_at <= since {
            return;
        }
        let theirs = credentials.and_then(Credentials::claim);
        let ours = self.adopted();
        let is_own_cluster = if ours.is_some() {
            ours == theirs
        } else {
            // A voter that has recovered the cluster speaks for another one.
            let committed = self.log.members().at(self.commit);
            committed.is_some_and(|members| members.is_voter(peer))
                && self.known_disk(peer).0 == Some(said.disk)
                && theirs.is_none_or(|theirs| theirs.recoveries == 0)
        };
        if !is_own_cluster {
            return;
        }
        let found = own.record.disk;
        if let Some(known) = said
            .your_disk
            .filter(|known| *known != found && ours.is_some())
        {
            self.reject(Rejection::OtherDisk { peer, found, known });
        } else if self.is_called_removed(said) && self.now >= own.spared_until {
            self.reject(Rejection::Removed { by: peer });
        }
    }

    /// Whether an introduction says that this member was removed, and this log has no later
    /// committed membership with it.
    pub(super) fn is_called_removed(&self, said: &Introduction) -> bool {
        said.decision == Admission::Removed && !self.is_member_since(said.decided_at)
    }

    /// Whether a committed membership at this entry or a later one has this member.
    fn is_member_since(&self, index: Index) -> bool {
        let committed = self.log.members().iter();
        let committed = committed.take_while(|(at, _)| *at <= self.commit);
        committed
            .last()
            .is_some_and(|(at, members)| *at >= index && members.contains(self.config.id))
    }
}
