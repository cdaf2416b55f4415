//! Checks a history, at once or in slices.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use super::evidence::{Evidence, Lead};
use super::interleave::{by_orders, by_values, interleave};
use super::part::{Decision, Judge, Part};
use super::search::{Found, Search, Stopped};
use super::ties::Clock;
use super::walk::walk;
use super::{Blocked, Budget, Fuel, Linearizability, Linearization, Quick};
use super::{answer_of, refutation, window};
use crate::isolation::Strict;
use crate::{History, Inconclusive, Model, Operation, Outcome, Verdict};

/// Checks whether a history is linearizable: whether every operation can have taken effect at one
/// moment between its call and its return, with the answers that the model gives (Herlihy and Wing,
/// 1990).
///
/// [Failed](crate::Outcome::Failed) operations are ignored. Operations of
/// [unknown](crate::Outcome::Unknown) outcome may take effect at any time after their call, or
/// never. A client's operations keep their order at [equal times](Operation#equal-times). Each
/// object is checked separately, and with a [fast algorithm](Model::quick) if the model has one.
/// The violation is the earliest one, unless the history before it is too hard to decide, an
/// operation that overlaps it has much shorter evidence, or it needs several objects.
///
/// A history without answers is linearizable. If your test must fail when the store is down, also
/// assert [`History::has_answers`], and that it lacks neither [writes](History::lacks_writes) nor
/// [reads](History::lacks_reads).
///
/// The stack does not grow with the history, and the result depends only on the arguments. To check
/// in slices, use a [`Checker`].
pub fn check<M: Model>(
    model: &M,
    history: &History<M::Input, M::Output>,
    budget: Budget,
) -> Linearizability<M::Key, M::Output> {
    let mut fuel = Fuel::new(budget.steps);
    Checker::new(model, history)
        .memory_bytes(budget.memory_bytes)
        .run(&mut fuel)
        .unwrap_or(Verdict::Unknown(Inconclusive::Steps {
            limit: budget.steps,
        }))
}

/// A check of linearizability that runs in slices.
///
/// Use a checker instead of [`check`](crate::check) to share the thread with other work, to show
/// progress, or to stop at a deadline: pass fuel in slices, and look at your clock in between.
///
/// ```
/// use quorate_consistency::{
///     Checker, Fuel, History, Operation, Register, RegisterInput, RegisterOutput,
/// };
///
/// let history = History::from(vec![
///     Operation::ok(1, RegisterInput::Write(1), RegisterOutput::Written, 0, 10),
///     Operation::ok(2, RegisterInput::Read, RegisterOutput::Value(Some(1)), 5, 15),
/// ]);
/// let register = Register::new();
/// let mut checker = Checker::new(&register, &history);
/// let verdict = loop {
///     if let Some(verdict) = checker.run(&mut Fuel::new(1)) {
///         break verdict;
///     }
///     let progress = checker.progress();
///     assert!(progress.placed <= progress.operations);
/// };
/// assert!(verdict.holds());
/// ```
pub struct Checker<'a, M: Model> {
    judge: Judge<'a, M>,
    /// Set if the history itself is invalid.
    malformed: Option<Inconclusive>,
    /// The objects that are not checked yet, the next one last.
    objects: Vec<(M::Key, Part)>,
    /// The objects that need a search. They wait, so that they hide no violation of another one.
    hard: VecDeque<(M::Key, Part)>,
    current: Option<Current<'a, M>>,
    orders: BTreeMap<M::Key, Vec<usize>>,
    /// Whether the history has ties, and the guesses about their order are not tried yet.
    has_guesses: bool,
    /// The sets of objects that were searched together.
    joined: Vec<BTreeSet<M::Key>>,
    /// Why an object could not be decided. Another object may still be violated.
    gave_up: Option<Inconclusive>,
    progress: Progress,
}

/// A key with its operations.
type Object<M> = (<M as Model>::Key, Part);

struct Current<'a, M: Model> {
    key: M::Key,
    object: Part,
    search: Search<'a, M>,
    /// Whether its windows were checked.
    has_stalled: bool,
}

/// The progress of a [`Checker`].
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub struct Progress {
    /// The number of operations that were answered and must be placed in an order.
    pub operations: usize,
    /// The number of placed operations: all of the decided objects, and the most that any order of
    /// the current object has reached. It may stand still while the search tries other orders.
    pub placed: usize,
    /// The number of decided objects.
    pub objects: usize,
    /// The memory for visited configurations, in bytes. A long search also runs a beam search,
    /// whose memory is not included here. The beam ends when both together exceed the limit.
    pub memory_bytes: u64,
}

