//! Builds the evidence of a violation: a small core of operations, and its longest valid order.

use alloc::vec::Vec;

use super::minimal::Minimizer;
use super::part::{Decision, Judge, Part};
use super::search::Found;
use super::verdict::{Blocked, Core, Violation};
use super::{Fuel, Quick, answer_of, certificate};
use crate::{History, Model};

/// Shrinking a violation may take this many times the steps of finding it, plus [`MIN_STEPS`].
const SHRINK_FACTOR: u64 = 4;
const MIN_STEPS: u64 = 20_000;
/// In orders up to this length, each operation that is not needed is removed.
const MAX_PRUNED_ORDER: usize = 200;
/// The steps for each operation of the history, and in all, that the evidence gets beside the
/// caller's fuel.
const OWN_STEPS: u64 = 1_000;
const MAX_OWN_STEPS: u64 = 10_000_000;

pub(super) struct Evidence<'a, M: Model> {
    judge: &'a Judge<'a, M>,
    /// For the searches that look at the rest of the history.
    fuel: Fuel,
}

/// A violation before it is shrunk.
pub(super) struct Lead<O> {
    pub(super) part: Part,
    /// The steps of the search that found it, and the longest order of that search.
    pub(super) searched: Option<(u64, Vec<usize>)>,
    /// The first answer that cannot be explained, if that is known.
    pub(super) blocked: Option<Blocked<O>>,
}

impl<'a, M: Model> Evidence<'a, M> {
    pub(super) fn new(judge: &'a Judge<'a, M>) -> Self {
        let steps = (judge.history.len() as u64 * OWN_STEPS).min(MAX_OWN_STEPS);
        let fuel = Fuel::new(steps + MIN_STEPS);
        Self { judge, fuel }
    }

    /// Looks for a violation among the answers that were given before this time.
    pub(super) fn before(&mut self, object: &Part, time: u64) -> Option<Lead<M::Output>> {
        let part = self.judge.before(object, time);
        match self.judge.decide(&part, &mut self.fuel)? {
            Decision::Order(_) => None,
            Decision::Refuted(suspects) => Some(self.earliest(object, part, suspects)),
            Decision::Exhausted(steps, deepest) => Some(Lead::new(part, Some((steps, deepest)))),
        }
    }

    /// Finds the first answer that cannot be explained, after the rules have refuted a part.
    pub(super) fn earliest(
        &mut self,
        object: &Part,
        mut part: Part,
        mut suspects: Vec<usize>,
    ) -> Lead<M::Output> {
        let judge = self.judge;
        part.kept = judge.by_return(&part.kept);
        suspects.sort_unstable();
        // The rules refute `part`, but not its first `low` answers. The suspects usually end at the
        // right place. Every third round halves the range, in case they do not.
        let mut low = 0;
        let mut round = 0;
        while low + 1 < part.kept.len() {
            round += 1;
            let end = match part
                .kept
                .iter()
                .rposition(|at| suspects.binary_search(at).is_ok())
            {
                Some(last) if round % 3 > 0 => (last + 1).clamp(low + 1, part.kept.len() - 1),
                _ => low.midpoint(part.kept.len()),
            };
            let shorter = judge.ignoring(&part, |number| number >= end);
            if let Quick::Violated { kept } = judge.deduce(&shorter) {
                part = shorter;
                suspects = kept;
                suspects.sort_unstable();
            } else {
                low = end;
            }
        }
        let Some(&operation) = part.kept.last() else {
            return Lead::new(part, None);
        };
        let (order, allowed) = self.possible(object, operation).unzip();
        if order.is_none()
            && let Some(earlier) = self.before(object, judge.ret(operation))
            && !self.is_vague_echo(object, &earlier, operation)
        {
            return earlier;
        }
        // Shrinking prefers late operations, so the core shows the change that explains `allowed`.
        let last_change = order
            .into_iter()
            .flatten()
            .rfind(|&at| !judge.is_observation(at));
        let is_suspect = |at| Some(at) == last_change || suspects.binary_search(&at).is_ok();
        let few = judge.relaxed(&part, |it| !is_suspect(part.kept[it]));
        let is_enough = matches!(judge.deduce(&few), Quick::Violated { .. });
        let allowed = allowed.flatten();
        Lead {
            blocked: Some(Blocked { operation, allowed }),
            ..Lead::new(if is_enough { few } else { part }, None)
        }
    }

