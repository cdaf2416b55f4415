//! Counts the anomalies that one read or two transactions show.
//!
//! A history can have exponentially many cycles, so nobody can count all anomalies. This module
//! compares each transaction with its neighbours: the writers of the versions that it read, and of
//! the versions that follow those that it read or wrote.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use super::facts::{Facts, Read};
use super::ids::NONE;
use super::index::Index;
use super::kind::kind_of;
use super::packed::Packed;
use super::reads::{Ambiguous, Reads, Unanswered};
use super::shapes::{forbids_all, order_of};
use super::{
    Anomaly, Because, Diagnosis, Edge, Isolation, Misread, Options, Order, Promise, Proof,
};
use crate::{Inconclusive, Outcome, Transactions};

/// The maximum number of reads, and of writes, of a transaction that are compared with a neighbour.
/// This keeps the time linear.
const COMPARED: usize = 32;

/// How often a history shows one kind of anomaly.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Tally {
    /// The number of transactions with such a read, or of pairs of transactions with such a cycle.
    /// The history may have more.
    pub at_least: usize,
    /// The first of them.
    pub example: Anomaly,
    /// A weakest promise that the example breaks. For a cycle, it is at least read committed.
    pub promise: Promise,
}

/// # Counting anomalies
impl Diagnosis {
    /// Counts the anomalies that one read or two transactions show, in linear time. Takes the
    /// history and the options of this diagnosis. `go_on` is called every few milliseconds, and
    /// `false` ends the count early.
    ///
    /// These anomalies are the simplest ones, so they become the proofs of the promises that they
    /// break. That may decide a promise that was undecided.
    pub fn count_anomalies(
        &mut self,
        history: &Transactions,
        options: &Options,
        go_on: impl FnMut() -> bool,
    ) -> Vec<Tally> {
        self.count_packed_anomalies(history, &Packed::default(), options, go_on)
    }

    /// Like [`count_anomalies`](Self::count_anomalies), for a history whose actions are in
    /// `packed`.
    #[doc(hidden)]
    pub fn count_packed_anomalies(
        &mut self,
        history: &Transactions,
        packed: &Packed,
        options: &Options,
        mut go_on: impl FnMut() -> bool,
    ) -> Vec<Tally> {
        let is_open = |(_, reason): &(Promise, Inconclusive)| *reason != Inconclusive::NoTimes;
        let is_flawless = self.broken().is_empty() && !self.undecided().iter().any(is_open);
        let mut census = Census::default();
        if !is_flawless && go_on() {
            census.take(history, packed, options, go_on);
        }
        let tallies: Vec<_> = census.tallies.into_values().collect();
        // The last proof of a promise wins, and the gravest kinds come first.
        for tally in tallies.iter().rev() {
            if let proof @ (Proof::Cycle(_) | Proof::Either { .. }) = &tally.example.proof {
                self.break_all(Promise::SERIALIZABLE, proof.clone());
            }
        }
        tallies
    }
}

/// Identifies an anomaly, so that it counts only once.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Counted {
    kind: u8,
    one: u32,
    other: u32,
}

#[derive(Default)]
struct Census {
    /// By the number of the kind.
    tallies: BTreeMap<u8, Tally>,
    /// The kind and the transactions of each anomaly that was counted.
    counted: BTreeSet<Counted>,
}

impl Census {
    /// Returns `None` if it ends early.
    fn take(
        &mut self,
        history: &Transactions,
        packed: &Packed,
        options: &Options,
        mut go_on: impl FnMut() -> bool,
    ) -> Option<()> {
        let index = Index::new(history, packed, options.sets).ok()?;
        let reads = Reads::new(
            &index,
            options.initial.as_ref(),
            Unanswered::CommittedIfRead,
            Ambiguous::Skipped,
        )
        .ok()?;
        for wrong in &reads.wrong {
            let proof = Proof::Misread {
                operation: wrong.operation as usize,
                action: wrong.action as usize,
                misread: wrong.misread,
            };
            self.count(wrong.operation, wrong.operation, proof);
        }
        if reads.impossible.is_some() {
            return None;
        }
        let facts = Facts::new(&index, reads).ok()?;
        drop(index);
        let pairs = Pairs::new(&facts);
        let mut neighbours = Vec::new();
        for one in 0..history.len() as u32 {
            if one % 1_024 == 0 && !go_on() {
                return None;
            }
            neighbours.clear();
            neighbours.extend(pairs.neighbours(one));
            neighbours.sort_unstable();
            neighbours.dedup();
            for &other in &neighbours {
                let (one, other) = (one.min(other), one.max(other));
                if let Some(proof) = pairs.anomaly(one, other) {
                    self.count(one, other, proof);
                }
            }
        }
        Some(())
    }

