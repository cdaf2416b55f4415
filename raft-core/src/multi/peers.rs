//! The other nodes: whether they are alive, what is sent to them next, and the
//! [support](super::support) between them and this node.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::internal::mix;
use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_transport::{Lane, Transmit};

use super::parcel::{GroupHeartbeat, GroupReply, SupportReply};
use super::support::{GrantedSupport, RequestedSupport};
use super::{Beats, GroupId, Parcel};
use crate::Term;
use crate::tagged::Tag;

/// Up to this many peers, a linear search is faster than a binary one.
const FEW: usize = 4;

/// Another node that shares groups with this one.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    /// See [`Beats::incarnation`].
    incarnation: Option<u64>,
    /// When the last message arrived from the node.
    pub(super) heard: Instant,
    /// The node was watched, but not heard for an election timeout.
    pub(super) is_silent: bool,
    /// The number of groups that must know whether the node is alive: groups that sleep here and
    /// that it leads or follows in, and dozing groups that wait for its return.
    pub(super) watching: u32,
    /// The node watches this node, and expects a message in this heartbeat interval.
    is_watched: bool,
    /// Send a message even if it is empty.
    is_due: bool,
    /// The driver reported that the node is unreachable. Reset at each beat, so that groups are
    /// told at most once in between.
    is_unreachable: bool,
    /// The next message.
    pub(super) out: Beats,
    /// The number of heartbeats in the last message that had any, to allocate for the next one.
    usual_heartbeats: usize,
    /// Support for groups that this node leads.
    pub(super) requested: RequestedSupport,
    /// Support for groups that the other node leads.
    pub(super) granted: GrantedSupport,
}

/// What a message shows about the node that sent it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Liveness {
    Unchanged,
    /// The node was silent.
    Returned,
    /// The node has lost everything that was not durable.
    Restarted,
}

/// All other nodes, sorted by id.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Peers {
    /// See [`Beats::incarnation`].
    incarnation: u64,
    max_beats: usize,
    list: Vec<Peer>,
    /// The sum of [`Peer::watching`].
    watching: u64,
    /// Whether any peer [is watched](Peer::is_watched).
    is_watched: bool,
    /// Whether any peer may have a message to send.
    has_out: bool,
    /// Draws the epochs of requested support.
    epochs: SplitMix64,
    /// The next support round. All nodes are sent the same round.
    round: u64,
    /// The newest proving round: once all nodes have answered it, their earlier answers prove how
    /// current they are.
    proving: u64,
    /// Whether support is requested from any node.
    requests_support: bool,
    /// The number of groups that this node supports.
    supported: u64,
    /// No leader of a supported group times out before this.
    support_due: Instant,
}

impl Peers {
    pub(super) const fn new(incarnation: u64, max_beats: usize) -> Self {
        Self {
            incarnation,
            max_beats,
            list: Vec::new(),
            watching: 0,
            is_watched: false,
            has_out: false,
            epochs: SplitMix64::new(incarnation),
            round: 1,
            proving: 0,
            requests_support: false,
            supported: 0,
            support_due: Instant::ORIGIN,
        }
    }

    /// Changes the incarnation and the epochs, unless another node may know them already.
    pub(super) fn add_salt(&mut self, salt: impl FnOnce() -> u64) {
        if self.list.is_empty() {
            self.incarnation = mix(self.incarnation ^ salt());
            self.epochs = SplitMix64::new(self.incarnation);
        }
    }

    /// Returns the node, and adds it if it is new.
    #[inline]
    pub(super) fn get(&mut self, id: NodeId, now: Instant) -> &mut Peer {
        let among_first = self.list.iter().take(FEW).position(|peer| peer.id == id);
        let at = match among_first {
            Some(at) => at,
            None => self.search_or_insert(id, now),
        };
        &mut self.list[at]
    }

