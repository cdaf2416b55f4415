//! Handling introductions.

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
    /// Without credentials, the sender runs version 2.
    #[inline(never)]
    pub(crate) fn handle_introduction(
        &mut self,
        from: NodeId,
        said: &Introduction,
        credentials: Option<&Credentials>,
    ) {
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
            // This member has no identity, or no room. A member is asked again.
            self.counters.0.dropped_messages += 1;
            return;
        };
        let answers = credentials.is_some_and(|theirs| theirs.answer == peer.question);
        // A stranger can have the id of a member, and must not take its place. But its answer shows
        // that it has the member's address.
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
        self.hear_verdict(from, said, credentials, answers);
        if is_trusted {
            self.learn_of_myself(from, said, credentials, answers);
            if is_reached && !(was_met && was_reached) {
                self.request_vote_of(from);
                // Its entries wait for the answer to a heartbeat.
                if self.role == Role::Leader {
                    self.reads.want_round();
                }
            }
        }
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
        // A leader has all committed entries of the terms before its own (Raft, §5.4).
        let has_all = self.role == Role::Leader
            && said.term <= self.hard_state.term
            && self.membership_index() == at;
        at == Index::ZERO || since > self.commit && !has_all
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

    /// Repeats the address of a node that is no member, because a driver disconnects those after a
    /// while.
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

    /// Another process with the id of a member may have told its own address before it was refused.
    /// Once nobody answers there, this goes back to the address in the membership.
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

    /// Takes over what a member of the same cluster says of this one.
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
        let is_current =
            is_leader && said.term >= self.hard_state.term && (answers || credentials.is_none());
        let is_confirmed = is_current && is_mine && said.decision == Admission::Member;
        let other = said.your_disk.filter(|known| *known != found);
        let is_founder = !self.config.founders.members().is_empty();
        let knows_founder = is_mine && self.config.founders.contains(peer);
        match own.record.state {
            DiskState::New if is_mine && said.decision == Admission::Member => {
                self.learn_founders(&said.founders);
                if let Some(lineage) = credentials.and_then(|theirs| theirs.cluster) {
                    self.adopt(Some(lineage), Some(peer));
                }
                if credentials.and_then(Credentials::claim).is_none() {
                    // No id is committed yet. If this leader's entries are lost, only its disk
                    // identifies the cluster.
                    self.note(|record| {
                        record.others.entry(peer).or_insert(said.disk);
                    });
                }
                // This id may have voted in this term on the disk that it had before.
                self.note_vote(said.term, peer);
                self.admit(said.decided_at);
            }
            // A new disk may get a removed id again. Until a leader adds it, it waits.
            DiskState::New if is_founder && is_removed => {
                self.reject(Rejection::Removed { by: peer });
            }
            // Other members may be behind, and not know yet that this id was added again.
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
                // Only a leader tells a member that it was removed.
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
