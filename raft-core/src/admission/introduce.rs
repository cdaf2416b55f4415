//! Sending greetings.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use super::peers::{Link, Peer, Said};
use crate::message::{Credentials, Origin};
use crate::{DiskState, Greeting, Introduction, Message, Raft, Role};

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
    /// Whether this member needs a greeting of a node.
    pub(super) fn must_ask(&self, peer: &Peer) -> bool {
        let needs_disk = (self.role == Role::Leader || self.lacks_id())
            && !peer.cannot_greet
            && self.membership().contains(peer.id)
            && self.known_disk(peer.id).is_none();
        !self.sends_to(peer)
            || peer.has_regressed
            || needs_disk
            || self.is_unseated(peer)
            || self.owes_start(peer)
            || peer.is_copy()
            || self.is_older_copy()
    }

    /// Lets `wait` pass between the last greetings and their repetition. News still cause a
    /// greeting at once. A member that joins, bootstraps or recovers its cluster keeps its pace.
    pub(crate) fn delay_repeated_greetings(&mut self, wait: Duration) {
        if self
            .admission
            .as_ref()
            .is_some_and(|own| own.peers.repeats_within(wait))
            && !self.is_recovering()
            && self.is_promotable()
            && let Some(own) = self.admission.as_mut()
        {
            own.peers.extend_wait(wait);
        }
    }

    /// Whether this member needs no further greeting of a node.
    pub(crate) fn has_finished_greeting(&self, id: NodeId) -> bool {
        !self.admission.is_some() || self.peer(id).is_some_and(|peer| !self.must_ask(peer))
    }

    /// Whether this member needs a greeting of any node.
    pub(super) fn must_ask_any(&self) -> bool {
        self.admission.peers().any(|peer| self.must_ask(peer))
            || self.others.iter().any(|id| self.peer(*id).is_none())
    }

    /// Asks for the greetings that this member needs, if it is time.
    #[inline(never)]
    pub(crate) fn ask_peers(&mut self) {
        self.continue_founding();
        self.notice_repair_of_copy();
        let is_copy = self.is_older_copy();
        let now = self.now;
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        own.superseded.take_if(|(_, until)| *until <= now);
        if own.rejected.is_some() || now < own.peers.ask_at {
            return;
        }
        let members = self.log.members().current();
        own.peers.make_room(members);
        for &id in &self.others {
            own.peers.entry(id, now);
        }
        let is_checked = |peer: &Peer| peer.link == Link::Checked;
        let longest = if own.is_admitted()
            && !is_copy
            && own
                .peers
                .iter()
                .all(|it| is_checked(it) || it.said.is_none() && !it.is_unreachable)
        {
            self.config.election_timeout
        } else {
            self.config.heartbeat_interval
        };
        let first = self.config.heartbeat_interval / 4;
        own.peers.ask_again(now, first, longest, members);
        // A member without a leader may have been removed.
        let asks_all = self.leader.is_none();
        let wants_id = self.role == Role::Leader && self.lacks_id();
        let delays_id = |id| wants_id && self.others.contains(&id) && !self.is_ready_for_id(id);
        let is_asked = |peer: &&Peer| asks_all || self.must_ask(peer) || delays_id(peer.id);
        for id in Vec::from_iter(self.admission.peers().filter(is_asked).map(|peer| peer.id)) {
            self.introduce(id, Purpose::Ask);
        }
        self.recount();
    }

    /// When [`ask_peers`](Self::ask_peers) has something to do.
    #[inline(never)]
    pub(crate) fn ask_due(&self) -> Option<Instant> {
        let own = self
            .admission
            .as_ref()
            .filter(|own| own.rejected.is_none())?;
        let asks = self.leader.is_none() || !own.is_admitted() || self.must_ask_any();
        let ask_at = asks.then_some(own.peers.ask_at);
        let survey_at = own.recovery.as_ref().map(|recovery| recovery.ask_at);
        ask_at.into_iter().chain(survey_at).min()
    }

    /// Tells all known nodes that the record of this disk has changed.
    pub(super) fn tell_all(&mut self) {
        for id in Vec::from_iter(self.admission.peers().map(|peer| peer.id)) {
            self.introduce(id, Purpose::Tell);
        }
    }

    /// Introduces this member, once what it says is durable.
    pub(super) fn introduce(&mut self, to: NodeId, purpose: Purpose) {
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        if own.durable < own.promised {
            own.owed.insert(to);
            return;
        }
        if purpose == Purpose::Ask {
            own.peers.note_asked(to);
        }
        if let Some(greeting) = self.greeting(to, purpose) {
            self.gate.send(Transmit {
                to,
                lane: Lane::Urgent,
                message: Message::Greeting(Box::new(greeting)),
            });
        }
    }

    fn greeting(&self, to: NodeId, purpose: Purpose) -> Option<Greeting> {
        let own = self.admission.as_ref()?;
        let record = &own.record;
        let said = own.peers.said(to);
        let (decision, your_disk) = self.decision_for(to);
        // A new leader may not know yet that the receiver was removed, and comes back on a new
        // disk.
        let is_new = self.role == Role::Leader && self.commit < self.term_start;
        let leader = self.leader.filter(|_| !is_new);
        let introduction = Introduction {
            disk: record.disk,
            admitted_since: match record.state {
                DiskState::Admitted { since } => Some(since),
                DiskState::New | DiskState::Removed => None,
            },
            wants_answer: purpose == Purpose::Ask,
            founders: record.founders.with_records(self.start_report(to)),
            term: self.hard_state.term,
            address: own.address.clone(),
            client_address: own.client_address.clone(),
            leader: leader.map(|id| (id, self.address_of(id))),
            your_disk,
            decision,
            decided_at: self.membership_index(),
        };
        let charter = record.charter().filter(|_| said.is_none_or(Said::is_new));
        let cluster = self.claim().or_else(|| self.membership().records().lineage);
        let is_sure = said.is_some_and(Said::is_new) && self.is_in_every_quorum();
        let credentials = Credentials {
            cluster,
            is_uncommitted: cluster != self.claim(),
            recorded: self.recorded_disk(to),
            question: own.peers.get(to).map_or(0, |peer| peer.question),
            answer: said.map_or(0, |said| said.question),
            is_confirmed: purpose == Purpose::Verdict || is_sure,
            origin: Origin {
                starts: 0,
                backs: self.backs(),
                charter: charter.cloned(),
            },
        };
        Some(Greeting {
            introduction,
            credentials,
        })
    }

    fn address_of(&self, id: NodeId) -> String {
        let known = self.membership().contact(id).cloned().unwrap_or_default();
        self.with_told_addresses(id, known).address
    }
}
