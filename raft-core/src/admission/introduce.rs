//! Sending and handling introductions.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use super::peers::{Peer, Peers, Standing};
use crate::membership::Records;
use crate::{
    Admission, Conflict, DiskId, DiskState, Event, Index, Introduction, Membership, Message, Raft,
    Rejection, Role,
};

// Sending.
impl Raft {
    /// The next message, without those for nodes that this member does not trust.
    #[inline(never)]
    pub(crate) fn poll_trusted(&mut self) -> Option<Transmit<Message>> {
        loop {
            let transmit = self.poll_any()?;
            let is_introduction = matches!(transmit.message, Message::Introduction(_));
            if is_introduction || self.may_send_to(transmit.to) {
                return Some(transmit);
            }
            self.counters.0.dropped_messages += 1;
            self.suspend(transmit.to);
        }
    }

    fn may_send_to(&self, id: NodeId) -> bool {
        let own = self.acquaintance.as_ref();
        own.is_none_or(|own| own.is_admitted() && own.peers.trusts(id))
    }

    /// Whether this member handles messages from `peer` at the moment. A driver asks before it handles a [`Message::Transfer`].
    pub fn trusts(&self, peer: NodeId) -> bool {
        peer != self.config.id && !self.is_halted() && self.may_send_to(peer)
    }

    /// Whether a message of Raft counts. A node that has not introduced itself is asked to do so.
    #[inline(never)]
    pub(crate) fn check_trust(&mut self, from: NodeId) -> bool {
        let now = self.now;
        let Some(own) = &mut self.acquaintance else {
            return true;
        };
        if !own.peers.trusts(from) {
            own.peers.add(from, now);
            return false;
        }
        // An answer could be sent after the admission. By then, this id may have voted on another disk.
        own.is_admitted()
    }

    /// Asks the nodes that have not introduced themselves, if it is time.
    #[inline(never)]
    pub(crate) fn ask_peers(&mut self) {
        let now = self.now;
        let is_lost = self.role != Role::Leader && self.leader.is_none();
        let Some(own) = &mut self.acquaintance else {
            return;
        };
        if own.rejected.is_some() || now < own.peers.ask_at {
            return;
        }
        let members = self.log.members().current();
        own.peers.make_room(members);
        for &id in members.members().iter().filter(|id| **id != self.config.id) {
            own.peers.add(id, now);
        }
        // A new member asks until it is admitted. One without a leader may have been removed.
        let asks_all = is_lost || !own.is_admitted();
        let is_asked = |peer: &&Peer| asks_all || Peers::is_due(peer);
        let asked: Vec<NodeId> = own
            .peers
            .iter()
            .filter(is_asked)
            .map(|peer| peer.id)
            .collect();
        let longest = if own.is_admitted() && !own.peers.has_unreachable() {
            self.config.election_timeout
        } else {
            self.config.heartbeat_interval
        };
        let first = self.config.heartbeat_interval / 4;
        own.peers.ask_again(now, first, longest, members);
        self.found_if_known();
        for id in asked {
            self.introduce(id, true);
        }
    }

    /// When [`ask_peers`](Self::ask_peers) has something to do.
    #[inline(never)]
    pub(crate) fn ask_due(&self) -> Option<Instant> {
        let own = self
            .acquaintance
            .as_ref()
            .filter(|own| own.rejected.is_none())?;
        let is_lost = self.role != Role::Leader && self.leader.is_none();
        let is_unknown = |id: &NodeId| own.peers.get(*id).is_none();
        let has_unknown = own.peers.iter().any(Peers::is_due) || self.others.iter().any(is_unknown);
        (is_lost || has_unknown || !own.is_admitted()).then_some(own.peers.ask_at)
    }

    /// Introduces this member, once what it says is durable (rule 2).
    pub(super) fn introduce(&mut self, to: NodeId, wants_answer: bool) {
        let Some(own) = &mut self.acquaintance else {
            return;
        };
        if own.durable < own.newest {
            own.owed.insert(to);
            return;
        }
        own.peers.note_asked(to);
        let (decision, your_disk, decided_at) = self.decide(to);
        let Some(own) = &self.acquaintance else {
            return;
        };
        // A new leader may not know yet that the receiver was removed, and comes back on a new disk.
        let is_new = self.role == Role::Leader && self.commit < self.term_start;
        let leader = self.leader.filter(|_| !is_new).map(|leader| {
            let address = if leader == self.config.id {
                own.address.clone()
            } else {
                self.address_of(leader)
            };
            (leader, address)
        });
        let introduction = Introduction {
            disk: own.record.disk,
            admitted_since: match own.record.state {
                DiskState::Admitted { since } => Some(since),
                DiskState::New | DiskState::Removed => None,
            },
            wants_answer,
            founders: own.record.founders.clone(),
            term: self.hard_state.term,
            address: own.address.clone(),
            client_address: own.client_address.clone(),
            leader,
            your_disk,
            decision,
            decided_at,
        };
        self.gate.send(Transmit {
            to,
            lane: Lane::Urgent,
            message: Message::Introduction(Box::new(introduction)),
        });
    }