    /// Whether a violation that only a long search shows begins while a refuted operation runs. It
    /// usually is an effect of that operation, and would shrink badly.
    fn is_vague_echo(&mut self, object: &Part, earlier: &Lead<M::Output>, refuted: usize) -> bool {
        earlier.searched.is_some()
            && earlier.part.len() > MAX_PRUNED_ORDER
            && self.before(object, self.judge.call(refuted)).is_none()
    }

    /// Finds an order of all answers of the object before that of an operation. Returns it with the
    /// answer that the operation would get at its end, unless that is the recorded one.
    fn possible(&mut self, object: &Part, at: usize) -> Option<(Vec<usize>, Option<M::Output>)> {
        let Judge { model, history, .. } = *self.judge;
        let operation = history.operations.get(at)?;
        if self.judge.is_joint {
            return None;
        }
        let others = self.up_to(object, at);
        let mut before = self.judge.before(&others, operation.ret.saturating_add(1));
        let Decision::Order(order) = self.judge.decide(&before, &mut self.fuel)? else {
            return None;
        };
        before.kept.sort_unstable();
        let state = certificate::state_after(self.judge, &before.kept, &order)?;
        let input = &operation.input;
        let recorded = answer_of(operation)?;
        let is_refused = model.step(&state, input, Some(recorded)).is_none();
        let allowed = model
            .answer(&state, input)
            .filter(|allowed| is_refused && !only_omits(model, &state, input, recorded, allowed));
        Some((order, allowed))
    }

    /// Removes an operation, and those that its client called later.
    fn up_to(&self, part: &Part, at: usize) -> Part {
        let all = part.kept.iter().chain(&part.perhaps);
        part.without(all.filter(|&&other| other == at || self.judge.is_own_earlier(at, other)))
    }

    /// Shrinks and explains a violation. One that a search has found is shrunk with `fuel`.
    pub(super) fn build(
        &mut self,
        (key, object): &(M::Key, Part),
        lead: Lead<M::Output>,
        fuel: &mut Fuel,
    ) -> Violation<M::Key, M::Output> {
        let (spent, deepest) = lead.searched.unzip();
        let attempt = attempt_steps(spent.unwrap_or(MIN_STEPS));
        let given = match spent {
            Some(_) => attempt.min(fuel.left()),
            None => (lead.part.len() as u64 * OWN_STEPS).min(MAX_OWN_STEPS) / 8 + MIN_STEPS,
        };
        let whole = lead.part.into_core(false);
        let mut share = Fuel::new(given);
        let mut violation = Violation {
            key: key.clone(),
            core: Minimizer::shrink(self.judge, &whole, attempt, &mut share),
            prefix: Vec::new(),
            blocked: lead.blocked.into_iter().collect(),
        };
        fuel.spend(spent.map_or(0, |_| given - share.left()));
        let deepest = deepest.filter(|_| is_same(&whole, &violation.core));
        self.explain(&mut violation, object, deepest, attempt);
        violation
    }

