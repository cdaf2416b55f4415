//! The rules that refute a lease by its tokens, and its resource by its values.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::hash::Hash;

use super::values::Values;
use super::{FencedLeaseInput as In, FencedLeaseOutput as Out};
use crate::Quick;
use crate::model::deduce::{self, Rise, rising, violated};
use crate::model::{Asked, Unsuited, decide};
use crate::quick::{self, RegisterAction, Timed};

type Operation<'a, V> = Asked<'a, In<V>, Out<V>>;

/// Never finds an order.
pub(super) fn contradictions<V: Eq + Hash>(
    operations: &[Operation<'_, V>],
    values: &Values<'_, V>,
) -> Quick {
    rising(operations, |&(input, output), level| {
        grant(input, output?, level)
    })
    .or_else(|| fence(operations, values))
    .or_else(|| last_write(operations, values))
    .or_else(|| refusals(operations))
    .or_else(|| register(operations))
}

/// The level is four times the last token while that grant may be in force, and one more
/// afterwards.
fn grant<V>(input: &In<V>, output: &Out<V>, level: u128) -> Option<Rise> {
    let held = |token: &u64| u128::from(*token) * 4;
    Some(match (input, output) {
        (In::Acquire, Out::Granted { token }) => Rise {
            from: held(token).saturating_sub(2),
            to: held(token),
        },
        (In::Renew { token }, Out::Done) => Rise::at(held(token)),
        (In::Release { token }, Out::Done) => Rise {
            from: held(token),
            to: held(token) + 1,
        },
        (In::Raise { token } | In::Write { token, .. }, Out::Done) => Rise::at_least(held(token)),
        (In::Renew { token } | In::Release { token }, Out::Refused) if level == held(token) => {
            Rise::at_least(level + 1)
        }
        // After the end of a grant, a refusal shows a further one.
        (In::Acquire, Out::Refused) if level % 4 == 1 => Rise::at_least(level + 3),
        _ => return None,
    })
}

/// The greatest token that the resource has seen never falls.
fn fence<V: Eq + Hash>(operations: &[Operation<'_, V>], values: &Values<'_, V>) -> Quick {
    // The read of a value shows that its only write has succeeded by then.
    let mut readers = BTreeMap::new();
    let uses = operations.iter().enumerate().filter_map(|(at, operation)| {
        let (In::Raise { token } | In::Write { token, .. }, output) = operation.action else {
            return None;
        };
        let token = u128::from(*token);
        Some(match output {
            Some(Out::Refused) => operation.with(Rise::at_least(token + 1)),
            Some(_) => operation.with(Rise::at(token)),
            None => {
                let read = &operations[values.first_read_of_sole_write(at)?];
                readers.insert(operation.position, read.position);
                Timed {
                    ret: read.ret.max(Some(operation.call)),
                    ..operation.with(Rise::at(token))
                }
            }
        })
    });
    match rising(&Vec::from_iter(uses), |rise, _| Some(*rise)) {
        Quick::Violated { kept } => violated(kept.iter().map(|at| *readers.get(at).unwrap_or(at))),
        other => other,
    }
}

/// The token of the last write never falls either, and a read shows it.
fn last_write<V: Eq + Hash>(operations: &[Operation<'_, V>], values: &Values<'_, V>) -> Quick {
    rising(operations, |action, _| match *action {
        (In::Write { token, .. }, Some(Out::Done)) => Some(Rise::at((*token).into())),
        (In::Read, Some(Out::Value(Some(value)))) => {
            let tokens = values.tokens_of(value)?;
            Some(Rise {
                from: tokens.greatest.into(),
                to: tokens.least.into(),
            })
        }
        _ => None,
    })
}

/// The resource refuses a token only after a greater one.
fn refusals<V>(operations: &[Operation<'_, V>]) -> Quick {
    let mut greatest = 0;
    for deduce::Event { is_return, at, .. } in deduce::events(operations) {
        let operation = &operations[at];
        let (In::Raise { token } | In::Write { token, .. }, output) = operation.action else {
            continue;
        };
        if !matches!(output, Some(Out::Refused)) {
            greatest = greatest.max(*token);
        } else if is_return && greatest <= *token {
            return violated([operation.position]);
        }
    }
    Quick::Unsuited
}

/// Without its fence, the resource is a register.
fn register<V: Eq + Hash>(operations: &[Operation<'_, V>]) -> Quick {
    let rules = |timed: Vec<_>| match quick::register(timed.iter().copied()) {
        Quick::Holds(_) => Quick::Unsuited,
        answer => answer.or_else(|| deduce::register(timed, None, |value| value)),
    };
    decide(operations, rules, |input, output| match (input, output) {
        (In::Write { value, .. }, None | Some(Out::Done)) => Ok(Some(RegisterAction::Write(value))),
        (In::Read, Some(Out::Value(value))) => Ok(Some(RegisterAction::Read(value.as_ref()))),
        _ => Ok::<_, Unsuited>(None),
    })
}
