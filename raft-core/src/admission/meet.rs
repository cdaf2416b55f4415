//! Receiving introductions: whether to trust the sender, and what the sender says about this
//! member. The numbers are the rules in [`admission`](super).

use alloc::string::String;

use quorate_clocks::{Instant, NodeId};

use super::introduce::Purpose;
use super::peers::{Link, Trust};
use crate::membership::Records;
use crate::message::Credentials;
use crate::{
    Admission, Conflict, DiskId, DiskState, Event, Index, Introduction, Membership, Raft,
    Rejection, Role,
};

impl Raft {
    /// Handles the introduction `said` of the node `from`. Without `credentials`, the sender runs
    /// version 2 of the protocol, which has no cluster ids.
    ///
    /// Invariant: a node is trusted only if it belongs to this cluster and runs on the disk on
    /// which it took part. Raft assumes both and checks neither, so these rules are our own.
    #[inline(never)]
    pub(crate) fn handle_introduction(
        &mut self,
        from: NodeId,
        said: &Introduction,
        credentials: Option<&Credentials>,
    ) {
        // First, because `judge` compares the cluster ids.
        if let Some(credentials) = credentials {
            self.adopt_missed(from, said.disk, credentials);
        }
        let trust = self.judge(from, said, credentials);
        let is_stranger = self.is_stranger(said, credentials, &trust);
        let is_member = self.membership().contains(from);
        let now = self.now;
        let peer = self.admission.as_mut().and_then(|own| {
            own.peers.add(from, now);
            own.peers.get_mut(from)
        });
        let Some(peer) = peer else {
            // This member has no identity, or its list of peers is full. If the sender is a member,
            // `ask_peers` makes room and asks it again.
            self.counters.0.dropped_messages += 1;
            return;
        };
        // Only a greeting that repeats the current question is known to be recent, and to come from
        // the process that receives this member's messages (rule 9).
        let answers = credentials.is_some_and(|theirs| theirs.answer == peer.question);
        // A node of another cluster can have the id of a trusted member. Report it, and keep
        // trusting the member. But if it has answered the question, it has taken over the member's
        // address, and the trust ends below.
        if let Trust::InConflict(conflict) = &trust
            && is_stranger
            && peer.is_trusted()
            && peer.disk != Some(said.disk)
            && !answers
        {
            if peer.impostor.replace(said.disk) != Some(said.disk) {
                self.push_event(Event::Conflict(conflict.clone()));
            }
            return;
        }
        let was_reached = peer.is_reached();
        let is_trusted = trust == Trust::Met;
        if let Trust::InConflict(conflict) = &trust {
            self.report_conflict(from, conflict.clone());
        } else {
            // Before the answer below, which then waits until the disk is saved (rule 2).
            self.remember_disk(from, said.disk);
        }
        if !is_stranger || !is_member {
            self.learn_address(from, &said.address);
        }
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        let was_met = own.peers.meet(from, said, credentials, trust);
        let is_reached = own.peers.reaches(from);
        own.has_news = true;
        // Also from a node in conflict: a member that was removed before the cluster had an id can
        // be in conflict with its own leader. `hear_verdict` has its own checks (rule 10).
        self.hear_verdict(from, said, credentials, answers);
        if is_trusted {
            self.learn_of_myself(from, said, credentials, answers);
            // Messages for this node were dropped until now. Repeat those that it needs.
            if is_reached && !(was_met && was_reached) {
                self.request_vote_of(from);
                // The leader resumes its appends when the node answers a heartbeat.
                if self.role == Role::Leader {
                    self.reads.want_round();
                }
            }
        }
        // After `meet`, because a verdict depends on the trust that it has stored.
        match credentials {
            Some(theirs) => self.prepare_verdict(from, said, theirs.question),
            None if is_trusted => self.refuse_recovery_beside(from),
            None => {}
        }
        if said.wants_answer {
            let asks = !was_met || is_trusted && !is_reached;
            self.introduce(from, if asks { Purpose::Ask } else { Purpose::Tell });
        }
    }

    /// Whether a node is in conflict, and may belong to another cluster.
    fn is_stranger(
        &self,
        said: &Introduction,
        credentials: Option<&Credentials>,
        trust: &Trust,
    ) -> bool {
        let theirs = credentials.and_then(Credentials::claim);
        let has_our_id = theirs.is_some() && theirs == self.claim();
        *trust != Trust::Met && said.admitted_since.is_some() && !has_our_id
    }

