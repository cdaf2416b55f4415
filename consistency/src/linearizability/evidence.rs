//! Builds the evidence of a violation: a small core of operations, and its longest valid order.

use alloc::vec::Vec;

use super::fuel::Fuel;
use super::minimal::Minimizer;
use super::partition::Partition;
use super::search::{Found, Search};
use super::sorted;
use super::verdict::{Blocked, Core, Violation};
use crate::{History, Model, Outcome};

/// Shrinking a violation may take this many times the steps of finding it, and [`AT_LEAST`] steps
/// in any case.
const TIMES: u64 = 4;
const AT_LEAST: u64 = 20_000;
/// In orders up to this length, each operation that is not needed is removed.
const PLAIN: usize = 200;

pub(super) struct Evidence<'a, M: Model> {
    model: &'a M,
    history: &'a History<M::Input, M::Output>,
    memory_bytes: u64,
}

impl<'a, M: Model> Evidence<'a, M> {
    pub(super) const fn new(
        model: &'a M,
        history: &'a History<M::Input, M::Output>,
        memory_bytes: u64,
    ) -> Self {
        Self {
            model,
            history,
            memory_bytes,
        }
    }

    /// Builds the evidence after a search that took `spent` steps and found no order.
    pub(super) fn of_search(
        &self,
        key: M::Key,
        core: Core,
        deepest: Vec<usize>,
        spent: u64,
        fuel: &mut Fuel,
    ) -> Violation<M::Key, M::Output> {
        let prefix = self.plain(&core, deepest);
        let mut violation = Violation {
            key,
            blocked: self.blocked(&core, &prefix),
            core,
            prefix,
        };
        let share = spent.saturating_mul(TIMES).saturating_add(AT_LEAST);
        let mut share = Fuel::new(share.min(fuel.left()));
        let given = share.left();
        self.shrink(&mut violation, spent, &mut share);
        let _ = fuel.spend(given - share.left());
        violation
    }

    /// Builds the evidence from operations that contradict each other. A search needs at most
    /// `steps` to see that.
    pub(super) fn of_core(
        &self,
        key: M::Key,
        core: Core,
        steps: u64,
    ) -> Violation<M::Key, M::Output> {
        let mut violation = Violation {
            key,
            core,
            prefix: Vec::new(),
            blocked: Vec::new(),
        };
        self.shrink(&mut violation, steps, &mut Fuel::new(AT_LEAST));
        self.explain(&mut violation, steps);
        violation
    }

    /// Removes operations from a violation. Each attempt takes a few times `spent` steps.
    pub(super) fn shrink(
        &self,
        violation: &mut Violation<M::Key, M::Output>,
        spent: u64,
        fuel: &mut Fuel,
    ) {
        let attempt = spent.saturating_mul(TIMES).saturating_add(AT_LEAST);
        let before = violation.core.clone();
        Minimizer::new(self.model, self.history, attempt, self.memory_bytes)
            .shrink(&mut violation.core, fuel);
        if (&violation.core.kept, &violation.core.perhaps) != (&before.kept, &before.perhaps) {
            self.explain(violation, attempt);
        }
    }

    /// Finds the longest order of the core. A search has shown within `steps` that no order is
    /// complete.
    fn explain(&self, violation: &mut Violation<M::Key, M::Output>, steps: u64) {
        let core = &violation.core;
        let partition = Partition::new(self.model, self.history, &core.kept, &core.perhaps);
        let found = Search::new(self.model, self.history, partition)
            .run(&mut Fuel::new(steps), self.memory_bytes);
        if let Ok(Found::None { deepest }) = found {
            let prefix = self.plain(core, deepest);
            violation.blocked = self.blocked(core, &prefix);
            violation.prefix = prefix;
        }
    }

