//! Checks a history, at once or in slices.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::evidence::Evidence;
use super::partition::Partition;
use super::search::{Found, Search, Stopped};
use super::sorted;
use super::verdict::Core;
use super::{Budget, Fuel, Linearizability, Linearization, Quick, certificate, refutation};
use crate::{History, Inconclusive, Model, Numbered, Operation, Outcome, Verdict};

/// Checks whether a history is linearizable: whether every operation can have taken effect at one
/// moment between its call and its return, with the answers that the model gives (Herlihy and Wing,
/// 1990).
///
/// [Failed](crate::Outcome::Failed) operations are ignored. Operations of
/// [unknown](crate::Outcome::Unknown) outcome may take effect at any time after their call, or
/// never. Each object is checked separately, smallest first, and with a [fast
/// algorithm](Model::quick) if the model has one.
///
/// A history without answers is linearizable. If your test must fail when the store is down, also
/// assert [`History::has_answers`].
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
    model: &'a M,
    history: &'a History<M::Input, M::Output>,
    memory_bytes: u64,
    is_general: bool,
    /// Set if the history itself is invalid.
    malformed: Option<Inconclusive>,
    /// The objects that are not checked yet, the next one last.
    objects: Vec<(M::Key, Object)>,
    current: Option<Current<'a, M>>,
    order: Vec<Linearization<M::Key>>,
    /// Why an object could not be decided. Another object may still be violated.
    gave_up: Option<Inconclusive>,
    progress: Progress,
}

/// The operations of an object, as positions in the history.
#[derive(Default)]
struct Object {
    answered: Vec<usize>,
    unknown: Vec<usize>,
}

impl Object {
    const fn len(&self) -> usize {
        self.answered.len() + self.unknown.len()
    }
}

struct Current<'a, M: Model> {
    key: M::Key,
    object: Object,
    search: Search<'a, M>,
    spent: u64,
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
    /// The memory for visited configurations, in bytes.
    pub memory_bytes: u64,
}

