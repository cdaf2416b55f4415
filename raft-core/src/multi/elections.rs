//! Limits the members that look for a leader at one time.
//!
//! After a restart, thousands of members greet their peers and stand for election. If their
//! messages queue for longer than an election timeout, each answer comes too late, all members
//! begin again, and the queues only grow. So a timeout of such a member begins an *attempt*, which
//! ends when a quorum has answered. The other members wait, and send nothing.
//!
//! A follower that gives up its leader stands at once, and only its further tries wait. So a
//! failover takes one election for all groups, also on a long link.
//!
//! The limit on open attempts adapts like the window of TCP. It only delays timeouts,
//! so it has no bearing on safety.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::time::Duration;

use quorate_clocks::{Instant, NodeId};

use super::{GroupId, MultiRaft, Place};
use crate::{Raft, Role};

/// The limit while no member has to wait. The docs of `handle_some_timeouts` name this number.
const FIRST_LIMIT: usize = 8;
const MIN_LIMIT: usize = 2;

/// An attempt that takes less than this fraction of an election timeout raises the limit by one.
/// So the limit doubles in each round trip.
const QUICK_FRACTION: u32 = 4;
/// An attempt that takes more than this fraction halves the limit.
const SLOW_FRACTION: u32 = 2;

/// The node counts as crowded for this many election timeouts after a member had to wait, and its
/// members repeat a greeting only after as many. That covers the longest election timer.
const CROWDED_TIMEOUTS: u32 = 2;

#[derive(Clone, Debug)]
pub(super) struct Elections {
    timeout: Duration,
    limit: usize,
    open: BTreeMap<Place, Attempt>,
    /// When the attempts began, oldest first. Some of them have ended.
    began: VecDeque<(Instant, Place)>,
    /// Sorted by the members' election timers. These are random, so each node has another order,
    /// and two members of a group rarely stand at once. A member may have found a leader meanwhile.
    waiting: BTreeSet<(Instant, Place)>,
    crowded_until: Instant,
}

#[derive(Clone, Debug)]
struct Attempt {
    began: Instant,
    /// The member's last timeout.
    asked_at: Instant,
    /// The answers that came before `asked_at`, or quickly after it.
    answers: Answers,
}

/// Changes with each useful answer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Answers {
    role: Role,
    greetings: usize,
    votes: usize,
}

impl Answers {
    fn of(raft: &Raft) -> Self {
        Self {
            role: raft.role,
            greetings: raft.others.iter().filter(|id| raft.reaches(**id)).count(),
            votes: raft.votes.len(),
        }
    }
}

/// What becomes of a timeout that is due.
pub(super) enum Pace {
    /// The limit does not concern it.
    Free,
    /// It begins or continues an attempt.
    Attempt,
    /// The member is in the queue, and needs no timer.
    Wait,
}

