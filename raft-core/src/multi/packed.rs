//! The [`Raft`] of a dozing or sleeping member, packed into as few bytes as possible.
//!
//! A [`Raft`] takes more than a kilobyte, most of it for work in progress: queues, windows and
//! timers. An idle member has no such work. About twenty numbers remain, most of them small or
//! close to each other.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::BytesMut;
use quorate_clocks::codec::{Reader, add_difference, difference};
use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_transport::Receipt;

use crate::forward::Forwarded;
use crate::gate::Gate;
use crate::log::{Log, Members, MembershipAt};
use crate::marks::Marks;
use crate::progress::{Inflights, Mode, Progress};
use crate::promises::Lease;
use crate::propose::Proposals;
use crate::raft::RoleState;
use crate::reads::{Reads, RestingReads};
use crate::saved::{Packed, Saved};
use crate::stopped::Hints;
use crate::uncompared::Uncompared;
use crate::{Cause, Config, HardState, Index, Membership, Position, Raft, Role};

/// The [`Raft`] of a dozing member, as it was when the member began to doze.
#[derive(Clone, Debug)]
pub(super) enum Stored {
    Whole(Box<Raft>),
    Packed(PackedRaft),
}

impl Stored {
    pub(super) const fn is_whole(&self) -> bool {
        matches!(self, Self::Whole(_))
    }

    /// Packs the member. Returns false if it was already packed.
    pub(super) fn pack(&mut self) -> bool {
        let Self::Whole(raft) = self else {
            return false;
        };
        *self = Self::Packed(PackedRaft::new(raft));
        true
    }

    pub(super) fn into_raft(self, template: &Config) -> Box<Raft> {
        match self {
            Self::Whole(raft) => raft,
            Self::Packed(packed) => Box::new(packed.unpack(template)),
        }
    }
}

/// A packed [`Raft`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct PackedRaft(Box<[u8]>);

impl PackedRaft {
    /// Stores a member that [is idle](Raft::is_idle). The caller drops `raft` afterwards.
    pub(super) fn new(raft: &mut Raft) -> Self {
        let seed = raft.reset_for_packing();
        Self(encode(raft, seed)[..].into())
    }

    /// Rebuilds the member. `template` has its settings, and a plain majority or nobody as
    /// initial members.
    pub(super) fn unpack(&self, template: &Config) -> Raft {
        decode(&self.0, template)
    }

    /// The leader that the member follows, or the member itself if it leads.
    pub(super) fn leader(&self) -> NodeId {
        take(&mut Reader::new(&self.0))
    }
}

impl Raft {
    /// Whether this member has no work in progress. Its whole log is committed, durable and
    /// applied, and nothing waits.
    pub(super) fn is_idle(&self) -> bool {
        self.is_settled() && (self.role != Role::Leader || self.reads.is_answered())
    }

    /// Like [`is_idle`](Self::is_idle), but a round of heartbeats may be unanswered.
    pub(super) fn is_settled(&self) -> bool {
        let last = self.log.last().index;
        let leads = match (self.role, self.leader) {
            (Role::Leader, _) => self.commit >= self.term_start,
            (Role::Follower, Some(_)) => true,
            _ => return false,
        };
        let members = self.membership();
        leads
            && (self.commit, self.applied, self.gate.durable_index()) == (last, last, last)
            && !self.has_write()
            && !self.has_event()
            && self.gate.is_idle()
            && self.reads.is_idle()
            && self.forwarded.rest().is_some()
            && self.transfer.is_none()
            && self.hints.is_settled()
            && !self.wants_promises()
            && self.saves_promise_at.is_none()
            && self.proposals.is_empty()
            && self.incoming.is_none()
            && self.restoring.is_none()
            && self.lost <= self.log.last()
            && !self.is_halted()
            && !self.peers.iter().any(|peer| peer.has_regressed)
            && self.loading.is_none()
            && self.reported == self.role_state()
            && (self.role != Role::Leader || self.peers.len() == self.others.len())
            && !members.is_joint()
            && members.contains(self.config.id)
            && self.is_admission_idle()
    }

