//! Decides a key whose operations are those of a register.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Expected, KeyValueInput as In, KeyValueOutput as Out};
use crate::Quick;
use crate::model::{Asked, Unsuited, decide, deduce};
use crate::quick::{self, RegisterAction, Timed};

/// A value of the register. A delete writes the value `None`, which differs from the initial state
/// of the register.
type Value<'a> = Option<&'a Bytes>;

/// Ignores revisions, so an order in the answer may contradict them, or lack a refused condition.
pub(super) fn as_register(operations: &[Asked<'_, In, Out>]) -> Quick {
    decide(operations, with_deletes, action)
}

/// Looks for a value that refutes a key whose values repeat.
pub(super) fn by_value(operations: &[Asked<'_, In, Out>]) -> Quick {
    decide(
        operations,
        |timed| deduce::register(timed, None, Option::flatten),
        action,
    )
}

fn action<'a>(
    input: &'a In,
    output: Option<&'a Out>,
) -> Result<Option<RegisterAction<Value<'a>>>, Unsuited> {
    let swapped = matches!(output, Some(Out::Swapped { swapped: true, .. }));
    Ok(Some(match (input, output) {
        (In::Get { .. }, None) => return Ok(None),
        (In::Get { .. }, Some(Out::Got { value, .. })) => {
            RegisterAction::Read(value.as_ref().map(Some))
        }
        (In::Put { value, .. }, None | Some(Out::Written { .. })) => {
            RegisterAction::Write(Some(value))
        }
        (In::Delete { .. }, None | Some(Out::Written { .. })) => RegisterAction::Write(None),
        (
            In::CompareAndSet {
                expected, value, ..
            },
            None | Some(Out::Swapped { .. }),
        ) => {
            let value = value.as_ref();
            let expected = match expected {
                Expected::Absent => None,
                Expected::Value(value) => Some(Some(value)),
                // A register has no such condition. Without it, the history demands less.
                Expected::Present | Expected::Revision(_) => {
                    let may_write = swapped || output.is_none();
                    return Ok(may_write.then_some(RegisterAction::Write(value)));
                }
            };
            RegisterAction::CompareAndSet {
                expected,
                value,
                swapped,
            }
        }
        _ => return Err(Unsuited),
    }))
}

/// Finds out whether each operation that found no value saw the initial state or a delete, and then
/// decides the register.
fn with_deletes(mut operations: Vec<Timed<RegisterAction<Value<'_>>>>) -> Quick {
    let deletes = operations.iter().filter(|one| written(one) == Some(None));
    let Some(first_delete) = deletes.map(|one| one.call).min() else {
        return quick::register(operations);
    };
    // After this operation has returned, the key no longer has its initial state.
    let first_change = operations
        .iter()
        .filter(|one| shows_a_change(one))
        .filter_map(|one| Some((one.ret?, one.position)))
        .min();
    let mut after_change = Vec::new();
    for one in &mut operations {
        let is_after_change = first_change.is_some_and(|(ret, _)| ret < one.call);
        let may_write = written(one).is_some();
        match &mut one.action {
            RegisterAction::Read(found @ None)
            | RegisterAction::CompareAndSet {
                expected: found @ None,
                ..
            } => {
                if is_after_change {
                    *found = Some(None);
                    after_change.push((one.position, one.call));
                } else if may_write && one.ret.is_none_or(|ret| first_delete <= ret) {
                    // Both are possible. A read needs no choice here, because any order stays valid
                    // with the read in front.
                    return Quick::Unsuited;
                }
            }
            _ => {}
        }
    }
    let mut answer = quick::register(operations.iter().copied());
    // The evidence must show that its reads cannot have seen the initial state.
    if let (Quick::Violated { kept }, Some((_, first))) = (&mut answer, first_change) {
        let is_kept = |position: usize| kept.binary_search(&position).is_ok();
        let changes = operations
            .iter()
            .filter(|one| is_kept(one.position) && shows_a_change(one));
        let shown = changes.filter_map(|one| one.ret).min().unwrap_or(u64::MAX);
        let is_open = |&(position, call): &(usize, u64)| is_kept(position) && call <= shown;
        if after_change.iter().any(is_open) {
            kept.push(first);
            kept.sort_unstable();
        }
    }
    answer
}

/// Returns the value that an operation may have written.
fn written<'a>(operation: &Timed<RegisterAction<Value<'a>>>) -> Option<Value<'a>> {
    match operation.action {
        RegisterAction::Write(value) => Some(value),
        RegisterAction::CompareAndSet { value, swapped, .. } => {
            (swapped || operation.ret.is_none()).then_some(value)
        }
        RegisterAction::Read(_) => None,
    }
}

/// Whether the answer to an operation shows that the key has been written or deleted.
fn shows_a_change(operation: &Timed<RegisterAction<Value<'_>>>) -> bool {
    match operation.action {
        RegisterAction::Write(_) => true,
        RegisterAction::Read(found) => found.flatten().is_some(),
        RegisterAction::CompareAndSet {
            expected, swapped, ..
        } => swapped || expected.flatten().is_none(),
    }
}