    #[cold]
    fn search_or_insert(&mut self, id: NodeId, now: Instant) -> usize {
        let at = match self.search(id) {
            Ok(at) => return at,
            Err(at) => at,
        };
        let peer = Peer {
            id,
            incarnation: None,
            heard: now,
            is_silent: false,
            watching: 0,
            is_watched: false,
            is_due: false,
            is_unreachable: false,
            out: Beats::default(),
            usual_heartbeats: 0,
            requested: RequestedSupport::new(self.epochs.next_u64()),
            granted: GrantedSupport::new(),
        };
        self.list.insert(at, peer);
        at
    }

    pub(super) fn find(&self, id: NodeId) -> Option<&Peer> {
        self.list.get(self.search(id).ok()?)
    }

    fn search(&self, id: NodeId) -> Result<usize, usize> {
        self.list.binary_search_by_key(&id, |peer| peer.id)
    }

    /// When the last message arrived from a node.
    pub(super) fn heard(&self, id: NodeId) -> Option<Instant> {
        self.find(id).map(|peer| peer.heard)
    }
}

/// What is sent next.
impl Peers {
    /// Adds a heartbeat to the next message. Returns the message if it is full.
    pub(super) fn add_heartbeat(
        &mut self,
        to: NodeId,
        heartbeat: GroupHeartbeat,
        now: Instant,
    ) -> Option<Transmit<Parcel>> {
        let incarnation = self.incarnation;
        let max_beats = self.max_beats;
        self.has_out = true;
        let peer = self.get(to, now);
        let heartbeats = &mut peer.out.heartbeats;
        if heartbeats.capacity() == 0 {
            heartbeats.reserve_exact(peer.usual_heartbeats);
        }
        heartbeats.push(heartbeat);
        if peer.out.len() < max_beats {
            return None;
        }
        peer.take_message(incarnation)
    }

    /// Adds a reply to the next message. Returns the message if it is full.
    pub(super) fn add_reply(
        &mut self,
        to: NodeId,
        reply: GroupReply,
        now: Instant,
    ) -> Option<Transmit<Parcel>> {
        let incarnation = self.incarnation;
        let max_beats = self.max_beats;
        self.has_out = true;
        let peer = self.get(to, now);
        peer.out.replies.push(reply);
        (peer.out.len() >= max_beats).then(|| peer.take_message(incarnation))?
    }

    /// Adds many replies if the next message has room for all of them. Otherwise returns them.
    pub(super) fn add_replies(
        &mut self,
        to: NodeId,
        mut replies: Vec<GroupReply>,
        now: Instant,
    ) -> Vec<GroupReply> {
        let max_beats = self.max_beats;
        self.has_out |= !replies.is_empty();
        let out = &mut self.get(to, now).out;
        if out.len() + replies.len() < max_beats {
            if out.replies.is_empty() {
                out.replies = core::mem::take(&mut replies);
            } else {
                out.replies.append(&mut replies);
            }
        }
        replies
    }

    /// Wakes a group on another node.
    pub(super) fn add_wake(&mut self, to: NodeId, group: GroupId, now: Instant) {
        self.has_out = true;
        self.get(to, now).out.wakes.push(group);
    }

    /// Takes the next message to every node that has one.
    pub(super) fn take_messages(&mut self, mut send: impl FnMut(Transmit<Parcel>)) {
        if !core::mem::take(&mut self.has_out) {
            return;
        }
        for peer in &mut self.list {
            if let Some(transmit) = peer.take_message(self.incarnation) {
                send(transmit);
            }
        }
    }
}

impl Peer {
    fn take_message(&mut self, incarnation: u64) -> Option<Transmit<Parcel>> {
        if !core::mem::take(&mut self.is_due) && self.out.is_empty() {
            return None;
        }
        let mut beats = core::mem::take(&mut self.out);
        if !beats.heartbeats.is_empty() {
            self.usual_heartbeats = beats.heartbeats.len();
        }
        beats.incarnation = incarnation;
        beats.is_watching = self.watching > 0;
        Some(Transmit {
            to: self.id,
            lane: Lane::Urgent,
            message: Parcel::Beats(Box::new(beats)),
        })
    }
}