    /// Resets everything that is not stored: what can be computed again, and what has no meaning
    /// after a sleep. Returns the seed for the random numbers that follow.
    fn reset_for_packing(&mut self) -> u64 {
        // Unpacking assumes that the whole log is durable and applied.
        debug_assert_eq!(self.applied, self.log.last().index);
        debug_assert!(!self.has_write() && self.gate.durable_index() == self.applied);
        let seed = self.random.next_u64();
        self.random = SplitMix64::new(seed);
        self.hard_state_gate = self.gate.everything();
        self.log.evict_durable(self.gate.durable_index());
        self.votes.clear();
        self.early_hint = None;
        self.lease = Lease::NONE;
        // Times that have passed need only one byte then.
        self.no_vote_until = self.no_vote_until.max(self.now);
        self.permits_until = self.permits_until.max(self.now);
        self.reads = Reads::resume(&self.config, self.reads.rest());
        self.marks = Marks::resume(self.marks.rest());
        let relayed = self.proposals.relayed.take();
        self.proposals = Proposals::resume(self.leadership_start(), relayed);
        self.lost = Position::ZERO;
        self.disk_watch = crate::stall::DiskWatch::default();
        self.load_again_at = self.now;
        // `wake` sets these.
        self.election_at = self.now;
        self.heartbeat_at = self.now;
        self.quorum_check_at = self.now;
        let now = self.now;
        for peer in &mut self.peers {
            // A follower that is not up to date is probed again.
            let is_streamed =
                matches!(&peer.mode, Mode::Replicate { in_flight } if in_flight.is_empty());
            let rested = Progress {
                is_witness: peer.is_witness,
                matched: peer.matched,
                sent_commit: peer.sent_commit,
                answered: peer.answered,
                round: peer.round,
                mode: unpacked_mode(is_streamed),
                ..Progress::new(peer.id, peer.matched.next(), now)
            };
            *peer = rested;
        }
        seed
    }

    /// Restarts the timers after a sleep. `heard` is when the node of the leader was last heard,
    /// which counts as a heartbeat of the leader.
    pub(super) fn wake(&mut self, now: Instant, heard: Option<Instant>) {
        self.advance(now);
        let now = self.now;
        if self.role == Role::Leader {
            // The followers had no heartbeats to answer, so they get a whole timeout to answer the
            // next.
            self.quorum_check_at = now + self.config.election_timeout;
            self.heartbeat_at = now;
            self.reads.want_round();
            return;
        }
        self.reset_election_timer();
        if let Some(heard) = heard {
            self.leader_heard = self.leader_heard.max(Some(heard));
            self.election_at = heard.min(now) + self.election_at.since(now);
        }
    }
}

/// How a leader sends to a follower after a sleep.
const fn unpacked_mode(is_streamed: bool) -> Mode {
    if is_streamed {
        let in_flight = Inflights::new();
        Mode::Replicate { in_flight }
    } else {
        Mode::Probe { waiting: true }
    }
}

fn encode(raft: &Raft, seed: u64) -> BytesMut {
    // A new field of `Raft` must either be stored here or be reset by `reset_for_packing`.
    let Raft {
        config,
        others: _,
        random: _,
        now,
        hard_state: HardState { term, vote },
        hard_state_gate: _,
        log,
        gate,
        commit: _,
        applied: _,
        role: _,
        leader,
        leader_heard,
        no_vote_until,
        saves_promise_at: _,
        election_at: _,
        hints,
        early_hint: _,
        votes: _,
        peers,
        term_start,
        heartbeat_at: _,
        quorum_check_at: _,
        reads,
        lease: _,
        permits_until,
        transfer: _,
        disk_watch: _,
        handicaps,
        forwarded,
        proposals,
        marks,
        incoming: _,
        restoring: _,
        lost: _,
        loading: _,
        load_wanted: _,
        load_again_at: _,
        events: _,
        reported: _,
        role_changed: _,
        cause,
        admission,
        is_paused: _,
        counters,
        lent: _,
        next_peer: _,
    } = raft;
    let mut packed = Packed(BytesMut::with_capacity(1_000));
    let out = &mut packed;
    // Instants are stored as their difference to `now`, indexes as their distance from the last
    // one.
    let since_now = |at: Instant| difference(now.as_nanos(), at.as_nanos());
    let last = log.last().index.0;
    leader.unwrap_or_default().save(out);
    now.save(out);
    seed.save(out);
    term.save(out);
    vote.save(out);
    last.save(out);
    (last - log.start().index.0).save(out);
    log.start().term.save(out);
    log.runs().len().save(out);
    for run in log.runs() {
        run.term.save(out);
        (last - run.index.0).save(out);
    }
    put_membership(&config.founders, out);
    log.members().iter().count().save(out);
    for MembershipAt { index, membership } in log.members().iter() {
        index.save(out);
        let is_founders = membership.is_identical(&config.founders);
        is_founders.save(out);
        if !is_founders {
            put_membership(membership, out);
        }
    }
    gate.everything().save(out);
    gate.dropped().save(out);
    leader_heard.map(since_now).save(out);
    since_now(*no_vote_until).save(out);
    hints.is_explicit.save(out);
    term_start.save(out);
    let reads = reads.rest();
    reads.next_ticket.save(out);
    reads.round.save(out);
    reads.confirmed_sent_at.map(since_now).save(out);
    reads.leases_ended.save(out);
    since_now(*permits_until).save(out);
    forwarded.rest().unwrap_or_default().save(out);
    proposals.relayed.save(out);
    let current = marks.rest();
    current.map(|(at, index)| (since_now(at), index)).save(out);
    cause.save(out);
    counters.save(out);
    admission.save(out);
    peers.len().save(out);
    for peer in peers {
        peer.id.save(out);
        matches!(peer.mode, Mode::Replicate { .. }).save(out);
        difference(last, peer.matched.0).save(out);
        difference(last, peer.sent_commit.0).save(out);
        since_now(peer.answered).save(out);
        difference(reads.round, peer.round).save(out);
    }
    // Last, so that the usual member needs no byte for them. Each group can have its own zones.
    if !handicaps.is_empty() || !config.zones.is_empty() {
        handicaps.save(out);
        config.zones.save(out);
    }
    packed.0
}

