//! Finds out what revision 0 means in the store that a history comes from.
//!
//! In the model, and in Quorate's service, no value has revision 0, so a condition on it never
//! holds. In etcd, that condition means "absent". Other stores give the first value of a key
//! revision 0. This module translates the histories of both into the terms of the model.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_consistency::{Expected, KeyValueInput, KeyValueOutput, Outcome};

use super::load::Loaded;
use super::outcome::{CheckError, Checked, Decided, Found};

/// Returns the request in an input, which may also have the key of an independent object.
type Request<I> = fn(&mut I) -> &mut KeyValueInput;

/// For each sign of a convention, the first line that shows it.
#[derive(Default)]
struct Signs {
    /// A key had a value at revision 0, before any answer showed a higher revision of that key. A
    /// later 0 is a violation in every convention, and must not change how the rest is read.
    value: Option<u64>,
    /// A condition on revision 0 held.
    held: Option<u64>,
    /// A condition on revision 0 was refused, although the answer has revision 0.
    refused: Option<u64>,
    /// A condition on revision 0 got no answer.
    unknown: Option<u64>,
    /// A write was acknowledged without its revision, which may have been 0.
    untold: Option<u64>,
}

/// Calls `check` with the history in the terms of the model. All keys share one convention.
pub(super) fn check_kv<I: Clone>(
    mut loaded: Loaded<I, KeyValueOutput>,
    request: Request<I>,
    found: Found<'_>,
    check: impl Fn(&Loaded<I, KeyValueOutput>, Found<'_>) -> Result<Decided, CheckError>,
) -> Result<Decided, CheckError> {
    let signs = signs(&mut loaded, request);
    if let Some(line) = signs.value {
        let reason = format!("line {line} shows a value at revision 0");
        read_from_zero(&mut loaded, request, &reason);
    } else if let Some(line) = signs.held {
        if let Some(untold) = signs.untold {
            let original = loaded.history.operations.clone();
            let reason = format!("the condition in line {line} fits the write in line {untold}");
            read_from_zero(&mut loaded, request, &reason);
            let from_zero = check(&loaded, &|_, _| {})?;
            if from_zero.checked != Checked::Violated {
                return Ok(from_zero);
            }
            loaded.history.operations = original;
        }
        let reason = format!("such a write succeeded in line {line}");
        read_as_absent(&mut loaded, request, &reason);
    } else if let (Some(line), None) = (signs.unknown, signs.refused) {
        // Only the other answers can show that such a write took effect. A violation is not yet the
        // verdict, so `found` must not get it.
        let literal = check(&loaded, &|_, _| {})?;
        if literal.checked != Checked::Violated {
            return Ok(literal);
        }
        let reason = format!(
            "such a write got no answer in line {line}, and no order fits if none took effect"
        );
        read_as_absent(&mut loaded, request, &reason);
    }
    check(&loaded, found)
}

fn signs<I>(loaded: &mut Loaded<I, KeyValueOutput>, request: Request<I>) -> Signs {
    let left_zero = left_zero(loaded, request);
    let mut signs = Signs::default();
    let operations = loaded.history.operations.iter_mut();
    for (operation, &line) in operations.zip(&loaded.origins.lines) {
        let input = request(&mut operation.input);
        if let Outcome::Ok(output) = &mut operation.output
            && has_value(input, output) == Some(true)
            && *revision(output) == Some(0)
            && left_zero
                .get(input.key())
                .is_none_or(|time| operation.call <= *time)
        {
            signs.value.get_or_insert(line);
        }
        if matches!(
            operation.output,
            Outcome::Ok(KeyValueOutput::Written { revision: None })
        ) {
            signs.untold.get_or_insert(line);
        }
        if condition(input) != Some(&mut Expected::Revision(0)) {
            continue;
        }
        let sign = match operation.output {
            Outcome::Ok(KeyValueOutput::Swapped { swapped: true, .. }) => &mut signs.held,
            Outcome::Ok(KeyValueOutput::Swapped {
                revision: Some(0), ..
            }) => &mut signs.refused,
            Outcome::Unknown => &mut signs.unknown,
            _ => continue,
        };
        sign.get_or_insert(line);
    }
    signs
}

/// For each key, the time of the first answer with a revision above 0.
fn left_zero<I>(
    loaded: &mut Loaded<I, KeyValueOutput>,
    request: Request<I>,
) -> BTreeMap<Bytes, u64> {
    let mut times = BTreeMap::new();
    for operation in &mut loaded.history.operations {
        if let Outcome::Ok(output) = &mut operation.output
            && *revision(output) > Some(0)
        {
            let key = request(&mut operation.input).key().clone();
            let time = times.entry(key).or_insert(operation.ret);
            *time = operation.ret.min(*time);
        }
    }
    times
}

fn read_from_zero<I>(loaded: &mut Loaded<I, KeyValueOutput>, request: Request<I>, reason: &str) {
    for operation in &mut loaded.history.operations {
        count_from_one(request(&mut operation.input), &mut operation.output);
    }
    loaded.note = Some(format!(
        "{reason}, so the store counts from 0. This report counts from 1: its revisions are 1 \
         higher than those in the file"
    ));
}

fn read_as_absent<I>(loaded: &mut Loaded<I, KeyValueOutput>, request: Request<I>, reason: &str) {
    for operation in &mut loaded.history.operations {
        if let Some(expected @ Expected::Revision(0)) = condition(request(&mut operation.input)) {
            *expected = Expected::Absent;
        }
    }
    loaded.note = Some(format!(
        "a condition on revision 0 is read as \"absent\", as in etcd, because {reason}"
    ));
}

/// Raises the revisions of an operation by 1. A key without a value keeps revision 0.
fn count_from_one(input: &mut KeyValueInput, output: &mut Outcome<KeyValueOutput>) {
    if let Some(Expected::Revision(expected)) = condition(input) {
        *expected = expected.saturating_add(1);
    }
    if let Outcome::Ok(output) = output {
        let has_value = has_value(input, output);
        let revision = revision(output);
        *revision = match (*revision, has_value) {
            (Some(0), Some(false)) => Some(0),
            // This 0 can stand for the first value, or for no value.
            (Some(0), None) => None,
            (told, _) => told.map(|told| told.saturating_add(1)),
        };
    }
}

/// Whether the key has a value after an operation; `None` if the answer does not say.
const fn has_value(input: &KeyValueInput, output: &KeyValueOutput) -> Option<bool> {
    use KeyValueInput as In;
    use KeyValueOutput as Out;
    match (input, output) {
        (_, Out::Got { value, .. })
        | (In::CompareAndSet { value, .. }, Out::Swapped { swapped: true, .. }) => {
            Some(value.is_some())
        }
        (In::Put { .. } | In::Increment { .. }, _) => Some(true),
        (In::Delete { .. }, _) => Some(false),
        _ => None,
    }
}

const fn condition(input: &mut KeyValueInput) -> Option<&mut Expected> {
    match input {
        KeyValueInput::CompareAndSet { expected, .. } => Some(expected),
        _ => None,
    }
}

const fn revision(output: &mut KeyValueOutput) -> &mut Option<u64> {
    match output {
        KeyValueOutput::Got { revision, .. }
        | KeyValueOutput::Written { revision }
        | KeyValueOutput::Swapped { revision, .. }
        | KeyValueOutput::Counted { revision, .. } => revision,
    }
}
