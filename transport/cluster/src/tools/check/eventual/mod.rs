//! Checks whether a set or a counter is eventually consistent.
//!
//! A *final read* is the last read of a client, if it began after the last update of the object and
//! was answered. Earlier reads may return anything. The final reads must agree, and must contain
//! every acknowledged update and nothing else. An update without an answer may or may not count.

mod counter;
mod set;

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use quorate_consistency::{Model, Operation, Outcome};
use serde_json::json;

use super::decide::Undecided;
use super::describe::Describe;
use super::explain::lines;
use super::independent::Keyed;
use super::load::Loaded;
use super::name::Name;
use super::outcome::{Checked, Decided};
use super::report::Overview;

/// What the report suggests if a history is not linearizable, but passes this check.
pub(super) const HINT: &str = "the final reads agree and contain every acknowledged update. If \
    the store promises only eventual consistency, pass --eventual";

const FINAL_READS: &str = "hint: a final read is the last read of a client, after the last \
    update. Let the replicas converge before these reads";

/// A model whose replicas can converge.
pub(super) trait Converges: Model<Input: Describe, Output: Describe + PartialEq> {
    /// Whether the input reads the whole object.
    fn reads_all(input: &Self::Input) -> bool;

    /// Compares the answer of a final read with the updates that may have taken effect.
    fn compare(
        &self,
        updates: &[Update<'_, Self>],
        answer: &Self::Output,
    ) -> Result<Option<Fault>, Undecided>;

    /// Says how two different answers of final reads differ.
    fn difference(updates: &[Update<'_, Self>], one: &Self::Output, other: &Self::Output) -> Fault;
}

type KeyedOperation<M> = Operation<Keyed<<M as Model>::Input>, <M as Model>::Output>;
type KeyedHistory<M> = Loaded<Keyed<<M as Model>::Input>, <M as Model>::Output>;

/// An update that did not fail.
pub(super) struct Update<'a, M: Model + ?Sized> {
    /// The position in the history.
    at: usize,
    input: &'a M::Input,
    call: u64,
    /// The answer and its time; `None` if the outcome is unknown.
    acknowledged: Option<(&'a M::Output, u64)>,
}

/// What is wrong with the final reads of an object.
pub(super) struct Fault {
    text: String,
    /// The updates that the text is about, as positions in the history.
    updates: Vec<usize>,
}

enum Finding {
    Converged { final_reads: usize },
    Violated { fault: Fault, reads: Vec<usize> },
}

/// Whether a history passes the check.
pub(super) fn holds<M: Converges>(model: &M, loaded: &KeyedHistory<M>) -> bool {
    matches!(judge(model, loaded), Ok(Finding::Converged { .. }))
}

/// Checks a history that includes the reads at weaker levels.
pub(super) fn check<M: Converges>(
    model: &M,
    path: &Path,
    name: impl Fn(&Option<Bytes>) -> Name,
    loaded: &KeyedHistory<M>,
) -> Result<Decided, Undecided> {
    let operations = &loaded.history.operations;
    let overview = Overview::new(path, loaded, objects::<M>(loaded).len());
    let counted = &overview.counted;
    let mut json = overview.json.clone();
    json["expected"] = "eventual".into();
    let (checked, text) = match judge(model, loaded)? {
        Finding::Converged { final_reads } => {
            json["verdict"] = "holds".into();
            json["final_reads"] = final_reads.into();
            let text = format!("eventually consistent ({counted}; final reads: {final_reads})");
            (Checked::Holds, text)
        }
        Finding::Violated { fault, reads } => {
            let object = name(&operations[reads[0]].input.0);
            let shown = [fault.updates.as_slice(), &reads].concat();
            let origins = &loaded.origins;
            json["verdict"] = "violated".into();
            json["violation"] = json!({
                "object": object.bare(),
                "reason": fault.text,
                "operations": Vec::from_iter(shown.iter().map(|at| origins.numbers[*at])),
                "lines": Vec::from_iter(shown.iter().map(|at| origins.lines[*at])),
            });
            let mut text = vec![
                format!("NOT eventually consistent ({counted})"),
                format!("{object}: {}", fault.text),
            ];
            let line = lines(&loaded.history, loaded.times(), origins, &shown);
            text.extend(fault.updates.iter().map(|at| format!("    {}", line(*at))));
            text.extend(reads.iter().map(|at| format!("  > {}", line(*at))));
            text.push(FINAL_READS.to_owned());
            (Checked::Violated, text.join("\n  "))
        }
    };
    Ok(Decided {
        checked,
        report: overview.report(text, json),
        is_drawn: true,
    })
}

/// The positions of the operations on each key.
fn objects<M: Model>(loaded: &KeyedHistory<M>) -> BTreeMap<&Option<Bytes>, Vec<usize>> {
    let mut objects = BTreeMap::<_, Vec<_>>::new();
    for (at, operation) in loaded.history.operations.iter().enumerate() {
        objects.entry(&operation.input.0).or_default().push(at);
    }
    objects
}

/// Judges all objects. A violation of one counts even if another is undecided.
fn judge<M: Converges>(model: &M, loaded: &KeyedHistory<M>) -> Result<Finding, Undecided> {
    let operations = &loaded.history.operations;
    let mut total = 0;
    let mut undecided = None;
    for positions in objects::<M>(loaded).values() {
        match judge_object(model, operations, positions) {
            Ok(Finding::Converged { final_reads }) => total += final_reads,
            Ok(violated) => return Ok(violated),
            Err(reason) => undecided = undecided.or(Some(reason)),
        }
    }
    let is_acknowledged_update = |one: &KeyedOperation<M>| match &one.output {
        Outcome::Ok(output) => !model.is_observation(&one.input.1, output),
        _ => false,
    };
    match undecided {
        Some(reason) => Err(reason),
        None if !operations.iter().any(is_acknowledged_update) => Err(Undecided::NoUpdates),
        None => Ok(Finding::Converged { final_reads: total }),
    }
}

fn judge_object<M: Converges>(
    model: &M,
    operations: &[KeyedOperation<M>],
    positions: &[usize],
) -> Result<Finding, Undecided> {
    let updates = updates(model, operations, positions);
    let reads = final_reads::<M>(operations, positions, &updates);
    let Some(&(first, answer)) = reads.first() else {
        let key = operations[positions[0]].input.0.as_deref();
        let of = key.map_or_else(String::new, |key| format!(" of {}", Name::of_key(key)));
        return Err(Undecided::NoFinalRead { of });
    };
    // A read that is wrong by itself says more than two reads that differ.
    let violated = |fault, reads| Ok(Finding::Violated { fault, reads });
    let compared = model.compare(&updates, answer);
    if let Ok(Some(fault)) = compared {
        return violated(fault, vec![first]);
    }
    if let Some(&(other, different)) = reads.iter().find(|(_, it)| *it != answer) {
        return match model.compare(&updates, different) {
            Ok(Some(fault)) => violated(fault, vec![other]),
            _ => violated(
                M::difference(&updates, answer, different),
                vec![first, other],
            ),
        };
    }
    compared.map(|_| Finding::Converged {
        final_reads: reads.len(),
    })
}

fn updates<'a, M: Model>(
    model: &M,
    operations: &'a [KeyedOperation<M>],
    positions: &[usize],
) -> Vec<Update<'a, M>> {
    let update = |&at: &usize| {
        let operation = &operations[at];
        let input = &operation.input.1;
        let acknowledged = match &operation.output {
            Outcome::Ok(output) => Some((output, operation.ret)),
            Outcome::Unknown => None,
            Outcome::Failed => return None,
        };
        (!model.is_read(input)).then_some(Update {
            at,
            input,
            call: operation.call,
            acknowledged,
        })
    };
    positions.iter().filter_map(update).collect()
}

/// The positions and answers of the final reads, by client.
fn final_reads<'a, M: Converges>(
    operations: &'a [KeyedOperation<M>],
    positions: &[usize],
    updates: &[Update<'_, M>],
) -> Vec<(usize, &'a M::Output)> {
    let end = |update: &Update<'_, M>| update.acknowledged.map_or(update.call, |(_, ret)| ret);
    let last_update = updates.iter().map(end).max();
    let mut last_reads = BTreeMap::new();
    for &at in positions {
        let operation = &operations[at];
        if M::reads_all(&operation.input.1) && Some(operation.call) > last_update {
            let read = (operation.call, at);
            let last = last_reads.entry(operation.process).or_insert(read);
            *last = read.max(*last);
        }
    }
    // If the last read of a client has no answer, its earlier reads are still not final.
    let answered = |(_, at): (u64, usize)| match &operations[at].output {
        Outcome::Ok(answer) => Some((at, answer)),
        _ => None,
    };
    last_reads.into_values().filter_map(answered).collect()
}