    /// Whether a node belongs to this cluster, and runs on the disk on which it took part.
    fn judge(&self, peer: NodeId, said: &Introduction, credentials: Option<&Credentials>) -> Trust {
        // The cluster comes before the disk: a node of another cluster also has another disk, but
        // that says nothing about the member with its id.
        //
        // A member that has joined may not know the founders yet, so an empty list matches any
        // other (rule 1).
        let founders = self.admission.as_ref().map(|own| &own.record.founders);
        if let Some(ours) = founders
            && !ours.members().is_empty()
            && !said.founders.members().is_empty()
            && *ours != said.founders
        {
            return Trust::InConflict(Conflict::OtherFounders {
                peer,
                ours: ours.clone(),
                theirs: said.founders.clone(),
            });
        }
        if let Some(conflict) = self.other_cluster(peer, said, credentials) {
            return Trust::InConflict(conflict);
        }
        // A member on another disk has lost its vote and the entries that it acknowledged. It
        // counts again only after it was removed and added (rule 5).
        let (known, at) = self.known_disk(peer);
        match known {
            Some(known) if known != said.disk && !self.may_have_missed_admission(said, at) => {
                Trust::InConflict(Conflict::OtherDisk {
                    peer,
                    known,
                    found: said.disk,
                })
            }
            _ => Trust::Met,
        }
    }

    /// Whether a node may have been added again on a new disk after the entry `at`, which names its
    /// old one.
    ///
    /// A higher index does not prove that, because the entry that admitted the node may be lost.
    fn may_have_missed_admission(&self, said: &Introduction, at: Index) -> bool {
        let Some(since) = said.admitted_since.filter(|since| *since > at) else {
            return false;
        };
        // Only a current leader can be sure: it has all committed entries (Raft, §5.4). A follower
        // may lack a later admission of the same disk, after which the node still names the lost
        // entry.
        let is_current = self.role == Role::Leader && said.term <= self.hard_state.term;
        let is_sure = is_current && (self.membership_index() == at || since <= self.commit);
        at == Index::ZERO || !is_sure
    }

    fn report_conflict(&mut self, peer: NodeId, conflict: Conflict) {
        let Some(own) = self.admission.as_ref() else {
            return;
        };
        if let Conflict::OtherFounders { ours, theirs, .. } = &conflict
            && own.record.state == DiskState::New
        {
            let (ours, theirs) = (ours.clone(), theirs.clone());
            self.reject(Rejection::OtherFounders { peer, ours, theirs });
            return;
        }
        let is_known = own.peers.get(peer).is_some_and(
            |known| matches!(&known.trust, Trust::InConflict(before) if *before == conflict),
        );
        if matches!(conflict, Conflict::Superseded { .. }) {
            self.give_way_to(peer);
        }
        if !is_known {
            self.push_event(Event::Conflict(conflict));
        }
    }

    /// Remembers the first disk of a member (rule 2). The membership records that of later members.
    fn remember_disk(&mut self, id: NodeId, disk: DiskId) {
        let is_member = self.membership().contains(id);
        if is_member && self.known_disk(id).0.is_none() {
            self.note(|record| {
                record.others.insert(id, disk);
            });
        }
    }

    /// Passes a new address to the driver. For a node that is not a member it does so each time,
    /// because a driver disconnects such nodes after a while.
    pub(super) fn learn_address(&mut self, peer: NodeId, address: &str) {
        let is_member = self.membership().contains(peer);
        let own = self.admission.as_mut();
        let Some(known) = own.and_then(|own| own.peers.get_mut(peer)) else {
            return;
        };
        let is_news = known.address != address || !is_member;
        known.address = address.into();
        if is_news && !address.is_empty() {
            let address = address.into();
            let is_older =
                |event: &Event| matches!(event, Event::PeerAddress { peer: of, .. } if *of == peer);
            self.replace_event(is_older, Event::PeerAddress { peer, address });
        }
    }

    /// Handles a broken connection to `id`.
    ///
    /// A refused process with the id of a member may have replaced the member's address by its own.
    /// Once that process is unreachable, the address in the membership is used again.
    #[inline(never)]
    pub(crate) fn notice_unreachable(&mut self, id: NodeId) {
        let recorded = self.membership().contact(id);
        let recorded = recorded.map(|contact| contact.address.clone());
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        own.peers.note_unreachable(id, self.now);
        if let Some(peer) = own.peers.get_mut(id)
            && matches!(peer.trust, Trust::InConflict(_))
            && let Some(address) = recorded.filter(|address| !address.is_empty())
            && peer.address != address
        {
            peer.address.clone_from(&address);
            self.push_event(Event::PeerAddress { peer: id, address });
        }
    }