fn decode(bytes: &[u8], template: &Config) -> Raft {
    let from = &mut Reader::new(bytes);
    let leader = take(from);
    let now: Instant = take(from);
    let since_now = |span| Instant::from_nanos(add_difference(now.as_nanos(), span));
    let seed = take(from);
    let hard_state = HardState {
        term: take(from),
        vote: take(from),
    };
    let last: u64 = take(from);
    let before_last = |distance| Index(last.saturating_sub(distance));
    let start = Position {
        index: before_last(take(from)),
        term: take(from),
    };
    let runs = (0..take(from)).map(|_: u64| Position {
        term: take(from),
        index: before_last(take(from)),
    });
    let runs = runs.collect();
    let founders = take_membership(from, &template.founders);
    let memberships = (0..take(from)).map(|_: u64| {
        let index: Index = take(from);
        let is_founders = take(from);
        let membership = if is_founders {
            founders.clone()
        } else {
            take_membership(from, &template.founders)
        };
        MembershipAt { index, membership }
    });
    let mut older: VecDeque<_> = memberships.collect();
    let newest = older.pop_back().unwrap_or_default();
    let log = Log::resume(start, runs, Index(last), Members::resume(older, newest));
    let receipt: Receipt = take(from);
    let dropped = take(from);
    let config = Config {
        founders,
        zones: BTreeMap::new(),
        ..template.clone()
    };
    let mut raft = Raft::follower(config, log, hard_state, Index(last), seed, now);
    let config = &raft.config;
    raft.gate = Gate::resume(receipt, Index(last), config.max_outbox, dropped);
    raft.hard_state_gate = receipt;
    raft.role = if leader == config.id {
        Role::Leader
    } else {
        Role::Follower
    };
    raft.leader = Some(leader);
    raft.reported = RoleState {
        role: raft.role,
        term: hard_state.term,
        leader: raft.leader,
    };
    raft.election_at = now;
    raft.leader_heard = take::<Option<u64>>(from).map(since_now);
    raft.no_vote_until = since_now(take(from));
    raft.hints = Hints::settled(take(from));
    raft.term_start = take(from);
    let reads = RestingReads {
        next_ticket: take(from),
        round: take(from),
        confirmed_sent_at: take::<Option<u64>>(from).map(since_now),
        leases_ended: take(from),
    };
    raft.reads = Reads::resume(config, reads);
    raft.permits_until = since_now(take(from));
    raft.forwarded = Forwarded::resume(take(from));
    raft.proposals = Proposals::resume(raft.leadership_start(), take(from));
    let current = take::<Option<(u64, Index)>>(from);
    raft.marks = Marks::resume(current.map(|(at, index)| (since_now(at), index)));
    raft.cause = Cause::load(from).unwrap_or(Cause::Started);
    raft.counters = Uncompared(take(from));
    raft.admission = take(from);
    let peers = (0..take(from)).map(|_: u64| {
        let id = take(from);
        let mode = unpacked_mode(take(from));
        let matched = Index(add_difference(last, take(from)));
        Progress {
            counts: raft.counts(id),
            is_witness: raft.membership().is_witness(id),
            mode,
            matched,
            sent_commit: Index(add_difference(last, take(from))),
            answered: since_now(take(from)),
            round: add_difference(reads.round, take(from)),
            ..Progress::new(id, matched.next(), now)
        }
    });
    raft.peers = peers.collect();
    if !from.rest().is_empty() {
        raft.handicaps = take(from);
        raft.config.zones = take(from);
    }
    raft
}

/// Reads the next value. The bytes are those of [`encode`], so this always succeeds.
fn take<T: Saved + Default>(from: &mut Reader<'_>) -> T {
    T::load(from).unwrap_or_default()
}

/// Stores only the voters of the usual membership, a plain majority without records.
fn put_membership(membership: &Membership, out: &mut Packed) {
    let voters = membership.members();
    let is_plain = membership.records().is_empty()
        && Membership::of_voters(voters.iter().copied()).is_ok_and(|plain| plain == *membership);
    is_plain.save(out);
    if is_plain {
        voters.len().save(out);
        voters.iter().for_each(|voter| voter.save(out));
    } else {
        membership.save(out);
    }
}

/// Shares `usual`, a plain majority, if the stored membership is the same. Building one takes
/// several allocations.
fn take_membership(from: &mut Reader<'_>, usual: &Membership) -> Membership {
    let is_plain = take(from);
    if is_plain {
        let voters: Vec<NodeId> = take(from);
        if voters == usual.members() {
            return usual.clone();
        }
        Membership::of_voters(voters).unwrap_or_default()
    } else {
        take(from)
    }
}

#[cfg(test)]
pub(super) mod tests;