impl<'a, M: Model> Checker<'a, M> {
    /// Creates a checker with the memory limit of [`Budget::default`].
    pub fn new(model: &'a M, history: &'a History<M::Input, M::Output>) -> Self {
        let judge = Judge::new(model, history);
        let objects = judge.objects();
        let operations = objects.values().map(|object| object.kept.len()).sum();
        Self {
            has_guesses: judge.ties.is_some(),
            judge,
            malformed: malformed(history),
            objects: smallest_last(objects),
            hard: VecDeque::new(),
            current: None,
            orders: BTreeMap::new(),
            joined: Vec::new(),
            gave_up: None,
            progress: Progress {
                operations,
                ..Progress::default()
            },
        }
    }

    /// Sets the memory limit, in bytes. Default: 512 MiB.
    #[must_use]
    pub const fn memory_bytes(mut self, limit: u64) -> Self {
        self.judge.memory_bytes = limit;
        self
    }

    /// Leaves everything to the depth-first search, to compare the [fast algorithms](crate::quick)
    /// with it.
    #[must_use]
    pub const fn general(mut self) -> Self {
        self.judge.is_general = true;
        self.has_guesses = false;
        self
    }

    /// Returns the progress.
    pub fn progress(&self) -> Progress {
        let mut progress = self.progress;
        if let Some(current) = &self.current {
            if !self.judge.is_joint {
                progress.placed += current.search.placed();
            }
            progress.memory_bytes = current.search.bytes();
        }
        progress
    }

    /// Whether each object alone has an order, and the checker looks for orders that also keep that
    /// of each client at [equal times](Operation#equal-times). [`Progress::placed`] then stands
    /// still.
    #[doc(hidden)]
    pub const fn is_merging(&self) -> bool {
        self.judge.is_joint
    }

    /// Continues until there is a verdict or the fuel runs out. Returns `None` if it ran out; call
    /// again to continue.
    ///
    /// If the search finds a violation, the remaining fuel is used to
    /// [shrink](crate::Violation::shrink) it, within limits. These steps come on top of the fuel:
    ///
    /// - Checking short windows when the search has stalled: about 120 million at most, and usually
    ///   a few hundred for each operation.
    /// - Guessing the order within each instant, if a client's operations have equal times: twice
    ///   between 100 and 1,000 for each operation, plus 20,000 for each object. If that fails, up
    ///   to five searches for how the clients interleave, each with 500 to 20,000 per operation.
    /// - Finding the earliest violation: about 2,000 for each operation, and 20 million at most.
    /// - Shrinking a violation that needed no search: 20,000, plus 125 for each of its first 10,000
    ///   operations.
    /// - Finding the longest order of a violation: up to two searches. Each takes 100,000, or
    ///   20,000 plus four times the steps of the search that found the violation.
    pub fn run(&mut self, fuel: &mut Fuel) -> Option<Linearizability<M::Key, M::Output>> {
        if let Some(reason) = self.malformed {
            return Some(Verdict::Unknown(reason));
        }
        while let Some((key, object)) = self.objects.pop() {
            // Preparing the operations takes linear time. It happens at once, so that a slice of
            // any size makes progress.
            fuel.spend((object.len() as u64).min(fuel.left()));
            match self.without_search(&object) {
                Some(Ok(order)) => self.decided(key, &object, order),
                Some(Err(lead)) => return Some(self.violated((key, object), lead, fuel)),
                None if self.judge.is_general => self.hard.push_back((key, object)),
                None => self
                    .hard
                    .push_back((key, self.judge.without_unseen(object))),
            }
        }
        if core::mem::take(&mut self.has_guesses)
            && let Some((object, lead)) = self.guess()
        {
            return Some(self.violated(object, lead, fuel));
        }
        loop {
            let Some(mut current) = self.current.take() else {
                let Some((key, object)) = self.hard.pop_front().or_else(|| self.join()) else {
                    return Some(self.finish());
                };
                let stalled = STALLED_STEPS + object.len() as u64 * STALLED_STEPS_PER_OPERATION;
                let search = self.judge.search(&object).pausing_at(stalled);
                self.current = Some(Current {
                    key,
                    object,
                    search,
                    has_stalled: false,
                });
                continue;
            };
            match current.search.run(fuel, self.judge.memory_bytes) {
                Ok(Found::Order(order)) => self.decided(current.key, &current.object, order),
                Ok(Found::None { deepest }) => {
                    let lead = Lead::new(
                        current.object.clone(),
                        Some((current.search.spent(), deepest)),
                    );
                    drop(current.search);
                    return Some(self.violated((current.key, current.object), lead, fuel));
                }
                Err(Stopped::OutOfFuel) => match fuel.taken_reason() {
                    Some(reason) => {
                        self.gave_up.get_or_insert(reason);
                    }
                    None => {
                        self.current = Some(current);
                        return None;
                    }
                },
                Err(Stopped::Paused) => match self.in_a_window(&current.object) {
                    Some(lead) => {
                        return Some(self.violated((current.key, current.object), lead, fuel));
                    }
                    None => {
                        current.has_stalled = true;
                        self.current = Some(current);
                    }
                },
                Err(Stopped::OutOfMemory) => {
                    drop(current.search);
                    if !current.has_stalled
                        && let Some(lead) = self.in_a_window(&current.object)
                    {
                        return Some(self.violated((current.key, current.object), lead, fuel));
                    }
                    let limit = self.judge.memory_bytes;
                    self.gave_up.get_or_insert(Inconclusive::Memory { limit });
                }
            }
        }
    }