impl<'a, M: Model> Checker<'a, M> {
    /// Creates a checker with the memory limit of [`Budget::default`].
    pub fn new(model: &'a M, history: &'a History<M::Input, M::Output>) -> Self {
        let mut objects: BTreeMap<M::Key, Object> = BTreeMap::new();
        let mut operations = 0;
        for (at, operation) in history.operations.iter().enumerate() {
            if matches!(operation.output, Outcome::Failed) {
                continue;
            }
            let object = objects.entry(model.key(&operation.input)).or_default();
            if matches!(operation.output, Outcome::Ok(_)) {
                object.answered.push(at);
                operations += 1;
            } else {
                object.unknown.push(at);
            }
        }
        Self {
            model,
            history,
            memory_bytes: Budget::default().memory_bytes,
            is_general: false,
            malformed: malformed(history),
            objects: smallest_last(objects),
            current: None,
            order: Vec::new(),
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
        self.memory_bytes = limit;
        self
    }

    /// Disables the [fast algorithms](Model::quick) of models, to compare them with the search.
    #[must_use]
    pub const fn general(mut self) -> Self {
        self.is_general = true;
        self
    }

    /// Returns the progress.
    pub fn progress(&self) -> Progress {
        let mut progress = self.progress;
        if let Some(current) = &self.current {
            progress.placed += current.search.placed();
            progress.memory_bytes = current.search.bytes();
        }
        progress
    }

    /// Continues until there is a verdict or the fuel runs out. Returns `None` if it ran out; call
    /// again to continue.
    ///
    /// If a violation is found, the remaining fuel is used to [shrink](crate::Violation::shrink)
    /// it, within limits.
    pub fn run(&mut self, fuel: &mut Fuel) -> Option<Linearizability<M::Key, M::Output>> {
        if let Some(reason) = self.malformed {
            return Some(Verdict::Unknown(reason));
        }
        loop {
            let Some(mut current) = self.current.take() else {
                let Some((key, object)) = self.objects.pop() else {
                    return Some(self.finish());
                };
                // Preparing the operations takes linear time. It happens at once, so that a slice
                // of any size makes progress.
                let _ = fuel.spend((object.len() as u64).min(fuel.left()));
                match self.quick(&object) {
                    Some(Ok(order)) => self.decided(key, &object, order),
                    Some(Err(core)) => {
                        let evidence = Evidence::new(self.model, self.history, self.memory_bytes);
                        return Some(Verdict::Violated(evidence.of_core(key, core, u64::MAX)));
                    }
                    None => {
                        let partition = Partition::new(
                            self.model,
                            self.history,
                            &object.answered,
                            &object.unknown,
                        );
                        self.current = Some(Current {
                            key,
                            object,
                            search: Search::new(self.model, self.history, partition),
                            spent: 0,
                        });
                    }
                }
                continue;
            };
            let before = fuel.left();
            let found = current.search.run(fuel, self.memory_bytes);
            current.spent += before - fuel.left();
            match found {
                Ok(Found::Order(order)) => self.decided(current.key, &current.object, order),
                Ok(Found::None { deepest }) => {
                    let core = Core {
                        kept: current.object.answered,
                        perhaps: current.object.unknown,
                        is_minimal: false,
                    };
                    let evidence = Evidence::new(self.model, self.history, self.memory_bytes);
                    let violation =
                        evidence.of_search(current.key, core, deepest, current.spent, fuel);
                    return Some(Verdict::Violated(violation));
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
                Err(Stopped::OutOfMemory) => {
                    let limit = self.memory_bytes;
                    self.gave_up.get_or_insert(Inconclusive::Memory { limit });
                }
            }
        }
    }

    /// Returns the answer of the model's fast algorithm, if it has one and the answer can be
    /// verified: an order, or operations that contradict each other.
    fn quick(&self, object: &Object) -> Option<Result<Vec<usize>, Core>> {
        if self.is_general {
            return None;
        }
        let at = |at: &usize| Some((*at, self.history.operations.get(*at)?));
        let both = object.answered.iter().chain(&object.unknown);
        let operations: Vec<Numbered<'_, M::Input, M::Output>> = both.filter_map(at).collect();
        match self.model.quick(&operations) {
            Quick::Unsuited => None,
            Quick::Holds(order) => {
                certificate::is_order(self.model, self.history, &object.answered, &order)
                    .then_some(Ok(order))
            }
            Quick::Violated { kept } => {
                let is_answered = |at: &usize| {
                    let operation = self.history.operations.get(*at);
                    operation.is_some_and(|operation| matches!(operation.output, Outcome::Ok(_)))
                };
                let (kept, perhaps) = kept.into_iter().partition(is_answered);
                let mut core = Core {
                    kept,
                    perhaps,
                    is_minimal: false,
                };
                core.kept.sort_unstable();
                core.perhaps.sort_unstable();
                let mut fuel = Fuel::new(QUICK_STEPS);
                refutation::refute(self.model, self.history, &operations, &core, &mut fuel)
                    .is_ok()
                    .then_some(Err(core))
            }
        }
    }

    fn decided(&mut self, key: M::Key, object: &Object, operations: Vec<usize>) {
        self.progress.placed += object.answered.len();
        self.progress.objects += 1;
        self.order.push(Linearization { key, operations });
    }

    fn finish(&mut self) -> Linearizability<M::Key, M::Output> {
        if let Some(reason) = self.gave_up {
            return Verdict::Unknown(reason);
        }
        let mut order = core::mem::take(&mut self.order);
        sorted::by_key(&mut order);
        Verdict::Holds(order)
    }
}

/// Objects are taken from the end: small ones first, and those of the same size in the order of
/// their keys.
fn smallest_last<K>(objects: BTreeMap<K, Object>) -> Vec<(K, Object)> {
    let mut objects: Vec<_> = objects.into_iter().collect();
    objects.sort_by_key(|(_, object)| object.len());
    objects.reverse();
    objects
}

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
