//! Checks whether a set or a counter is eventually consistent.
//!
//! Only the [final reads](final_reads) are judged. Other reads may return anything. The final reads
//! must agree, and must contain every acknowledged update and nothing else. An update without an
//! answer may or may not count. A final read without an answer leaves the history undecided.

mod counter;
mod final_reads;
mod set;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use quorate_consistency::{Model, Operation, Outcome};
use serde_json::json;

use self::final_reads::FinalReads;
use super::cause::Precedes;
use super::decide::Undecided;
use super::describe::Describe;
use super::explain::lines;
use super::independent::Keyed;
use super::load::Loaded;
use super::name::Name;
use super::outcome::{Checked, Decided};
use super::report::Overview;

/// What the report suggests if a history is not linearizable, but passes this check.
pub(super) const HINT: &str = "the final reads show that the replicas converged. If \
    the store promises only eventual consistency, pass --eventual";

const WAIT: &str = "hint: let the replicas converge before the final reads";

const UNMARKED: &str = "no read is marked as final, so the last read of each client after the last \
    update counts as final";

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

    /// Lists the parts of a valid answer in which an earlier update won against a later one.
    fn overruled(
        _updates: &[Update<'_, Self>],
        _answer: &Self::Output,
        _precedes: Precedes<'_>,
    ) -> Vec<Overruled> {
        Vec::new()
    }
}

type KeyedOperation<M> = Operation<Keyed<<M as Model>::Input>, <M as Model>::Output>;
type KeyedHistory<M> = Loaded<Keyed<<M as Model>::Input>, <M as Model>::Output>;

/// An update that did not fail.
pub(super) struct Update<'a, M: Model + ?Sized> {
    /// The position in the history.
    at: usize,
    process: u64,
    input: &'a M::Input,
    call: u64,
    /// The time of the answer; `None` if the outcome is unknown.
    acknowledged: Option<u64>,
}

impl<M: Model> Update<'_, M> {
    /// The last time at which the client heard or said anything about the update.
    fn end(&self) -> u64 {
        self.acknowledged.unwrap_or(self.call)
    }

    /// Sorts the updates of a client in their order.
    fn turn(&self) -> (u64, u64, usize) {
        (self.call, self.end(), self.at)
    }
}

/// Of the updates with the latest time, the last one of each client.
fn latest<'a, M: Model>(
    updates: impl Iterator<Item = &'a Update<'a, M>> + Clone,
    time: impl Fn(&Update<'a, M>) -> u64,
) -> Vec<&'a Update<'a, M>> {
    let last = updates.clone().map(&time).max();
    let mut latest = Vec::from_iter(updates.filter(|update| Some(time(update)) == last));
    latest.sort_by_key(|update| Reverse((update.process, update.turn())));
    latest.dedup_by_key(|update| update.process);
    latest
}

/// What is wrong with the final reads of an object.
pub(super) struct Fault {
    text: String,
    /// The updates that the text is about, as positions in the history.
    updates: Vec<usize>,
}

/// An acknowledged update that lost, although it began after all conflicting updates had ended.
pub(super) struct Overruled {
    /// What the final reads show.
    text: String,
    /// A rule for conflicts under which the update may lose.
    rule: &'static str,
    /// The position of the update in the history.
    update: usize,
}

enum Finding {
    Converged { overruled: Vec<Overruled> },
    Violated { fault: Fault, reads: Vec<usize> },
}

/// Whether a history passes the check.
pub(super) fn holds<M: Converges>(model: &M, loaded: &KeyedHistory<M>) -> bool {
    let finals = FinalReads::find(model, loaded);
    matches!(judge(model, loaded, &finals), Ok(Finding::Converged { .. }))
}

/// Checks a history that includes the reads at weaker levels.
pub(super) fn check<M: Converges>(
    model: &M,
    path: &Path,
    name: impl Fn(&Option<Bytes>) -> Name,
    loaded: &KeyedHistory<M>,
) -> Result<Decided, Undecided> {
    let operations = &loaded.history.operations;
    let finals = FinalReads::find(model, loaded);
    let mut overview = Overview::new(path, loaded, objects::<M>(loaded).len());
    if !finals.are_marked {
        overview.notes.push(UNMARKED.to_owned());
    }
    let counted = &overview.counted;
    let mut json = overview.json.clone();
    json["expected"] = "eventual".into();
    let (checked, text) = match judge(model, loaded, &finals)? {
        Finding::Converged { overruled } => {
            if let Some(first) = overruled.first() {
                overview.notes.push(format!(
                    "last-writer-wins would give another result: in {}, {} in line {}. That is \
                     correct if the set resolves conflicts in another way, such as {}. \
                     Otherwise the update was lost. Such elements: {}",
                    name(&operations[first.update].input.0),
                    first.text,
                    loaded.origins.lines[first.update],
                    first.rule,
                    overruled.len(),
                ));
            }
            let final_reads = finals.positions.len();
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
            text.push(WAIT.to_owned());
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
fn judge<M: Converges>(
    model: &M,
    loaded: &KeyedHistory<M>,
    finals: &FinalReads,
) -> Result<Finding, Undecided> {
    let operations = &loaded.history.operations;
    let precedes = &loaded.history.precedence();
    let mut all = Vec::new();
    let mut undecided = finals.unanswered(loaded);
    for positions in objects::<M>(loaded).values() {
        match judge_object(model, loaded, positions, finals, precedes) {
            Ok(Finding::Converged { overruled }) => all.extend(overruled),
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
        None => Ok(Finding::Converged { overruled: all }),
    }
}

fn judge_object<M: Converges>(
    model: &M,
    loaded: &KeyedHistory<M>,
    positions: &[usize],
    finals: &FinalReads,
    precedes: Precedes<'_>,
) -> Result<Finding, Undecided> {
    let operations = &loaded.history.operations;
    let lines = &loaded.origins.lines;
    let updates = updates(model, operations, positions);
    let last_updates = latest(updates.iter(), Update::end);
    let mut reads = Vec::new();
    // A read with a wrong mark prevents a pass, but the other reads can still show a violation.
    let mut wrong_mark = None;
    for &at in positions.iter().filter(|at| finals.positions.contains(at)) {
        let operation = &operations[at];
        let read = lines[at];
        let ends_later =
            |update: &&&Update<'_, M>| operation.call < update.end() || precedes(at, update.at);
        if !M::reads_all(&operation.input.1) {
            wrong_mark.get_or_insert(Undecided::PartialFinalRead { read });
        } else if let Some(update) = last_updates.iter().find(ends_later) {
            let update = lines[update.at];
            wrong_mark.get_or_insert(Undecided::EarlyFinalRead { read, update });
        } else if let Outcome::Ok(answer) = &operation.output {
            reads.push((at, answer));
        }
    }
    let Some(&(first, answer)) = reads.first() else {
        let key = operations[positions[0]].input.0.as_deref();
        let of = key.map_or_else(String::new, |key| format!(" of {}", Name::of_key(key)));
        return Err(wrong_mark.unwrap_or(Undecided::NoFinalRead { of }));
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
    if let Some(reason) = wrong_mark {
        return Err(reason);
    }
    compared.map(|_| Finding::Converged {
        overruled: M::overruled(&updates, answer, precedes),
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
            Outcome::Ok(_) => Some(operation.ret),
            Outcome::Unknown => None,
            Outcome::Failed => return None,
        };
        (!model.is_read(input)).then_some(Update {
            at,
            process: operation.process,
            input,
            call: operation.call,
            acknowledged,
        })
    };
    positions.iter().filter_map(update).collect()
}
