//! Names the values that a violation is about, and finds their writers.
//!
//! The choice of values is a guess. Each sentence about them is true of the whole history.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consistency::{Core, History, Model, Operation, Outcome};

use super::describe::value;
use super::values::{Value, Values};

/// Maximum number of values that are named.
const NAMED: usize = 3;

pub(super) struct Cause {
    pub(super) text: String,
    /// The operation that the text leads to, as a position in the history.
    pub(super) writer: Option<usize>,
}

/// How a write relates to the wrong answer. The greatest one explains it best.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Write {
    Later,
    WithoutEffect,
    Possible,
}

/// The writes of each value, with their positions in the history. The closest call is the last.
#[derive(Default)]
struct Writers(BTreeMap<Bytes, Vec<(Write, usize)>>);

/// Whether the operation at one position of the history precedes that at another.
pub(super) type Precedes<'a> = &'a dyn Fn(usize, usize) -> bool;

/// Explains the blocked operation by the others that are `shown`.
pub(super) fn causes<M: Model<Input: Values, Output: Values>>(
    model: &M,
    history: &History<M::Input, M::Output>,
    core: &Core,
    blocked: usize,
    shown: &[usize],
) -> Option<Vec<Cause>> {
    let operations = &history.operations;
    let reader = &operations[blocked];
    let precedes = &history.precedence();
    if let Some(token) = granted(reader) {
        return Some(vec![earlier_grant(operations, precedes, blocked, token)?]);
    }
    let fallen = earlier_revision(model, operations, precedes, blocked, shown);
    let Some(mut registers) = writers(model, operations, precedes, blocked) else {
        return fallen.map(|cause| vec![cause]);
    };
    // Unless the core is minimal, an overlapping operation is most likely harmless.
    let matters = |at: usize| core.is_minimal || precedes(at, blocked);
    let is_other = |at: &&usize| **at != blocked && core.kept.contains(at) && matters(**at);
    let others = shown.iter().filter(is_other);
    let others: Vec<_> = others.flat_map(|at| values(&operations[*at])).collect();
    let mut causes = Vec::new();
    let asked = reader.input.values();
    let first = model.answer(&model.initial(), &reader.input);
    for (index, found) in values(reader).into_iter().enumerate() {
        let register = reader.input.register(index);
        let writers = registers.entry(register).or_default();
        let is_initial = first
            .as_ref()
            .is_some_and(|first| match (&found, &asked[..]) {
                (Value::Asked(_), [_, _]) => !model.is_observation(&reader.input, first),
                _ => matches!(found, Value::Found(_)) && first.values().get(index) == Some(&found),
            });
        let wrote = |at| reader.input.register(at) == register && asked[at] != Value::Nothing;
        let suspects = match found {
            // The transaction found its own earlier write.
            Value::Found(_) if is_initial && (0..index).any(wrote) => continue,
            Value::Written(_) | Value::Token(_) | Value::Sum | Value::Nothing => continue,
            Value::Asked(asked) => vec![("asked for", asked)],
            Value::Found(found) => vec![("found", found)],
            Value::Elements(_) | Value::Text(_) => writers.suspects(&found, &others),
        };
        let place = register.map_or_else(String::new, |key| format!(" in {}", value(key)));
        for (verb, suspect) in suspects.into_iter().take(NAMED) {
            let (origin, writer) = writers.origin(&suspect, is_initial);
            let client = reader.process;
            let named = value(&suspect);
            let text = format!("client {client} {verb} {named}{place}. {origin}");
            // A transaction reads many values. Those without a part in the violation come last.
            let is_apart = writer.is_some_and(|at| !shown.contains(&at));
            let is_harmless =
                is_apart && writers.possible(&suspect) > 0 || is_initial && writer.is_none();
            causes.push((is_harmless, Cause { text, writer }));
            let mut writes = writers.0.get(&suspect).into_iter().flatten();
            let last = writes.rfind(|it| it.0 != Write::Later).map(|it| it.1);
            if !is_initial && last.is_some() && last != writer {
                let text = format!("a more recent write of {named} had no effect:");
                causes.push((is_harmless, Cause { text, writer: last }));
            }
        }
    }
    causes.sort_by_cached_key(|(is_harmless, _)| *is_harmless);
    let of_values = causes.into_iter().take(NAMED).map(|it| it.1);
    Some(fallen.into_iter().chain(of_values).collect())
}

/// The fencing token that an operation was granted.
fn granted<I, O: Values>(operation: &Operation<I, O>) -> Option<u64> {
    let Outcome::Ok(output) = &operation.output else {
        return None;
    };
    match output.values()[..] {
        [Value::Token(token)] => Some(token),
        _ => None,
    }
}