    /// Decides an object by the model's fast algorithm or its rules, if they can.
    fn without_search(&self, object: &Part) -> Option<Result<Vec<usize>, Lead<M::Output>>> {
        let judge @ &Judge { model, history, .. } = &self.judge;
        if judge.is_general {
            return None;
        }
        let listed = || {
            let both = object.kept.iter().chain(&object.perhaps);
            Vec::from_iter(both.map(|&at| (at, &history.operations[at])))
        };
        let quick = M::quick_beyond_deduce().map(|quick| quick(model, &listed()));
        let suspects = match quick {
            Some(Quick::Holds(order)) if judge.is_order(object, &order) => return Some(Ok(order)),
            Some(Quick::Violated { kept }) => Some(kept),
            _ => None,
        };
        let mut evidence = Evidence::new(judge);
        match judge.deduce(object) {
            Quick::Holds(order) if judge.is_order(object, &order) => return Some(Ok(order)),
            Quick::Violated { kept } => {
                return Some(Err(evidence.earliest(object, object.clone(), kept)));
            }
            _ => {}
        }
        // The algorithm of a user's model is not trusted.
        let is_answered = |at: &usize| history.operations.get(*at).and_then(answer_of).is_some();
        let (kept, perhaps) = suspects?.into_iter().partition(is_answered);
        let part = Part { kept, perhaps };
        let core = part.clone().into_core(false);
        let mut fuel = Fuel::new(QUICK_STEPS);
        let ties = judge.ties.as_deref();
        refutation::refute(model, history, ties, &listed(), &core, &mut fuel).ok()?;
        let earlier = evidence.before(object, judge.last_return(&part.kept));
        Some(Err(earlier.unwrap_or_else(|| Lead::new(part, None))))
    }

    /// Tries the guesses about ties, until all objects have orders that fit together. Returns a
    /// violation if it meets one.
    fn guess(&mut self) -> Option<(Object<M>, Lead<M::Output>)> {
        for guess in Clock::GUESSES {
            if !self.hard.is_empty() || self.cycle().is_some() {
                self.try_clock(guess);
            }
        }
        for (key, object) in self.hard.clone() {
            let asked = self.judge.asked(&object.kept, &object.perhaps);
            let known = match self.judge.model.deduce(&asked) {
                Quick::Holds(order) => Vec::from([order]),
                _ => Vec::new(),
            };
            match interleaved(&self.judge, &object, &known) {
                Some(Ok(order)) => self.decided(key, &object, order),
                Some(Err(lead)) => return Some(((key, object), lead)),
                None => {}
            }
        }
        self.hard.retain(|(key, _)| !self.orders.contains_key(key));
        if !self.hard.is_empty() {
            return None;
        }
        let key = self.cycle()?.pop_first()?;
        self.judge.is_joint = true;
        let all = self.judge.without_unseen(self.judge.on(self.orders.keys()));
        match interleaved(&self.judge, &all, self.orders.values())? {
            Ok(order) => {
                self.orders.values_mut().for_each(Vec::clear);
                self.decided(key, &all, order);
                None
            }
            Err(lead) => Some(((key, all), lead)),
        }
    }