    fn count(&mut self, one: u32, other: u32, proof: Proof) {
        let kind = kind_of(&proof);
        if self.counted.insert(Counted {
            kind: kind as u8,
            one,
            other,
        }) {
            let first = || Tally {
                at_least: 0,
                promise: weakest_broken(&proof),
                example: Anomaly { kind, proof },
            };
            self.tallies
                .entry(kind as u8)
                .or_insert_with(first)
                .at_least += 1;
        }
    }
}

fn weakest_broken(proof: &Proof) -> Promise {
    match proof {
        Proof::Misread {
            misread:
                Misread::Aborted { .. } | Misread::Intermediate { .. } | Misread::Disordered { .. },
            ..
        } => Promise::READ_COMMITTED,
        Proof::Misread { .. } => Promise::new(Isolation::ReadUncommitted, Order::Any),
        Proof::Cycle(_) | Proof::Either { .. } => {
            let mut isolations = Isolation::ALL.into_iter().skip(1);
            let weakest = isolations.find(|isolation| forbids_all(*isolation, proof));
            Promise::new(weakest.unwrap_or(Isolation::Serializable), order_of(proof))
        }
    }
}

/// Finds cycles of two transactions. Uses only those orders of writes that the reads show.
struct Pairs<'a, 'b> {
    facts: &'b Facts<'a>,
    /// For each version, a version that is known to be later, or `NONE`.
    later: Vec<u32>,
    /// For each version, the first version of the same object that its writer read; `NONE` for a
    /// blind write.
    replaced: Vec<u32>,
}

impl<'a, 'b> Pairs<'a, 'b> {
    fn new(facts: &'b Facts<'a>) -> Self {
        let mut pairs = Self {
            facts,
            later: vec![NONE; facts.versions.len()],
            replaced: vec![NONE; facts.versions.len()],
        };
        for read in facts.reads.iter().rev() {
            if let Some(written) = pairs.written(read.operation, read.version) {
                pairs.replaced[written as usize] = read.version;
                pairs.later[read.version as usize] = written;
            }
        }
        for version in 1..facts.versions.len() as u32 {
            let is_known = pairs.is_ordered(version);
            let is_first_guess = pairs.later[version as usize - 1] == NONE;
            if pairs.writer(version) != NONE
                && pairs.is_ordered(version - 1)
                && (is_known || is_first_guess)
            {
                pairs.later[version as usize - 1] = version;
            }
        }
        pairs
    }

    /// Returns `NONE` for an initial state, and for `NONE`.
    fn writer(&self, version: u32) -> u32 {
        let version = self.facts.versions.get(version as usize);
        version.map_or(NONE, |version| version.writer)
    }

    fn object(&self, version: u32) -> u32 {
        self.facts.versions[version as usize].object
    }

    fn action(&self, version: u32) -> usize {
        self.facts.versions[version as usize].action as usize
    }

    /// Whether a version comes before all versions of its object that have a higher number.
    fn is_ordered(&self, version: u32) -> bool {
        version < self.facts.objects[self.object(version) as usize].open
    }

    /// Whether a version is known to come before another version of its object.
    fn is_before(&self, first: u32, later: u32) -> bool {
        if self.is_ordered(first) {
            first < later
        } else {
            self.replaced[later as usize] == first
        }
    }