    /// Sets the prefix and the blocked operations. `deepest` is the longest order, if it is known.
    fn explain(
        &mut self,
        violation: &mut Violation<M::Key, M::Output>,
        object: &Part,
        deepest: Option<Vec<usize>>,
        steps: u64,
    ) {
        let judge = self.judge;
        let core = &violation.core;
        let part = Part {
            kept: judge.by_return(&core.kept),
            perhaps: core.perhaps.clone(),
        };
        let last = part.kept.last().copied();
        let deepest = deepest.or_else(|| {
            // An order of all answers but one is a longest one.
            if let Some(last) = last
                && let Some(Decision::Order(order)) =
                    judge.decide(&self.up_to(&part, last), &mut Fuel::new(steps))
            {
                return Some(order);
            }
            match judge
                .search(&part)
                .run(&mut Fuel::new(steps), judge.memory_bytes)
            {
                Ok(Found::None { deepest }) => Some(deepest),
                _ => None,
            }
        });
        let blocked = match &deepest {
            Some(order) => self.next_in_time(part.without(order).kept),
            None => {
                // A core that is not minimal can go on long after the fault.
                let mut known: Vec<_> = violation.blocked.iter().map(|it| it.operation).collect();
                known.retain(|at| core.kept.binary_search(at).is_ok());
                if known.is_empty() {
                    known.extend(last);
                }
                known
            }
        };
        violation.prefix = self.plain(core, deepest.unwrap_or_default());
        let mut known = core::mem::take(&mut violation.blocked);
        for operation in blocked {
            let known = known.iter_mut().find(|it| it.operation == operation);
            let allowed = known.map_or_else(
                || self.possible(object, operation)?.1,
                |it| it.allowed.take(),
            );
            violation.blocked.push(Blocked { operation, allowed });
        }
        if let Some(first) = violation.blocked.first() {
            violation.key = judge.key(first.operation);
        }
    }

    /// Of operations that are sorted by their returns, those that no other one precedes.
    fn next_in_time(&self, mut remaining: Vec<usize>) -> Vec<usize> {
        let first_return = remaining.first().map(|&at| self.judge.ret(at));
        remaining.retain(|&at| Some(self.judge.call(at)) <= first_return);
        let mut next: Vec<usize> = Vec::new();
        for at in self.judge.by_call(&remaining) {
            if !next.iter().any(|&it| self.judge.is_own_earlier(it, at)) {
                next.push(at);
            }
        }
        next
    }

    /// Removes operations of unknown outcome that the order does not need. The blocked operations
    /// stay the same, because no order has more of the kept ones.
    fn plain(&self, core: &Core, mut order: Vec<usize>) -> Vec<usize> {
        let is_kept = |at: &usize| core.kept.binary_search(at).is_ok();
        let bare: Vec<_> = order.iter().copied().filter(is_kept).collect();
        if certificate::is_valid(self.judge, &core.kept, &bare) {
            return bare;
        }
        // Removing them one by one takes quadratic time.
        if order.len() <= MAX_PRUNED_ORDER {
            for place in (0..order.len()).rev() {
                if order.get(place).is_none_or(is_kept) {
                    continue;
                }
                let left_out = order.remove(place);
                if !certificate::is_valid(self.judge, &core.kept, &order) {
                    order.insert(place, left_out);
                }
            }
        }
        order
    }
}

impl<O> Lead<O> {
    pub(super) const fn new(part: Part, searched: Option<(u64, Vec<usize>)>) -> Self {
        Self {
            part,
            searched,
            blocked: None,
        }
    }
}

/// Whether `allowed` is the recorded answer without its wrong detail, such as "written" for a write
/// whose revision fell. The details are those that [`Model::widen`] forgets.
fn only_omits<M: Model>(
    model: &M,
    state: &M::State,
    input: &M::Input,
    recorded: &M::Output,
    allowed: &M::Output,
) -> bool {
    let wide = model.widen(state.clone());
    let after = |output| model.step(&wide, input, output);
    model.is_observation(input, recorded) == model.is_observation(input, allowed)
        && after(Some(recorded)).is_some()
        && after(Some(allowed)) == after(None)
}

const fn attempt_steps(spent: u64) -> u64 {
    spent
        .saturating_mul(SHRINK_FACTOR)
        .saturating_add(MIN_STEPS)
}

fn is_same(one: &Core, other: &Core) -> bool {
    one.kept == other.kept && one.perhaps == other.perhaps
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
    ) -> bool
    where
        K: Clone + Ord,
    {
        if !self.core.is_minimal {
            let keys = self.keys(model, history);
            let mut judge = Judge::new(model, history);
            judge.is_joint = keys.len() > 1;
            let attempt = attempt_steps(fuel.left() / 64);
            let core = Minimizer::shrink(&judge, &self.core, attempt, fuel);
            if !is_same(&core::mem::replace(&mut self.core, core), &self.core) {
                let object = judge.on(&keys);
                Evidence::new(&judge).explain(self, &object, None, attempt);
            }
        }
        self.core.is_minimal
    }
}