/// Whether the nodes are alive.
impl Peers {
    /// Notes that a message arrived.
    pub(super) fn handle_sign_of_life(
        &mut self,
        id: NodeId,
        beats: &Beats,
        now: Instant,
    ) -> Liveness {
        self.is_watched |= beats.is_watching;
        let peer = self.get(id, now);
        peer.is_watched |= beats.is_watching;
        let was_silent = core::mem::replace(&mut peer.is_silent, false);
        let before = peer.incarnation.replace(beats.incarnation);
        if before.is_some_and(|incarnation| incarnation != beats.incarnation) {
            // Leave `heard` as it is: groups that rely on the old incarnation must not count this
            // message as its sign of life.
            return Liveness::Restarted;
        }
        peer.heard = now;
        if was_silent {
            Liveness::Returned
        } else {
            Liveness::Unchanged
        }
    }

    /// One more group must know whether the node is alive.
    pub(super) fn watch(&mut self, id: NodeId, now: Instant) {
        self.watching += 1;
        self.get(id, now).watching += 1;
    }

    /// One more group continues without the node until it returns.
    pub(super) fn await_return(&mut self, id: NodeId, now: Instant) {
        self.watch(id, now);
        self.get(id, now).is_silent = true;
    }

    /// Ends one [`watch`](Self::watch) or [`await_return`](Self::await_return).
    pub(super) fn unwatch(&mut self, id: NodeId, now: Instant) {
        self.watching -= 1;
        self.get(id, now).watching -= 1;
    }

    /// Whether this node or another one must show that it is alive.
    pub(super) const fn need_beats(&self) -> bool {
        self.watching > 0 || self.is_watched
    }

    /// Returns the watched nodes that have been silent for `timeout`, each once.
    pub(super) fn take_silent(&mut self, timeout: Duration, now: Instant) -> Vec<NodeId> {
        let mut silent = Vec::new();
        for peer in &mut self.list {
            peer.is_unreachable = false;
            if peer.watching > 0 && !peer.is_silent && now.since(peer.heard) >= timeout {
                peer.is_silent = true;
                silent.push(peer.id);
            }
        }
        silent
    }

    /// Begins a heartbeat interval, in which every node that is watched or watches is sent a
    /// message.
    pub(super) fn beat(&mut self) {
        self.is_watched = false;
        for peer in &mut self.list {
            peer.is_due |= core::mem::take(&mut peer.is_watched) || peer.watching > 0;
            self.has_out |= peer.is_due;
        }
    }

    /// Notes that a node is unreachable. Returns whether the groups must be told.
    pub(super) fn note_unreachable(&mut self, id: NodeId, now: Instant) -> bool {
        !core::mem::replace(&mut self.get(id, now).is_unreachable, true)
    }
}

/// Support that this node requests for the groups that it leads.
impl Peers {
    /// Requests support for a group, starting with the next round.
    pub(super) fn request_support(
        &mut self,
        of: NodeId,
        group: GroupId,
        term: Term,
        tag: Tag,
        now: Instant,
    ) {
        self.requests_support = true;
        let round = self.round;
        self.get(of, now).requested.begin(group, term, tag, round);
    }

    /// Ends the support of a group, starting with the next round.
    pub(super) fn end_support(&mut self, of: NodeId, group: GroupId, now: Instant) {
        self.requests_support = true;
        let round = self.round;
        self.get(of, now).requested.end(group, round);
    }

    pub(super) const fn next_round(&self) -> u64 {
        self.round
    }

    /// Whether the next round to a node has room for one more group.
    pub(super) fn can_request(&self, of: NodeId) -> bool {
        let node = self.find(of);
        node.map_or(1, |node| node.requested.len()) + 1 < self.max_beats
    }

    /// Whether a node has answered this round or a later one.
    pub(super) fn has_answered(&self, id: NodeId, round: u64) -> bool {
        self.find(id)
            .is_some_and(|node| node.requested.answered >= round)
    }

