use alloc::vec::Vec;
use core::cell::Cell;

use bytes::Bytes;
use thiserror::Error;

use super::examination::Examination;
use super::explain::{name_of, text};
use super::facts::Facts;
use super::graph::Returns;
use super::index::Index;
use super::kind::kind_of;
use super::meter::{Effort, Meter};
use super::packed::Packed;
use super::reads::{Reads, Unanswered, Wrong};
use super::serial::{run, sequence, simulate};
use super::verify::{forbids_all, order_of};
use super::{Anomaly, Isolation, Order, Promise, Proof};
use crate::{Budget, Inconclusive, Outcome, Transactions, Verdict};

/// How to read a history.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Options {
    /// Whether [`Action::Append`](crate::Action::Append) adds to a set, whose order says nothing.
    /// Default: it appends to a list.
    pub sets: bool,
    /// The value that every register has at first. Default: none. If a transaction that may have
    /// committed also writes this value to a register, all reads of it count as reads of that
    /// write.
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
        "transactions {first} and {second} both wrote {} to {}, so a read does not show which one it saw. Write each \
         value once, also when you retry",
        text(.value), name_of(.key)
    )]
    WrittenTwice {
        key: Bytes,
        value: Bytes,
        first: usize,
        second: usize,
    },
    #[error(
        "transaction {operation} uses {} in another way than the ones before. Use a key as a register, a list, a set or a \
         counter, but not as two of them",
        name_of(.key)
    )]
    MixedKey { key: Bytes, operation: usize },
    #[error(
        "transaction {operation} added {} to the counter {}, so its sums do not show what was added. Add each power \
         of two once",
        text(.value), text(.key)
    )]
    Increment {
        key: Bytes,
        value: Bytes,
        operation: usize,
    },
    #[error(
        "transaction {operation} needs one answer for each action: `Done` for a write, and a value or list for a read"
    )]
    Answers { operation: usize },
    #[error(
        "transaction {operation} returned before it was called. Record both times with one monotonic clock"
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
}

#[derive(Clone, Copy, Debug)]
enum Found {
    Kept,
    /// The number of the anomaly.
    Broken(usize),
    Undecided(Inconclusive),
}

/// Finds out which promises a history keeps. All are [undecided](Inconclusive::NoAnswers) if it has
/// transactions, and none committed.
///
/// # Errors
///
/// Fails if the reads do not show what they saw.
pub fn diagnose(history: &Transactions, options: &Options) -> Result<Diagnosis, Unusable> {
    examine(
        history,
        &Packed::default(),
        options,
        Wanted::All,
        &mut |_| true,
    )
}

/// Like [`diagnose`], but works on `expected` first, and lets the caller end each search.
///
/// `go_on` is called every few milliseconds. If it returns `false`, the current promise stays
/// undecided, and the next one begins with another call. [`Options::budget`] also limits the
/// searches. `expected` may use all of it.
///
/// ```
/// use quorate_consistency::isolation::{Options, Promise, diagnose_while};
/// use quorate_consistency::{Action, Operation, Seen, Transactions};
/// use std::time::Instant;
///
/// let write = vec![Action::Write { key: "x".into(), value: "1".into() }];
/// let history = Transactions::from(vec![Operation::ok(1, write, vec![Seen::Done], 0, 10)]);
/// let start = Instant::now();
/// let diagnosis = diagnose_while(&history, &Options::default(), Promise::SERIALIZABLE, |effort| {
///     start.elapsed().as_secs() < if effort.is_expected { 60 } else { 1 }
/// })?;
/// assert!(diagnosis.verdict(Promise::SERIALIZABLE).holds());
/// # Ok::<(), quorate_consistency::isolation::Unusable>(())
/// ```
///
/// # Errors
///
/// Fails if the reads do not show what they saw.
pub fn diagnose_while(
    history: &Transactions,
    options: &Options,
    expected: Promise,
    go_on: impl FnMut(Effort) -> bool,
) -> Result<Diagnosis, Unusable> {
    Packed::default().diagnose_while(history, options, expected, go_on)
}

impl Packed {
    /// Like [`diagnose_while`], for the history whose actions are packed here.
    ///
    /// # Errors
    ///
    /// Fails if the reads do not show what they saw.
    pub fn diagnose_while(
        &self,
        history: &Transactions,
        options: &Options,
        expected: Promise,
        mut go_on: impl FnMut(Effort) -> bool,
    ) -> Result<Diagnosis, Unusable> {
        examine(history, self, options, Wanted::First(expected), &mut go_on)
    }
}

/// The promises to examine.
#[derive(Clone, Copy)]
pub(super) enum Wanted {
    All,
    First(Promise),
    Only(Promise),
}

pub(super) fn examine(
    history: &Transactions,
    packed: &Packed,
    options: &Options,
    wanted: Wanted,
    go_on: &mut dyn FnMut(Effort) -> bool,
) -> Result<Diagnosis, Unusable> {
    let mut examine = |unanswered, diagnosis| {
        examine_open(
            history, packed, options, wanted, go_on, unanswered, diagnosis,
        )
    };
    let nothing = Diagnosis {
        found: Vec::new(),
        anomalies: Vec::new(),
    };
    let mut diagnosis = examine(Unanswered::CommittedIfRead, nothing)?;
    // Read uncommitted allows reads of transactions that were rolled back, so a read does not prove
    // a commit there.
    let mut outcomes = history.operations.iter().map(|one| &one.output);
    if outcomes.any(|outcome| *outcome == Outcome::Unknown) && diagnosis.reopen_read_uncommitted() {
        diagnosis = examine(Unanswered::RolledBack, diagnosis)?;
    }
    Ok(diagnosis)
}

