//! Searches for an order of the writes to registers that keeps a promise.
//!
//! A read of a register shows who wrote the value, and not in which order the writes happened.
//! Finding an order that explains all reads is NP-complete (Papadimitriou, 1979). Three checkers
//! show how to do it for real histories:
//!
//! - Cobra (Tan et al., OSDI 2020) makes the order of two writes a choice, orders the writes of a
//!   read-modify-write chain at once, excludes choices by reachability, and leaves the rest to a
//!   solver that learns from conflicts.
//! - PolySI (Huang et al., VLDB 2023) does the same for snapshot isolation.
//! - Vbox (arXiv 2503.05163) also orders transactions by their recorded times.
//!
//! This search also begins with the times and the chains, but creates and excludes a choice only
//! when it is needed. It keeps one [`Schedule`] of all transactions, and runs it like a database.
//! When a write replaces a version that is still to be read, the search guesses the order of the
//! two versions, and moves transactions to fit. If that closes a cycle, it [learns](Choices) which
//! guesses cannot all be right, and goes back to before the last of them. The schedule survives
//! that, so the work stays near the trouble.
//!
//! An *assumption* is an order of two versions: a guess, or a conclusion from guesses and cycles.
//!
//! # Example
//!
//! ```text
//! A: write x=1, y=1     B: write x=2, y=2     C: read x=1, y=2
//! ```
//!
//! The first schedule is A, B, C. It runs until B replaces x=1, which C has yet to read.
//!
//! 1. Guess that x=1 is before x=2. Then C must be before B, but C read y from B. That is a cycle.
//! 2. So x=2 is before x=1, without any guess. A moves behind B, and the schedule is B, A, C.
//! 3. Now A replaces y=2, which C has yet to read. Guess that y=2 is before y=1. Then C must be
//!    before A, but C read x from A: a cycle.
//! 4. So y=1 is before y=2. But B is before A, by step 2. This cycle depends on no guess, so the
//!    promise is broken.
//!
//! The three cycles become the [cases](Cases) of the proof.
//!
//! # Weaker isolations
//!
//! Below prefix, a read may miss writes, so running the schedule shows nothing. There, the whole
//! schedule is examined for [`Cycles`], and the search learns from those. Up to causal, such a
//! cycle depends on the order of only two versions, which settles that order.
//!
//! # Times and sessions
//!
//! Real time and sessions limit where a transaction can go, which makes the search fast. So from
//! prefix on it respects both, even if the promise does not ask for them. If they are among the
//! causes of a failure, it drops them for the transactions in question.

mod cases;
mod choices;
mod schedule;

use alloc::vec::Vec;

use super::cycles::Cycles;
use super::facts::Facts;
use super::graph::{Returns, Step, Why};
use super::ids::{NONE, Pair, TransactionId, VersionId};
use super::meter::{GaveUp, Meter};
use super::refutation::{Refutation, shorten};
use super::{Isolation, Order, Promise};
use crate::Inconclusive;
use cases::Cases;
use choices::{Choices, ConflictId};
use schedule::{Basis, Schedule};

/// The result of a search that did not give up.
pub(super) enum Searched {
    /// The isolation is kept with this order, which is at least the order of the promise.
    Kept(Order),
    Broken(Refutation),
}

pub(super) struct Search<'a> {
    facts: &'a Facts<'a>,
    returns: &'a Returns,
    promise: Promise,
    schedule: Schedule<'a>,
    choices: Choices,
    /// How many of the current assumptions, from the oldest on, have their edges in the schedule.
    linked: usize,
    /// Forbidden cycles of an earlier schedule that still wait to be learned from, the shortest one
    /// last.
    cycles: Vec<Vec<Step>>,
    /// The order that the schedule respects. [`relax`](Self::relax) weakens it, but never below the
    /// order of the promise.
    respected: Order,
    /// Whether the search may allow transactions to miss writes, and whether it has done so.
    may_allow_misses: bool,
    has_allowed_misses: bool,
    memory_bytes: u64,
}

