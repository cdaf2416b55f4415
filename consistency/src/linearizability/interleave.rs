//! Finds out how clients with [ties](super::ties) interleave, if the history does not list that.
//!
//! Within one instant, the depth-first search has no times to guide it, and meets the effect of a
//! wrong choice only much later. The search for serializability learns from such conflicts. So each
//! operation is translated into a transaction that reads and writes versions of its object. The
//! translation is a guess: the caller verifies an order, and takes a conflict only as suspects.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::answer_of;
use super::part::{Judge, Part};
use crate::isolation::{Strict, strict_order};
use crate::{Action, Budget, Model, Operation, Outcome, Seen, Transactions};

/// The steps for the whole history, unless it is very short or very long.
const STEPS: u64 = 100_000_000;

/// What an operation does with its object. A version is named by the position of its writer.
pub(super) struct Versions {
    /// The version that the operation found, if that is known. `Some(None)` is the initial state.
    read: Option<Option<usize>>,
    is_change: bool,
}

/// By position in the history.
pub(super) type Translation = BTreeMap<usize, Versions>;

/// Keeps the order of each object's changes, and the change that each observation follows.
pub(super) fn by_orders<'o, M: Model>(
    judge: &Judge<'_, M>,
    orders: impl IntoIterator<Item = &'o Vec<usize>>,
) -> Translation {
    let mut translation = Translation::new();
    for order in orders {
        let mut last = None;
        for &at in order {
            let is_change = !judge.is_observation(at);
            let read = Some(last);
            translation.insert(at, Versions { read, is_change });
            if is_change {
                last = Some(at);
            }
        }
    }
    translation
}

/// Lets each operation follow the only change that wrote the value that it found. Returns `None` if
/// no operation shows such a change, as in objects that are no registers.
pub(super) fn by_values<M: Model>(judge: &Judge<'_, M>, part: &Part) -> Option<Translation> {
    let Judge { model, history, .. } = *judge;
    let initial = model.initial();
    // For each value of each object, its writer; `None` if it has several.
    let mut writers = BTreeMap::new();
    let mut found = Vec::new();
    for &at in part.kept.iter().chain(&part.perhaps) {
        let operation = &history.operations[at];
        let output = answer_of(operation);
        // A change lists the value that it needs before the one that it writes.
        let mut values = model
            .footprint(&operation.input, output)
            .unwrap_or_default();
        if !judge.is_observation(at) {
            model.overwrite(&initial, &operation.input, None)?;
            if let Some(written) = values.pop() {
                let writer = writers.entry((judge.key(at), written));
                writer.and_modify(|it| *it = None).or_insert(Some(at));
            }
        }
        let fits_initial = model.step(&initial, &operation.input, output).is_some();
        found.push((at, values.pop(), fits_initial));
    }
    let translate = |(at, value, fits_initial): (usize, Option<u64>, bool)| {
        let read = value.and_then(|value| match writers.get(&(judge.key(at), value)) {
            None if fits_initial => Some(None),
            Some(&Some(writer)) if !fits_initial => Some(Some(writer)),
            _ => None,
        });
        let is_change = !judge.is_observation(at);
        (at, Versions { read, is_change })
    };
    let translation = Translation::from_iter(found.into_iter().map(translate));
    let has_reads = translation.values().any(|it| it.read.is_some());
    has_reads.then_some(translation)
}

/// Searches for an order of the translated operations. The result has positions in the history.
pub(super) fn interleave<M: Model>(
    judge: &Judge<'_, M>,
    translation: &Translation,
) -> Option<Strict> {
    let ties = judge.ties.as_ref()?;
    let name = |number: usize| Bytes::copy_from_slice(&number.to_le_bytes());
    let positions = judge.by_call(&Vec::from_iter(translation.keys().copied()));
    let mut keys = BTreeMap::new();
    let mut processes = BTreeMap::new();
    let transaction = |&at: &usize| {
        let Versions { read, is_change } = translation[&at];
        let key = keys
            .entry(judge.key(at))
            .or_insert_with(|| name(at))
            .clone();
        let mut actions = vec![];
        let mut seen = vec![];
        if let Some(version) = read {
            actions.push(Action::Read { key: key.clone() });
            seen.push(Seen::Value(version.map(name)));
        }
        if is_change {
            let value = name(at);
            actions.push(Action::Write { key, value });
            seen.push(Seen::Done);
        }
        // A process is a session, so an operation that has no client gets its own.
        let client = ties.client(at);
        let process = client.map_or(at, |client| *processes.entry(client).or_insert(at)) as u64;
        let operation = &judge.history.operations[at];
        match operation.output {
            Outcome::Ok(_) => Operation::ok(process, actions, seen, operation.call, operation.ret),
            _ => Operation::unknown(process, actions, operation.call),
        }
    };
    let transactions = Transactions::from_iter(positions.iter().map(transaction));
    let steps_per_operation = (STEPS / judge.history.len() as u64).clamp(500, 20_000);
    let budget = Budget {
        steps: positions.len() as u64 * steps_per_operation,
        memory_bytes: judge.memory_bytes,
    };
    let mut found = strict_order(&transactions, budget)?;
    let (Strict::Order(numbers) | Strict::Conflict(numbers)) = &mut found;
    numbers.iter_mut().for_each(|it| *it = positions[*it]);
    if let Strict::Conflict(suspects) = &mut found {
        let writers = Vec::from_iter(suspects.iter().filter_map(|at| translation[at].read?));
        suspects.extend(writers);
    }
    Some(found)
}