    /// Handles what a trusted node says about this member: it can admit this disk, confirm it, or
    /// reject it.
    ///
    /// Invariant: a new disk takes part only if no earlier disk of this id still counts (rules 3
    /// and 4).
    fn learn_of_myself(
        &mut self,
        peer: NodeId,
        said: &Introduction,
        credentials: Option<&Credentials>,
        answers: bool,
    ) {
        let is_leader = said
            .leader
            .as_ref()
            .is_some_and(|(leader, _)| *leader == peer);
        let is_removed = self.is_called_removed(said);
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        let found = own.record.disk;
        let is_mine = said.your_disk == Some(found);
        // The sender leads, and the introduction is not a delayed one.
        let is_current =
            is_leader && said.term >= self.hard_state.term && (answers || credentials.is_none());
        let is_confirmed = is_current && is_mine && said.decision == Admission::Member;
        let other = said.your_disk.filter(|known| *known != found);
        let is_founder = !self.config.founders.members().is_empty();
        let knows_founder = is_mine && self.config.founders.contains(peer);
        match own.record.state {
            // Rule 4: the membership has this disk. `admit` comes last, because it lets this member
            // vote and tells the others.
            DiskState::New if is_mine && said.decision == Admission::Member => {
                self.learn_founders(&said.founders);
                if let Some(lineage) = credentials.and_then(|theirs| theirs.cluster) {
                    self.adopt(Some(lineage), Some(peer));
                }
                // If this leader's entries are lost with the id, only its disk identifies the
                // cluster.
                self.note(|record| {
                    record.others.entry(peer).or_insert(said.disk);
                });
                // This id may have voted in this term on its earlier disk. Use up the vote, so that
                // it cannot elect a second leader.
                self.note_vote(said.term, peer);
                self.admit(said.decided_at);
            }
            // A removed founder must not found the cluster again. A joining member is not rejected:
            // it waits until a leader adds its id again.
            DiskState::New if is_founder && is_removed => {
                self.reject(Rejection::Removed { by: peer });
            }
            // Rule 3: a founder believes any member that knows another disk. A joining member
            // believes only the leader, because the others may not know yet that its id was added
            // again.
            DiskState::New if is_founder || is_leader => {
                if let Some(known) = other {
                    self.reject(Rejection::OtherDisk { peer, found, known });
                } else if knows_founder {
                    own.confirmed.insert(peer);
                    self.found_if_known();
                }
            }
            DiskState::New => self.learn_leader(said.leader.as_ref()),
            // The entry that admitted this disk was lost, and a leader has added it again at a
            // lower index.
            DiskState::Admitted { since } if is_confirmed && said.decided_at < since => {
                self.admit(said.decided_at);
            }
            DiskState::Admitted { .. } => {
                if knows_founder {
                    own.confirmed.insert(peer);
                }
                self.learn_founders(&said.founders);
                // Find the leader: only the leader can tell this member that it was removed.
                if self.leader.is_none() {
                    self.learn_leader(said.leader.as_ref());
                }
            }
            DiskState::Removed => {}
        }
    }

    /// A member that joins needs one contact only, which tells it the leader.
    fn learn_leader(&mut self, leader: Option<&(NodeId, String)>) {
        let now = self.now;
        if let Some((leader, address)) = leader
            && *leader != self.config.id
            && let Some(own) = self.admission.as_mut()
            && own.peers.add(*leader, now)
        {
            self.learn_address(*leader, address);
        }
    }

    /// A member that joined learns the founders of its cluster from the others.
    fn learn_founders(&mut self, founders: &Membership) {
        let own = self.admission.as_ref();
        let knows = own.is_some_and(|own| !own.record.founders.members().is_empty());
        if !knows && !founders.members().is_empty() {
            // Only the rights matter. The records could be large.
            let founders = founders.with_records(Records::default());
            self.note(|record| record.founders = founders);
        }
    }

    /// Handles the transport's answer that a node runs a version without introductions.
    ///
    /// Such a node is trusted, as all nodes were in that version, unless the cluster has an id.
    pub fn handle_unsupported(&mut self, peer: NodeId, now: Instant) {
        self.advance(now);
        self.close_proposals();
        let conflict = self.too_old(peer);
        match &conflict {
            Some(conflict) => self.report_conflict(peer, conflict.clone()),
            None => self.refuse_recovery_beside(peer),
        }
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        own.peers.add(peer, self.now);
        let is_trusted = conflict.is_none();
        if let Some(known) = own.peers.get_mut(peer) {
            known.trust = conflict.map_or(Trust::Old, Trust::InConflict);
            (known.link, known.answer) = (Link::Checked, None);
        }
        if own.record.state != DiskState::New || !is_trusted {
            return;
        }
        if self.config.founders.members().is_empty() {
            self.admit(Index::ZERO);
        } else {
            own.confirmed.insert(peer);
            self.found_if_known();
        }
        self.report_role();
    }
}
