//! What a member tells a node about its seat: that it may take it, that another disk has it, or
//! that the node was removed. The last two are *verdicts*, and stop the node.

use alloc::vec::Vec;

use quorate_clocks::NodeId;

use super::introduce::Purpose;
use super::peers::{Link, Peer};
use crate::message::Credentials;
use crate::{Admission, Conflict, DiskId, Index, Introduction, Raft, Rejection, Role};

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

// On the sender.
impl Raft {
    /// Whether nothing is decided without this member, as without one of two voters.
    pub(super) fn is_in_every_quorum(&self) -> bool {
        let me = self.config.id;
        self.is_promotable() && !self.membership().is_quorum(|id| id != me)
    }

    /// The part of [`decide`](Self::decide) that may be sent to a node.
    ///
    /// Invariant: no member stops because of another cluster. The sender checks the cluster, and
    /// so does the receiver.
    pub(super) fn decision_for(&self, id: NodeId) -> (Admission, Option<DiskId>) {
        let nothing = (Admission::Undecided, None);
        // After a broken connection, a node of another cluster may have the address.
        let peer = self.peer(id).filter(|peer| peer.link != Link::Unknown);
        let Some(said) = peer
            .and_then(|peer| peer.said.as_ref())
            .filter(|_| !self.is_new())
        else {
            // A node that has dropped its replica of this group learns that it was added again.
            let is_open = self.membership().contains(id) && self.known_disk(id).is_none();
            if is_open && self.may_bind() && !self.lacks_id() {
                return (Admission::Member, None);
            }
            return nothing;
        };
        match (self.objection(id, said), self.decide(id, said.disk)) {
            // A node on the wrong disk checks the cluster itself before it believes the verdict.
            (None | Some(Conflict::OtherDisk { .. }), decision) => decision,
            // The node may have been removed before the cluster had an id. It believes that only if
            // it knows this member's disk.
            (Some(Conflict::OtherCluster { theirs: None, .. }), (Admission::Removed, _)) => {
                (Admission::Removed, None)
            }
            _ => nothing,
        }
    }

    /// What this member says to `id` on `disk`, and the disk that it names.
    fn decide(&self, id: NodeId, disk: DiskId) -> (Admission, Option<DiskId>) {
        let newest = self.membership();
        let known = self.known_disk(id);
        let is_committed = self.membership_index() <= self.commit;
        let speaks = self.may_bind() || self.leader.is_none() && self.is_in_every_quorum();
        if !newest.contains(id) {
            // Without records, only the log shows who was a member.
            let was_member = newest.removed().contains(&id)
                || self
                    .log
                    .members()
                    .iter()
                    .any(|it| it.membership.contains(id));
            if speaks && was_member && is_committed {
                return (Admission::Removed, None);
            }
            return (Admission::Undecided, None);
        }
        if known.is_some_and(|known| known != disk) || self.may_confirm(id) {
            return (Admission::Undecided, known);
        }
        let may_invite = if self.lacks_id() {
            known.is_some() && !self.is_founder(id)
        } else {
            self.claim().is_some()
        };
        // Another leader may undo the change that added a learner, and then call it removed.
        if speaks && may_invite && (is_committed || newest.is_voter(id)) {
            (Admission::Member, Some(disk))
        } else {
            (Admission::Undecided, None)
        }
    }

    /// Starts a round of heartbeats if this leader has a verdict for a node. The verdict is sent
    /// when a quorum has answered, like a read: a deposed leader may not know that the node was
    /// added again.
    pub(super) fn prepare_verdict(&mut self, id: NodeId) {
        let Some(said) = self.peer(id).and_then(|peer| peer.said.as_ref()) else {
            return;
        };
        let question = said.question;
        let (decision, disk) = self.decision_for(id);
        let is_adverse =
            decision == Admission::Removed || disk.is_some_and(|disk| disk != said.disk);
        if self.role != Role::Leader || !is_adverse {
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
        if own.is_none_or(|own| own.verdicts.is_empty()) || self.membership_index() > self.commit {
            return;
        }
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        let is_asked = |open: &PendingVerdict| {
            own.peers
                .said(open.id)
                .is_some_and(|said| said.question == open.question)
        };
        let done = own.verdicts.extract_if(.., |open| open.round <= confirmed);
        for open in done.filter(is_asked).collect::<Vec<_>>() {
            self.introduce(open.id, Purpose::Verdict);
        }
    }
}

// On the receiver.
impl Raft {
    /// Ends this member if the greeting has a verdict that it must believe.
    pub(super) fn hear_verdict(
        &mut self,
        peer: NodeId,
        told: &Introduction,
        credentials: &Credentials,
    ) {
        let Some(own) = self.admission.as_ref() else {
            return;
        };
        if self.is_new() && self.config.waits_for_seat {
            return;
        }
        let is_fresh = own.peers.get(peer).is_some_and(Peer::is_fresh);
        let is_confirmed = is_fresh && credentials.is_confirmed;
        let (believes_disk, believes_removal) = if self.is_new() {
            let is_founder = !self.config.founders.members().is_empty();
            let leader = told.leader.as_ref().map(|(leader, _)| *leader);
            // A member that joins waits until a leader adds its id again.
            (
                is_confirmed || is_founder && is_fresh && leader.is_none(),
                is_confirmed && is_founder,
            )
        } else {
            let is_sure = is_confirmed && self.is_own_cluster(peer, told.disk, credentials);
            let is_later = told.decided_at > self.admitted_since() && self.now >= own.spared_until;
            (is_sure && self.adopted().is_some(), is_sure && is_later)
        };
        let found = own.record.disk;
        let is_removed =
            told.decision == Admission::Removed && !self.is_member_since(told.decided_at);
        if let Some(known) = told.your_disk.filter(|it| *it != found && believes_disk) {
            self.reject(Rejection::OtherDisk { peer, found, known });
        } else if is_removed && believes_removal {
            self.reject(Rejection::Removed { by: peer });
        }
    }

    fn is_own_cluster(&self, peer: NodeId, disk: DiskId, theirs: &Credentials) -> bool {
        let ours = self.adopted();
        let theirs = theirs.claim();
        if ours.is_some() {
            return ours == theirs;
        }
        // A voter that has recovered the cluster speaks for another one.
        let committed = self.log.members().at(self.commit);
        committed.is_some_and(|members| members.is_voter(peer))
            && self.known_disk(peer) == Some(disk)
            && theirs.is_none_or(|theirs| theirs.recoveries == 0)
    }

    /// Whether a committed membership at this entry or a later one has this member.
    fn is_member_since(&self, index: Index) -> bool {
        let committed = self.log.members().iter();
        let committed = committed.take_while(|it| it.index <= self.commit);
        committed
            .last()
            .is_some_and(|it| it.index >= index && it.membership.contains(self.config.id))
    }
}