impl Elections {
    pub(super) const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            limit: FIRST_LIMIT,
            open: BTreeMap::new(),
            began: VecDeque::new(),
            waiting: BTreeSet::new(),
            crowded_until: Instant::ORIGIN,
        }
    }

    fn has_room(&self) -> bool {
        self.open.len() < self.limit
    }

    /// When a waiting member can go on, unless an answer comes first.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        self.waiting.first()?;
        match self.began.front() {
            Some((began, _)) if !self.has_room() => Some(*began + self.timeout),
            _ => Some(now),
        }
    }

    /// Decides about a member whose timeout is due. `has_waited` if it comes from the queue.
    pub(super) fn pace(
        &mut self,
        place: Place,
        raft: &Raft,
        has_waited: bool,
        now: Instant,
    ) -> Pace {
        let seeks_leader = raft.role != Role::Leader && raft.leader.is_none();
        // An operator waits for a recovery, and a member that cannot stand causes no election.
        if !seeks_leader || raft.is_recovering() || !raft.is_promotable() {
            return Pace::Free;
        }
        // A sole voter needs no answer.
        if is_quorum(raft, |_| false) {
            return Pace::Free;
        }
        let is_open = self.open.contains_key(&place);
        if self.open.is_empty() && self.waiting.is_empty() {
            self.limit = FIRST_LIMIT;
        }
        if is_open || has_waited || self.has_room() && self.waiting.is_empty() {
            return Pace::Attempt;
        }
        self.waiting.insert((raft.election_at, place));
        self.crowded_until = now + self.timeout.saturating_mul(CROWDED_TIMEOUTS);
        Pace::Wait
    }

    /// Takes the first member from the queue.
    pub(super) fn next(&mut self, is_limited: bool, now: Instant) -> Option<Place> {
        if is_limited && !self.has_room() {
            return None;
        }
        let (_, place) = self.waiting.pop_first()?;
        self.crowded_until = now + self.timeout.saturating_mul(CROWDED_TIMEOUTS);
        Some(place)
    }

    /// The member has handled the timeout of an attempt.
    pub(super) fn note_attempt(&mut self, place: Place, raft: &Raft, now: Instant) {
        let answers = Answers::of(raft);
        let attempt = self.open.entry(place).or_insert_with(|| {
            self.began.push_back((now, place));
            Attempt {
                began: now,
                asked_at: now,
                answers,
            }
        });
        attempt.asked_at = now;
        attempt.answers = answers;
    }

    /// Ends the attempt of a member that awaits no further answer. Call it after each input.
    #[inline]
    pub(super) fn review(&mut self, place: Place, raft: &mut Raft, now: Instant) {
        // No attempt waits for a node outside of its quorum. If that node falls behind, repeated
        // greetings would let it fall further.
        if now < self.crowded_until {
            raft.delay_repeated_greetings(self.timeout.saturating_mul(CROWDED_TIMEOUTS));
        }
        if !self.open.is_empty() {
            self.review_open(place, raft, now);
        }
    }

    #[inline(never)]
    fn review_open(&mut self, place: Place, raft: &Raft, now: Instant) {
        let Some(attempt) = self.open.get_mut(&place) else {
            return;
        };
        let took = now.since(attempt.began);
        if is_answered(raft) {
            if took > self.timeout / SLOW_FRACTION {
                self.lower_limit();
            } else if !took.is_zero() && took < self.timeout / QUICK_FRACTION {
                self.raise_limit();
            }
        } else if is_quorum(raft, |id| !raft.is_unreachable(id)) {
            if now.since(attempt.asked_at) < self.timeout / QUICK_FRACTION {
                attempt.answers = Answers::of(raft);
            }
            return;
        }
        self.forget(place);
    }

    pub(super) fn forget(&mut self, place: Place) {
        if self.open.remove(&place).is_some() && self.open.is_empty() {
            self.began = VecDeque::new();
        }
    }

    fn raise_limit(&mut self) {
        self.limit += usize::from(!self.waiting.is_empty());
    }

    fn lower_limit(&mut self) {
        self.limit = MIN_LIMIT.max(self.limit / 2);
    }
}

/// Whether the member is a quorum together with the others that `count`.
fn is_quorum(raft: &Raft, count: impl Fn(NodeId) -> bool) -> bool {
    (raft.membership()).is_quorum(|id| id == raft.config.id || count(id))
}

/// Whether a quorum has answered all that the member has asked. A refusal is an answer too.
fn is_answered(raft: &Raft) -> bool {
    match raft.role {
        Role::Leader => true,
        Role::Follower => {
            raft.leader.is_some() || is_quorum(raft, |id| raft.has_finished_greeting(id))
        }
        Role::PreCandidate | Role::Candidate => {
            (raft.membership()).is_quorum(|id| raft.votes.contains_key(&id))
        }
    }
}

impl MultiRaft {
    /// Ends the attempts that have lasted for an election timeout.
    pub(super) fn expire_attempts(&mut self) {
        let elections = &mut self.elections;
        while let Some(&(began, place)) = elections.began.front()
            && self.now >= began + elections.timeout
        {
            elections.began.pop_front();
            let Some(attempt) = elections.open.get(&place).filter(|it| it.began == began) else {
                continue;
            };
            // Busy nodes answer late. Without a late answer, the group runs on too few nodes, and
            // such groups must not hold up the others.
            let awake = self.groups.awake(place);
            if awake.is_some_and(|it| Answers::of(&it.raft) == attempt.answers) {
                elections.raise_limit();
            } else {
                elections.lower_limit();
            }
            elections.forget(place);
        }
    }

    /// Like [`Raft::campaign`] for a member without a leader, but within the limits of
    /// [`handle_some_timeouts`](Self::handle_some_timeouts).
    #[doc(hidden)]
    pub fn hasten_election(&mut self, group: GroupId, now: Instant) {
        self.advance(now);
        if let Some(place) = self.groups.place(group)
            && let Some(awake) = self.groups.awake(place)
            && awake.raft.leader.is_none()
        {
            let raft = &mut awake.raft;
            let is_standing = raft.role != Role::Follower;
            if !(is_standing && self.elections.open.contains_key(&place)) {
                raft.election_at = raft.election_at.min(self.now.max(raft.promise_ends_at()));
                self.schedule(place);
            }
        }
    }
}
