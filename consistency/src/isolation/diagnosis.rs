//! The options of a check, its errors, and its result: a verdict for each promise.

use alloc::vec::Vec;

use bytes::Bytes;
use thiserror::Error;

use super::explain::{name_of, text};
use super::kind::kind_of;
use super::shapes::{forbids_all, order_of};
use super::{Anomaly, Isolation, Order, Promise, Proof};
use crate::{Budget, Inconclusive, Verdict};

/// How to read a history.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Options {
    /// Whether [`Action::Append`](crate::Action::Append) adds to a set, whose order says nothing.
    /// Default: it appends to a list.
    pub sets: bool,
    /// The value that every register has at first. Default: none. If a transaction that may have
    /// committed also writes this value to a register, reads of it are ambiguous. A promise that
    /// depends on them may stay [undecided](Inconclusive::InitialWritten). Never write this value
    /// under a [`Monitor`](super::Monitor), which does not know the writes of running transactions.
    /// If each source of such reads breaks a promise, the proof assumes one of them.
    ///
    /// With an initial value, a register that returns no value breaks every promise. Lists, sets
    /// and counters still begin empty. If the history has any of these, a key that nobody writes
    /// counts as a register only if some read returns a value from it.
    pub initial: Option<Bytes>,
    /// The limit for the search for an order of writes that nobody saw. Default: 50 million steps,
    /// and 512 MiB for what the search learns.
    pub budget: Budget,
}

/// Why a history says nothing about promises.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Unusable {
    #[error(
        "transactions {first} and {second} both wrote {} to {}, so a read does not show which one \
         it saw. Write each value once, also when you retry",
        text(.value), name_of(.key)
    )]
    WrittenTwice {
        key: Bytes,
        value: Bytes,
        first: usize,
        second: usize,
    },
    #[error(
        "transaction {operation} uses {} in another way than the ones before. Use a key as a \
         register, a list, a set or a counter, but not as two of them",
        name_of(.key)
    )]
    MixedKey { key: Bytes, operation: usize },
    #[error(
        "transaction {operation} added {} to the counter {}, so its sums do not show what was \
         added. Add each power of two once",
        text(.value), text(.key)
    )]
    Increment {
        key: Bytes,
        value: Bytes,
        operation: usize,
    },
    #[error(
        "transaction {operation} needs one answer for each action: `Done` for a write, and a \
         value or list for a read"
    )]
    Answers { operation: usize },
    #[error(
        "transaction {operation} returned before it was called. Record both times with one \
         monotonic clock"
    )]
    ReturnsBeforeCall { operation: usize },
    #[error("the history has more than a billion actions. Check it in parts")]
    TooLarge,
    #[error("transaction {operation} does not run. End each transaction of a monitor once")]
    NotRunning { operation: usize },
}

impl Unusable {
    /// Returns the transactions that the message names, by their index in the history.
    pub fn transactions(&self) -> Vec<usize> {
        match *self {
            Self::WrittenTwice { first, second, .. } => alloc::vec![first, second],
            Self::MixedKey { operation, .. }
            | Self::Increment { operation, .. }
            | Self::Answers { operation }
            | Self::ReturnsBeforeCall { operation }
            | Self::NotRunning { operation } => alloc::vec![operation],
            _ => Vec::new(),
        }
    }

    /// Replaces the places of transactions in a history by their numbers.
    pub(super) fn renumbered(mut self, numbers: &[usize]) -> Self {
        let renumber = |place: &mut usize| *place = numbers.get(*place).copied().unwrap_or(*place);
        match &mut self {
            Self::WrittenTwice { first, second, .. } => {
                renumber(first);
                renumber(second);
            }
            Self::MixedKey { operation, .. }
            | Self::Increment { operation, .. }
            | Self::Answers { operation }
            | Self::ReturnsBeforeCall { operation } => renumber(operation),
            Self::TooLarge | Self::NotRunning { .. } => {}
        }
        self
    }
}

