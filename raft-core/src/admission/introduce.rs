//! Sending introductions, and holding back other messages until then.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use super::peers::{Link, Peer, Trust};
use crate::message::Credentials;
use crate::{
    Admission, Conflict, DiskId, DiskState, Greeting, Index, Introduction, Message, ProposeReply,
    ProposeRequest, Raft, Role,
};

/// Why a member introduces itself.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Purpose {
    /// The member wants an introduction in return.
    Ask,
    Tell,
    /// A quorum has confirmed what this leader says.
    Verdict,
}

impl Raft {
    /// The next message, without those for nodes that this member does not trust.
    #[inline(never)]
    pub(crate) fn poll_trusted(&mut self) -> Option<Transmit<Message>> {
        loop {
            let transmit = self.poll_any()?;
            if self.admission.surely_reaches(transmit.to) {
                return Some(transmit);
            }
            self.admission.summarize(&self.others);
            if self.reaches(transmit.to) || self.is_exempt(&transmit) {
                return Some(transmit);
            }
            self.withhold(transmit);
        }
    }

    /// Drops a message. A command that is never sent never runs, so its caller can retry.
    #[cold]
    fn withhold(&mut self, Transmit { to, message, .. }: Transmit<Message>) {
        self.counters.0.dropped_messages += 1;
        self.suspend(to);
        if let Message::ProposeRequest(ProposeRequest {
            term,
            session,
            number,
            ..
        }) = message
        {
            let position = None;
            self.handle_propose_reply(
                to,
                ProposeReply {
                    term,
                    session,
                    number,
                    position,
                },
            );
        }
    }

    /// Greetings go to any node, and surveys also from a member that is not admitted.
    #[cold]
    fn is_exempt(&self, Transmit { to, message, .. }: &Transmit<Message>) -> bool {
        let is_reached = self
            .admission
            .as_ref()
            .is_some_and(|own| own.peers.reaches(*to));
        matches!(message, Message::Greeting(_)) || is_reached && message.needs_no_trust()
    }

    /// Whether this member sends messages to `peer` at the moment. A driver asks before it sends
    /// one of its own.
    #[doc(hidden)]
    pub fn reaches(&self, peer: NodeId) -> bool {
        let own = self.admission.as_ref();
        self.admission.surely_reaches(peer)
            || own.is_none_or(|own| own.is_admitted() && own.peers.reaches(peer))
    }

    /// Whether this member handles messages from `peer` at the moment. A driver asks before it
    /// handles a [`Message::Transfer`].
    pub fn trusts(&self, peer: NodeId) -> bool {
        let own = self.admission.as_ref();
        let is_trusted = own.is_none_or(|own| own.is_admitted() && own.peers.trusts(peer));
        peer != self.config.id && !self.is_halted() && is_trusted
    }

    /// Whether a message of Raft counts. A node that has not introduced itself is asked to do so.
    #[inline(never)]
    pub(crate) fn check_trust(&mut self, from: NodeId) -> bool {
        self.admission.summarize(&self.others);
        let Some(own) = self.admission.as_ref() else {
            return true;
        };
        if own.peers.trusts(from) {
            // A member that is not admitted handles nothing, because its answer could wait at the
            // gate and leave after the admission. This id may have voted on another disk.
            return own.is_admitted();
        }
        if let Some(own) = self.admission.as_mut() {
            own.peers.add(from, self.now);
        }
        false
    }