    /// Looks for an order of each object by one finer clock. Such orders also fit together, so they
    /// replace those that are known.
    fn try_clock(&mut self, guess: Clock) {
        let judge = self.judge.with(guess);
        let steps_per_operation = (GUESS_STEPS / judge.history.len() as u64).clamp(100, 1_000);
        for (key, object) in judge.objects() {
            let mut fuel = Fuel::new(20_000 + object.len() as u64 * steps_per_operation);
            let object = self.judge.without_unseen(object);
            if let Some(Decision::Order(order)) = judge.decide(&object, &mut fuel) {
                self.decided(key, &object, order);
            }
        }
        self.hard.retain(|(key, _)| !self.orders.contains_key(key));
    }

    /// Objects whose orders together contradict the order of the clients.
    fn cycle(&self) -> Option<BTreeSet<M::Key>> {
        let ties = self.judge.ties.as_ref()?;
        let (keys, orders): (Vec<_>, Vec<_>) =
            self.orders.iter().map(|(key, it)| (key, &it[..])).unzip();
        let cycle = ties.cycle(&orders)?;
        Some(cycle.into_iter().map(|at| keys[at].clone()).collect())
    }

    /// Replaces the orders of all objects, if a walk finds some that fit together.
    fn rearrange(&mut self) {
        self.judge.is_joint = true;
        let orders = Vec::from_iter(self.orders.values().map(Vec::as_slice));
        if let Some(order) = walk(&self.judge, &orders)
            && (self.judge).is_order(&self.judge.on(self.orders.keys()), &order)
        {
            self.orders.extend(self.judge.by_object(&order));
        }
    }

    /// After all objects have an order, returns those that must be searched together.
    ///
    /// Objects that were searched together stay together. They have no cycle among them, so each
    /// call merges two sets or more.
    fn join(&mut self) -> Option<(M::Key, Part)> {
        if self.gave_up.is_some() {
            return None;
        }
        let mut cycle = self.cycle()?;
        if self.joined.is_empty() && !self.judge.is_general {
            self.rearrange();
            cycle = self.cycle()?;
        }
        let earlier = (self.joined).extract_if(.., |keys| !keys.is_disjoint(&cycle));
        let keys = BTreeSet::from_iter(earlier.flatten().chain(cycle.iter().cloned()));
        self.judge.is_joint = true;
        let part = self.judge.without_unseen(self.judge.on(&keys));
        for key in &keys {
            self.orders.insert(key.clone(), Vec::new());
        }
        self.joined.push(keys);
        Some((cycle.into_iter().next()?, part))
    }

    /// Looks for a local contradiction in an object whose search has stalled.
    fn in_a_window(&self, object: &Part) -> Option<Lead<M::Output>> {
        let judge = Some(&self.judge).filter(|judge| !judge.is_general && !judge.is_joint)?;
        let mut suspects = window::contradiction(judge, object)?;
        suspects.sort_unstable();
        let part = judge.relaxed(object, |number| {
            suspects.binary_search(&object.kept[number]).is_err()
        });
        let blocked = judge.by_return(&suspects).pop().map(|operation| Blocked {
            operation,
            allowed: None,
        });
        Some(Lead {
            blocked,
            ..Lead::new(part, None)
        })
    }

    /// Reports this violation, or an earlier one of an object that is not checked yet.
    fn violated(
        &self,
        object: (M::Key, Part),
        lead: Lead<M::Output>,
        fuel: &mut Fuel,
    ) -> Linearizability<M::Key, M::Output> {
        let mut evidence = Evidence::new(&self.judge);
        let mut violation = evidence.build(&object, lead, fuel);
        for other in self.objects.iter().rev().chain(&self.hard) {
            let time = self.judge.last_return(&violation.core.kept);
            if let Some(earlier) = evidence.before(&other.1, time) {
                violation = evidence.build(other, earlier, fuel);
            }
        }
        Verdict::Violated(violation)
    }

    fn decided(&mut self, key: M::Key, object: &Part, operations: Vec<usize>) {
        if self.judge.is_joint {
            self.orders.extend(self.judge.by_object(&operations));
        } else if self.orders.insert(key, operations).is_none() {
            self.progress.placed += object.kept.len();
            self.progress.objects += 1;
        }
    }

    fn finish(&mut self) -> Linearizability<M::Key, M::Output> {
        if let Some(reason) = self.gave_up {
            return Verdict::Unknown(reason);
        }
        let orders = core::mem::take(&mut self.orders).into_iter();
        let order = orders.map(|(key, operations)| Linearization { key, operations });
        Verdict::Holds(order.collect())
    }
}

