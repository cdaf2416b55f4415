//! What a follower tells its leader, and what the leader remembers of it.
//!
//! A *report* is up to three [notes](super::note): the mark, the fitness, and the applied entry.
//! A follower sends one to each new leader, after each change, on request, and once a second while
//! it has turns. A healthy follower with the default settings has nothing to report.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Index, StateDigest};

use super::note::{Fitness, Note};
use super::{Action, Conditions, Exchange, Facts, Seat};

const REPORT_EVERY: Duration = Duration::from_secs(1);
/// In this time, at least one report should arrive.
pub(super) const NEWS_ARRIVES: Duration = Duration::from_secs(5);

/// The last report of this follower to its present leader.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Reported {
    pub(super) at: Option<Instant>,
    fitness: Fitness,
    /// Whether the leader has asked for another one.
    is_asked: bool,
    /// Earlier requests are ignored.
    takes_requests_from: Instant,
}

impl Reported {
    /// The same note asks for a report, and ends one. A member on an older copy of its disk can
    /// follow its own follower, and without a pause the two would flood each other with reports. A
    /// leader that still lacks a report asks again, at most once in a heartbeat interval.
    pub(super) fn take_request(&mut self, facts: Facts<'_>) {
        if facts.now >= self.takes_requests_from {
            self.is_asked = true;
            self.takes_requests_from = facts.now + facts.raft.config().heartbeat_interval / 2;
        }
    }
}

/// What this leader has learnt in its term.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Followers {
    versions: BTreeMap<NodeId, u32>,
    fitness: BTreeMap<Seat, Told<Fitness>>,
    marks: BTreeMap<Seat, Told<Index>>,
    /// Those that this leader has found outvoted, until they report their mark.
    pub(super) outvoted: BTreeMap<Seat, Index>,
    /// When to ask again those whose mark is in doubt.
    ask_at: Instant,
}

#[derive(Clone, Debug, Hash)]
struct Told<T> {
    what: T,
    at: Instant,
}

impl<T> Told<T> {
    fn is_old(&self, now: Instant) -> bool {
        now.since(self.at) >= NEWS_ARRIVES
    }
}

impl Followers {
    pub(super) fn versions(&self) -> impl Iterator<Item = (NodeId, u32)> {
        self.versions.iter().map(|(id, version)| (*id, *version))
    }

    pub(super) fn fitness(&self, seat: Seat) -> Fitness {
        let told = self.fitness.get(&seat);
        told.map(|told| told.what).unwrap_or_default()
    }

    /// The mark that a follower has, or will have.
    pub(super) fn mark(&self, seat: Seat) -> Option<Index> {
        let told = self.marks.get(&seat).map(|told| told.what);
        self.outvoted.get(&seat).copied().or(told)
    }

    pub(super) fn are_well(&self) -> bool {
        self.marks.is_empty()
            && self.outvoted.is_empty()
            && (self.fitness.values()).all(|told| told.what.conditions.is_empty())
    }

    /// A follower repeats its conditions while they last. Its mark and its delay outlast a silence.
    fn expire(&mut self, now: Instant) {
        for told in self.fitness.values_mut().filter(|told| told.is_old(now)) {
            told.what.conditions = Conditions::default();
        }
    }

    /// What a follower's reports have not contained for a while has ended.
    fn forget_unreported(&mut self, seat: Seat, now: Instant) {
        (self.marks).retain(|of, told| *of != seat || !told.is_old(now));
        (self.fitness).retain(|of, told| *of != seat || !told.is_old(now));
    }
}

impl Exchange {
    /// Returns when the next report is due.
    pub(super) fn report_when_due(&mut self, own: Fitness, facts: Facts<'_>) -> Instant {
        let Some(leader) = facts.raft.leader() else {
            return Instant::MAX;
        };
        // A requested report always has the fitness. Without it, a leader of 0.1.4 sends no copy
        // with subfolders.
        let is_news = self.reported.is_asked || self.reported.fitness != own;
        let tells_fitness = is_news || own != Fitness::default();
        // The leader assumes the version 0.
        if !tells_fitness && !self.mark.is_reported() && facts.options.state_version == 0 {
            return Instant::MAX;
        }
        let last = self.reported.at.filter(|_| !is_news);
        let due = last.map_or(facts.now, |at| at + REPORT_EVERY);
        if facts.now < due || !facts.raft.reaches(leader) {
            return due;
        }
        if self.mark.is_reported() {
            self.send(leader, Note::Mark(self.mark.found_at), facts);
        }
        if tells_fitness {
            self.send(leader, Note::Fitness(own), facts);
        }
        self.send(leader, Note::Applied(facts.applied), facts);
        self.reported = Reported {
            at: Some(facts.now),
            fitness: own,
            is_asked: false,
            ..self.reported
        };
        facts.now + REPORT_EVERY
    }

    /// Asks each follower that has not confirmed its mark lately. The mark may be cleared, or the
    /// follower has not heard of it. In both cases, an idle follower sends nothing by itself.
    pub(super) fn review_followers(&mut self, facts: Facts<'_>) {
        let followers = &mut self.followers;
        followers.expire(facts.now);
        if followers.are_well() || facts.now < followers.ask_at {
            return;
        }
        followers.ask_at = facts.now + REPORT_EVERY;
        followers.marks.retain(|seat, _| facts.is_current(*seat));
        followers.outvoted.retain(|seat, _| facts.is_current(*seat));
        let old = (followers.marks.iter()).filter(|(_, told)| told.is_old(facts.now));
        let in_doubt = old.map(|(seat, _)| seat).chain(followers.outvoted.keys());
        for id in Vec::from_iter(in_doubt.map(|seat| seat.0)) {
            self.ask_for_report(id, facts);
        }
    }

    pub(super) fn ask_for_report(&mut self, follower: NodeId, facts: Facts<'_>) {
        self.send(follower, Note::Applied(facts.applied), facts);
    }

    pub(super) fn take_from_follower(
        &mut self,
        from: NodeId,
        theirs: StateDigest,
        facts: Facts<'_>,
    ) {
        let seat = facts.seat(from);
        let at = facts.now;
        let followers = &mut self.followers;
        followers.versions.insert(from, theirs.version);
        match Note::decode(theirs) {
            Note::Mark(Some(what)) => {
                followers.outvoted.remove(&seat);
                followers.marks.insert(seat, Told { what, at });
            }
            Note::Mark(None) => {
                followers.outvoted.remove(&seat);
                followers.marks.remove(&seat);
                self.comparison.forget_member(seat);
            }
            Note::Fitness(what) => {
                followers.fitness.insert(seat, Told { what, at });
            }
            Note::Applied(applied) => {
                followers.forget_unreported(seat, at);
                // The report had no mark, so the follower has not heard of it.
                if let Some(&index) = followers.outvoted.get(&seat) {
                    self.send(from, Note::Outvoted(index), facts);
                }
                self.succession
                    .note_applied(seat, applied, facts.raft.commit(), at);
            }
            note @ (Note::State { index, digest } | Note::Responses { index, digest }) => {
                // A member of 0.1.4 does not say which type its responses have.
                if note == Note::of_digest(index, digest, facts.options) {
                    self.compare_digest(from, StateDigest { index, ..theirs }, facts);
                } else {
                    self.actions.push_back(Action::CountSkippedDigest);
                }
            }
            // The follower has sent these as a leader.
            Note::Outvoted(_) | Note::Agreed(_) | Note::DigestWanted(_) | Note::Verified(_) => {}
            Note::Warning | Note::Warned => {}
        }
    }
}
