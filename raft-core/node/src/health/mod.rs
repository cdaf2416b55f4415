//! The health of a member, as a machine without I/O.
//!
//! Its inputs are the time, the progress of the workers, digests, and a view of the Raft core. It
//! keeps the [`Condition`]s of its member, and on a leader those of the followers. Its outputs are
//! actions, which `driver/health.rs` executes.
//!
//! | decision | file |
//! |---|---|
//! | what a condition means | `condition` |
//! | whether the disk or the state machine stalls | `workers` |
//! | whose state differs, and who is marked for it | `comparison`, `tally`, `marks` |
//! | how long a comparison without a quorum needs attention | `ties` |
//! | what followers tell their leader | `reports`, `note` |
//! | which nodes reach each other, and what is wrong with their machines | `links`, `space` |
//! | whether a voter lags or is cut off | `observed` |
//! | whether an older copy was recognised in time | `copy` |
//! | whose state must be compared after an older copy | `doubts` |
//! | when a leader hands over, and whom it avoids | `succession` |
//! | how many voters may fail, and what needs attention | `verdict`, `advice` |

mod advice;
mod comparison;
mod condition;
mod copy;
mod doubts;
mod links;
mod marks;
mod note;
mod observed;
mod reports;
#[cfg(all(test, not(loom)))]
mod search;
mod space;
mod succession;
mod tally;
mod ties;
mod verdict;
mod workers;

use std::collections::VecDeque;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Commitment, DiskId, Handicap, Index, Raft, Role, StateDigest};

use crate::{NodeOptions, NodeStatus, Stall};
use comparison::Comparison;
pub use condition::{Condition, Conditions};
use copy::CopyWatch;
pub(crate) use doubts::Doubts;
use doubts::Inquiry;
pub(crate) use links::Links;
use marks::OwnMark;
use note::{Fitness, Note};
pub(crate) use observed::{Lag, Observed, Troubles};
use reports::{Followers, Reported};
pub(crate) use space::Space;
use succession::Succession;
pub use tally::Tally;
pub(crate) use ties::Compared;
use ties::Tie;
pub use verdict::{Evidence, Verdict};
pub(crate) use workers::StallTimeout;
use workers::{Copying, Workers};

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Health {
    workers: Workers,
    copy: CopyWatch,
    /// Whether the members can compare their whole states.
    is_comparable: bool,
    has_unsaved_state: bool,
    /// Most groups of a host never need this.
    exchange: Option<Box<Exchange>>,
}

/// The part of the machine that deals with other members.
#[derive(Clone, Debug, Default, Hash)]
struct Exchange {
    mark: OwnMark,
    tie: Tie,
    inquiry: Option<Box<Inquiry>>,
    copying: Copying,
    comparison: Comparison,
    reported: Reported,
    followers: Followers,
    succession: Succession,
    actions: VecDeque<Action>,
    /// Without a further input, nothing is to be done before this time.
    due: Instant,
}

/// What the machine may see of its member.
#[derive(Clone, Copy)]
pub(crate) struct Facts<'a> {
    pub(crate) raft: &'a Raft,
    pub(crate) options: &'a NodeOptions,
    /// The last entry that the state contains.
    pub(crate) applied: Index,
    pub(crate) now: Instant,
}

/// A member and its disk. Findings about a member end when it gets another disk.
pub(crate) type Seat = (NodeId, Option<DiskId>);

