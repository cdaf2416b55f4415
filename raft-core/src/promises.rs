//! Lease reads, and the promises not to vote on which a lease rests (thesis §6.4.1).
//!
//! 1. While it serves lease reads, the leader sends its followers the time on its own clock.
//! 2. A follower withholds its vote for its own election timeout, and answers with that length.
//! 3. The lease lasts from the leader's time for as long as a quorum has promised, less the drift
//!    of the clocks.
//!
//! The lease counts no other answer, so the members can have any timeouts. A follower without an
//! open promise can [replace a crashed leader at once](crate::stopped). A promise also holds across
//! a restart: `admission::promise` saves its length.
//!
//! A leader of 0.1.4 does not ask, and counts every answer to a heartbeat as a promise. So each
//! message of a leader binds its follower, until that leader has said otherwise.

use core::time::Duration;

use quorate_clocks::internal::nanos;
use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use crate::{Config, Index, LeasePermit, Message, Promise, PromiseRequest, Raft, ReadError, Role};

/// A leader asks for promises for this many election timeouts after a lease read.
const ASKS_FOR_TIMEOUTS: u32 = 4;

/// The lease of a leader. Each term begins without one.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Lease {
    /// The end of the lease on this leader's clock.
    pub(crate) until: Instant,
    /// This leader asks for promises until this time.
    asks_until: Instant,
    /// The earliest time for the next request.
    ask_at: Instant,
}

crate::saved::saved!(struct Lease {
    until, asks_until, ask_at
});

impl Lease {
    pub(crate) const NONE: Self = Self {
        until: Instant::ORIGIN,
        asks_until: Instant::ORIGIN,
        ask_at: Instant::ORIGIN,
    };
}

/// # Reading on a lease
impl Raft {
    /// Permits a linearizable read now, without messages, while the leader holds a lease.
    ///
    /// The lease rests on promises of a quorum not to vote, which hold even after a restart. The
    /// leader asks for them from the first call on, and until four to five election timeouts after
    /// the last one. So the first call after a quiet time fails with [`ReadError::NoLease`]: serve
    /// that read with [`read`](Self::read), and poll for messages as after any command. Members of
    /// 0.1.4 make no promises.
    ///
    /// A permit is safe if
    ///
    /// * clock rates are at most [`Config::clock_drift_ppm`] off,
    /// * drivers read the clock after a message has arrived, not before, and
    /// * the read ends before [`LeasePermit::until`].
    pub fn lease_read(&mut self, now: Instant) -> Result<LeasePermit, ReadError> {
        if self.role != Role::Leader || self.is_paused {
            return Err(ReadError::NotLeader {
                leader: self.leader.filter(|_| !self.is_paused),
            });
        }
        if self.now.max(now) >= self.lease.until.min(self.lease.asks_until) {
            self.want_lease(now);
        }
        let until = self.lease.until;
        let is_valid = self.gives_permits() && self.now.max(now) < until;
        // Until an entry of its own term is committed, the leader does not know what is committed
        // (§8).
        if is_valid && self.commit >= self.term_start {
            // A transfer waits until this time, because the caller may still be reading.
            self.permits_until = self.permits_until.max(until);
            Ok(LeasePermit {
                index: self.commit,
                until,
            })
        } else {
            Err(ReadError::NoLease)
        }
    }

    /// The voters do not keep their promises if they elect the successor of a transfer. So there
    /// are no permits during a transfer, or after a successor was told to stand.
    fn gives_permits(&self) -> bool {
        !self.reads.has_ended_leases() && self.transfer.is_none()
    }
}

// The leader's side.
impl Raft {
    #[cold]
    fn want_lease(&mut self, now: Instant) {
        if self.config.leases {
            self.advance(now);
            self.keep_asking();
            self.ask_for_promises();
        }
    }

    fn keep_asking(&mut self) {
        let timeout = self.config.election_timeout;
        self.lease.asks_until = self.now + timeout.saturating_mul(ASKS_FOR_TIMEOUTS);
    }

    /// Whether this leader has served a lease read lately.
    pub(crate) fn wants_promises(&self) -> bool {
        self.now < self.lease.asks_until.max(self.permits_until)
    }

