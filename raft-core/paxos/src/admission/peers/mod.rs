//! What a node asks its peers besides Paxos, and the messages that wait for their answers.
//!
//! A node asks each voter two things, and retries until it has the answers. Then an idle cluster is
//! silent.
//!
//! 1. An introduction asks the peer to vouch for this node: see the parent module.
//! 2. A *probe* is a query in this node's epoch. The machines answer it like any question:
//!    whichever is behind gets the newer members. An answer in the same epoch says that the peer
//!    has these members on its disk.
//!
//! The record of the disk shares one sequence with the other writes, and a crash can keep any
//! prefix of it. So the order matters:
//!
//! - The record of a start is the first write, and no message leaves before it is durable. So no
//!   peer hears of a disk or a start that a crash can undo, and no data exists without a record.
//! - A changed record is written before the machine gets the next message. Otherwise a crash could
//!   leave a vote on a disk that still counts as new.
//! - The seats in the record are written after the members. A start copies them again.
//! - Introductions, the backing of an initial member and [`Event::Rejected`] wait until the record
//!   is durable.

mod filter;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_transport::Receipt;

use super::identity::Begun;
use super::{Admission, Identity};
use crate::gate::Gate;
use crate::reconfigure::NO_EPOCH;
use crate::{
    Ballot, Body, Config, Event, Members, Message, Paxos, Recovered, Rejection, StartError, Tag,
};

/// For this many retries, a voter that starts or has a new disk waits for all voters. A slow one
/// may know what it has lost.
const PATIENCE: u32 = 2;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Peers {
    id: NodeId,
    admission: Admission,
    /// The peers whose messages need no check while they have this tag, by id. It spares the
    /// messages of a working cluster all other work of this module.
    cleared: Vec<(NodeId, Tag)>,
    /// The last change of the admission that was written, and that write until it is durable.
    saved: u64,
    saving: Option<Receipt>,
    /// Why this node has stopped, and whether the application was told.
    rejection: Option<Rejection>,
    has_told_rejection: bool,
    epoch: u64,
    /// The voters that have answered a probe in `epoch`.
    informed: BTreeSet<NodeId>,
    /// At the last step, the tags of all voters allowed the first binding.
    could_bind: bool,
    /// The peers that were asked since the last retry, and for what.
    asked: BTreeMap<NodeId, Asked>,
    /// The peers that were heard since the last retry.
    heard: BTreeSet<NodeId>,
    /// The introductions to send, and whether each wants an answer.
    introductions: BTreeMap<NodeId, bool>,
    probes: BTreeSet<NodeId>,
    /// Messages that the machine may not get yet. They are dropped at the limit and at the next
    /// retry, like lost messages.
    held: VecDeque<(NodeId, Message)>,
    retry_at: Option<Instant>,
    patience: u32,
    /// `advance` has work to do before the next retry.
    is_dirty: bool,
}

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
struct Asked {
    introduction: bool,
    probe: bool,
}

impl Paxos {
    /// Lets the admission act. Meanwhile `self.peers` is `None`, so [`settle`](Self::settle) does
    /// not call it again.
    #[cold]
    pub(crate) fn with_peers(&mut self, act: impl FnOnce(&mut Peers, &mut Self)) {
        if let Some(mut peers) = self.peers.take() {
            act(&mut peers, self);
            peers.finish(self);
            self.peers = Some(peers);
        }
    }

    pub(crate) fn advance_peers(&mut self) {
        self.with_peers(|_, _| {});
    }
}

impl Peers {
    /// Writes the record of this start. Returns `None` for the bare algorithm.
    pub(crate) fn start(
        config: &Config,
        identity: Identity,
        recovered: &Recovered,
        seed: u64,
        gate: &mut Gate,
    ) -> Result<Option<Box<Self>>, StartError> {
        let id = config.id;
        let founding = identity.founding;
        let is_admitted_by_untagged = identity.is_started();
        let Some(Begun { record, is_durable }) = identity.begin(id, recovered, seed)? else {
            return Ok(None);
        };
        let saving = (!is_durable).then(|| gate.write_disk(record.clone()));
        gate.hold_until(saving.unwrap_or_default());
        Ok(Some(Box::new(Self {
            id,
            admission: Admission {
                is_admitted_by_untagged,
                ..Admission::new(id, record, founding)
            },
            cleared: Vec::new(),
            saved: 0,
            saving,
            rejection: None,
            has_told_rejection: false,
            epoch: 0,
            informed: BTreeSet::new(),
            could_bind: false,
            asked: BTreeMap::new(),
            heard: BTreeSet::new(),
            introductions: BTreeMap::new(),
            probes: BTreeSet::new(),
            held: VecDeque::new(),
            retry_at: None,
            patience: PATIENCE,
            is_dirty: true,
        })))
    }

