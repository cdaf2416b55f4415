//! The machine of one node.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::convert::Infallible;
use core::time::Duration;

use quorate_clocks::{Incarnation, Instant, NodeId, SplitMix64};
use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};

use super::acceptor::Acceptor;
use super::{Ballot, Config, ConfigError, Message};

/// A message whose round is further ahead of all known ones is damaged. Following it would use up
/// the rounds.
const MAX_ROUNDS_AHEAD: u64 = 1 << 32;

/// Maximum number of messages that wait to be sent, for each voter. Beyond it the oldest are
/// dropped, like messages that the network loses.
const MAX_OUTBOX: usize = 16;

/// One node's part in a lease: it grants the lease with the other voters, and may hold it.
///
/// The [module](super) has an example.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct PaxosLease {
    pub(super) config: Config,
    incarnation: Incarnation,
    others: Vec<NodeId>,
    /// The latest time that any call has named.
    pub(super) now: Instant,
    pub(super) acceptor: Acceptor,
    /// The highest round that this node knows.
    pub(super) round: u64,
    pub(super) is_wanted: bool,
    pub(super) attempt: Option<Attempt>,
    /// The voters that have granted what the attempt asks for.
    pub(super) granted_by: Vec<NodeId>,
    pub(super) held: Option<Held>,
    /// What the application knows of `held`.
    reported: Option<Held>,
    /// When to retry or to renew.
    pub(super) next_at: Option<Instant>,
    outbox: VecDeque<(NodeId, Message)>,
    pub(super) dropped: u64,
}

/// An attempt to get or to renew the lease.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Attempt {
    /// What the voters are asked.
    request: Message,
    /// The time before the first message.
    since: Instant,
    pub(super) is_refused: bool,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Held {
    /// The ballot that won the lease. Renewals keep it.
    first: Ballot,
    /// The ballot of the last renewal.
    pub(super) ballot: Ballot,
    until: Instant,
}

/// What the application must know.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// This node holds the lease.
    Acquired {
        /// Stop acting as the holder at this time, unless the lease is renewed before.
        until: Instant,
    },
    /// This node holds the lease for longer.
    Renewed {
        /// The new end.
        until: Instant,
    },
    /// This node no longer holds the lease. Unless it was released, the machine tries to get it
    /// again.
    Lost,
}

impl PaxosLease {
    /// Starts a node. It neither votes nor answers for one [term](Config::term).
    ///
    /// `incarnation` must be different for each start of this node. Use
    /// `quorate_clocks::random_seed`: a counter starts again when its disk is lost. With a repeated
    /// one, a late answer from before the restart can count as a grant, and two nodes can hold the
    /// lease.
    ///
    /// # Errors
    ///
    /// If the node is not a voter, or a setting is out of bounds.
    pub fn new(
        config: Config,
        incarnation: Incarnation,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        config.check()?;
        let mut others = config.voters.members();
        others.retain(|id| *id != config.id);
        Ok(Self {
            incarnation,
            others,
            now,
            acceptor: Acceptor::new(config.term, now),
            round: 0,
            is_wanted: false,
            attempt: None,
            granted_by: Vec::new(),
            held: None,
            reported: None,
            next_at: None,
            outbox: VecDeque::new(),
            dropped: 0,
            config,
        })
    }

    /// This node.
    pub const fn id(&self) -> NodeId {
        self.config.id
    }

    /// Tries to get the lease until it succeeds, and then renews it until
    /// [`release`](Self::release) is called.
    pub fn acquire(&mut self, now: Instant) {
        self.advance(now);
        if !self.is_wanted {
            self.is_wanted = true;
            self.begin_attempt();
        }
    }

    /// Releases the lease, or stops trying to acquire it. Stop acting as the holder before you call
    /// this.
    pub fn release(&mut self, now: Instant) {
        self.advance(now);
        self.is_wanted = false;
        self.next_at = None;
        let held = self.held.take().map(|held| held.ballot);
        let attempted = self.attempt.take().map(|attempt| attempt.request.ballot());
        self.granted_by.clear();
        for ballot in held.into_iter().chain(attempted) {
            self.ask_all(Message::Release { ballot });
        }
    }

    /// Until when this node may act as the holder. `None` if it does not hold the lease.
    ///
    /// Compare it with the time directly before each action.
    pub fn held_until(&self) -> Option<Instant> {
        self.held.map(|held| held.until)
    }