    /// Asks the nodes that have not introduced themselves, if it is time.
    #[inline(never)]
    pub(crate) fn ask_peers(&mut self) {
        let now = self.now;
        let is_lost = self.role != Role::Leader && self.leader.is_none();
        let wants_id = self.role == Role::Leader && self.lacks_id();
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        own.superseded.take_if(|(_, until)| *until <= now);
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
        let delays_id =
            |peer: &Peer| wants_id && members.contains(peer.id) && !peer.is_ready_for_id();
        let is_asked = |peer: &&Peer| asks_all || peer.is_due() || delays_id(peer);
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
            self.introduce(id, Purpose::Ask);
        }
    }

    /// When [`ask_peers`](Self::ask_peers) has something to do.
    #[inline(never)]
    pub(crate) fn ask_due(&self) -> Option<Instant> {
        let own = self
            .admission
            .as_ref()
            .filter(|own| own.rejected.is_none())?;
        let is_lost = self.role != Role::Leader && self.leader.is_none();
        let has_unknown = own.peers.has_question(&self.others);
        let ask_at = (is_lost || has_unknown || !own.is_admitted()).then_some(own.peers.ask_at);
        let survey_at = own.recovery.as_ref().map(|recovery| recovery.ask_at);
        ask_at.into_iter().chain(survey_at).min()
    }

    /// Introduces this member, once what it says is durable (rule 2).
    pub(super) fn introduce(&mut self, to: NodeId, purpose: Purpose) {
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        if own.durable < own.newest {
            own.owed.insert(to);
            return;
        }
        own.peers.note_asked(to);
        let (decision, your_disk, decided_at) = self.decision_for(to);
        let Some(own) = self.admission.as_ref() else {
            return;
        };
        // A new leader may not know yet that the receiver was removed, and comes back on a new
        // disk.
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
            wants_answer: purpose == Purpose::Ask,
            founders: own.record.founders.clone(),
            term: self.hard_state.term,
            address: own.address.clone(),
            client_address: own.client_address.clone(),
            leader,
            your_disk,
            decision,
            decided_at,
        };
        let (peer, claim) = (own.peers.get(to), self.claim());
        let cluster = claim.or_else(|| self.membership().records().lineage);
        let credentials = Credentials {
            cluster,
            is_uncommitted: cluster != claim,
            recorded: self.recorded_disk(to),
            question: peer.map_or(0, |peer| peer.question),
            answer: peer.and_then(|peer| peer.answer).unwrap_or_default(),
            is_confirmed: purpose == Purpose::Verdict,
        };
        self.gate.send(Transmit {
            to,
            lane: Lane::Urgent,
            message: Message::Greeting(Box::new(Greeting {
                introduction,
                credentials,
            })),
        });
    }

    /// The part of [`decide`](Self::decide) that may be sent to a node.
    ///
    /// Invariant: no member stops because of another cluster (rule 10). A node of version 2
    /// believes any sender that calls it removed, so the sender must check the cluster too.
    pub(super) fn decision_for(&self, id: NodeId) -> (Admission, Option<DiskId>, Index) {
        let nothing = (Admission::Undecided, None, Index::ZERO);
        let peer = self.admission.as_ref().and_then(|own| own.peers.get(id));
        // After a broken connection, a node of another cluster may have the address.
        let Some(peer) = peer.filter(|peer| peer.link != Link::Unknown) else {
            return nothing;
        };
        match (&peer.trust, self.decide(id)) {
            (Trust::Met, decision) => decision,
            // Tell a node on the wrong disk only if that is harmless in another cluster: the node
            // is not admitted, or it sends greetings and so checks the cluster itself.
            (Trust::InConflict(Conflict::OtherDisk { .. }), decision)
                if peer.admitted_since.is_none() || peer.answer.is_some() =>
            {
                decision
            }
            // The node may have been removed before the cluster had an id. It believes that only if
            // it knows this member's disk.
            (
                Trust::InConflict(Conflict::OtherCluster { theirs: None, .. }),
                (Admission::Removed, _, at),
            ) => (Admission::Removed, None, at),
            _ => nothing,
        }
    }

    /// What this member knows of another one: its membership, its disk, and the entry that says so.
    fn decide(&self, id: NodeId) -> (Admission, Option<DiskId>, Index) {
        let (known, at) = self.known_disk(id);
        let newest = self.membership();
        // One of two voters cannot lead without the other, so it decides without a leader (rule 4).
        // It knows the other's disk if the other has ever taken part.
        let is_pair = self.leader.is_none() && newest.is_pair(self.config.id, id);
        let leads = self.role == Role::Leader && self.commit >= self.term_start || is_pair;
        let own = self.admission.as_ref();
        let said = own.and_then(|own| own.peers.get(id)?.disk);
        // Founders confirm each other's disks. A later member does not know the disks of before,
        // and the disk of a later member is confirmed by the leader only (rule 4).
        let is_founder = own.is_some_and(|own| own.is_on_first_disk()) && self.is_founder(id);
        let told = known.filter(|known| is_founder || said != Some(*known));
        if !leads {
            return (Admission::Undecided, told, at);
        }
        let index = self.membership_index();
        if !newest.contains(id) {
            // Without records, only the log shows who was a member.
            let was_member = || {
                self.log
                    .members()
                    .iter()
                    .any(|(_, members)| members.contains(id))
            };
            let is_removed =
                (newest.removed().contains(&id) || was_member()) && index <= self.commit;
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
        // Another leader may undo the change that added a learner, and then call the learner
        // removed.
        let is_certain = index <= self.commit || newest.is_voter(id) && may_vote;
        let said = said.filter(|_| is_certain);
        if said.is_some() && recorded.or(first) == said {
            (Admission::Member, said, index)
        } else {
            (Admission::Undecided, told, at)
        }
    }

    /// The disk of another member, and the committed entry that records it; zero if it was only
    /// heard.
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
        let own = self.admission.as_ref();
        let heard = own.and_then(|own| own.record.others.get(&id).copied());
        (heard, Index::ZERO)
    }

    /// Whether this log says that a member took part on another disk than the one that it has now.
    /// The old disk may have acknowledged entries that this log lacks, so the vote of the new one
    /// does not count.
    pub(crate) fn knows_other_disk(&self, id: NodeId) -> bool {
        let Some(own) = self.admission.as_ref() else {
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
        let own = self.admission.as_ref();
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