impl<'a> Search<'a> {
    /// `first_guess` lists each committed transaction once, and becomes the first schedule.
    pub(super) fn new(
        facts: &'a Facts<'a>,
        returns: &'a Returns,
        promise: Promise,
        first_guess: &[TransactionId],
        memory_bytes: u64,
    ) -> Self {
        let is_strong = promise.isolation.implies(Isolation::Prefix);
        let respected = if is_strong {
            Order::RealTime
        } else {
            promise.order
        };
        Self {
            facts,
            returns,
            promise,
            schedule: Schedule::new(
                facts,
                Promise::new(promise.isolation, respected),
                first_guess,
            ),
            choices: Choices::default(),
            linked: 0,
            cycles: Vec::new(),
            respected,
            may_allow_misses: false,
            has_allowed_misses: false,
            memory_bytes,
        }
    }

    /// Returns a likely order of the transactions, as a first guess for weaker isolations. Wherever
    /// the history breaks the promise, some transactions are allowed to miss writes. Also returns
    /// the order that is respected if the isolation is kept after all.
    pub(super) fn approximate(
        mut self,
        meter: &mut Meter<'_>,
    ) -> (Vec<TransactionId>, Option<Order>) {
        self.may_allow_misses = true;
        // The schedule of a search that gives up is still a usable guess.
        let kept = match self.run(meter) {
            Ok(Searched::Kept(order)) if !self.has_allowed_misses => Some(order),
            _ => None,
        };
        (self.schedule.commits(), kept)
    }

    /// The committed transactions, in the order of the schedule.
    pub(super) fn commits(&self) -> Vec<TransactionId> {
        self.schedule.commits()
    }

    /// Decides the promise. `Broken` means that no order of the versions keeps it: the refutation
    /// uses only edges that the promise requires.
    pub(super) fn run(&mut self, meter: &mut Meter<'_>) -> Result<Searched, GaveUp> {
        // Edges that hold in every order of the versions come first. A cycle among them is a proof
        // by itself, and later conflicts can treat them as given.
        if let Some(cycle) = self.add_facts(meter)? {
            let cycle = shorten(self.facts, cycle, self.promise.isolation);
            return Ok(Searched::Broken(Refutation::of_cycle(cycle)));
        }
        while let Some(conflict) = self.choose(meter)? {
            // No order of the versions fits the current constraints. That refutes the promise only
            // if the cycles use no edge that was added to speed up the search. Otherwise `relax`
            // removes such edges and the search restarts. Edges are never added back, so the loop
            // ends.
            let cycles = self.choices.cycles_behind(conflict).into_iter();
            let steps: Vec<_> = cycles.flat_map(|one| &one.cycle).copied().collect();
            if !self.relax(&steps) {
                let cases = Cases {
                    facts: self.facts,
                    isolation: self.promise.isolation,
                    choices: &self.choices,
                    cycles: self.choices.cycles_behind(conflict),
                    meter,
                };
                return cases.refutation().map(Searched::Broken);
            }
            // What was learned may depend on the edges that are gone.
            self.take_back(0);
            self.choices = Choices::default();
            self.cycles.clear();
        }
        Ok(Searched::Kept(self.respected))
    }

    /// Adds the edges that need no guess. Returns a cycle if they have one: the shortest among the
    /// first few.
    fn add_facts(&mut self, meter: &mut Meter<'_>) -> Result<Option<Vec<Step>>, GaveUp> {
        let mut cycles = Vec::new();
        for transaction in self.schedule.commits() {
            let causes = |schedule: &mut Schedule<'_>| schedule.put_behind_its_causes(transaction);
            cycles.extend(self.add_fact(causes, meter)?);
            for pair in known_pairs(self.facts, transaction, self.schedule.has_reads()) {
                cycles.extend(self.add_fact(|schedule| schedule.link(pair, Basis::Known), meter)?);
            }
            if cycles.len() >= 100 || cycles.last().is_some_and(|cycle| cycle.len() == 2) {
                break;
            }
        }
        Ok(cycles.into_iter().min_by_key(Vec::len))
    }

