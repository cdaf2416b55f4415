//! Chooses the search for each promise, and shares the steps among the promises.

use alloc::vec::Vec;

use super::cycles::Cycles;
use super::diagnosis::Diagnosis;
use super::facts::Facts;
use super::graph::{Returns, Step};
use super::ids::TransactionId;
use super::meter::{GaveUp, Meter};
use super::refutation::{Refutation, proof};
use super::search::{Search, Searched};
use super::serial::{by_call, sequence, simulate};
use super::{Isolation, Order, Promise};
use crate::Budget;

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

/// The most steps for each transaction that a guess may take.
const GUESS_STEPS: u64 = 1_000;

/// The number of edges that the first look at a history may spend on shorter cycles.
const PATIENCE: u64 = 2_000_000;

pub(super) struct Examination<'a, 'b> {
    facts: &'a Facts<'a>,
    returns: &'a Returns,
    has_registers: bool,
    /// The strongest order that the history says something about.
    strongest: Order,
    /// An order of the transactions, and its cycles.
    guess: Vec<TransactionId>,
    cycles: Cycles<'a>,
    /// Whether the guess is only good enough for read committed.
    is_rough: bool,
    /// What is left for all promises.
    budget: Budget,
    meter: Meter<'b>,
}

impl<'a, 'b> Examination<'a, 'b> {
    /// `serial` is an order in which the transactions may have run one after the other.
    pub(super) fn new(
        facts: &'a Facts<'a>,
        returns: &'a Returns,
        serial: Vec<TransactionId>,
        strongest: Order,
        budget: Budget,
        meter: Meter<'b>,
    ) -> Self {
        let has_registers = facts.has_registers();
        let guess = if has_registers {
            simulate(facts, false)
        } else {
            serial
        };
        let cycles = Cycles::new(facts, returns, sequence(facts, &guess), PATIENCE);
        Self {
            facts,
            returns,
            has_registers,
            strongest,
            guess,
            cycles,
            is_rough: has_registers,
            budget,
            meter,
        }
    }

    /// Decides one promise, with all steps.
    pub(super) fn expected(&mut self, promise: Promise, diagnosis: &mut Diagnosis) {
        self.meter.effort.is_expected = true;
        self.settle(promise, self.budget.steps, diagnosis);
        self.meter.effort.is_expected = false;
    }

    /// Decides the promises that are still open. A hard one leaves most of the steps to the others.
    pub(super) fn all(&mut self, diagnosis: &mut Diagnosis) {
        for order in Order::ALL.into_iter().rev() {
            for isolation in EXAMINED {
                self.settle(
                    Promise::new(isolation, order),
                    self.budget.steps / 4,
                    diagnosis,
                );
            }
        }
    }

    fn settle(&mut self, promise: Promise, steps: u64, diagnosis: &mut Diagnosis) {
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
        (meter.left, meter.effort.promise, meter.effort.placed) = (steps, promise, 0);
        meter.pass(0)?;
        let is_strong = promise.isolation.implies(Isolation::Prefix);
        if self.is_rough && !is_strong && promise.isolation.implies(Isolation::MonotonicView) {
            self.improve_guess(steps, diagnosis);
            return self.decide(promise, steps, diagnosis);
        }
        let searched = if is_strong && self.has_registers {
            // A search without enough steps still leaves one look at the order in which the
            // transactions returned.
            self.search_by_call(promise).or_else(|gave_up| {
                self.meter.pass(0)?;
                let serial = sequence(self.facts, &simulate(self.facts, true));
                let mut cycles = Cycles::new(self.facts, self.returns, serial, PATIENCE);
                look(self.facts, &mut cycles, promise, &mut self.meter)?.ok_or(gave_up)
            })?
        } else {
            match look(self.facts, &mut self.cycles, promise, &mut self.meter)? {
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

    /// Most stores keep snapshot isolation nearly everywhere, and its search is faster than those
    /// of the weaker isolations.
    fn improve_guess(&mut self, steps: u64, diagnosis: &mut Diagnosis) {
        self.meter.left = steps.min(GUESS_STEPS * self.facts.counts.len() as u64);
        let search = self.search(Promise::SNAPSHOT_ISOLATION, &by_call(self.facts));
        let (guess, kept) = search.approximate(&mut self.meter);
        if let Some(order) = kept {
            diagnosis.keep(Promise::new(Isolation::Snapshot, order.min(self.strongest)));
        }
        self.cycles = Cycles::new(
            self.facts,
            self.returns,
            sequence(self.facts, &guess),
            PATIENCE,
        );
        (self.guess, self.is_rough) = (guess, false);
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

/// Decides a promise if an order of the versions has no forbidden cycle, or one that every order
/// has. The budget does not limit the work on the graph, so that lists are judged with any budget.
fn look(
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