/// Which promises a history keeps.
#[derive(Clone, Debug)]
pub struct Diagnosis {
    /// Each promise that was examined. Those about real time are missing if the history has no
    /// times.
    found: Vec<(Promise, Found)>,
    anomalies: Vec<Anomaly>,
    /// The numbers of the anomalies that assume a source for the ambiguous reads.
    assuming: Vec<usize>,
    pub(super) lacks_writes: bool,
    /// See [`Reads::ambiguous`](super::reads::Reads::ambiguous).
    pub(super) ambiguous: Vec<bool>,
}

#[derive(Clone, Copy, Debug)]
enum Found {
    Kept,
    /// The number of the anomaly.
    Broken(usize),
    Undecided(Inconclusive),
}

/// # Reading the result
impl Diagnosis {
    pub(super) const EMPTY: Self = Self {
        found: Vec::new(),
        anomalies: Vec::new(),
        assuming: Vec::new(),
        lacks_writes: false,
        ambiguous: Vec::new(),
    };

    /// Returns the strongest promises that the history keeps. None of them implies another.
    pub fn kept(&self) -> Vec<Promise> {
        let kept = || Promise::all().filter(|promise| self.verdict(*promise).holds());
        let is_strongest =
            |promise: &Promise| !kept().any(|other| other != *promise && other.implies(*promise));
        kept().filter(is_strongest).collect()
    }

    /// Returns the weakest promises that the history breaks, each with an anomaly that proves it.
    /// All promises that imply one of them are broken, too.
    pub fn broken(&self) -> Vec<(Promise, &Anomaly)> {
        let broken = || {
            Promise::all().filter_map(|promise| match self.found(promise) {
                Some(Found::Broken(anomaly)) => Some((promise, &self.anomalies[anomaly])),
                _ => None,
            })
        };
        let is_weakest = |(promise, _): &(Promise, &Anomaly)| {
            !broken().any(|(other, _)| other != *promise && promise.implies(other))
        };
        broken().filter(is_weakest).collect()
    }

    /// Returns whether the history keeps a promise.
    pub fn verdict(&self, promise: Promise) -> Verdict<(), &Anomaly> {
        match self.found(promise) {
            Some(Found::Kept) => Verdict::Holds(()),
            Some(Found::Broken(anomaly)) => Verdict::Violated(&self.anomalies[anomaly]),
            Some(Found::Undecided(reason)) => Verdict::Unknown(reason),
            None => Verdict::Unknown(Inconclusive::NoTimes),
        }
    }

    /// Whether writes were tried, and none was committed or read. Such a history proves nothing,
    /// even if it keeps every promise.
    pub fn lacks_writes(&self) -> bool {
        self.lacks_writes && self.anomalies.is_empty()
    }

    /// Replaces the anomalies, which may rest on a guess, by those of `certain`.
    pub(super) fn confirm(&mut self, certain: Self) {
        let is_broken = |(_, found): &(Promise, Found)| matches!(found, Found::Broken(_));
        let doubted = Promise::all().filter(|one| self.verdict(*one).violation().is_some());
        for promise in doubted.collect::<Vec<_>>() {
            self.give_up(promise, Inconclusive::InitialWritten);
        }
        self.found.retain(|one| !is_broken(one));
        self.found
            .extend(certain.found.into_iter().filter(is_broken));
        self.anomalies = certain.anomalies;
    }

    /// Breaks the promises that imply `least` and that all `cases` break. These must cover all
    /// sources of the ambiguous reads that `least` allows. Earlier cases are preferred as proofs.
    pub(super) fn settle(&mut self, least: Promise, cases: &[Self]) {
        for promise in Promise::all().filter(|promise| promise.implies(least)) {
            let proof = |case: &Self| Some(case.verdict(promise).violation()?.proof.clone());
            let is_cycle = |proof: &Proof| !matches!(proof, Proof::Misread { .. });
            if proof(self).is_none()
                && let Some(proofs) = cases.iter().map(proof).collect::<Option<Vec<_>>>()
                && let Some(proof) = proofs.into_iter().find(is_cycle)
            {
                self.assuming.push(self.anomalies.len());
                self.break_with(promise, proof);
            }
        }
    }