    /// What this member knows of another one: its membership, its disk, and the entry that says so.
    fn decide(&self, id: NodeId) -> (Admission, Option<DiskId>, Index) {
        let (known, at) = self.known_disk(id);
        let newest = self.membership();
        // One of two voters cannot lead without the other. It knows its disk if the other has ever taken part.
        let is_pair = self.leader.is_none() && newest.is_pair(self.config.id, id);
        let leads = self.role == Role::Leader && self.commit >= self.term_start || is_pair;
        let own = self.acquaintance.as_ref();
        let said = own.and_then(|own| own.peers.get(id)?.disk);
        // Founders confirm each other's disks. A later member does not know the disks of before, and the disk of a later
        // member is confirmed by the leader only (rule 4).
        let is_founder = own.is_some_and(|own| own.is_on_first_disk()) && self.is_founder(id);
        let told = known.filter(|known| is_founder || said != Some(*known));
        if !leads {
            return (Admission::Undecided, told, at);
        }
        let index = self.membership_index();
        if !newest.contains(id) {
            let is_removed = newest.removed().contains(&id) && index <= self.commit;
            let decision = if is_removed {
                Admission::Removed
            } else {
                Admission::Undecided
            };
            return (decision, known, index);
        }
        // Rule 3 decides about founders until the membership records their disks.
        let recorded = newest.contact(id).and_then(|contact| contact.disk);
        let first = known.filter(|_| !self.is_founder(id));
        // A founder may have voted on another disk, so its record must be committed without it.
        let may_vote = !self.is_founder(id) || at > Index::ZERO && known == said;
        // Another leader may undo the change that added a learner, and then call the learner removed.
        let is_certain = index <= self.commit || newest.is_voter(id) && may_vote;
        let said = said.filter(|_| is_certain);
        if said.is_some() && recorded.or(first) == said {
            (Admission::Member, said, index)
        } else {
            (Admission::Undecided, told, at)
        }
    }

    /// The disk of another member, and the committed entry that records it; zero if it was only heard.
    pub(super) fn known_disk(&self, id: NodeId) -> (Option<DiskId>, Index) {
        let members = self.log.members();
        let committed = members
            .iter()
            .take_while(|(index, _)| *index <= self.commit);
        if let Some((index, membership)) = committed.last()
            && let Some(disk) = membership.contact(id).and_then(|contact| contact.disk)
        {
            return (Some(disk), *index);
        }
        let own = self.acquaintance.as_ref();
        let heard = own.and_then(|own| own.record.others.get(&id).copied());
        (heard, Index::ZERO)
    }

    /// Whether this log says that a member took part on another disk than the one that it has now. The old disk may have
    /// acknowledged entries that this log lacks, so the vote of the new one does not count.
    pub(crate) fn knows_other_disk(&self, id: NodeId) -> bool {
        let Some(own) = &self.acquaintance else {
            return false;
        };
        let mut known = own.record.others.get(&id).copied();
        for (_, membership) in self.log.members().iter() {
            if !membership.contains(id) {
                known = None;
            } else if let Some(disk) = membership.contact(id).and_then(|contact| contact.disk) {
                known = Some(disk);
            }
        }
        let now = own.peers.get(id).and_then(|peer| peer.disk);
        known.zip(now).is_some_and(|(known, now)| known != now)
    }

    fn address_of(&self, id: NodeId) -> String {
        let own = self.acquaintance.as_ref();
        let met = own.and_then(|own| own.peers.get(id));
        let met = met
            .map(|peer| &peer.address)
            .filter(|address| !address.is_empty());
        let recorded = self
            .membership()
            .contact(id)
            .map(|contact| &contact.address);
        met.or(recorded).cloned().unwrap_or_default()
    }
}

// Handling.
impl Raft {
    #[inline(never)]
    pub(crate) fn handle_introduction(&mut self, from: NodeId, said: &Introduction) {
        let now = self.now;
        let Some(own) = &mut self.acquaintance else {
            self.counters.0.dropped_messages += 1;
            return;
        };
        own.peers.add(from, now);
        if own.peers.get(from).is_none() {
            // There is no room. A member is asked again.
            self.counters.0.dropped_messages += 1;
            return;
        }
        let standing = self.judge(from, said);
        let is_trusted = standing == Standing::Met;
        if let Standing::InConflict(conflict) = &standing {
            self.report_conflict(from, conflict.clone());
        } else {
            self.remember_disk(from, said.disk);
        }
        self.learn_address(from, &said.address);
        let Some(own) = &mut self.acquaintance else {
            return;
        };
        let was_met = own.peers.meet(from, said, standing);
        own.has_news = true;
        if is_trusted {
            self.learn_of_myself(from, said);
            if !was_met {
                self.request_vote_of(from);
            }
        }
        if said.wants_answer {
            self.introduce(from, !was_met);
        }
    }

