//! Receiving greetings: what the sender says of itself, and of this member.

use alloc::string::String;

use quorate_clocks::NodeId;

use super::introduce::Purpose;
use super::peers::{Peer, Said};
use crate::membership::Records;
use crate::message::Credentials;
use crate::progress::Mode;
use crate::{Admission, DiskId, Event, Index, Introduction, Raft, Role};

impl Raft {
    /// Handles a greeting.
    #[inline(never)]
    pub(crate) fn handle_introduction(
        &mut self,
        from: NodeId,
        told: &Introduction,
        credentials: &Credentials,
    ) {
        let said = self.admission.as_mut().and_then(|own| {
            own.peers.entry(from, self.now)?;
            Some(Said::new(told, credentials, &own.record))
        });
        let Some(said) = said else {
            // This member trusts any disk, or its list of peers is full. If the sender is a member,
            // `ask_peers` makes room and asks it again.
            self.counters.0.dropped_messages += 1;
            return;
        };
        let is_stranger = self.stranger(from, &said).is_some();
        // A stranger must not take over the address of a member.
        if !is_stranger || said.is_new() || !self.membership().contains(from) {
            self.learn_address(from, &told.address);
        }
        if self.notice_impostor(from, &said) {
            return;
        }
        let is_same_disk = self.disk_of(from) == Some(said.disk);
        let was_reached = is_same_disk && self.reaches(from);
        let was_copy = self.peer(from).is_some_and(Peer::is_copy);
        let is_copy = said.is_copy;
        if !is_same_disk {
            self.forget_answers(from);
        }
        // The copy lacks what its original has acknowledged.
        if is_copy && !was_copy {
            self.forget_answers(from);
        }
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        own.peers.meet(from, said, &told.client_address);
        own.has_news = true;
        self.recount();
        // The log of a member that has just been admitted may be empty. It cannot tell whether a
        // recovery has kept this member.
        let knows_members = told.admitted_since <= Some(told.decided_at);
        if knows_members || !self.seems_superseded_by(from) {
            self.report_conflict(from);
        }
        // Also from a stranger: a member that was removed before the cluster had an id can be one
        // to its own leader.
        self.hear_verdict(from, told, credentials);
        if !is_stranger {
            self.compare_starts(from, told);
            // Before the answer below, which then waits until the disk is saved.
            self.remember_first_disk(from, told.disk);
            self.learn_of_myself(from, told, credentials);
            self.continue_founding();
            self.record_news();
            if self.membership().contains(from) {
                self.hasten_sole_election();
            }
        }
        if was_copy && !is_copy && self.role == Role::Leader {
            self.advance_commit();
        }
        let must_ask = !is_same_disk || !self.peer(from).is_some_and(Peer::is_fresh);
        self.prepare_verdict(from);
        if told.wants_answer {
            let asks = must_ask && (!is_stranger || !is_same_disk);
            self.introduce(from, if asks { Purpose::Ask } else { Purpose::Tell });
        }
        // Messages for this node were dropped until now. Repeat those that it needs.
        if !was_reached && self.reaches(from) {
            self.request_vote_of(from);
            if self.role == Role::Leader {
                self.reads.want_round();
                if let Some(peer) = self.peers.iter_mut().find(|peer| peer.id == from)
                    && let Mode::Probe { waiting } = &mut peer.mode
                {
                    *waiting = false;
                }
            }
        }
    }

    /// Whether a greeting comes from a second process with the id of a member. The member keeps its
    /// place until the other process answers at its address.
    fn notice_impostor(&mut self, id: NodeId, said: &Said) -> bool {
        let is_taken = self.peer(id).is_some_and(|peer| {
            let is_other = peer.said.as_ref().is_some_and(|it| it.disk != said.disk);
            let answers = said.answer == peer.question;
            is_other && !answers && self.conflict(peer).is_none()
        });
        let Some(conflict) = self.objection(id, said).filter(|_| is_taken) else {
            return false;
        };
        if let Some(own) = self.admission.as_mut() {
            own.peers.doubt(id, self.now);
            if let Some(peer) = own.peers.get_mut(id)
                && peer.impostor.replace(said.disk) != Some(said.disk)
            {
                peer.reported = Some(conflict.clone().into());
                self.push_event(Event::Conflict(conflict));
            }
        }
        true
    }

