//! What a node asks its peers besides Paxos, and the messages that wait for their answers.
//!
//! A node asks each voter two things, and retries until it has the answers. Then an idle cluster is
//! silent.
//!
//! 1. An introduction asks the peer to vouch for this node: see `admission`.
//! 2. A *probe* is a query in this node's epoch. The machines answer it like any question:
//!    whichever is behind gets the newer members. An answer in the same epoch says that the peer
//!    has these members on its disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_paxos::{Ballot, Body, Members, Message, Paxos, Tag};
use quorate_transport::{Lane, Machine as _, Transmit};

use crate::Fault;
use crate::admission::{Admission, Disks};

/// For this many retries, a voter that starts or has a new disk waits for all voters. A slow one
/// may know what it has lost.
const PATIENCE: u32 = 2;

/// Marks the ballots of introductions and probes. No node has this incarnation.
const NO_INCARNATION: Incarnation = Incarnation(0);

/// The epoch of introductions never begins. So a machine whose driver passes one on answers with
/// [`Body::Behind`].
const NO_EPOCH: u64 = u64::MAX;

pub(crate) struct Peers {
    id: NodeId,
    admission: Admission,
    /// The last change of the admission that the disk worker has got, and the last one that is
    /// durable.
    polled: u64,
    saved: u64,
    epoch: u64,
    /// The voters that have answered a probe in `epoch`.
    informed: BTreeSet<NodeId>,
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
    max_held: usize,
    retry_interval: Duration,
    retry_at: Option<Instant>,
    patience: u32,
    /// `advance` has work to do before the next retry.
    is_dirty: bool,
}

#[derive(Default)]
struct Asked {
    introduction: bool,
    probe: bool,
}

impl Peers {
    pub(crate) const fn new(
        id: NodeId,
        admission: Admission,
        retry_interval: Duration,
        max_held: usize,
    ) -> Self {
        Self {
            id,
            admission,
            polled: 0,
            saved: 0,
            epoch: 0,
            informed: BTreeSet::new(),
            asked: BTreeMap::new(),
            heard: BTreeSet::new(),
            introductions: BTreeMap::new(),
            probes: BTreeSet::new(),
            held: VecDeque::new(),
            max_held,
            retry_interval,
            retry_at: None,
            patience: PATIENCE,
            is_dirty: true,
        }
    }