    /// Whether a node belongs to this cluster, and runs on the disk on which it took part.
    fn judge(&self, peer: NodeId, said: &Introduction) -> Standing {
        let founders = self.acquaintance.as_ref().map(|own| &own.record.founders);
        if let Some(ours) = founders
            && !ours.members().is_empty()
            && !said.founders.members().is_empty()
            && *ours != said.founders
        {
            return Standing::InConflict(Conflict::OtherFounders {
                peer,
                ours: ours.clone(),
                theirs: said.founders.clone(),
            });
        }
        // This member may be behind: the other one may have been removed and added again with a new disk.
        let (known, at) = self.known_disk(peer);
        match known {
            Some(known)
                if known != said.disk && said.admitted_since.is_none_or(|since| since <= at) =>
            {
                Standing::InConflict(Conflict::OtherDisk {
                    peer,
                    known,
                    found: said.disk,
                })
            }
            _ => Standing::Met,
        }
    }

    fn report_conflict(&mut self, peer: NodeId, conflict: Conflict) {
        let Some(own) = &self.acquaintance else {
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
            |known| matches!(&known.standing, Standing::InConflict(before) if *before == conflict),
        );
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

    fn learn_address(&mut self, peer: NodeId, address: &str) {
        let own = self.acquaintance.as_ref();
        let known = own.and_then(|own| own.peers.get(peer));
        if !address.is_empty() && known.is_none_or(|known| known.address != address) {
            self.push_event(Event::PeerAddress {
                peer,
                address: address.into(),
            });
        }
    }

    /// Another process with the id of a member may have told its own address before it was refused. Once nobody answers
    /// there, this goes back to the address in the membership.
    #[inline(never)]
    pub(crate) fn notice_unreachable(&mut self, id: NodeId) {
        let recorded = self.membership().contact(id);
        let recorded = recorded.map(|contact| contact.address.clone());
        let Some(own) = &mut self.acquaintance else {
            return;
        };
        own.peers.note_unreachable(id);
        if let Some(peer) = own.peers.get_mut(id)
            && matches!(peer.standing, Standing::InConflict(_))
            && let Some(address) = recorded.filter(|address| !address.is_empty())
            && peer.address != address
        {
            peer.address.clone_from(&address);
            self.push_event(Event::PeerAddress { peer: id, address });
        }
    }

    /// Takes over what a member of the same cluster says of this one.
    fn learn_of_myself(&mut self, peer: NodeId, said: &Introduction) {
        let is_leader = said
            .leader
            .as_ref()
            .is_some_and(|(leader, _)| *leader == peer);
        let is_removed =
            said.decision == Admission::Removed && !self.is_member_since(said.decided_at);
        let Some(own) = &mut self.acquaintance else {
            return;
        };
        let found = own.record.disk;
        let is_mine = said.your_disk == Some(found);
        let is_current = is_leader && said.term >= self.hard_state.term;
        let is_confirmed = is_current && is_mine && said.decision == Admission::Member;
        let other = said.your_disk.filter(|known| *known != found);
        let is_founder = !self.config.founders.members().is_empty();
        let knows_founder = is_mine && self.config.founders.contains(peer);
        match own.record.state {
            DiskState::New if is_mine && said.decision == Admission::Member => {
                self.learn_founders(&said.founders);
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
            // The entry that admitted this disk was lost, and a leader has added it again at a lower index.
            DiskState::Admitted { since } if is_confirmed && said.decided_at < since => {
                self.admit(said.decided_at);
            }
            DiskState::Admitted { since } => {
                if knows_founder {
                    own.confirmed.insert(peer);
                }
                let is_news = said.decided_at > since;
                if let Some(known) = other.filter(|_| is_news) {
                    self.reject(Rejection::OtherDisk { peer, found, known });
                } else if is_removed && is_news && !own.saw_removal {
                    self.reject(Rejection::Removed { by: peer });
                } else {
                    self.learn_founders(&said.founders);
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
            && let Some(own) = &mut self.acquaintance
            && own.peers.add(*leader, now)
        {
            self.learn_address(*leader, address);
        }
    }

    /// A member that joined learns the founders of its cluster from the others.
    fn learn_founders(&mut self, founders: &Membership) {
        let own = self.acquaintance.as_ref();
        let knows = own.is_some_and(|own| !own.record.founders.members().is_empty());
        if !knows && !founders.members().is_empty() {
            // Only the rights matter. The records could be large.
            let founders = founders.with_records(Records::default());
            self.note(|record| record.founders = founders);
        }
    }

    /// Whether a committed membership at this entry or a later one has this member.
    fn is_member_since(&self, index: Index) -> bool {
        let committed = self.log.members().iter();
        let committed = committed.take_while(|(at, _)| *at <= self.commit);
        committed
            .last()
            .is_some_and(|(at, members)| *at >= index && members.contains(self.config.id))
    }

    /// Handles the transport's answer that a node runs a version without introductions.
    ///
    /// Such a node is trusted, as all nodes were in that version.
    pub fn handle_unsupported(&mut self, peer: NodeId, now: Instant) {
        self.advance(now);
        self.close_proposals();
        let Some(own) = &mut self.acquaintance else {
            return;
        };
        own.peers.add(peer, self.now);
        if let Some(known) = own.peers.get_mut(peer) {
            known.standing = Standing::Old;
        }
        if own.record.state != DiskState::New {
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