    pub(crate) const fn disk(&self) -> u64 {
        self.admission.record.disk
    }

    pub(crate) const fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    pub(crate) const fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    fn follow(&mut self, members: &Members) {
        if self.admission.follow(members) {
            self.epoch = members.epoch();
            self.informed.clear();
            self.asked.clear();
            self.is_dirty = true;
        }
    }

    /// Takes all steps that are possible, and hands their results to the machine.
    fn finish(&mut self, paxos: &mut Paxos) {
        self.saving.take_if(|write| paxos.gate.is_durable(*write));
        self.follow(paxos.members());
        let mut retries = self.retry_at.take_if(|due| *due <= paxos.now).is_some();
        while self.rejection.is_none() && (self.is_dirty || retries) {
            self.cleared.clear();
            self.rejection = self.advance(paxos, mem::take(&mut retries)).err();
        }
        self.save(paxos);
        for conflict in self.admission.conflicts.drain(..).map(Event::Conflict) {
            if !paxos.events.contains(&conflict) {
                paxos.events.push_back(conflict);
            }
        }
        if let Some(rejection) = self.rejection {
            self.retry_at = None;
            paxos.abstains = true;
            paxos.gate.hold_until(Receipt(u64::MAX));
            if !self.is_saving() && !mem::replace(&mut self.has_told_rejection, true) {
                paxos.events.push_back(Event::Rejected(rejection));
            }
        } else {
            paxos.gate.set_tag(self.tag());
            self.send(paxos);
            // The peers' time to answer begins when the first messages can leave.
            if !paxos.gate.is_open() {
                self.retry_at = None;
                self.is_dirty = true;
            }
        }
    }

    /// Decides the admission, passes on held messages, and asks peers for missing answers.
    ///
    /// # Errors
    ///
    /// If this node must end, because it has lost its disk.
    fn advance(&mut self, paxos: &mut Paxos, retries: bool) -> Result<(), Rejection> {
        if retries {
            self.asked.clear();
            if self.admission.is_waiting() {
                self.patience = self.patience.saturating_sub(1);
            }
        }
        self.admission.decide(paxos.members(), self.patience > 0)?;
        self.save(paxos);
        self.take_seat(paxos, retries);
        for (from, message) in mem::take(&mut self.held) {
            self.dispatch(from, message, paxos);
        }
        if retries {
            paxos.ignored += self.held.len() as u64;
            self.held.clear();
            self.heard.clear();
        }
        self.is_dirty = false;
        self.follow(paxos.members());
        self.ask(paxos);
        self.cleared.extend(self.admission.cleared());
        Ok(())
    }

    /// Takes the next step of the bootstrap, or of the binding of seats.
    fn take_seat(&mut self, paxos: &mut Paxos, retries: bool) {
        // The votes of a node for itself do not pass the admission.
        let is_quorum = paxos.members().voters().is_quorum(|id| id == self.id);
        paxos.abstains = is_quorum && self.admission.is_new();
        let changes = self.admission.changes;
        let has_waited = retries && self.patience == 0;
        if let Some(charter) = self.admission.found(&self.heard, has_waited) {
            paxos.adopt(charter);
            paxos.settle();
        } else if self.admission.changes > changes {
            // Tells the initial members whom this one backs.
            self.asked.clear();
        } else if let Some(binding) = self.confirmed_binding(retries) {
            paxos.bind(binding);
            self.schedule_retry(paxos);
        }
    }

    /// The first binding ends the rollback to 0.1.4, and a voter that was rolled back sends nothing
    /// while it is idle. So its last tag proves nothing: all voters must answer a probe again,
    /// between the same two retries.
    fn confirmed_binding(&mut self, retries: bool) -> Option<Members> {
        let binding = self.admission.binding();
        let members = &self.admission.members;
        let is_first = binding.is_some() && !members.has_seats();
        let could_bind = mem::replace(&mut self.could_bind, is_first);
        if is_first && (retries || !could_bind) {
            self.informed.clear();
            self.asked.clear();
        }
        let has_answered = |id: &NodeId| *id == self.id || self.informed.contains(id);
        binding.filter(|_| !is_first || members.all().iter().all(has_answered))
    }