    /// Asks all followers, unless that was done within half a heartbeat interval. Learners are
    /// asked too, because they may become voters.
    pub(crate) fn ask_for_promises(&mut self) {
        if self.now < self.lease.ask_at || !self.gives_permits() {
            return;
        }
        self.lease.ask_at = self.now + self.config.heartbeat_interval / 2;
        // A permit leaves no other trace, so that it stays cheap.
        if self.now < self.permits_until {
            self.keep_asking();
        }
        let request = PromiseRequest {
            term: self.hard_state.term,
            asked_at: self.now,
        };
        for peer in &self.peers {
            self.gate.send(Transmit {
                to: peer.id,
                lane: Lane::Urgent,
                message: Message::PromiseRequest(request),
            });
        }
        // This node alone may be a quorum.
        self.count_promises();
    }

    pub(crate) fn handle_promise(&mut self, from: NodeId, promise: Promise) {
        let PromiseRequest { term, asked_at } = promise.to;
        let Some(at) = self.answering_peer(from, term) else {
            return;
        };
        // A leader that restarts never leads in the same term again, so the time is of this clock.
        if asked_at > self.now || !self.config.leases {
            self.counters.0.dropped_messages += 1;
            return;
        }
        // The promise began after the request was sent. A longer lease than this leader's own
        // timeout would only delay transfers.
        let length = Duration::from_nanos(promise.nanos).min(self.config.election_timeout);
        let peer = &mut self.peers[at];
        let until = asked_at + lease_span(length, &self.config);
        peer.promised_until = peer.promised_until.max(until);
        self.count_promises();
        self.commit_awaited_membership();
    }

    /// Sets the lease from the promises of the newest members. Call it when the quorums change.
    pub(crate) fn count_promises(&mut self) {
        // This leader keeps its own vote until its last permit ends.
        let own = self.now + lease_span(self.config.election_timeout, &self.config);
        let promised = self.reached_by_quorum(own, |peer| peer.promised_until);
        self.lease.until = promised.unwrap_or(Instant::ORIGIN);
    }

    /// The last entry, up to `index`, that may be committed while a permit is open.
    ///
    /// Invariant: a quorum of the committed or the newest membership has promised for each open
    /// permit. Such a quorum meets every quorum of the neighbouring memberships, but not those of
    /// later ones. So a membership waits until its own quorum has promised, or the permits end.
    #[cold]
    pub(crate) fn committable_beside_permits(&self, index: Index) -> Index {
        // Not the newest entry, which may only record disks for a change that is not committed.
        let changed_at = self.log.members().changed_at();
        if changed_at > self.commit && self.lease.until < self.permits_until {
            index.min(changed_at.prev())
        } else {
            index
        }
    }

    /// Commits a membership that has only waited for [permits](Self::committable_beside_permits).
    pub(crate) fn commit_awaited_membership(&mut self) {
        if self.role == Role::Leader && self.membership_index() > self.commit {
            self.advance_commit();
        }
    }
}

// The follower's side.
impl Raft {
    pub(crate) fn handle_promise_request(&mut self, from: NodeId, request: PromiseRequest) {
        // The answers to its heartbeats tell a leader of an earlier term about the newer one.
        if request.term < self.hard_state.term || !self.has_saved_promise() {
            self.counters.0.dropped_messages += 1;
            return;
        }
        if !self.follow(from, request.term) {
            return;
        }
        let length = self.config.election_timeout;
        self.no_vote_until = self.no_vote_until.max(self.now + length);
        let promise = Promise {
            to: request,
            nanos: nanos(length),
        };
        self.reply_after_term(from, Message::Promise(promise));
    }

    /// Whether a lease may rely on this node's vote. Nothing but a transfer ends that early.
    pub(crate) fn has_open_promise(&self) -> bool {
        self.now < self.no_vote_until || !self.hints.is_explicit && self.hears_leader()
    }
}

/// The length of a lease on the leader's clock, for a promise of this length.
///
/// The promise lasts for T on the follower's clock. If clock rates are within 1 ± r, that takes at
/// least T / (1 + r) of real time. In that time the leader's clock advances by at least T (1 - r) /
/// (1 + r).
fn lease_span(promise: Duration, config: &Config) -> Duration {
    let drift = u128::from(config.clock_drift_ppm);
    let nanos = promise.as_nanos().saturating_mul(1_000_000 - drift) / (1_000_000 + drift);
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}
