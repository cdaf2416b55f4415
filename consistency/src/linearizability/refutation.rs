//! Verifies a negative verdict.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::ties::Ties;
use super::verdict::{Core, Violation};
use super::{Fuel, answer_of};
use crate::{History, Model, Numbered, Operation, Outcome};

/// Verifies a violation: the operations that its [core](Core) leaves out must be irrelevant, and
/// those that it keeps must have no valid order.
///
/// This function tries all orders in the simplest way. It shares with [`check`](crate::check) only
/// the model, and the order of a client's operations at
/// [equal times](crate::Operation#equal-times). Use it if you do not want to trust a
/// [`Verdict::Violated`](crate::Verdict::Violated). A core of ten operations takes microseconds,
/// one of hundreds may take forever. `fuel` limits the time.
///
/// # Errors
///
/// Fails if the violation is not proven, or the fuel runs out.
///
/// ```
/// use quorate_consistency::{
///     Budget, Fuel, History, Operation, RefutationError, Register, RegisterInput, RegisterOutput,
///     check, verify_violation,
/// };
///
/// let register = Register::new();
/// let history = History::from(vec![
///     Operation::ok(1, RegisterInput::Write(1), RegisterOutput::Written, 0, 10),
///     Operation::ok(2, RegisterInput::Read, RegisterOutput::Value(Some(1)), 20, 30),
///     Operation::ok(2, RegisterInput::Read, RegisterOutput::Value(None), 40, 50),
/// ]);
/// let verdict = check(&register, &history, Budget::default());
/// let mut violation = verdict.violation().unwrap().clone();
/// assert_eq!(violation.core.kept, [0, 2]);
/// let mut fuel = Fuel::new(1_000);
/// assert_eq!(verify_violation(&register, &history, &violation, &mut fuel), Ok(()));
///
/// // Without the write, the read is valid.
/// violation.core.kept = vec![2];
/// let error = verify_violation(&register, &history, &violation, &mut fuel).unwrap_err();
/// assert_eq!(error, RefutationError::MakesSense);
/// ```
pub fn verify_violation<M: Model>(
    model: &M,
    history: &History<M::Input, M::Output>,
    violation: &Violation<M::Key, M::Output>,
    fuel: &mut Fuel,
) -> Result<(), RefutationError> {
    let ties = Ties::of(history);
    // Only ties connect objects.
    let keys = match ties {
        Some(_) => violation.keys(model, history),
        None => BTreeSet::from([violation.key.clone()]),
    };
    let operations: Vec<Numbered<'_, M::Input, M::Output>> = history
        .operations
        .iter()
        .enumerate()
        .filter(|(_, operation)| !matches!(operation.output, Outcome::Failed))
        .filter(|(_, operation)| keys.contains(&model.key(&operation.input)))
        .collect();
    refute(
        model,
        history,
        ties.as_ref(),
        &operations,
        &violation.core,
        fuel,
    )
}