/// Finds the first grant of the same token as the blocked operation got, or else an earlier grant
/// of a greater one. A history has only one lease.
fn earlier_grant<I, O: Values>(
    operations: &[Operation<I, O>],
    precedes: Precedes<'_>,
    blocked: usize,
    token: u64,
) -> Option<Cause> {
    let acquire = &operations[blocked];
    let is_earlier = |(at, other): &(usize, &Operation<I, O>)| match granted(other) {
        Some(same) if same == token => *at != blocked && !precedes(blocked, *at),
        Some(different) => different > token && precedes(*at, blocked),
        None => false,
    };
    let earlier = operations.iter().enumerate().filter(is_earlier);
    let (at, grant) = earlier.min_by_key(|(_, grant)| (granted(grant), grant.ret))?;
    let origin = if granted(grant) == Some(token) {
        "Another acquire got the same token:"
    } else {
        "A greater token was granted before:"
    };
    let client = acquire.process;
    Some(Cause {
        text: format!("client {client} was granted token {token}. {origin}"),
        writer: Some(at),
    })
}

/// Finds an answer for the same key whose revision rules out that of the blocked operation.
/// Prefers one that is `shown`, and then the greatest revision.
fn earlier_revision<M: Model<Input: Values, Output: Values>>(
    model: &M,
    operations: &[Operation<M::Input, M::Output>],
    precedes: Precedes<'_>,
    blocked: usize,
    shown: &[usize],
) -> Option<Cause> {
    // The revision, and whether it must be a new one. A delete may repeat the last revision.
    let told = |operation: &Operation<M::Input, M::Output>| {
        let Outcome::Ok(output) = &operation.output else {
            return None;
        };
        let revision = output.revision()?;
        let writes = |value: &Value| matches!(value, Value::Written(_) | Value::Sum);
        let is_new = operation.input.values().iter().any(writes)
            && !model.is_observation(&operation.input, output);
        Some((revision, is_new))
    };
    let late = &operations[blocked];
    let (revision, is_new) = told(late)?;
    let key = model.key(&late.input);
    let conflicts = operations.iter().enumerate().filter_map(|(at, other)| {
        let (theirs, is_theirs_new) = told(other)?;
        let conflicts = if precedes(at, blocked) {
            theirs > revision || is_new && theirs == revision
        } else {
            !precedes(blocked, at) && is_new && is_theirs_new && theirs == revision
        };
        (conflicts && at != blocked && model.key(&other.input) == key).then_some((at, theirs))
    });
    let (at, theirs) = conflicts.max_by_key(|(at, theirs)| (shown.contains(at), *theirs))?;
    let origin = if precedes(at, blocked) {
        let relation = if is_new { "not above" } else { "below" };
        format!(", which is {relation} {theirs}. That revision was returned before:")
    } else {
        ". Another write got the same revision:".to_owned()
    };
    let client = late.process;
    Some(Cause {
        text: format!("client {client} got revision {revision}{origin}"),
        writer: Some(at),
    })
}

/// The values of the answer, and then those of the request.
fn values<I: Values, O: Values>(operation: &Operation<I, O>) -> Vec<Value> {
    let mut values = match &operation.output {
        Outcome::Ok(output) => output.values(),
        _ => Vec::new(),
    };
    values.extend(operation.input.values());
    values
}

/// The writers of each register of the reader's object. `None` if some values are sums.
fn writers<'a, M: Model<Input: Values>>(
    model: &M,
    operations: &'a [Operation<M::Input, M::Output>],
    precedes: Precedes<'_>,
    blocked: usize,
) -> Option<BTreeMap<Option<&'a Bytes>, Writers>> {
    let reader = &operations[blocked];
    let key = model.key(&reader.input);
    let mut registers = BTreeMap::<_, Writers>::new();
    let all = operations.iter().enumerate();
    let mut own: Vec<_> = all.filter(|it| model.key(&it.1.input) == key).collect();
    own.sort_by_cached_key(|(_, operation)| operation.call.abs_diff(reader.ret));
    for (at, operation) in own.into_iter().rev() {
        let input = &operation.input;
        // Neither a compare-and-set nor a transaction explains its own answer, but an append can.
        if at == blocked && input.values().len() > 1 {
            continue;
        }
        let write = match &operation.output {
            _ if precedes(blocked, at) => Write::Later,
            Outcome::Failed => Write::WithoutEffect,
            Outcome::Ok(output) if model.is_observation(input, output) => Write::WithoutEffect,
            _ => Write::Possible,
        };
        for (index, written) in input.values().into_iter().enumerate() {
            if let Value::Written(written) = written {
                let writers = registers.entry(input.register(index)).or_default();
                writers.0.entry(written).or_default().push((write, at));
            } else if matches!(written, Value::Sum) {
                return None;
            }
        }
    }
    Some(registers)
}