    /// Whether the proof assumes one source for each ambiguous read of [`Options::initial`]. The
    /// other sources break its promise too, but maybe with another anomaly.
    pub fn assumes_source(&self, anomaly: &Anomaly) -> bool {
        let is_same = |at: &usize| self.anomalies[*at] == *anomaly;
        self.assuming.iter().any(is_same)
    }

    /// Returns the promises that could not be decided, with the reason.
    pub fn undecided(&self) -> Vec<(Promise, Inconclusive)> {
        let undecided = |promise| match self.verdict(promise) {
            Verdict::Unknown(reason) => Some((promise, reason)),
            _ => None,
        };
        Promise::all().filter_map(undecided).collect()
    }

    /// Returns the result for a promise. A stronger promise that is kept, or a weaker one that is
    /// broken, also decides it.
    fn found(&self, promise: Promise) -> Option<Found> {
        let decides = |(other, found): &&(Promise, Found)| match found {
            Found::Kept => other.implies(promise),
            Found::Broken(_) => promise.implies(*other),
            Found::Undecided(_) => false,
        };
        let undecided = |(other, _): &&(Promise, Found)| *other == promise;
        // The last anomaly that was found has the weakest promise.
        let all = || self.found.iter().rev();
        let found = all().find(decides).or_else(|| all().find(undecided));
        found.map(|(_, found)| *found)
    }

    /// Whether a promise has yet to be examined.
    pub(super) fn is_open(&self, promise: Promise) -> bool {
        self.found(promise).is_none()
    }

    /// Weakens each verdict "a cycle breaks read uncommitted" to read committed, so that read
    /// uncommitted is examined again. Returns whether there was one.
    pub(super) fn reopen_read_uncommitted(&mut self) -> bool {
        let mut is_reopened = false;
        for (promise, found) in &mut self.found {
            if let (Isolation::ReadUncommitted, Found::Broken(anomaly)) =
                (promise.isolation, *found)
                && !matches!(self.anomalies[anomaly].proof, Proof::Misread { .. })
            {
                promise.isolation = Isolation::ReadCommitted;
                is_reopened = true;
            }
        }
        is_reopened
    }

    pub(super) fn give_up(&mut self, promise: Promise, reason: Inconclusive) {
        self.found.push((promise, Found::Undecided(reason)));
    }

    pub(super) fn keep(&mut self, promise: Promise) {
        self.found.push((promise, Found::Kept));
    }

    fn break_with(&mut self, promise: Promise, proof: Proof) {
        self.found
            .push((promise, Found::Broken(self.anomalies.len())));
        self.anomalies.push(Anomaly {
            kind: kind_of(&proof),
            proof,
        });
    }

    /// Marks a promise as broken, and the weaker ones that forbid the same cycles.
    pub(super) fn break_all(&mut self, promise: Promise, proof: Proof) {
        let weakest = Promise::new(promise.isolation, order_of(&proof));
        let weaker = Isolation::ALL.into_iter().skip(1).filter(|isolation| {
            *isolation != promise.isolation
                && promise.isolation.implies(*isolation)
                && forbids_all(*isolation, &proof)
        });
        let anomaly = Found::Broken(self.anomalies.len());
        let broken = weaker.map(|isolation| (Promise::new(isolation, weakest.order), anomaly));
        self.found.extend(broken);
        self.break_with(weakest, proof);
    }

    /// Marks an isolation as broken with every order.
    pub(super) fn break_from(&mut self, isolation: Isolation, proof: Proof) {
        self.break_with(Promise::new(isolation, Order::Any), proof);
    }
}