/// Verifies a core. `operations` are all that are on its objects.
pub(super) fn refute<M: Model>(
    model: &M,
    history: &History<M::Input, M::Output>,
    ties: Option<&Ties>,
    operations: &[Numbered<'_, M::Input, M::Output>],
    core: &Core,
    fuel: &mut Fuel,
) -> Result<(), RefutationError> {
    let mut known: Vec<usize> = operations.iter().map(|(at, _)| *at).collect();
    known.sort_unstable();
    let mut taken = BTreeSet::new();
    for &at in core.kept.iter().chain(&core.perhaps) {
        let is_known = known.binary_search(&at).is_ok();
        if !is_known || !taken.insert(at) {
            return Err(RefutationError::NoSuchOperation { operation: at });
        }
    }
    let mut asked = Vec::new();
    for &at in &core.kept {
        let operation = history.operations.get(at);
        let Some((operation, Outcome::Ok(output))) = operation.map(|known| (known, &known.output))
        else {
            return Err(RefutationError::NotAnswered { operation: at });
        };
        asked.push((operation, Some(output)));
    }
    let unknown = core
        .perhaps
        .iter()
        .filter_map(|&at| history.operations.get(at));
    asked.extend(unknown.map(|operation| (operation, None)));

    // Check that the other operations are irrelevant.
    let mut footprints = BTreeSet::new();
    let mut touches_all = false;
    // The answers of `perhaps` count here: the other operations are removed from an order in which
    // all answers are valid.
    for (operation, _) in &asked {
        match model.footprint(&operation.input, answer_of(operation)) {
            Some(values) => footprints.extend(values),
            // If it found one of the other values, it is removed with that value.
            None if answer_of(operation).is_none() && model.takes_one(&operation.input) => {}
            None => touches_all = true,
        }
    }
    let last_return = asked
        .iter()
        .take(core.kept.len())
        .map(|(operation, _)| operation.ret)
        .max();
    for (at, operation) in operations.iter().filter(|(at, _)| !taken.contains(at)) {
        let changes_nothing = match &operation.output {
            Outcome::Ok(output) => model.is_observation(&operation.input, output),
            _ => model.is_read(&operation.input),
        };
        let is_late = last_return.is_none_or(|last| operation.call > last);
        let is_apart = || {
            let values = model.footprint(&operation.input, answer_of(operation));
            !touches_all
                && values
                    .is_some_and(|values| values.iter().all(|value| !footprints.contains(value)))
        };
        if !changes_nothing && !is_late && !is_apart() {
            return Err(RefutationError::LeftOut { operation: *at });
        }
    }

    // Visit all sets of operations that can be placed, smallest first, with the states that each
    // can lead to.
    let positions = [&core.kept[..], &core.perhaps].concat();
    let initial =
        |(operation, _): &(&Operation<_, _>, _)| (model.key(&operation.input), model.initial());
    let initial = BTreeMap::from_iter(asked.iter().map(initial));
    let mut reached = BTreeMap::from([((0, BTreeSet::new()), alloc::vec![initial])]);
    while let Some(((size, placed), states)) = reached.pop_first() {
        let is_open = |number: &usize| !placed.contains(number);
        let mut to_place = (0..core.kept.len()).filter(is_open).peekable();
        if to_place.peek().is_none() {
            return Err(RefutationError::MakesSense);
        }
        let first_return = to_place
            .filter_map(|number| Some(asked.get(number)?.0.ret))
            .min();
        for (number, (operation, output)) in asked.iter().enumerate() {
            let waits_for_tie = |number: usize| {
                ties.is_some_and(|ties| {
                    let mut open = (0..core.kept.len()).filter(is_open);
                    open.any(|other| ties.is_before(positions[other], positions[number]))
                })
            };
            let is_preceded =
                first_return.is_some_and(|ret| ret < operation.call) || waits_for_tie(number);
            // Of several equal operations of unknown outcome, the one that was called first is
            // placed first.
            let mut alike = asked.iter().enumerate().take(number).skip(core.kept.len());
            let waits = output.is_none()
                && alike.any(|(other, (known, _))| {
                    is_open(&other)
                        && known.input == operation.input
                        && known.call <= operation.call
                        && !waits_for_tie(other)
                });
            if placed.contains(&number) || is_preceded || waits {
                continue;
            }
            let mut next = placed.clone();
            next.insert(number);
            let key = (size + 1, next);
            let object = model.key(&operation.input);
            for all in &states {
                let state = &all[&object];
                let known = reached.get(&key).map_or(0, Vec::len);
                if !fuel.spend(1 + known as u64) {
                    return Err(RefutationError::OutOfFuel);
                }
                let stepped = model.step_within(state, &operation.input, *output, fuel);
                if fuel.has_run_out() {
                    return Err(RefutationError::OutOfFuel);
                }
                // An optional operation that changes nothing need not be tried.
                let stepped = stepped.filter(|stepped| output.is_some() || stepped != state);
                if let Some(stepped) = stepped {
                    let mut all = all.clone();
                    all.insert(object.clone(), stepped);
                    let known = reached.entry(key.clone()).or_default();
                    if !known.contains(&all) {
                        known.push(all);
                    }
                }
            }
        }
    }
    Ok(())
}

/// Why a violation is not proven. Operations are named by their position in the history.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum RefutationError {
    /// The operation is listed twice, or the object has no such operation that can have taken
    /// effect.
    #[error("operation {operation} is listed twice, or cannot have affected this object")]
    NoSuchOperation { operation: usize },
    /// The operation is kept for its answer, but has none.
    #[error("operation {operation} is kept for its answer, but has none")]
    NotAnswered { operation: usize },
    /// An operation is left out that may matter.
    #[error("operation {operation} is left out, but may explain the kept operations")]
    LeftOut { operation: usize },
    /// The kept operations have a valid order.
    #[error("the kept operations have a valid order, so they are no violation")]
    MakesSense,
    /// The fuel ran out before all orders were tried.
    #[error(
        "the fuel ran out before all orders were tried; allow more steps, or shrink the violation \
         first"
    )]
    OutOfFuel,
}
