//! Checks a history: numbers its writes, resolves its reads, and then decides each promise.

use alloc::vec::Vec;
use core::cell::Cell;

use super::cycles::Cycles;
use super::facts::{Facts, has_times};
use super::graph::{Returns, Step};
use super::ids::TransactionId;
use super::index::Index;
use super::meter::{Effort, GaveUp, Meter};
use super::packed::{Access, Packed};
use super::reads::{Ambiguous, BadRead, Reads, Unanswered};
use super::refutation::{Refutation, proof};
use super::search::{Search, Searched};
use super::serial::{by_call, run, sequence, simulate};
use super::{Diagnosis, Isolation, Options, Order, Promise, Proof, Unusable};
use crate::{Budget, Inconclusive, Outcome, Transactions, Verdict};

/// The order in which isolations are examined. The first ones decide most of the others.
const EXAMINED: [Isolation; 10] = [
    Isolation::Serializable,
    Isolation::ReadCommitted,
    Isolation::Snapshot,
    Isolation::ReadAtomic,
    Isolation::Causal,
    Isolation::Prefix,
    Isolation::ParallelSnapshot,
    Isolation::Pram,
    Isolation::MonotonicView,
    Isolation::ReadUncommitted,
];

/// The budget of [`PromiseChecker::improve_guess`], in steps for each transaction.
const GUESS_STEPS: u64 = 1_000;

/// The number of edges that [`decide_by_cycles`] may spend on finding shorter cycles.
const SHORTENING_BUDGET: u64 = 2_000_000;

/// The maximum number of ambiguous reads for which all combinations of sources are examined.
const TRIED_READS: usize = 6;
/// The maximum number of transactions, actions and list elements in all these combinations.
const TRIED_SIZE: usize = 500_000;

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
    // A verdict of one pass also stands during the later ones.
    let mut keeps_expected = None;
    let go_on = &mut |mut effort: Effort| {
        keeps_expected = keeps_expected.or(effort.keeps_expected);
        effort.keeps_expected = keeps_expected;
        effort.is_expected &= keeps_expected.is_none();
        go_on(effort)
    };
    let mut outcomes = history.operations.iter().map(|one| &one.output);
    let has_unanswered = outcomes.any(|outcome| *outcome == Outcome::Unknown);
    let examine_with = |ambiguous, shares: u32, go_on: &mut dyn FnMut(Effort) -> bool| {
        let options = &mut options.clone();
        options.budget.steps /= u64::from(shares);
        let mut examine = |assumed, diagnosis| {
            examine_open(history, packed, options, wanted, go_on, assumed, diagnosis)
        };
        let mut diagnosis = examine((Unanswered::CommittedIfRead, ambiguous), Diagnosis::EMPTY)?;
        // Read uncommitted allows reads of transactions that were rolled back, so a read does not
        // prove a commit there.
        if has_unanswered && diagnosis.reopen_read_uncommitted() {
            return examine((Unanswered::RolledBack, ambiguous), diagnosis);
        }
        Ok(diagnosis)
    };
    let mut diagnosis = examine_with(Ambiguous::Guessed, 1, go_on)?;
    let reads = diagnosis.ambiguous.len();
    if reads == 0 || diagnosis.broken().is_empty() {
        return Ok(diagnosis);
    }
    let mut cases = alloc::vec![diagnosis.clone()];
    diagnosis.confirm(examine_with(Ambiguous::Skipped, 1, go_on)?);
    if !diagnosis.ambiguous.contains(&false) {
        // A snapshot in real time contains the write, so only the guess is possible.
        diagnosis.settle(Promise::new(Isolation::Snapshot, Order::RealTime), &cases);
    }
    if reads <= TRIED_READS && size(history, packed) <= TRIED_SIZE >> reads {
        for bits in 0..1 << reads {
            if !next_effort(wanted, &diagnosis, history.len()).is_some_and(&mut *go_on) {
                return Ok(diagnosis);
            }
            let case = examine_with(Ambiguous::Chosen(bits), 1 << reads, go_on)?;
            case.kept().into_iter().for_each(|it| diagnosis.keep(it));
            cases.push(case);
        }
        diagnosis.settle(Promise::READ_UNCOMMITTED, &cases);
    }
    Ok(diagnosis)
}

/// Counts the transactions, their actions, and the elements of the lists that they read.
fn size(history: &Transactions, packed: &Packed) -> usize {
    let accesses = (0..history.len()).flat_map(|at| packed.accesses(at, &history.operations[at]));
    accesses.fold(history.len(), |size, (_, access)| match access {
        Access::List(list) => size + 1 + list.len(),
        _ => size + 1,
    })
}