    /// Whether support is requested from any node.
    pub(super) const fn requests_support(&self) -> bool {
        self.requests_support
    }

    /// Forgets all support of a node. New support has another epoch.
    pub(super) fn restart_support(&mut self, of: NodeId, now: Instant) {
        let epoch = self.epochs.next_u64();
        self.get(of, now).requested = RequestedSupport::new(epoch);
    }

    /// The nodes whose reply is missing for `patience`, and those whose next round would exceed the
    /// limit of a message.
    pub(super) fn unsupportive(&self, patience: Duration, now: Instant) -> Vec<NodeId> {
        let is_lost = |peer: &&Peer| {
            let missed = peer.requested.missed_since();
            missed.is_some_and(|since| now.since(since) >= patience)
                || peer.requested.len() >= self.max_beats
        };
        self.list
            .iter()
            .filter(is_lost)
            .map(|peer| peer.id)
            .collect()
    }

    /// Adds the next support round to the message of each node that needs one. Sends messages that
    /// are full.
    pub(super) fn add_support_rounds(
        &mut self,
        now: Instant,
        mut send: impl FnMut(Transmit<Parcel>),
    ) {
        if !core::mem::take(&mut self.requests_support) {
            return;
        }
        let round = self.round;
        self.round += 1;
        let mut supporters = self.list.iter().filter(|peer| peer.requested.has_groups());
        let proves = supporters.all(|peer| peer.requested.answered >= self.proving);
        if proves {
            self.proving = round;
        }
        for peer in &mut self.list {
            if peer.requested.is_idle() {
                continue;
            }
            self.requests_support = true;
            if peer.requested.len() >= self.max_beats {
                // The next beat ends all support of this node.
                continue;
            }
            let support_round = peer.requested.next_round(round, proves, now);
            if peer.out.len() + support_round.len() >= self.max_beats
                && let Some(full) = peer.take_message(self.incarnation)
            {
                send(full);
            }
            peer.out.support_round = Some(support_round);
            self.has_out = true;
        }
    }
}

/// Support that this node grants to groups that others lead.
impl Peers {
    /// Sets the support reply of the next message. Returns the message before, if it was full.
    pub(super) fn set_support_reply(
        &mut self,
        id: NodeId,
        reply: SupportReply,
        now: Instant,
    ) -> Option<Transmit<Parcel>> {
        let incarnation = self.incarnation;
        let max_beats = self.max_beats;
        self.has_out = true;
        let peer = self.get(id, now);
        let is_full = peer.out.len() + reply.len() >= max_beats;
        let full = is_full.then(|| peer.take_message(incarnation)).flatten();
        peer.out.support_reply = Some(reply);
        full
    }

    pub(super) fn add_supported(&mut self, id: NodeId, timeout: Duration, now: Instant) {
        if self.supported == 0 {
            self.support_due = now + timeout;
        }
        self.supported += 1;
        self.get(id, now).granted.add_group();
    }

    pub(super) fn remove_supported(&mut self, id: NodeId, now: Instant) {
        self.supported = self.supported.saturating_sub(1);
        self.get(id, now).granted.remove_group();
    }

    /// When to call [`take_missed_leaders`](Self::take_missed_leaders) next.
    pub(super) fn support_due(&self) -> Option<Instant> {
        (self.supported > 0).then_some(self.support_due)
    }

    /// Returns the nodes that lead supported groups and have been silent for `timeout`.
    pub(super) fn take_missed_leaders(&mut self, timeout: Duration, now: Instant) -> Vec<NodeId> {
        if self.support_due().is_none_or(|due| now < due) {
            return Vec::new();
        }
        let mut missed = Vec::new();
        self.support_due = now + timeout;
        for peer in self.list.iter().filter(|peer| peer.granted.has_groups()) {
            let due = peer.granted.heard + timeout;
            if due <= now {
                missed.push(peer.id);
            } else {
                self.support_due = self.support_due.min(due);
            }
        }
        missed
    }
}