/// Decides a part by a guess at how its clients interleave. `known` are orders of its objects that
/// may ignore the ties.
fn interleaved<'o, M: Model>(
    judge: &Judge<'_, M>,
    part: &Part,
    known: impl IntoIterator<Item = &'o Vec<usize>>,
) -> Option<Result<Vec<usize>, Lead<M::Output>>> {
    if let Some(Strict::Order(order)) = interleave(judge, &by_orders(judge, known))
        && judge.is_order(part, &order)
    {
        return Some(Ok(order));
    }
    let suspects = match interleave(judge, &by_values(judge, part)?)? {
        Strict::Order(order) => return judge.is_order(part, &order).then_some(Ok(order)),
        Strict::Conflict(suspects) => BTreeSet::from_iter(suspects),
    };
    let keys = BTreeSet::from_iter(suspects.iter().map(|&at| judge.key(at)));
    let near = judge.on(&keys);
    let few = judge.relaxed(&near, |number| !suspects.contains(&near.kept[number]));
    let lead = match judge.decide(&few, &mut Fuel::new(QUICK_STEPS))? {
        Decision::Order(_) => return None,
        Decision::Refuted(_) => Lead::new(few, None),
        Decision::Exhausted(steps, deepest) => Lead::new(few, Some((steps, deepest))),
    };
    let earlier = Evidence::new(judge).before(&near, judge.last_return(&lead.part.kept));
    Some(Err(earlier.unwrap_or(lead)))
}

/// Objects are taken from the end: small ones first, and those of the same size in the order of
/// their keys.
fn smallest_last<K>(objects: BTreeMap<K, Part>) -> Vec<(K, Part)> {
    let mut objects: Vec<_> = objects.into_iter().collect();
    objects.sort_by_key(|(_, object)| object.len());
    objects.reverse();
    objects
}

/// A search that takes more steps than these together has stalled.
const STALLED_STEPS: u64 = 1_000_000;
const STALLED_STEPS_PER_OPERATION: u64 = 200;

/// The steps for one guess about equal times, unless the history is very short or very long.
const GUESS_STEPS: u64 = 10_000_000;

/// The maximum number of steps to verify the answer of a fast algorithm.
const QUICK_STEPS: u64 = 100_000;

fn malformed<I, O>(history: &History<I, O>) -> Option<Inconclusive> {
    // Calls and returns are numbered together in 32 bits, and one number is reserved.
    if history.len() > (u32::MAX / 2 - 1) as usize {
        return Some(Inconclusive::TooManyOperations {
            operations: history.len(),
        });
    }
    let backwards = |operation: &Operation<I, O>| {
        matches!(operation.output, Outcome::Ok(_)) && operation.ret < operation.call
    };
    history
        .operations
        .iter()
        .position(backwards)
        .map(|operation| Inconclusive::ReturnsBeforeCall { operation })
}

#[cfg(test)]
mod tests {
    use core::cell::Cell;
    use core::hash::{Hash, Hasher};

    use super::*;
    use crate::{Register, RegisterInput, RegisterOutput};

    std::thread_local!(static HASHES: Cell<u64> = const { Cell::new(0) });

    #[derive(Clone, Debug, Eq, PartialEq)]
    struct Counted(u64);

    impl Hash for Counted {
        fn hash<H: Hasher>(&self, hasher: &mut H) {
            HASHES.set(HASHES.get() + 1);
            self.0.hash(hasher);
        }
    }

    #[test]
    fn a_fast_algorithm_without_an_answer_runs_once() {
        let history = History::from_iter((0..40).map(|at| {
            let value = Counted(at / 2 % 3);
            let (input, output) = match at % 2 {
                0 => (RegisterInput::Write(value), RegisterOutput::Written),
                _ => (RegisterInput::Read, RegisterOutput::Value(Some(value))),
            };
            Operation::ok(1, input, output, at * 10, at * 10 + 5)
        }));
        let model = Register::new();
        let operations = Vec::from_iter(history.operations.iter().enumerate());
        assert_eq!(model.quick(&operations), Quick::Unsuited);
        assert!(HASHES.take() > 0);

        let judge = Judge::new(&model, &history);
        judge.deduce(&judge.on([&()]));
        let once = HASHES.take();
        Checker::new(&model, &history).without_search(&judge.on([&()]));
        assert_eq!(HASHES.take(), once);
    }
}
