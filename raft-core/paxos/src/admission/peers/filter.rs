//! Sorts each message: the admission handles it, the machine gets it, or it waits.

use quorate_clocks::{Incarnation, NodeId};

use super::Peers;
use crate::reconfigure::NO_EPOCH;
use crate::{Ballot, Body, Message, Paxos, Tag};

/// The maximum number of messages that wait for the admission of their sender.
const MAX_HELD: usize = 1_024;

impl Peers {
    /// Whether [`receive`](Self::receive) would only pass the message on.
    #[inline]
    pub(crate) fn is_cleared(&self, from: NodeId, message: &Message) -> bool {
        // Introductions, probes and announcements of members have no round.
        message.ballot.round != 0
            && self
                .cleared
                .binary_search_by_key(&from, |(peer, _)| *peer)
                .is_ok_and(|at| Some(self.cleared[at].1) == message.tag)
    }

    /// Passes a message on to the machine, if the admission allows it.
    pub(crate) fn receive(&mut self, from: NodeId, message: Message, paxos: &mut Paxos) {
        if self.rejection.is_some() || from == self.id {
            paxos.ignored += 1;
            return;
        }
        if self.admission.make_room() {
            paxos.ignored += self.held.len() as u64;
            self.held.clear();
            self.heard.clear();
            self.asked.clear();
            self.introductions.clear();
            self.is_dirty = true;
        }
        self.note_tag(from, message.tag);
        self.dispatch(from, message, paxos);
    }

    /// Invariant: the held messages of a peer come from the disk of its last tag.
    fn note_tag(&mut self, from: NodeId, tag: Option<Tag>) {
        self.heard.insert(from);
        if self.admission.tag_of(from) != tag {
            self.asked.remove(&from);
            self.informed.remove(&from);
            self.is_dirty = true;
        }
        if !self.admission.note_tag(from, tag) {
            self.held.retain(|(peer, _)| *peer != from);
        }
    }

    pub(super) fn dispatch(&mut self, from: NodeId, message: Message, paxos: &mut Paxos) {
        self.follow(paxos.members());
        let epoch = message.ballot.epoch;
        // Or an introduction, or the answer to either.
        let is_probe = is_probe(message.ballot);
        match &message.body {
            body if self.admission.is_foreign(from) => {
                paxos.ignored += 1;
                // The tag of the answer lets the other node report the mistake, too.
                if matches!(body, Body::Introduction(introduction) if introduction.wants_answer) {
                    self.introductions.entry(from).or_insert(false);
                }
            }
            Body::Members(members) if self.admission.refuses(members) => self.is_dirty = true,
            Body::Introduction(introduction) => {
                let changes = self.admission.changes;
                let needed = self.admission.needs(from);
                self.admission.hear(from, introduction, paxos.members());
                if !self.admission.is_kin(from) {
                    // Otherwise they would pass when the peer returns to its right directory.
                    self.held.retain(|(peer, held)| {
                        *peer != from || !matches!(held.body, Body::Members(_))
                    });
                }
                // The peer also waits to hear that its answer is remembered.
                if introduction.wants_answer || self.admission.changes > changes {
                    self.introductions.entry(from).or_insert(false);
                }
                if needed && !self.admission.needs(from) {
                    self.asked.remove(&from);
                }
                self.is_dirty = true;
            }
            Body::Behind if is_probe && epoch == NO_EPOCH && message.tag.is_none() => {
                self.trust(from)
            }
            Body::Answer(_) if is_probe => {
                // The peer can vouch only once it has these members, so ask it again.
                if epoch == self.epoch && self.informed.insert(from) {
                    self.asked.remove(&from);
                    self.is_dirty = true;
                }
            }
            _ if self.passes(from, &message) => {
                self.save(paxos);
                paxos.receive(from, message);
                paxos.settle();
            }
            _ => {
                if self.held.len() < MAX_HELD {
                    self.held.push_back((from, message));
                } else {
                    paxos.ignored += 1;
                }
                self.is_dirty = true;
            }
        }
    }

    fn passes(&self, from: NodeId, message: &Message) -> bool {
        // The first three only spread members that are already chosen, so they need no voucher.
        match message.body {
            Body::Members(_) => self.admission.is_kin(from),
            Body::Behind => self.admission.has_met(from),
            Body::Query if is_probe(message.ballot) => self.admission.has_met(from),
            // So an answer to a caller shows that this node has its seat.
            _ if !message.key.is_empty() && self.admission.has_open_seat() => false,
            _ => self.admission.listens_to(from),
        }
    }

    /// Handles a peer that has no introductions.
    fn trust(&mut self, peer: NodeId) {
        self.admission.trust(peer);
        if !self.admission.needs(peer) && self.admission.is_kin(peer) {
            self.asked.remove(&peer);
            self.is_dirty = true;
        }
    }
}

/// Whether this is the ballot of a probe or an introduction. A proposer never uses round 0.
fn is_probe(ballot: Ballot) -> bool {
    ballot.round == 0 && ballot.life == Incarnation(0)
}
