//! Finds out what revision 0 means in the store that a history comes from.
//!
//! In the model, and in Quorate's service, no value has revision 0, so a condition on it never
//! holds. In etcd, that condition means "absent". Other stores give the first value of a key
//! revision 0. This module translates the histories of both into the terms of the model.
//!
//! Without `--revision-zero`, these observations show the meaning:
//!
//! - `first`: an answer has a value at revision 0.
//! - `absent`: the condition held, and an order exists in which the key was absent each time.
//! - `never`: an order exists in which the condition never held.
//!
//! An order under `first` alone shows nothing. It assumes a revision that no client saw, and a
//! store in which "create if absent" overwrites a key gives the same answers.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_consistency::{
    Expected, History, KeyValueInput, KeyValueOutput, Model, Operation, Outcome,
};

use super::args::{CheckArgs, RevisionZero};
use super::decide::{Searched, Undecided};
use super::limits::Limits;
use super::load::Loaded;

/// Returns the request in an input, which may also have the key of an independent object.
pub(super) type Request<I> = fn(&mut I) -> &mut KeyValueInput;

/// What the operations say about revision 0. Each `Option` has the first line with its sign.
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
    /// The first value of a key may have had revision 0: it is the initial value, or from a write
    /// without a recorded revision.
    may_hide_zero: bool,
    /// An answer or a condition has a revision.
    has_revisions: bool,
    /// The positions of the operations with a condition on revision 0.
    conditions: Vec<usize>,
    /// For each operation, whether it began before any answer showed a higher revision of its key.
    may_be_at_zero: Vec<bool>,
}

/// Searches for an order, and leaves the history in the terms of the result. All keys share one
/// meaning.
pub(super) fn search<M: Model<Input: Clone, Output = KeyValueOutput>>(
    limits: Limits,
    model: &M,
    loaded: &mut Loaded<M::Input, KeyValueOutput>,
    request: Request<M::Input>,
    args: &CheckArgs,
) -> Result<Searched<M>, Undecided> {
    let mut signs = signs(loaded, request);
    signs.may_hide_zero |= args.initial_value().is_some();
    let mut reader = Reader {
        limits,
        model,
        loaded,
        request,
        signs,
    };
    match (args.revision_zero, reader.signs.value) {
        (Some(RevisionZero::Absent), _) => reader.read_as_absent("--revision-zero says so"),
        (Some(RevisionZero::First), _) => reader.read_from_zero("--revision-zero is first"),
        (Some(RevisionZero::Never), _) => {}
        (None, Some(line)) => {
            // Without the option, such a history may record any refusal with revision 0.
            reader.signs.may_be_at_zero.fill(true);
            reader.read_from_zero(&format!("line {line} shows a value at revision 0"));
        }
        (None, None) => return reader.search_all_meanings(),
    }
    reader.search()
}

/// Reads a history under one meaning after the other. It begins with `never`.
struct Reader<'a, M: Model> {
    limits: Limits,
    model: &'a M,
    loaded: &'a mut Loaded<M::Input, KeyValueOutput>,
    request: Request<M::Input>,
    signs: Signs,
}

impl<M: Model<Input: Clone, Output = KeyValueOutput>> Reader<'_, M> {
    fn search(&self) -> Result<Searched<M>, Undecided> {
        self.limits.search(self.model, &self.loaded.history)
    }

    /// For a history that shows no value at revision 0. A violation counts only if no possible
    /// meaning has an order.
    fn search_all_meanings(&mut self) -> Result<Searched<M>, Undecided> {
        let from_one = self.search_from_one()?;
        let may_count_from_zero = self.signs.may_hide_zero && self.signs.has_revisions;
        let Some(violation) = from_one.verdict.violation().filter(|_| may_count_from_zero) else {
            return Ok(from_one);
        };
        let fits = self.fits_from_zero(&violation.key);
        if !fits.map_err(|why| Undecided::CountedFromZero(why.into()))? {
            if let Some(note) = &mut self.loaded.note {
                *note += ". No order fits either if the store counts from 0: --revision-zero \
                          first shows that violation";
            }
            return Ok(from_one);
        }
        self.set_conditions(&Expected::Revision(0));
        self.loaded.note = None;
        Err(Undecided::RevisionZero)
    }

    /// Searches under `absent` if a condition on revision 0 took effect, and else under `never`.
    fn search_from_one(&mut self) -> Result<Searched<M>, Undecided> {
        if let Some(line) = self.signs.held {
            self.read_as_absent(&format!("such a write succeeded in line {line}"));
        } else if let (Some(line), None) = (self.signs.unknown, self.signs.refused) {
            // Only the other answers can show that such a write took effect.
            let never = self.search()?;
            if never.verdict.holds() {
                return Ok(never);
            }
            self.read_as_absent(&format!(
                "such a write got no answer in line {line}, and no order fits if none took effect"
            ));
        }
        self.search()
    }

    /// Whether an order exists under `first`. Most violations do not depend on the meaning, so the
    /// search begins with the key that has one.
    fn fits_from_zero(&self, violated: &M::Key) -> Result<bool, Undecided> {
        let search = |only| self.limits.search(self.model, &self.copy_from_zero(only));
        Ok(search(Some(violated))?.verdict.holds() && search(None)?.verdict.holds())
    }

    /// The operations on one key or on all keys, read under `first`.
    fn copy_from_zero(&self, only: Option<&M::Key>) -> History<M::Input, KeyValueOutput> {
        let translate = |(at, operation): (usize, &Operation<M::Input, KeyValueOutput>)| {
            let mut operation = operation.clone();
            let input = (self.request)(&mut operation.input);
            // The history may be in the terms of `absent`.
            if let Some(expected) = condition(input)
                && self.signs.conditions.binary_search(&at).is_ok()
            {
                *expected = Expected::Revision(0);
            }
            count_from_one(input, &mut operation.output, self.signs.may_be_at_zero[at]);
            operation
        };
        let operations = self.loaded.history.operations.iter().enumerate();
        operations
            .filter(|(_, it)| only.is_none_or(|key| self.model.key(&it.input) == *key))
            .map(translate)
            .collect()
    }

    fn read_from_zero(&mut self, reason: &str) {
        for (at, operation) in self.loaded.history.operations.iter_mut().enumerate() {
            let input = (self.request)(&mut operation.input);
            count_from_one(input, &mut operation.output, self.signs.may_be_at_zero[at]);
        }
        self.loaded.note = Some(format!(
            "{reason}, so the store counts from 0. This report counts from 1: its revisions are 1 \
             higher than those in the file"
        ));
    }

    fn read_as_absent(&mut self, reason: &str) {
        self.set_conditions(&Expected::Absent);
        self.loaded.note = Some(format!(
            "a condition on revision 0 is read as \"absent\", as in etcd, because {reason}"
        ));
    }

    /// Replaces each condition that is on revision 0 in the file.
    fn set_conditions(&mut self, new: &Expected) {
        for &at in &self.signs.conditions {
            let input = (self.request)(&mut self.loaded.history.operations[at].input);
            if let Some(expected) = condition(input) {
                expected.clone_from(new);
            }
        }
    }
}