impl Facts<'_> {
    fn id(&self) -> NodeId {
        self.raft.config().id
    }

    fn leads(&self) -> bool {
        self.raft.role() == Role::Leader
    }

    fn seat(&self, id: NodeId) -> Seat {
        let contact = self.raft.membership().contact(id);
        (id, contact.and_then(|it| it.disk))
    }

    fn is_current(&self, seat: Seat) -> bool {
        self.raft.membership().contains(seat.0) && seat == self.seat(seat.0)
    }
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Action {
    Send(NodeId, StateDigest),
    /// Write or remove the file of the mark.
    SaveMark(Option<Index>),
    /// Write or remove the file of the tie.
    SaveTie(Option<Compared>),
    /// Write or remove the file of the doubts, and answer with `handle_saved_doubts`.
    SaveDoubts(Box<Doubts>),
    /// Compute the digest after this entry, unless the state has passed it.
    TakeDigest(Index),
    /// Give these to the core, which chooses each successor with them.
    SetHandicaps(Vec<(NodeId, Handicap)>),
    HandOver(NodeId),
    /// Fail the calls that wait for this former leader, so that their callers try elsewhere.
    ReleaseCallers,
    /// The conditions of this member have changed.
    Publish,
    CountComparedDigest,
    CountSkippedDigest,
    Log(Notice),
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Notice {
    Stall(Option<Stall>),
    SlowDisk(Duration),
    FastDisk,
    NoRecentSlowSync,
    Differs(NodeId, Index),
    Marked(Index),
    LateCopy,
    MarkCleared,
    Tie(Index),
    TieEnded,
    Doubt,
    DoubtEnded,
    SnapshotWithheld(NodeId),
}

// Inputs. Those about the workers, the mark, ties and doubts are in their files.
impl Health {
    pub(crate) fn new(mark: Option<Index>, tie: Option<Compared>, facts: Facts<'_>) -> Self {
        let mut health = Self::default();
        health.handle_disk_progress(facts.now);
        health.handle_apply_progress(facts.now);
        health.copy.note_verdict(facts.raft);
        let is_fit = health.fitness(facts) == Fitness::default();
        if facts.options.state_version > 0 || mark.is_some() || tie.is_some() || !is_fit {
            let exchange = health.wake();
            exchange.mark.found_at = mark;
            exchange.tie.found_in = tie;
        }
        health
    }

    /// Makes the next poll decide again.
    fn wake(&mut self) -> &mut Exchange {
        let exchange = self.exchange.get_or_insert_default();
        exchange.due = Instant::ORIGIN;
        exchange
    }

    /// The state machine has computed its digest after the entry at `index`.
    pub(crate) fn handle_own_digest(&mut self, index: Index, digest: u64, facts: Facts<'_>) {
        self.wake().take_own_digest(index, digest, facts);
    }

    pub(crate) fn handle_message(&mut self, from: NodeId, theirs: StateDigest, facts: Facts<'_>) {
        let exchange = self.wake();
        match Note::decode(theirs) {
            // These pass between any two members.
            Note::Warning => exchange.take_warning(from, facts),
            Note::Warned => exchange.take_answer_to_warning(from, facts),
            _ if facts.leads() => exchange.take_from_follower(from, theirs, facts),
            _ if facts.raft.leader() != Some(from) => {}
            Note::Applied(_) => exchange.reported.take_request(facts),
            Note::Outvoted(index) => exchange.take_outvoted(index, facts),
            Note::Agreed(index) => exchange.take_agreement(Compared::Digests(index)),
            Note::DigestWanted(index) => exchange.actions.push_back(Action::TakeDigest(index)),
            Note::Verified(index) => exchange.take_verification(index, facts),
            // The leader has sent these as a follower.
            Note::Mark(_) | Note::Fitness(_) | Note::State { .. } | Note::Responses { .. } => {}
        }
    }

    /// The state has written itself, or has failed to.
    pub(crate) fn handle_state_check(&mut self, has_failed: bool) {
        if std::mem::replace(&mut self.has_unsaved_state, has_failed) != has_failed {
            self.wake().actions.push_back(Action::Publish);
        }
    }

    /// A peer may have restarted, without the conditions and the settings that it has reported.
    pub(crate) fn handle_greeting(&mut self, from: NodeId, facts: Facts<'_>) {
        self.hasten_warnings();
        let told = |it: &Exchange| it.followers.fitness(facts.seat(from)) != Fitness::default();
        if self.exchange.as_deref().is_some_and(told) {
            self.wake().ask_for_report(from, facts);
        }
    }

    /// The role, the term or the leader has changed. All followers report to the next leader.
    pub(crate) fn handle_new_role(&mut self, was: Role, facts: Facts<'_>) {
        self.copy.note_role(facts.raft);
        if self.exchange.is_some() {
            let exchange = self.wake();
            exchange.reported = Reported::default();
            exchange.followers = Followers::default();
            exchange.comparison.forget_votes();
            exchange.succession.begin_term();
        }
        // The core can hand over for its disk before the stall timeout has passed here.
        let core_stalls = || facts.raft.explain(facts.now).commit == Commitment::DiskStalls;
        if was == Role::Leader && !facts.leads() && (self.stall().is_some() || core_stalls()) {
            self.wake().actions.push_back(Action::ReleaseCallers);
        }
    }

    /// The members have changed, or the core has found that its disk has lost entries or is a copy.
    pub(crate) fn handle_core_change(&mut self, facts: Facts<'_>) {
        if self.copy.note_verdict(facts.raft) {
            self.wake().actions.push_back(Action::Log(Notice::LateCopy));
        }
        if facts.raft.is_older_copy() && self.is_comparable {
            self.wake().begin_doubt(facts);
        }
        if self.exchange.is_some() || facts.raft.lacks_lost_entries() || facts.raft.is_older_copy()
        {
            let has_handicap = self.fitness(facts) != Fitness::default();
            let exchange = self.wake();
            // The change may bind this member to its disk, which voids its earlier reports.
            if has_handicap || exchange.mark.is_reported() {
                exchange.reported.at = None;
            }
        }
    }
}

// Outputs.
impl Health {
    /// False if [`poll`](Self::poll) has nothing to return.
    #[inline]
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.exchange.as_ref().is_some_and(|it| now >= it.due)
    }

    /// Poll until this returns `None`, and execute each action before the next poll.
    pub(crate) fn poll(&mut self, facts: Facts<'_>) -> Option<Action> {
        let own = self.fitness(facts);
        let exchange = self.exchange.as_mut()?;
        if exchange.actions.is_empty() {
            exchange.decide(own, facts);
        }
        exchange.actions.pop_front()
    }

    /// Whether the machine needs a poll about twice a second, even without any input.
    pub(crate) fn needs_turns(&self) -> bool {
        self.workers.stall.is_some()
            || self.workers.slow_sync.is_some()
            || self.has_unsaved_state
            || self.exchange.as_deref().is_some_and(Exchange::needs_turns)
    }

    pub(crate) const fn stall(&self) -> Option<Stall> {
        self.workers.stall
    }

    fn fitness(&self, facts: Facts<'_>) -> Fitness {
        let conditions = Conditions::from_iter(self.stall().map(Condition::from))
            .with(Condition::SlowDisk, self.workers.slow_sync.is_some())
            .with(Condition::Tied, self.knows_tie())
            // In a tie, each member's state differs from that of another member.
            .with(Condition::Differs, self.knows_tie())
            .with(Condition::OlderCopy, facts.raft.is_older_copy())
            .with(Condition::LateCopy, self.copy == CopyWatch::Late)
            .with(Condition::Unverified, self.is_in_doubt())
            .with(Condition::UnsavedState, self.has_unsaved_state)
            .with(Condition::Repairing, facts.raft.lacks_lost_entries());
        Fitness::new(conditions, facts.raft.config().election_delay)
    }

    /// The conditions of this member, or on a leader of any member.
    pub(crate) fn conditions(&self, id: NodeId, facts: Facts<'_>) -> Conditions {
        let known = |it: &Exchange| it.fitness_of(id, self.fitness(facts), facts).conditions;
        self.exchange.as_deref().map(known).unwrap_or_default()
    }

    /// Writes the machine's part of the status.
    #[inline]
    pub(crate) fn describe(&self, status: &mut NodeStatus, facts: Facts<'_>) {
        if let Some(exchange) = &self.exchange {
            status.stall = self.workers.stall;
            status.slow_sync = self.workers.slow_sync;
            exchange.describe(status, self.fitness(facts), facts);
        }
    }
}

