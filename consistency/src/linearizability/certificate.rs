//! Verifies a positive verdict.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::Linearization;
use super::part::Judge;
use super::ties::Ties;
use crate::{History, Model, Outcome};

/// Verifies that `order` proves a history linearizable.
///
/// This function does not search, and is short enough to review. Use it if you do not want to trust
/// a [`Verdict::Holds`](crate::Verdict::Holds). It shares with [`check`](crate::check) only the
/// model, and the order of a client's operations at [equal times](crate::Operation#equal-times).
///
/// # Errors
///
/// Returns the first mistake in the order.
///
/// ```
/// use quorate_consistency::{
///     Budget, CertificateError, History, Operation, Register, RegisterInput, RegisterOutput,
///     Verdict, check, verify,
/// };
///
/// let history = History::from(vec![
///     Operation::ok(1, RegisterInput::Write(1), RegisterOutput::Written, 0, 10),
///     Operation::ok(2, RegisterInput::Read, RegisterOutput::Value(Some(1)), 5, 15),
/// ]);
/// let Verdict::Holds(mut order) = check(&Register::new(), &history, Budget::default()) else {
///     panic!()
/// };
/// assert_eq!(verify(&Register::new(), &history, &order), Ok(()));
///
/// order[0].operations.reverse();
/// let error = verify(&Register::new(), &history, &order).unwrap_err();
/// assert_eq!(error, CertificateError::Refused { operation: 1 });
/// ```
pub fn verify<M: Model>(
    model: &M,
    history: &History<M::Input, M::Output>,
    order: &[Linearization<M::Key>],
) -> Result<(), CertificateError> {
    let mut placed = BTreeSet::new();
    let mut keys = BTreeSet::new();
    let ties = Ties::of(history);
    for object in order {
        if !keys.insert(&object.key) {
            return Err(CertificateError::SplitObject);
        }
        replay(
            model,
            history,
            ties.as_ref(),
            &object.operations,
            |at, input| {
                if model.key(input) != object.key {
                    return Err(CertificateError::WrongObject { operation: at });
                }
                if !placed.insert(at) {
                    return Err(CertificateError::PlacedTwice { operation: at });
                }
                Ok(true)
            },
        )?;
    }
    for (at, operation) in history.operations.iter().enumerate() {
        if matches!(operation.output, Outcome::Ok(_)) && !placed.contains(&at) {
            return Err(CertificateError::Missing { operation: at });
        }
    }
    let orders = Vec::from_iter(order.iter().map(|object| &object.operations[..]));
    match ties.and_then(|ties| ties.cycle(&orders)) {
        Some(_) => Err(CertificateError::ObjectsDisagree),
        None => Ok(()),
    }
}

/// Returns whether an order of one object's operations is valid and includes all of `kept`. Other
/// answers are ignored.
pub(super) fn is_order<M: Model>(judge: &Judge<'_, M>, kept: &[usize], order: &[usize]) -> bool {
    let mut kept = kept.to_vec();
    let mut placed = order.to_vec();
    kept.sort_unstable();
    placed.sort_unstable();
    placed.is_sorted_by(|a, b| a < b)
        && kept.iter().all(|at| placed.binary_search(at).is_ok())
        && is_valid(judge, &kept, order)
}

/// Returns whether an order is valid. `kept` is sorted.
///
/// Of a joint order it checks each object alone. That is enough for a part of a valid order.
pub(super) fn is_valid<M: Model>(judge: &Judge<'_, M>, kept: &[usize], order: &[usize]) -> bool {
    let is_valid = |order: &[usize]| state_after(judge, kept, order).is_some();
    if judge.is_joint {
        judge.by_object(order).values().all(|order| is_valid(order))
    } else {
        is_valid(order)
    }
}

/// Returns the state after an order; `None` if the order is invalid. `kept` is sorted.
pub(super) fn state_after<M: Model>(
    judge: &Judge<'_, M>,
    kept: &[usize],
    order: &[usize],
) -> Option<M::State> {
    let ties = judge.ties.as_deref();
    replay(judge.model, judge.history, ties, order, |at, _| {
        Ok(kept.binary_search(&at).is_ok())
    })
    .ok()
}

/// Applies the operations of one object in this order. `see` says whether an answer counts.
fn replay<M: Model>(
    model: &M,
    history: &History<M::Input, M::Output>,
    ties: Option<&Ties>,
    order: &[usize],
    mut see: impl FnMut(usize, &M::Input) -> Result<bool, CertificateError>,
) -> Result<M::State, CertificateError> {
    let mut state = model.initial();
    let mut latest_call = 0;
    // For each client, the last one that it called of the operations so far.
    let mut latest = BTreeMap::new();
    for &at in order {
        let operation = history
            .operations
            .get(at)
            .ok_or(CertificateError::NoSuchOperation { operation: at })?;
        let counts = see(at, &operation.input)?;
        let is_overtaken = ties.is_some_and(|ties| {
            let latest = latest.entry(ties.client(at)).or_insert(at);
            let is_overtaken = ties.is_before(at, *latest);
            if !is_overtaken {
                *latest = at;
            }
            is_overtaken
        });
        let output = match &operation.output {
            Outcome::Ok(output) if counts => {
                // The order contradicts real time: this operation returned before an earlier one
                // was called.
                if operation.ret < latest_call || operation.ret < operation.call || is_overtaken {
                    return Err(CertificateError::OutOfTime { operation: at });
                }
                Some(output)
            }
            Outcome::Ok(_) | Outcome::Unknown => None,
            Outcome::Failed => return Err(CertificateError::Failed { operation: at }),
        };
        latest_call = latest_call.max(operation.call);
        state = model
            .step(&state, &operation.input, output)
            .ok_or(CertificateError::Refused { operation: at })?;
    }
    Ok(state)
}

/// Why an order does not prove a history linearizable. Operations are named by their position in
/// the history.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum CertificateError {
    /// The history has no such operation.
    #[error("the order has an operation {operation}, but the history has not")]
    NoSuchOperation { operation: usize },
    /// The operation belongs to another object.
    #[error("the order lists operation {operation} under another object than its own")]
    WrongObject { operation: usize },
    /// An object is listed more than once.
    #[error("the order lists an object more than once")]
    SplitObject,
    /// The operation is listed twice.
    #[error("the order lists operation {operation} twice")]
    PlacedTwice { operation: usize },
    /// The operation failed, so it had no effect.
    #[error("the order lists operation {operation}, which failed and had no effect")]
    Failed { operation: usize },
    /// The operation returned before its own call, or before the call of an operation that stands
    /// before it.
    #[error("operation {operation} returned too early for its place in the order")]
    OutOfTime { operation: usize },
    /// The model gives another answer at this place.
    #[error(
        "operation {operation} has an answer that the model does not give at its place in the order"
    )]
    Refused { operation: usize },
    /// Each object has a valid order, but together they contradict the order of the clients.
    #[error("the orders of the objects together contradict the order of the clients' operations")]
    ObjectsDisagree,
    /// The operation was answered, but is not in the order.
    #[error("operation {operation} was answered, but is not in the order")]
    Missing { operation: usize },
}