    /// What a driver learns from a greeting of `id` on `disk` that this member has just handled:
    /// whether its address is that of a member, and whether the node gets this member's messages.
    #[doc(hidden)]
    pub fn weigh_greeting(&self, id: NodeId, disk: DiskId) -> (bool, bool) {
        let is_welcome =
            |peer: &&Peer| self.disk_of(id) == Some(disk) && self.conflict(peer).is_none();
        let Some(peer) = self.peer(id).filter(is_welcome) else {
            return (false, false);
        };
        let is_behind = !self.has_reached_admission() || self.is_new();
        let is_member = self.membership().contains(id) || self.leader == Some(id) || is_behind;
        (is_member, peer.answers())
    }

    /// Passes an address to the driver, if it is not the one that was passed last. For a node that
    /// is not a member it does so each time, because a driver disconnects such nodes after a while.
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
    #[inline(never)]
    pub(crate) fn notice_unreachable(&mut self, id: NodeId) {
        if let Some(own) = self.admission.as_mut() {
            own.peers.note_unreachable(id, self.now);
        }
    }

    /// Handles what a node that is no stranger says about this member.
    fn learn_of_myself(&mut self, peer: NodeId, told: &Introduction, credentials: &Credentials) {
        let Some(record) = self.disk_record().filter(|_| self.rejection().is_none()) else {
            return;
        };
        let me = self.config.id;
        let mine = Some(record.disk);
        let knows_founders = !record.founders.members().is_empty();
        let founders = if knows_founders {
            record.founders.clone()
        } else {
            // Only the rights matter. The records could be large.
            told.founders.with_records(Records::default())
        };
        let cluster = credentials.claim();
        let charter = credentials.origin.charter.as_ref();
        let charter = charter.filter(|it| it.seat(me) == mine && it.records().lineage == cluster);
        let is_invited = told.decision == Admission::Member && told.your_disk == mine;
        let is_seated = cluster.is_some() && credentials.recorded == mine;
        // An id that is not committed can be lost, and a disk adopts only once.
        let is_final = told.admitted_since.is_some() && !credentials.is_uncommitted;
        if let Some(charter) = charter {
            self.adopt(cluster, charter.clone(), Index::ZERO);
        }
        if (is_invited || is_seated)
            && is_final
            && self.adopt(cluster, founders.clone(), told.decided_at)
        {
            // A candidate without seats can count this disk for its predecessor, which may have
            // voted in this term. So use up the vote.
            self.note_vote(told.term, peer);
            self.note(|record| record.others.extend(cluster.map(|_| (peer, told.disk))));
        } else if !self.is_new() && !knows_founders && !founders.members().is_empty() {
            self.note(|record| record.founders = founders);
        }
        // The entry that admitted this disk was lost, and a leader has added it at a lower index.
        let is_current =
            told.term >= self.hard_state.term && self.peer(peer).is_some_and(Peer::is_fresh);
        if is_invited && is_current && told.decided_at < self.admitted_since() {
            self.admit(told.decided_at);
        }
        if self.leader.is_none() {
            self.learn_leader(told.leader.as_ref());
        }
    }

    /// Only the leader admits or ends a member. Any other contact tells where it is.
    fn learn_leader(&mut self, leader: Option<&(NodeId, String)>) {
        if let Some((leader, address)) = leader
            && *leader != self.config.id
            && !self.peer(*leader).is_some_and(Peer::answers)
            && let Some(own) = self.admission.as_mut()
            && own.peers.entry(*leader, self.now).is_some()
        {
            self.learn_address(*leader, address);
        }
    }
}