impl Writers {
    /// The number of writes of a value that the reader may have seen.
    fn possible(&self, value: &[u8]) -> usize {
        let writes = self.0.get(value).into_iter().flatten();
        writes.filter(|it| it.0 == Write::Possible).count()
    }

    /// Says where a value comes from.
    fn origin(&self, value: &Bytes, is_initial: bool) -> (&'static str, Option<usize>) {
        let bare = |value: &[u8]| {
            let text = String::from_utf8_lossy(value).to_lowercase();
            let text = text.trim_matches(['"', ':', '[', ']', ' ', '\n']);
            text.trim_end_matches(".0").to_owned()
        };
        let exact = self.0.get_key_value(value);
        let wanted = bare(value);
        let writes = exact.or_else(|| self.0.iter().find(|it| bare(it.0) == wanted));
        let best = writes.and_then(|(_, writes)| writes.iter().max_by_key(|it| it.0));
        let origin = match best.map(|it| it.0) {
            Some(Write::Possible) if is_initial && exact.is_some() => {
                "It is the initial value, or from:"
            }
            _ if is_initial => return ("It is the initial value", None),
            None => "No other operation wrote it",
            _ if exact.is_none() => "No other operation wrote it, but this value looks similar:",
            Some(Write::Later) => "Its writer was called only later:",
            Some(Write::WithoutEffect) => "Its writer had no effect:",
            _ if self.possible(value) > 1 => "Its last possible writer is:",
            _ => "Its writer is:",
        };
        (origin, best.map(|it| it.1))
    }

    /// The parts of a set or string that are too many, missing or misplaced, each after a verb.
    /// `others` are the values of the operations that it contradicts.
    fn suspects(&self, whole: &Value, others: &[Value]) -> Vec<(&'static str, Bytes)> {
        let parts = self.parts(whole);
        let mut counts = BTreeMap::new();
        for part in &parts {
            *counts.entry(part).or_insert(0) += 1;
        }
        let surplus = counts.iter().filter(|it| *it.1 > self.possible(it.0));
        let verb = |count| {
            if count > 1 {
                "found repeats of"
            } else {
                "found"
            }
        };
        let mut suspects: Vec<_> = surplus
            .map(|(&part, count)| (verb(*count), part.clone()))
            .collect();
        let lacks = |part: &&Bytes| match whole {
            _ if part.is_empty() || counts.contains_key(part) => false,
            // A string may have several splits.
            Value::Text(text) => !text.windows(part.len()).any(|it| it == *part),
            _ => true,
        };
        for other in others {
            let theirs = self.parts(other);
            let missed = theirs.iter().filter(lacks).take(NAMED);
            suspects.extend(missed.map(|part| ("missed", part.clone())));
            let misplaced = match other {
                Value::Elements(_) => None,
                Value::Text(_) => parts
                    .iter()
                    .zip(&theirs)
                    .find(|it| it.0 != it.1)
                    .map(|it| it.0),
                _ => parts.iter().find(|part| theirs.contains(part)),
            };
            suspects.extend(misplaced.map(|part| ("found", part.clone())));
        }
        let mut named = BTreeSet::new();
        suspects.retain(|(_, part)| named.insert(part.clone()));
        suspects
    }

    fn parts(&self, whole: &Value) -> Vec<Bytes> {
        match whole {
            Value::Written(one) | Value::Asked(one) | Value::Found(one) => vec![one.clone()],
            Value::Elements(all) => all.clone(),
            Value::Text(text) => self.pieces(text),
            Value::Token(_) | Value::Sum | Value::Nothing => Vec::new(),
        }
    }

    /// Splits a string into pieces with possible writers. If that fails, the last piece is the
    /// first one without such a writer.
    fn pieces(&self, text: &Bytes) -> Vec<Bytes> {
        let lengths: BTreeSet<_> = self.0.keys().map(Bytes::len).filter(|it| *it > 0).collect();
        let from = |at: usize| lengths.iter().filter_map(move |len| text.get(at..at + len));
        // For each place where a piece can end, the start of that piece.
        let mut starts = BTreeMap::new();
        let mut end = 0;
        loop {
            for piece in from(end).filter(|piece| self.possible(piece) > 0) {
                starts.entry(end + piece.len()).or_insert(end);
            }
            match starts.range(end + 1..).next() {
                Some((next, _)) => end = *next,
                None => break,
            }
        }
        let known = from(end).rfind(|piece| self.0.contains_key(*piece));
        let rest = known.map_or_else(|| text.slice(end..), Bytes::copy_from_slice);
        let mut pieces = Vec::from_iter((end < text.len()).then_some(rest));
        while let Some(&start) = starts.get(&end) {
            pieces.push(text.slice(start..end));
            end = start;
        }
        pieces.reverse();
        pieces
    }
}