    /// Calls `add` until it succeeds, or returns a cycle that [`relax`](Self::relax) cannot break.
    fn add_fact(
        &mut self,
        add: impl Fn(&mut Schedule<'_>) -> Result<(), Vec<Step>>,
        meter: &mut Meter<'_>,
    ) -> Result<Option<Vec<Step>>, GaveUp> {
        loop {
            self.pay(meter)?;
            match add(&mut self.schedule) {
                Err(cycle) if self.relax(&cycle) => {}
                added => return Ok(added.err()),
            }
        }
    }

    /// Orders versions until the schedule keeps the promise. Returns a conflict that depends on no
    /// guess, if there is one.
    ///
    /// This is the main loop of a SAT solver with conflict-driven clause learning. The variables
    /// are the orders of two versions, and the schedule finds the conflicts.
    fn choose(&mut self, meter: &mut Meter<'_>) -> Result<Option<ConflictId>, GaveUp> {
        loop {
            self.pay(meter)?;
            // Invariant: the edges of `trail[..linked]` all point forwards in the schedule. All
            // assumptions are linked before the next clash is looked for, so a clash never concerns
            // two versions that already have an order.
            let progress = if self.linked < self.choices.trail.len() {
                self.link_next()
            } else if let Some(clash) = self.schedule.next_clash() {
                self.resolve(clash)
            } else if let Some(cycle) = self.next_cycle(meter)? {
                self.guess_towards(cycle)
            } else {
                return Ok(None);
            };
            if let Err(conflict) = progress {
                // Jump back to the earliest point at which only one assumption of the learned
                // conflict is open, and assume its opposite. So the same guesses are never tried
                // again.
                let Some((learned, length)) = self.choices.learn(conflict) else {
                    return Ok(Some(conflict));
                };
                self.take_back(length);
                self.choices.avoid(learned);
            }
        }
    }

    /// Orders the two versions of a clash. Guesses the order that moves their writers least. An
    /// initial state always comes first, so it needs no guess.
    fn resolve(&mut self, pair: Pair) -> Result<(), ConflictId> {
        if self.facts.versions[pair.first].writer == NONE {
            return self
                .schedule
                .link(pair, Basis::Known)
                .map_err(|cycle| self.choices.add_cycle(cycle));
        }
        let nearer =
            core::cmp::min_by_key(pair, pair.reversed(), |pair| self.schedule.distance(*pair));
        self.choices.guess(nearer);
        Ok(())
    }

    /// Returns a forbidden cycle of this schedule or of an earlier one. From prefix on, the
    /// schedule is already correct, and this only confirms it.
    fn next_cycle(&mut self, meter: &mut Meter<'_>) -> Result<Option<Vec<Step>>, GaveUp> {
        if self.cycles.is_empty() && !self.has_allowed_misses {
            // A confirmation happens once, so the budget does not count it.
            if self.promise.isolation.implies(Isolation::Prefix) {
                meter.pass(self.facts.edges())?;
            } else {
                meter.spend(self.facts.edges())?;
            }
            let order = self.schedule.commits();
            let mut cycles = Cycles::new(self.facts, self.returns, &order, self.facts.edges());
            self.cycles =
                cycles.find(Promise::new(self.promise.isolation, self.respected), meter)?;
            self.cycles.reverse();
        }
        Ok(self.cycles.pop())
    }

    /// Turns a cycle into a conflict. A conflict may only name assumptions that hold, so each call
    /// first guesses one open order that the cycle relies on, and queues the cycle again.
    fn guess_towards(&mut self, cycle: Vec<Step>) -> Result<(), ConflictId> {
        let with_reads = self.schedule.has_reads();
        let is_open = |pair: &Pair| {
            !self.facts.is_known(*pair, with_reads) && !self.choices.is_assumed(*pair)
        };
        match cycle.iter().filter_map(Step::pair).find(is_open) {
            None => return Err(self.choices.add_cycle(cycle)),
            // The schedule has changed, and no longer has this cycle.
            Some(pair) if self.schedule.distance(pair) > 0 => {}
            Some(pair) => {
                self.choices.guess(pair);
                self.cycles.push(cycle);
            }
        }
        Ok(())
    }

    /// Adds the edges of the next assumption to the schedule, and makes the assumptions that it
    /// forces.
    fn link_next(&mut self) -> Result<(), ConflictId> {
        let assumption = self.choices.trail[self.linked];
        let linked = self
            .schedule
            .link(self.choices.pair(assumption), Basis::Assumed);
        linked.map_err(|cycle| self.choices.add_cycle(cycle))?;
        self.linked += 1;
        self.choices.propagate(assumption)
    }

    /// Takes back the assumptions after the first `length`. The transactions stay where they are.
    fn take_back(&mut self, length: usize) {
        let linked = self.choices.trail.get(length..self.linked);
        for &assumption in linked.unwrap_or_default() {
            self.schedule.unlink(self.choices.pair(assumption));
        }
        self.linked = self.linked.min(length);
        self.choices.shorten(length);
    }

    /// Removes the constraints behind those `steps` that the promise does not require. Returns
    /// whether it removed any.
    fn relax(&mut self, steps: &[Step]) -> bool {
        let constraints = &mut self.schedule.constraints;
        let mut misses = steps
            .iter()
            .filter(|step| matches!(step.why, Why::Missed { .. }))
            .peekable();
        if self.may_allow_misses && misses.peek().is_some() {
            misses.for_each(|step| constraints[TransactionId(step.from)].reads_current = false);
            self.has_allowed_misses = true;
            return true;
        }
        let mut has_relaxed = false;
        for step in steps {
            let weaker = match step.why {
                Why::RealTime => Order::Session,
                Why::Session => Order::Any,
                Why::Read { .. } | Why::Overwritten { .. } | Why::Missed { .. } => continue,
            };
            if weaker >= self.promise.order {
                // Real time implies the order of a session, so the constraint of time is dropped in
                // both cases.
                let later = &mut constraints[TransactionId(step.to)];
                later.call = 0;
                later.previous = later.previous.filter(|_| weaker == Order::Session);
                self.respected = self.respected.min(weaker);
                has_relaxed = true;
            }
        }
        has_relaxed
    }

    /// Charges the work since the last call to the budget. Fails if steps or memory are used up.
    fn pay(&mut self, meter: &mut Meter<'_>) -> Result<(), GaveUp> {
        if self.choices.bytes > self.memory_bytes {
            return Err(GaveUp(Inconclusive::Memory {
                limit: self.memory_bytes,
            }));
        }
        meter.effort.placed = self.schedule.placed();
        let steps =
            core::mem::take(&mut self.schedule.steps) + core::mem::take(&mut self.choices.steps);
        // The steps of the schedule and the choices are about four times shorter than those of a
        // budget.
        meter.spend(1 + steps / 4)
    }
}

/// Pairs each version that `transaction` wrote with the versions that are certainly before it: its
/// predecessor in a list, and a version that the transaction read before it wrote.
fn known_pairs(facts: &Facts<'_>, transaction: TransactionId, with_reads: bool) -> Vec<Pair> {
    let mut pairs = Vec::new();
    let object_of = |version: VersionId| facts.versions[version].object;
    // The versions of a transaction are sorted by object.
    let written: Vec<_> = facts
        .writes(transaction.0)
        .iter()
        .copied()
        .map(VersionId)
        .collect();
    for read in facts.reads(transaction.0).iter().filter(|_| with_reads) {
        let first = VersionId(read.version);
        let is_inside_list = first.0 + 1 < facts.objects[object_of(first) as usize].open;
        if let Ok(at) = written.binary_search_by_key(&object_of(first), |own| object_of(*own))
            && !is_inside_list
        {
            pairs.push(Pair {
                first,
                later: written[at],
            });
        }
    }
    for later in written {
        let object = facts.objects[object_of(later) as usize];
        let first = VersionId(later.0.min(object.open) - 1);
        // A register's initial state is before all its versions. `resolve` adds those pairs when
        // they are needed.
        if later.0 < object.open || first.0 > object.first {
            pairs.push(Pair { first, later });
        }
    }
    pairs.sort_unstable();
    pairs.dedup();
    pairs
}