    /// Whether this node holds the lease.
    #[must_use = "the work must stop if this is `false`"]
    pub fn is_held(&self, now: Instant) -> bool {
        self.held_until()
            .is_some_and(|until| now.max(self.now) < until)
    }

    /// The holder, as far as this node knows. Use it to forward requests, never to decide who may
    /// act.
    pub fn holder(&self, now: Instant) -> Option<NodeId> {
        let lease = self.acceptor.lease(now.max(self.now));
        lease.map(|lease| lease.node)
    }

    /// The number of messages that were dropped because they were from a stranger or damaged.
    pub const fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Handles a message of another voter. `from` is the node that sent it, as the transport
    /// verified it.
    pub fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
        self.advance(now);
        if !self.is_credible(from, &message) {
            self.dropped = self.dropped.saturating_add(1);
            return;
        }
        match message {
            Message::Prepare { ballot }
            | Message::Accept { ballot }
            | Message::Release { ballot } => {
                self.round = self.round.max(ballot.round);
                if let Some(answer) = self.acceptor.handle(message, self.now) {
                    self.send(from, answer);
                }
            }
            Message::Refused { round, .. } => {
                self.round = self.round.max(round);
                self.handle_answer(from, message);
            }
            Message::Promise { .. } | Message::Accepted { .. } => self.handle_answer(from, message),
        }
    }

    /// Retries, renews, and notices the end of the lease. Harmless when called early, late or
    /// twice.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
        if !self.is_wanted || self.next_at.is_none_or(|at| self.now < at) {
            return;
        }
        // An attempt whose time is half over would have to be renewed at once.
        let half = self.config.holding_time() / 2;
        let is_fresh = |attempt: &Attempt| !attempt.is_refused && self.now < attempt.since + half;
        match self.attempt.filter(is_fresh) {
            Some(attempt) => {
                self.next_at = Some(self.now + self.config.retry);
                self.ask_all(attempt.request);
            }
            None => self.begin_attempt(),
        }
    }

    /// Does nothing, because the lease writes nothing.
    pub const fn handle_written(&mut self, _receipt: Receipt, _now: Instant) {}

    /// Does nothing: the node sends its requests again after [`Config::retry`].
    pub const fn handle_unreachable(&mut self, _to: NodeId, _now: Instant) {}

    /// Always returns `None`, because the lease writes nothing.
    pub const fn poll_write(&mut self) -> Option<Write<Infallible>> {
        None
    }

    /// Returns the next message to send.
    #[must_use = "the message is lost unless the caller sends it"]
    pub fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        let (to, message) = self.outbox.pop_front()?;
        let lane = Lane::Urgent;
        Some(Transmit { to, lane, message })
    }

    /// Returns what the application must know next.
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<Event> {
        let (event, reported) = match (self.reported, self.held) {
            (reported, held) if reported == held => return None,
            (None, Some(held)) => (Event::Acquired { until: held.until }, Some(held)),
            (Some(reported), Some(held)) if reported.first == held.first => {
                (Event::Renewed { until: held.until }, Some(held))
            }
            _ => (Event::Lost, None),
        };
        self.reported = reported;
        Some(event)
    }

    /// Returns when to call [`handle_timeout`](Self::handle_timeout) next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.next_at.into_iter().chain(self.held_until()).min()
    }

    /// Updates the time, and drops the lease if it has expired.
    pub(super) fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now);
        if self.held.is_some_and(|held| held.until <= self.now) {
            self.held = None;
        }
    }

    pub(super) fn begin_attempt(&mut self) {
        let failed = self.attempt.take();
        self.granted_by.clear();
        // Release a failed attempt, so that it does not block other candidates for a term. But not
        // while the lease is held: at a voter that accepted the failed renewal, that ballot is what
        // protects the lease.
        if let Some(failed) = failed.filter(|_| self.held.is_none()) {
            let ballot = failed.request.ballot();
            self.ask_all(Message::Release { ballot });
        }
        self.round = self.round.saturating_add(1);
        let ballot = Ballot {
            round: self.round,
            node: self.config.id,
            life: self.incarnation,
        };
        self.next_at = Some(self.now + self.config.retry + self.random_delay());
        self.begin_stage(Message::Prepare { ballot }, self.now);
    }

    fn begin_stage(&mut self, request: Message, since: Instant) {
        self.granted_by.clear();
        self.attempt = Some(Attempt {
            request,
            since,
            is_refused: false,
        });
        self.ask_all(request);
    }

    /// Candidates that always retry at the same time would interrupt each other forever.
    fn random_delay(&self) -> Duration {
        let longest = u64::try_from(self.config.retry.as_nanos()).unwrap_or(u64::MAX);
        let seed =
            self.round ^ self.config.id.0.rotate_left(32) ^ self.incarnation.0.rotate_left(16);
        Duration::from_nanos(SplitMix64::new(seed).below(longest))
    }

    /// Sends a request to all voters that have not granted it, including this node.
    fn ask_all(&mut self, request: Message) {
        for at in 0..self.others.len() {
            if let Some(&to) = self.others.get(at)
                && !self.granted_by.contains(&to)
            {
                self.send(to, request);
            }
        }
        if let Some(answer) = self.acceptor.handle(request, self.now) {
            self.handle_answer(self.config.id, answer);
        }
    }

    fn send(&mut self, to: NodeId, message: Message) {
        if self.outbox.len() >= MAX_OUTBOX * self.others.len() {
            self.outbox.pop_front();
        }
        self.outbox.push_back((to, message));
    }

    /// Counts an answer to the current attempt. A quorum of promises begins the second stage, and a
    /// quorum of `Accepted` wins the lease. The numbered rules are in the [module's docs](super).
    fn handle_answer(&mut self, from: NodeId, answer: Message) {
        let Some(attempt) = &mut self.attempt else {
            return;
        };
        let ballot = attempt.request.ballot();
        if answer.ballot() != ballot {
            return;
        }
        // Rule 3: a lease from an earlier attempt counts like that of another owner, unless this
        // node still holds it.
        let is_mine = |lease: Ballot| self.held.is_some_and(|held| lease >= held.ballot);
        let is_granted = match (attempt.request, answer) {
            (Message::Prepare { .. }, Message::Promise { lease, .. }) => lease.is_none_or(is_mine),
            (Message::Accept { .. }, Message::Accepted { .. }) => true,
            (_, Message::Refused { .. }) => false,
            // A late promise.
            _ => return,
        };
        if !is_granted {
            attempt.is_refused = true;
            return;
        }
        // Rule 4: a repeated answer counts once.
        if !self.granted_by.contains(&from) {
            self.granted_by.push(from);
        }
        // Rule 1: count from before the first `Prepare`. Every voter starts its term later, and
        // `holding_time` allows for drift, so the holder stops before any voter forgets the lease.
        // A quorum that completes after `until` wins nothing.
        let until = attempt.since + self.config.holding_time();
        let granted_by = &self.granted_by;
        if until <= self.now || !self.config.voters.is_quorum(|id| granted_by.contains(&id)) {
            return;
        }
        if let Message::Prepare { .. } = attempt.request {
            let since = attempt.since;
            return self.begin_stage(Message::Accept { ballot }, since);
        }
        debug_assert!(self.is_wanted && ballot.node == self.config.id);
        let renewal = attempt.since + self.config.holding_time() / 2;
        self.next_at = Some(renewal.max(self.now + self.config.retry));
        self.attempt = None;
        self.held = Some(Held {
            first: self.held.map_or(ballot, |held| held.first),
            ballot,
            until,
        });
    }

    /// Whether a message can come from this voter.
    fn is_credible(&self, from: NodeId, message: &Message) -> bool {
        let ballot = message.ballot();
        let (owner, round) = match message {
            Message::Prepare { .. } | Message::Accept { .. } | Message::Release { .. } => {
                (from, ballot.round)
            }
            Message::Refused { round, .. } => (self.config.id, *round),
            Message::Promise { .. } | Message::Accepted { .. } => (self.config.id, ballot.round),
        };
        let is_voter = from != self.config.id && self.config.voters.contains(from);
        is_voter && ballot.node == owner && round <= self.round.saturating_add(MAX_ROUNDS_AHEAD)
    }
}

impl Machine for PaxosLease {
    type Message = Message;
    type Write = Infallible;
    type Event = Event;

    fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
        Self::handle_message(self, from, message, now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        Self::handle_timeout(self, now);
    }

    fn handle_written(&mut self, _: Receipt, _: Instant) {}

    fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        Self::poll_transmit(self)
    }

    fn poll_write(&mut self) -> Option<Write<Infallible>> {
        None
    }

    fn poll_event(&mut self) -> Option<Event> {
        Self::poll_event(self)
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Self::poll_timeout(self)
    }
}