fn signs<I>(loaded: &mut Loaded<I, KeyValueOutput>, request: Request<I>) -> Signs {
    let mut signs = Signs {
        may_be_at_zero: before_higher_revisions(loaded, request),
        ..Signs::default()
    };
    for (at, operation) in loaded.history.operations.iter_mut().enumerate() {
        let line = loaded.origins.lines[at];
        let input = request(&mut operation.input);
        let may_be_at_zero = signs.may_be_at_zero[at];
        let may_be_first = may_be_at_zero && can_create(input);
        match &mut operation.output {
            Outcome::Ok(output) => {
                let told = *revision(output);
                let has_value = has_value(input, output) == Some(true);
                if has_value && told == Some(0) && may_be_at_zero {
                    signs.value.get_or_insert(line);
                }
                signs.may_hide_zero |= has_value && told.is_none() && may_be_first;
                signs.has_revisions |= told.is_some();
            }
            Outcome::Unknown => signs.may_hide_zero |= may_be_first,
            Outcome::Failed => {}
        }
        signs.has_revisions |= matches!(condition(input), Some(Expected::Revision(_)));
        if condition(input) != Some(&mut Expected::Revision(0)) {
            continue;
        }
        signs.conditions.push(at);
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

/// For each operation, whether no answer with a revision above 0 for its key precedes it.
fn before_higher_revisions<I>(
    loaded: &mut Loaded<I, KeyValueOutput>,
    request: Request<I>,
) -> Vec<bool> {
    let mut keys = Vec::new();
    // The first such answer for each key: that of any process, and that of each process.
    let mut firsts = BTreeMap::<(Bytes, Option<u64>), _>::new();
    for (at, operation) in loaded.history.operations.iter_mut().enumerate() {
        let key = request(&mut operation.input).key().clone();
        if let Outcome::Ok(output) = &mut operation.output
            && *revision(output) > Some(0)
        {
            let answer = (operation.ret, operation.call, at);
            for process in [None, Some(operation.process)] {
                let first = firsts.entry((key.clone(), process)).or_insert(answer);
                *first = answer.min(*first);
            }
        }
        keys.push(key);
    }
    let precedes = loaded.history.precedence();
    let is_before = |(at, key): (usize, Bytes)| {
        let processes = [None, Some(loaded.history.operations[at].process)].into_iter();
        let mut answers = processes.filter_map(|process| firsts.get(&(key.clone(), process)));
        answers.all(|&(.., first)| !precedes(first, at))
    };
    keys.into_iter().enumerate().map(is_before).collect()
}

/// Whether a request can give a key its first value, in a store that counts from 0.
const fn can_create(input: &KeyValueInput) -> bool {
    matches!(
        input,
        KeyValueInput::Put { .. }
            | KeyValueInput::Increment { .. }
            | KeyValueInput::CompareAndSet {
                expected: Expected::Absent,
                value: Some(_),
                ..
            }
    )
}

/// Raises the revisions of an operation by 1. A key without a value keeps revision 0.
fn count_from_one(
    input: &mut KeyValueInput,
    output: &mut Outcome<KeyValueOutput>,
    may_be_at_zero: bool,
) {
    if let Some(Expected::Revision(expected)) = condition(input) {
        *expected = expected.saturating_add(1);
    }
    if let Outcome::Ok(output) = output {
        let has_value = has_value(input, output);
        let revision = revision(output);
        *revision = match (*revision, has_value) {
            // This 0 can stand for the first value, or for no value.
            (Some(0), None) if may_be_at_zero => None,
            (Some(0), None | Some(false)) => Some(0),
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