impl Exchange {
    fn decide(&mut self, own: Fitness, facts: Facts<'_>) {
        self.tend_mark(facts);
        self.tend_tie(facts);
        self.tend_doubts(facts);
        let next_report = if facts.leads() {
            self.review_followers(facts);
            self.plan_succession(own, facts);
            Instant::MAX
        } else {
            self.report_when_due(own, facts)
        };
        let is_busy = !own.conditions.is_empty() || self.needs_turns() || !self.actions.is_empty();
        self.due = if is_busy { facts.now } else { next_report };
    }

    fn needs_turns(&self) -> bool {
        self.mark.needs_turns()
            || self.tie.needs_turns()
            || self.inquiry.is_some()
            || !self.followers.are_well()
            || self.succession.is_searching()
    }

    fn send(&mut self, to: NodeId, note: Note, facts: Facts<'_>) {
        if facts.raft.reaches(to) {
            let digest = note.encode(facts.options.state_version);
            self.actions.push_back(Action::Send(to, digest));
        }
    }

    /// What a member has reported or this one has found, together with the comparisons.
    fn fitness_of(&self, id: NodeId, own: Fitness, facts: Facts<'_>) -> Fitness {
        let mut fitness = if id == facts.id() {
            own
        } else {
            self.followers.fitness(facts.seat(id))
        };
        let is_marked = self.mark_of(id, facts).is_some();
        let differs = !is_marked && self.comparison.difference_of(id, facts).is_some();
        fitness.conditions = (fitness.conditions)
            .with(Condition::Diverged, is_marked)
            .with(Condition::Differs, differs);
        fitness
    }

    /// Lists only current members, so an alert ends when its member is replaced.
    fn describe(&self, status: &mut NodeStatus, own: Fitness, facts: Facts<'_>) {
        status.state_versions.clear();
        status.state_versions.extend(self.followers.versions());
        status.diverged.clear();
        status.known_conditions.clear();
        let is_well = own.conditions.is_empty() && self.mark.found_at.is_none();
        if is_well && self.followers.are_well() && self.comparison.is_unanimous() {
            return;
        }
        let members = facts.raft.membership();
        let outsider = Some(facts.id()).filter(|id| !members.contains(*id));
        for id in members.members().iter().copied().chain(outsider) {
            let conditions = self.fitness_of(id, own, facts).conditions;
            if !conditions.is_empty() {
                status.known_conditions.push((id, conditions));
            }
            let mark = self.mark_of(id, facts);
            let found_at = mark.or_else(|| self.comparison.difference_of(id, facts));
            status.diverged.extend(found_at.map(|index| (id, index)));
        }
    }
}