    /// Returns the version that a transaction wrote to the object of another version.
    fn written(&self, transaction: u32, like: u32) -> Option<u32> {
        let writes = self.facts.writes(transaction);
        let found = writes.binary_search_by_key(&self.object(like), |one| self.object(*one));
        found.ok().map(|at| writes[at])
    }

    fn reads(&self, transaction: u32) -> impl Iterator<Item = &Read> {
        self.facts.reads(transaction).iter().take(COMPARED)
    }

    fn neighbours(&self, one: u32) -> impl Iterator<Item = u32> {
        let read = || self.reads(one).map(|read| read.version);
        let written = self.facts.writes(one).iter().take(COMPARED).copied();
        let later = read().chain(written).map(|of| self.later[of as usize]);
        let writers = read().chain(later).map(|version| self.writer(version));
        writers.filter(move |other| *other != NONE && *other != one)
    }

    fn anomaly(&self, one: u32, other: u32) -> Option<Proof> {
        let cycle = vec![self.edge(other, one)?, self.edge(one, other)?];
        let lost = || {
            let lost = self.lost_update(one, other);
            lost.or_else(|| self.lost_update(other, one))
        };
        lost().or(Some(Proof::Cycle(cycle)))
    }

    /// Returns the edge between two transactions that the most promises respect.
    fn edge(&self, from: u32, to: u32) -> Option<Edge> {
        let read = || {
            let read = self
                .reads(to)
                .find(|read| self.writer(read.version) == from);
            read.map(|read| Because::Read(read.action as usize))
        };
        let overwritten = || {
            let mut writes = self.facts.writes(from).iter().take(COMPARED);
            writes.find_map(|&first| {
                let later = self.written(to, first)?;
                (self.is_ordered(first) && first < later)
                    .then(|| Because::Overwritten(self.action(first), self.action(later)))
            })
        };
        let missed = || {
            let (read, later) = self.misses(from, to).next()?;
            Some(Because::Missed(read.action as usize, self.action(later)))
        };
        let earlier = || {
            let [first, second] = [from, to].map(|at| &self.facts.history.operations[at as usize]);
            if !matches!(first.output, Outcome::Ok(_)) {
                None
            } else if first.process == second.process && from < to && first.call <= second.call {
                Some(Because::Session)
            } else {
                (first.ret < second.call).then_some(Because::RealTime)
            }
        };
        let because = read().or_else(overwritten).or_else(missed).or_else(earlier);
        because.map(|because| edge(from, to, because))
    }

    /// Returns the reads of `reader` that missed a version of `writer`, with that version.
    fn misses(&self, reader: u32, writer: u32) -> impl Iterator<Item = (&Read, u32)> {
        self.reads(reader).filter_map(move |read| {
            let later = self.written(writer, read.version)?;
            self.is_before(read.version, later).then_some((read, later))
        })
    }

    /// Finds an object that `late` wrote without having seen the version of `early`.
    fn lost_update(&self, late: u32, early: u32) -> Option<Proof> {
        let cycle = |read: &Read, first: u32, later: u32| {
            let late = self.writer(later);
            let early = self.writer(first);
            let missed = Because::Missed(read.action as usize, self.action(first));
            let overwritten = Because::Overwritten(self.action(first), self.action(later));
            Proof::Cycle(vec![
                edge(late, early, missed),
                edge(early, late, overwritten),
            ])
        };
        self.misses(late, early).find_map(|(read, theirs)| {
            let own = self.written(late, theirs)?;
            if self.is_ordered(theirs) || self.is_ordered(own) {
                return (theirs < own).then(|| cycle(read, theirs, own));
            }
            // Nobody saw which write came first, so each must have missed the other.
            let (their_read, _) = self.misses(early, late).find(|(_, of)| *of == own)?;
            Some(Proof::Either {
                key: self.facts.key(self.facts.versions[own as usize]),
                first: late as usize,
                second: early as usize,
                proofs: Box::new([cycle(their_read, own, theirs), cycle(read, theirs, own)]),
            })
        })
    }
}

const fn edge(from: u32, to: u32, because: Because) -> Edge {
    Edge {
        from: from as usize,
        to: to as usize,
        because,
    }
}