    /// Passes a message on to the machine, if the admission allows it.
    pub(crate) fn receive(
        &mut self,
        from: NodeId,
        message: Message,
        paxos: &mut Paxos,
        now: Instant,
    ) {
        let (tag, message) = message.untagged();
        self.note_tag(from, tag);
        self.dispatch(from, message, paxos, now);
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

    fn dispatch(&mut self, from: NodeId, message: Message, paxos: &mut Paxos, now: Instant) {
        self.follow(paxos.members());
        let epoch = message.ballot.epoch;
        // Or an introduction, or the answer to either.
        let is_probe = message.ballot.life == NO_INCARNATION;
        match &message.body {
            body if self.admission.is_foreign(from) => {
                // The tag of the answer lets the other node report the mistake, too.
                if matches!(body, Body::Introduction(introduction) if introduction.wants_answer) {
                    self.introductions.entry(from).or_insert(false);
                }
            }
            Body::Members(members) if self.admission.refuses(members) => self.is_dirty = true,
            Body::Introduction(introduction) => {
                let changes = self.admission.changes();
                let needed = self.admission.needs(from);
                self.admission.hear(from, introduction, paxos.members());
                if !self.admission.is_kin(from) {
                    // Otherwise they would pass when the peer returns to its right directory.
                    self.held.retain(|(peer, held)| {
                        *peer != from || !matches!(held.body, Body::Members(_))
                    });
                }
                // The peer also waits to hear that its answer is remembered.
                if introduction.wants_answer || self.admission.changes() > changes {
                    self.introductions.entry(from).or_insert(false);
                }
                if needed && !self.admission.needs(from) {
                    self.asked.remove(&from);
                }
                self.is_dirty = true;
            }
            Body::Behind if is_probe && epoch == NO_EPOCH => self.trust(from),
            Body::Answer(_) if is_probe => {
                // The peer can vouch only once it has these members, so ask it again.
                if epoch == self.epoch && self.informed.insert(from) {
                    self.asked.remove(&from);
                    self.is_dirty = true;
                }
            }
            _ if self.passes(from, &message) => {
                match (&message.body, self.admission.tag_of(from)) {
                    // The reply to a ping names the disk for a seat.
                    (Body::Behind, Some(tag)) => {
                        paxos.handle_message(from, message.tagged(tag), now)
                    }
                    _ => paxos.handle_message(from, message, now),
                }
            }
            _ => {
                if self.held.len() < self.max_held {
                    self.held.push_back((from, message));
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
            Body::Query if message.ballot.life == NO_INCARNATION => self.admission.has_met(from),
            // So an answer to a caller shows that this node has its seat.
            _ if !message.key.is_empty() && self.admission.has_open_seat() => false,
            _ => self.admission.listens_to(from),
        }
    }

    /// Handles a peer that has no introductions.
    fn trust(&mut self, peer: NodeId) {
        self.note_tag(peer, None);
        self.admission.trust(peer);
        if !self.admission.needs(peer) && self.admission.is_kin(peer) {
            self.asked.remove(&peer);
            self.is_dirty = true;
        }
    }

    fn follow(&mut self, members: &Members) {
        if self.admission.follow(members) {
            self.epoch = members.epoch();

            self.informed.clear();
            self.asked.clear();
            self.is_dirty = true;
        }
    }

    /// Decides the admission, passes on held messages, and asks peers for missing answers.
    ///
    /// # Errors
    ///
    /// If this node must end, because it has lost its disk.
    pub(crate) fn advance(&mut self, paxos: &mut Paxos, now: Instant) -> Result<(), Fault> {
        self.follow(paxos.members());
        let retries = self.retry_at.take_if(|due| *due <= now).is_some();
        if retries {
            self.asked.clear();
            if self.admission.is_waiting() {
                self.patience = self.patience.saturating_sub(1);
            }
        } else if !self.is_dirty {
            return Ok(());
        }
        self.admission.decide(paxos.members(), self.patience > 0)?;
        self.take_seat(paxos, retries && self.patience == 0, now);
        for (from, message) in mem::take(&mut self.held) {
            self.dispatch(from, message, paxos, now);
        }
        if retries {
            self.held.clear();
            self.heard.clear();
        }
        self.is_dirty = false;
        self.follow(paxos.members());
        self.ask(paxos.members(), now);
        Ok(())
    }

    /// Takes the next step of the bootstrap, or of the binding of seats.
    fn take_seat(&mut self, paxos: &mut Paxos, has_waited: bool, now: Instant) {
        // The votes of a node for itself do not pass the admission.
        let is_quorum = paxos.members().voters().is_quorum(|id| id == self.id);
        paxos.set_disk(self.tag().disk, is_quorum && self.admission.is_new());
        let changes = self.admission.changes();
        if let Some(charter) = self.admission.found(&self.heard, has_waited) {
            let key = Bytes::new();
            let ballot = Ballot::ZERO;
            let body = Body::Members(Box::new(charter));
            paxos.handle_message(self.id, Message { key, ballot, body }, now);
        } else if self.admission.changes() > changes {
            // Tells the initial members whom this one backs.
            self.asked.clear();
        } else if let Some(binding) = self.admission.binding() {
            paxos.bind(binding, now);
            self.retry_at.get_or_insert(now + self.retry_interval);
        }
    }

    pub(crate) fn tag(&self) -> Tag {
        self.admission.tag(self.saved == self.admission.changes())
    }

    /// Asks the voters, and the senders of held messages, for what is missing.
    fn ask(&mut self, members: &Members, now: Instant) {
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
            self.retry_at
                .get_or_insert_with(|| now.saturating_add(self.retry_interval));
        }
    }

    pub(crate) const fn poll_timeout(&self) -> Option<Instant> {
        if self.is_dirty {
            Some(Instant::ORIGIN)
        } else {
            self.retry_at
        }
    }

    /// What to make durable, and the number to pass to [`handle_saved`](Self::handle_saved) then.
    pub(crate) fn poll_save(&mut self) -> Option<(u64, Disks)> {
        let changes = self.admission.changes();
        (mem::replace(&mut self.polled, changes) < changes)
            .then(|| (changes, self.admission.disks().clone()))
    }

    pub(crate) const fn handle_saved(&mut self, changes: u64) {
        self.saved = changes;
    }

    pub(crate) fn poll_transmit(&mut self, members: &Members) -> Option<Transmit<Message>> {
        let is_durable = self.saved == self.admission.changes();
        let (to, epoch, body) =
            if is_durable && let Some((to, wants_answer)) = self.introductions.pop_first() {
                let introduction = self.admission.introduction(members, wants_answer);
                (to, NO_EPOCH, Body::Introduction(Box::new(introduction)))
            } else {
                (self.probes.pop_first()?, self.epoch, Body::Query)
            };
        let ballot = Ballot {
            epoch,
            round: 0,
            node: self.id,
            life: NO_INCARNATION,
        };
        let key = Bytes::new();
        Some(Transmit {
            to,
            lane: Lane::Urgent,
            message: Message { key, ballot, body },
        })
    }

    /// See [`Admission::explain`].
    pub(crate) fn explain(&self) -> Option<String> {
        self.admission.explain()
    }
}

#[cfg(test)]
mod tests {
    use quorate_paxos::{Config, Introduction, QuorumSet, Record, Recovered};
    use quorate_raft_node::Founding;

    use super::*;
    use crate::identity::Identity;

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
        let mut paxos = Paxos::new(Config::joining(own), recovered, life, now).unwrap();
        let identity = Identity {
            disk: 2,
            incarnations: vec![life],
        };
        let admission = Admission::new(own, identity, Disks::default(), Founding::Auto);
        let mut peers = Peers::new(own, admission, Duration::from_secs(1), 16);
        let mut introduction = Introduction::default();
        introduction.joined = 1;
        introduction.disk = 1;
        introduction.lives = vec![life];

        peers.advance(&mut paxos, now).unwrap();
        while let Some(Transmit { message, .. }) = peers.poll_transmit(paxos.members()) {
            let body = match message.body {
                Body::Introduction(_) => Body::Introduction(Box::new(introduction.clone())),
                _ if message.ballot.epoch < 5 => Body::Members(Box::new(members(5))),
                _ => continue,
            };
            peers.receive(voter, Message { body, ..message }, &mut paxos, now);
            peers.advance(&mut paxos, now).unwrap();
        }
        assert_eq!(paxos.members().epoch(), 5);
    }
}