/// Decides the wanted promises that are still open in `diagnosis`.
fn examine_open(
    history: &Transactions,
    packed: &Packed,
    options: &Options,
    wanted: Wanted,
    go_on: &mut dyn FnMut(Effort) -> bool,
    unanswered: Unanswered,
    mut diagnosis: Diagnosis,
) -> Result<Diagnosis, Unusable> {
    let index = Index::new(history, packed, options.sets)?;
    let reads = Reads::new(&index, options.initial.as_ref(), unanswered)?;
    if proves_nothing(history, packed) {
        let undecided = |promise| (promise, Found::Undecided(Inconclusive::NoAnswers));
        diagnosis.found.extend(Promise::all().map(undecided));
        return Ok(diagnosis);
    }
    if let Some(wrong) = reads.impossible {
        diagnosis.break_from(Isolation::ReadUncommitted, misread(wrong));
        return Ok(diagnosis);
    }
    let uncommitted = reads.uncommitted;
    let facts = match Facts::new(&index, reads) {
        Ok(facts) => facts,
        Err(mixed) => {
            diagnosis.break_from(Isolation::ReadUncommitted, Proof::Cycle(mixed.to_vec()));
            return Ok(diagnosis);
        }
    };
    drop(index);
    let strongest = if has_times(history) {
        Order::RealTime
    } else {
        Order::Session
    };
    let order = simulate(&facts, true);
    if let Some(wrong) = uncommitted {
        diagnosis.break_from(Isolation::ReadCommitted, misread(wrong));
    } else if unanswered == Unanswered::CommittedIfRead
        && let Some(order) = run(&facts, &sequence(&facts, &order), &order)
    {
        diagnosis.keep(Promise::new(Isolation::Serializable, order.min(strongest)));
    }
    if !Promise::all().any(|promise| promise.order <= strongest && diagnosis.is_open(promise)) {
        return Ok(diagnosis);
    }
    let limit = options.budget.steps;
    let out_of_steps = if strongest == Order::RealTime {
        Inconclusive::Steps { limit }
    } else {
        Inconclusive::UnknownOrder { limit }
    };
    let keeps_expected = Cell::new(None);
    let mut go_on = |mut effort: Effort| {
        effort.keeps_expected = keeps_expected.get();
        go_on(effort)
    };
    let meter = Meter::new(history.len(), out_of_steps, &mut go_on);
    let returns = Returns::new(&facts);
    let mut examination =
        Examination::new(&facts, &returns, order, strongest, options.budget, meter);
    if let Wanted::First(promise) | Wanted::Only(promise) = wanted {
        examination.expected(promise, &mut diagnosis);
        keeps_expected.set(match diagnosis.verdict(promise) {
            Verdict::Holds(()) => Some(true),
            // `examine` may reopen read uncommitted.
            Verdict::Violated(_) if promise.isolation != Isolation::ReadUncommitted => Some(false),
            _ => None,
        });
    }
    if let Wanted::All | Wanted::First(_) = wanted {
        examination.all(&mut diagnosis);
    }
    Ok(diagnosis)
}

/// Whether the history has transactions, and none of them committed an action.
fn proves_nothing(history: &Transactions, packed: &Packed) -> bool {
    let mut transactions = history.operations.iter().enumerate();
    !history.is_empty()
        && !transactions.any(|(number, one)| {
            matches!(one.output, Outcome::Ok(_)) && packed.deeds(number, one).len() > 0
        })
}

/// Whether the history says when its transactions were called and returned. Some file formats do
/// not.
pub(super) fn has_times(history: &Transactions) -> bool {
    let mut operations = history.operations.iter();
    operations.any(|operation| operation.call != 0 || operation.ret != u64::MAX)
}

const fn misread(wrong: Wrong) -> Proof {
    Proof::Misread {
        operation: wrong.operation as usize,
        action: wrong.action as usize,
        misread: wrong.misread,
    }
}

impl Diagnosis {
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

    /// Returns the promises that could not be decided, with the reason.
    pub fn undecided(&self) -> Vec<(Promise, Inconclusive)> {
        let undecided = |promise| match self.verdict(promise) {
            Verdict::Unknown(reason) => Some((promise, reason)),
            _ => None,
        };
        Promise::all().filter_map(undecided).collect()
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

    /// Returns what is known of a promise, or of one that decides it.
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

    /// Lets the cycles that break read uncommitted break only read committed. Returns whether there
    /// was one.
    fn reopen_read_uncommitted(&mut self) -> bool {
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

    /// Breaks a promise, and the weaker ones that forbid the same cycles.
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

    /// Breaks an isolation, whatever the order.
    fn break_from(&mut self, isolation: Isolation, proof: Proof) {
        self.break_with(Promise::new(isolation, Order::Any), proof);
    }
}