    fn tag(&self) -> Tag {
        self.admission.tag(!self.is_saving())
    }

    /// Asks the voters, and the senders of held messages, for what is missing.
    fn ask(&mut self, paxos: &Paxos) {
        let members = paxos.members();
        let senders: BTreeSet<_> = self.held.iter().map(|(from, _)| *from).collect();
        for &peer in members.all().iter().chain(&senders) {
            let needs_voucher = self.admission.needs(peer)
                || senders.contains(&peer) && !self.admission.is_kin(peer);
            let needs_probe = members.all().contains(&peer) && !self.informed.contains(&peer);
            if peer == self.id || !(needs_voucher || needs_probe) {
                continue;
            }
            let asked = self.asked.entry(peer).or_default();
            if needs_voucher && !mem::replace(&mut asked.introduction, true) {
                self.introductions.insert(peer, true);
            }
            if needs_probe && !mem::replace(&mut asked.probe, true) {
                self.probes.insert(peer);
            }
        }
        if !self.asked.is_empty() || !self.held.is_empty() || self.admission.is_waiting() {
            self.schedule_retry(paxos);
        }
    }

    fn schedule_retry(&mut self, paxos: &Paxos) {
        let due = paxos.now.saturating_add(paxos.config.retry_interval);
        self.retry_at.get_or_insert(due);
    }

    /// Writes the record if it has changed.
    fn save(&mut self, paxos: &mut Paxos) {
        if mem::replace(&mut self.saved, self.admission.changes) < self.admission.changes {
            self.saving = Some(paxos.gate.write_disk(self.admission.record.clone()));
        }
    }

    fn send(&mut self, paxos: &mut Paxos) {
        let mut send = |to, epoch, body| {
            let ballot = Ballot {
                epoch,
                node: self.id,
                ..Ballot::ZERO
            };
            let message = Message::new(Bytes::new(), ballot, body);
            paxos.gate.send(Receipt::default(), to, message);
        };
        while self.saving.is_none()
            && let Some((to, wants_answer)) = self.introductions.pop_first()
        {
            let introduction = self.admission.introduction(&paxos.members, wants_answer);
            // A machine of 0.1.4 answers a question of this epoch with `Behind`.
            send(to, NO_EPOCH, Body::Introduction(Box::new(introduction)));
        }
        while let Some(to) = self.probes.pop_first() {
            send(to, self.epoch, Body::Query);
        }
    }

    /// See [`Admission::explain`].
    pub(crate) fn explain(&self) -> Option<String> {
        match self.rejection {
            Some(rejection) => Some(alloc::format!("is rejected: {rejection}")),
            None => self.admission.explain(),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use quorate_clocks::Incarnation;
    use quorate_transport::Transmit;

    use super::*;
    use crate::{DiskRecord, Introduction, QuorumSet, Record};

    /// In a cluster without an id, the node trusts the newer members only after an introduction.
    /// They arrive as the answer to a probe, and the introduction must not wait for a retry.
    #[test]
    fn a_restarted_node_that_does_not_vote_learns_of_newer_members() {
        let voter = NodeId(1);
        let own = NodeId(2);
        let life = Incarnation(1);
        let members = |epoch| {
            let voters = QuorumSet::majority([voter]).unwrap();
            Members::from_parts(epoch, voters, None, 0, vec![1]).unwrap()
        };
        let mut recovered = Recovered::default();
        recovered.apply(Record::Members(Box::new(members(3))));
        let now = Instant::ORIGIN;
        let mut record = DiskRecord::new(2, false);
        record.lives.push(life);
        let identity = Identity::started(record);
        let mut paxos = Paxos::new(Config::joining(own), recovered, identity, 1, now).unwrap();
        let introduction = Introduction {
            joined: 1,
            disk: 1,
            lives: vec![life],
            ..Introduction::default()
        };

        while let Some(Transmit { message, .. }) = paxos.poll_transmit() {
            let body = match message.body {
                Body::Introduction(_) => Body::Introduction(Box::new(introduction.clone())),
                _ if message.ballot.epoch < 5 => Body::Members(Box::new(members(5))),
                _ => continue,
            };
            paxos.handle_message(voter, Message::new(message.key, message.ballot, body), now);
            while let Some(write) = paxos.poll_write() {
                paxos.handle_written(write.receipt, now);
            }
        }
        assert_eq!(paxos.members().epoch(), 5);
    }
}