/// Describes the work on a wanted promise that is undecided, if there is one.
fn next_effort(wanted: Wanted, diagnosis: &Diagnosis, transactions: usize) -> Option<Effort> {
    let mut open = diagnosis.undecided();
    open.retain(|(_, reason)| *reason != Inconclusive::NoTimes);
    let (promise, is_expected) = match wanted {
        Wanted::First(one) | Wanted::Only(one) if open.iter().any(|it| it.0 == one) => (one, true),
        Wanted::Only(_) => return None,
        Wanted::All | Wanted::First(_) => (open.first()?.0, false),
    };
    Some(Effort::new(promise, is_expected, transactions))
}

/// Decides the wanted promises that are still open in `diagnosis`.
fn examine_open(
    history: &Transactions,
    packed: &Packed,
    options: &Options,
    wanted: Wanted,
    go_on: &mut dyn FnMut(Effort) -> bool,
    (unanswered, ambiguous): (Unanswered, Ambiguous),
    mut diagnosis: Diagnosis,
) -> Result<Diagnosis, Unusable> {
    // The stages get more expensive. Single reads come first, then one serial order, which a
    // correct database passes in about linear time. Only then are graphs built and orders searched.
    let index = Index::new(history, packed, options.sets)?;
    let reads = Reads::new(&index, options.initial.as_ref(), unanswered, ambiguous)?;
    diagnosis.ambiguous.clone_from(&reads.ambiguous);
    let mut writers = index.writes.iter().map(|write| write.operation as usize);
    let is_answered = |at: usize| matches!(history.operations[at].output, Outcome::Ok(_));
    diagnosis.lacks_writes = writers.len() > 0 && !reads.shows_write && !writers.any(is_answered);
    if proves_nothing(history, packed) {
        Promise::all().for_each(|promise| diagnosis.give_up(promise, Inconclusive::NoAnswers));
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
    let mut checker =
        PromiseChecker::new(&facts, &returns, order, strongest, options.budget, meter);
    if let Wanted::First(promise) | Wanted::Only(promise) = wanted {
        checker.decide_expected(promise, &mut diagnosis);
        keeps_expected.set(match diagnosis.verdict(promise) {
            Verdict::Holds(()) if ambiguous == Ambiguous::Skipped || diagnosis.lacks_writes => None,
            Verdict::Holds(()) => Some(true),
            _ if !diagnosis.ambiguous.is_empty() => None,
            // `examine` may reopen read uncommitted.
            Verdict::Violated(_) if promise.isolation != Isolation::ReadUncommitted => Some(false),
            _ => None,
        });
    }
    if let Wanted::All | Wanted::First(_) = wanted {
        checker.decide_all(&mut diagnosis);
    }
    Ok(diagnosis)
}

/// Whether the history has transactions, and none of them committed an action.
fn proves_nothing(history: &Transactions, packed: &Packed) -> bool {
    let mut transactions = history.operations.iter().enumerate();
    !history.is_empty()
        && !transactions.any(|(number, one)| {
            matches!(one.output, Outcome::Ok(_)) && packed.accesses(number, one).len() > 0
        })
}

const fn misread(wrong: BadRead) -> Proof {
    Proof::Misread {
        operation: wrong.operation as usize,
        action: wrong.action as usize,
        misread: wrong.misread,
    }
}

/// Chooses the search for each promise, and shares the budget among the promises.
struct PromiseChecker<'a, 'b> {
    facts: &'a Facts<'a>,
    returns: &'a Returns,
    has_registers: bool,
    /// The strongest order that the history says something about.
    strongest: Order,
    /// The serial order, as a last try after a search gave up. Empty without registers.
    serial: Vec<TransactionId>,
    /// An order of the transactions, and its cycles.
    guess: Vec<TransactionId>,
    cycles: Cycles<'a>,
    /// Whether the guess is only good enough for read committed.
    is_rough: bool,
    /// The remaining budget of all promises.
    budget: Budget,
    meter: Meter<'b>,
}

impl<'a, 'b> PromiseChecker<'a, 'b> {
    /// `serial` is an order in which the transactions may have run one after the other.
    fn new(
        facts: &'a Facts<'a>,
        returns: &'a Returns,
        mut serial: Vec<TransactionId>,
        strongest: Order,
        budget: Budget,
        meter: Meter<'b>,
    ) -> Self {
        let has_registers = facts.has_registers();
        let guess = if has_registers {
            simulate(facts, false)
        } else {
            core::mem::take(&mut serial)
        };
        let cycles = Cycles::new(facts, returns, &guess, SHORTENING_BUDGET);
        Self {
            facts,
            returns,
            has_registers,
            strongest,
            serial,
            guess,
            cycles,
            is_rough: has_registers,
            budget,
            meter,
        }
    }

    /// Decides one promise, which may use the whole budget.
    fn decide_expected(&mut self, promise: Promise, diagnosis: &mut Diagnosis) {
        self.meter.effort.is_expected = true;
        self.decide_or_give_up(promise, self.budget.steps, diagnosis);
        self.meter.effort.is_expected = false;
    }

    /// Decides the promises that are still open. Each may use a quarter of the remaining budget, so
    /// a hard one cannot starve the others.
    fn decide_all(&mut self, diagnosis: &mut Diagnosis) {
        for order in Order::ALL.into_iter().rev() {
            for isolation in EXAMINED {
                self.decide_or_give_up(
                    Promise::new(isolation, order),
                    self.budget.steps / 4,
                    diagnosis,
                );
            }
        }
    }

    fn decide_or_give_up(&mut self, promise: Promise, steps: u64, diagnosis: &mut Diagnosis) {
        if let Err(GaveUp(reason)) = self.decide(promise, steps, diagnosis) {
            self.budget.steps -= steps - self.meter.left;
            diagnosis.give_up(promise, reason);
        }
    }

    fn decide(
        &mut self,
        promise: Promise,
        steps: u64,
        diagnosis: &mut Diagnosis,
    ) -> Result<(), GaveUp> {
        if promise.order > self.strongest || !diagnosis.is_open(promise) {
            return Ok(());
        }
        let meter = &mut self.meter;
        meter.left = steps;
        meter.effort.promise = promise;
        meter.effort.placed = 0;
        meter.pass(0)?;
        let is_strong = promise.isolation.implies(Isolation::Prefix);
        if self.is_rough && !is_strong && promise.isolation.implies(Isolation::MonotonicView) {
            self.improve_guess(steps, diagnosis);
            return self.decide(promise, steps, diagnosis);
        }
        let searched = if is_strong && self.has_registers {
            // If the search gives up, the cycles of the serial order may still decide the promise.
            self.search_by_call(promise).or_else(|gave_up| {
                self.meter.pass(0)?;
                let mut cycles =
                    Cycles::new(self.facts, self.returns, &self.serial, SHORTENING_BUDGET);
                decide_by_cycles(self.facts, &mut cycles, promise, &mut self.meter)?.ok_or(gave_up)
            })?
        } else {
            match decide_by_cycles(self.facts, &mut self.cycles, promise, &mut self.meter)? {
                Some(searched) => searched,
                None if is_strong => self.search_by_call(promise)?,
                None => self.search(promise, &self.guess).run(&mut self.meter)?,
            }
        };
        match searched {
            Searched::Kept(order) => {
                diagnosis.keep(Promise::new(promise.isolation, order.min(self.strongest)))
            }
            Searched::Broken(refutation) => {
                diagnosis.break_all(promise, proof(self.facts, &refutation))
            }
        }
        Ok(())
    }

    /// Replaces the guess by an approximate schedule for snapshot isolation. Most stores nearly
    /// keep that isolation, and its search is faster than those of the weaker ones.
    fn improve_guess(&mut self, steps: u64, diagnosis: &mut Diagnosis) {
        self.meter.left = steps.min(GUESS_STEPS * self.facts.committed.len() as u64);
        let search = self.search(Promise::SNAPSHOT_ISOLATION, &by_call(self.facts));
        let (guess, kept) = search.approximate(&mut self.meter);
        if let Some(order) = kept {
            diagnosis.keep(Promise::new(Isolation::Snapshot, order.min(self.strongest)));
        }
        self.cycles = Cycles::new(self.facts, self.returns, &guess, SHORTENING_BUDGET);
        self.guess = guess;
        self.is_rough = false;
    }

    fn search_by_call(&mut self, promise: Promise) -> Result<Searched, GaveUp> {
        self.search(promise, &by_call(self.facts))
            .run(&mut self.meter)
    }

    fn search(&self, promise: Promise, first_guess: &[TransactionId]) -> Search<'a> {
        Search::new(
            self.facts,
            self.returns,
            promise,
            first_guess,
            self.budget.memory_bytes,
        )
    }
}

/// Tries to decide a promise with one order of the versions. It is kept if that order has no
/// forbidden cycle, and broken if a cycle relies only on known orders. Otherwise returns `None`.
/// Building the graph costs no budget, so lists are judged with any budget.
fn decide_by_cycles(
    facts: &Facts<'_>,
    cycles: &mut Cycles<'_>,
    promise: Promise,
    meter: &mut Meter<'_>,
) -> Result<Option<Searched>, GaveUp> {
    meter.pass(facts.edges())?;
    let cycles = cycles.find(promise, meter)?;
    if cycles.is_empty() {
        return Ok(Some(Searched::Kept(promise.order)));
    }
    let with_reads = promise.isolation != Isolation::ReadUncommitted;
    let is_known = |pair| facts.is_known(pair, with_reads);
    let certain = cycles
        .into_iter()
        .find(|cycle| cycle.iter().filter_map(Step::pair).all(is_known));
    Ok(certain.map(|cycle| Searched::Broken(Refutation::Cycle(cycle))))
}