    /// Removes operations of unknown outcome that the order does not need. The blocked operations
    /// stay the same, because no order has more of the kept ones.
    fn plain(&self, core: &Core, mut order: Vec<usize>) -> Vec<usize> {
        let is_kept = |at: &usize| core.kept.binary_search(at).is_ok();
        let bare: Vec<_> = order.iter().copied().filter(is_kept).collect();
        if self.state_after(core, &bare).is_some() {
            return bare;
        }
        // Removing them one by one takes quadratic time.
        if order.len() <= PLAIN {
            for place in (0..order.len()).rev() {
                if order.get(place).is_none_or(is_kept) {
                    continue;
                }
                let left_out = order.remove(place);
                if self.state_after(core, &order).is_none() {
                    order.insert(place, left_out);
                }
            }
        }
        order
    }

    /// Returns the state after an order; `None` if the order is invalid.
    fn state_after(&self, core: &Core, order: &[usize]) -> Option<M::State> {
        let mut state = self.model.initial();
        for at in order {
            let operation = self.history.operations.get(*at)?;
            let output = match &operation.output {
                Outcome::Ok(output) if core.kept.binary_search(at).is_ok() => Some(output),
                _ => None,
            };
            state = self.model.step(&state, &operation.input, output)?;
        }
        Some(state)
    }

    /// Returns the kept operations that can come next in time, with the answers that the model
    /// expects.
    fn blocked(&self, core: &Core, prefix: &[usize]) -> Vec<Blocked<M::Output>> {
        let state = self.state_after(core, prefix);
        let mut placed = prefix.to_vec();
        placed.sort_unstable();
        let mut remaining = core.kept.clone();
        remaining.retain(|at| placed.binary_search(at).is_err());
        let operation = |at: usize| self.history.operations.get(at);
        let returns = remaining.iter().filter_map(|&at| Some(operation(at)?.ret));
        let first_return = returns.min();
        sorted::by_time(&remaining, |at| operation(at).map_or(0, |asked| asked.call))
            .into_iter()
            .filter_map(|at| Some((at, operation(at)?)))
            .filter(|(_, asked)| first_return.is_some_and(|ret| asked.call <= ret))
            .map(|(operation, asked)| Blocked {
                operation,
                allowed: state
                    .as_ref()
                    .and_then(|state| self.model.answer(state, &asked.input)),
            })
            .collect()
    }
}

impl<K, O> Violation<K, O> {
    /// Removes operations that the violation does not need. Returns whether it is
    /// [minimal](Core::is_minimal) afterwards.
    ///
    /// A check shrinks violations too, but spends only a few times the steps that it took to find
    /// them. `history` must be the history that was checked.
    ///
    /// ```
    /// use quorate_consistency::{
    ///     Budget, Fuel, History, Operation, Register, RegisterInput, RegisterOutput, check,
    /// };
    ///
    /// let register = Register::new();
    /// let history: History<_, _> = (0..100)
    ///     .map(|at| match at {
    ///         60 => Operation::ok(1, RegisterInput::Read, RegisterOutput::Value(Some(3)), 600, 605),
    ///         _ => Operation::ok(1, RegisterInput::Write(at), RegisterOutput::Written, at * 10, at * 10 + 5),
    ///     })
    ///     .collect();
    /// let verdict = check(&register, &history, Budget::default());
    /// let mut violation = verdict.violation().unwrap().clone();
    /// assert!(violation.shrink(&register, &history, &mut Fuel::new(1_000_000)));
    /// // The read contradicts the write that it saw and a later write.
    /// assert_eq!(violation.core.kept.len(), 3);
    /// ```
    pub fn shrink<M: Model<Key = K, Output = O>>(
        &mut self,
        model: &M,
        history: &History<M::Input, O>,
        fuel: &mut Fuel,
    ) -> bool {
        if !self.core.is_minimal {
            let spent = fuel.left() / 64;
            Evidence::new(model, history, super::Budget::default().memory_bytes)
                .shrink(self, spent, fuel);
        }
        self.core.is_minimal
    }
}
