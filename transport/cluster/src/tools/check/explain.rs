//! Explains why a history is not linearizable.

use std::collections::BTreeSet;

use quorate_consistency::formats::Origins;
use quorate_consistency::{History, Model, Operation, Outcome, Times, Violation};

use super::cause::{Cause, causes};
use super::describe::Describe;
use super::name::Name;

const PAIRS: &str = "hint: the pairs were read as values of one object. If they are [key value], \
                     name the key in each request, as in [key nil], or add a :key";

const JOINT: &str = "each key alone has a valid order, but no order of them together keeps the \
                     order in which each client ran its operations";

pub(crate) struct Explained {
    pub(crate) text: Vec<String>,
    pub(super) causes: Vec<Cause>,
    /// The number of operations of the history that the text does not show.
    pub(super) left_out: usize,
}

/// Shows the operation that cannot be placed, the changes around it, and the writers of the values
/// in question. `origins` is empty if there is no file.
pub(crate) fn explain<M: Model<Input: Describe, Output: Describe>>(
    model: &M,
    name: impl Fn(&M::Key) -> Name,
    history: &History<M::Input, M::Output>,
    times: Times,
    origins: &Origins,
    violation: &Violation<M::Key, M::Output>,
) -> Explained {
    let excerpt = violation.excerpt(model, history, &[]);
    let shown = excerpt.operations();
    let is_context = |at: &usize| excerpt.has_core && !violation.core.kept.contains(at);
    let essential: Vec<_> = shown.iter().copied().filter(|at| !is_context(at)).collect();
    let keys = violation.keys(model, history);
    let is_joint = keys.len() > 1;
    let causes = (excerpt.blocked)
        .filter(|_| !is_joint)
        .and_then(|at| causes(model, history, &violation.core, at, &essential));
    let causes = causes.unwrap_or_default();
    let writers = causes.iter().filter_map(|cause| cause.writer);
    let all: Vec<_> = writers.chain(shown).collect();
    let line = lines(history, times, origins, &all);
    let line = |at: usize| {
        if is_joint {
            let object = name(&model.key(&history.operations[at].input));
            format!("{object}, {}", line(at))
        } else {
            line(at)
        }
    };
    let objects = Vec::from_iter(keys.iter().map(|key| name(key).to_string())).join(" and ");
    let mut text = vec![format!("{objects}: {}", violation.summary())];
    for &(gap, at) in &excerpt.rows {
        if gap.changes > 0 {
            text.push(format!("    {gap}"));
        }
        text.push(if excerpt.blocked == Some(at) {
            let blocked = violation.blocked.iter().find(|it| it.operation == at);
            match blocked.and_then(|it| it.allowed.as_ref()) {
                Some(allowed) => format!(
                    "  > {} (expected: {}, for example)",
                    line(at),
                    allowed.describe()
                ),
                None => format!("  > {}", line(at)),
            }
        } else if is_context(&at) {
            format!("    {} (only for context)", line(at))
        } else {
            format!("    {}", line(at))
        });
    }
    if excerpt.last_gap.changes > 0 {
        text.push(format!("    {}", excerpt.last_gap));
    }
    for cause in &causes {
        text.push(cause.text.clone());
        text.extend(cause.writer.map(|at| format!("    {}", line(at))));
    }
    if is_joint {
        text.push(JOINT.to_owned());
    }
    if origins.has_only_pairs {
        text.push(PAIRS.to_owned());
    }
    let total = count(origins, 0..history.len());
    let left_out = total - count(origins, all.iter().copied());
    if left_out > 0 {
        text.push(format!("left out: {left_out} of {total} operations"));
    }
    Explained {
        text,
        causes,
        left_out,
    }
}

/// Returns a function that describes an operation in one line. Its unit of time suits those that
/// are `shown`.
pub(super) fn lines<I: Describe, O: Describe>(
    history: &History<I, O>,
    times: Times,
    origins: &Origins,
    shown: &[usize],
) -> impl Fn(usize) -> String {
    let clock = Clock::new(times, shown.iter().map(|at| &history.operations[*at]));
    move |at| {
        let place = origins.lines.get(at).map(|line| format!("line {line}, "));
        let part = match origins.numbers.get(at) {
            _ if origins.drains.contains(&at) => "end of a drain, ",
            Some(number) if origins.drains.contains(number) => "part of a drain, ",
            _ => "",
        };
        place.unwrap_or_default() + part + &line(&history.operations[at], clock)
    }
}

/// Counts the operations of the file at these positions. A drain has several positions.
pub(super) fn count(origins: &Origins, positions: impl Iterator<Item = usize>) -> usize {
    let number = |at| origins.numbers.get(at).copied().unwrap_or(at);
    positions.map(number).collect::<BTreeSet<_>>().len()
}

fn line<I: Describe, O: Describe>(operation: &Operation<I, O>, clock: Clock) -> String {
    let asked = operation.input.describe();
    let process = operation.process;
    let call = operation.call;
    let ret = operation.ret;
    let span = |is_over: bool| clock.span(call, is_over.then_some(ret));
    match &operation.output {
        Outcome::Ok(answer) => format!(
            "client {process}, {}: {asked}: {}",
            span(true),
            answer.describe()
        ),
        Outcome::Failed => format!("client {process}, {}: {asked}: failed", span(true)),
        Outcome::Unknown => format!("client {process}, {}: {asked}: no answer", span(false)),
    }
}

/// Writes the times of some operations in a unit that shows how they differ.
#[derive(Clone, Copy)]
enum Clock {
    Events,
    Nanoseconds,
    Microseconds,
    Milliseconds,
    Seconds,
}

impl Clock {
    fn new<'a, I: 'a, O: 'a>(
        times: Times,
        operations: impl Iterator<Item = &'a Operation<I, O>>,
    ) -> Self {
        if times == Times::Events {
            return Self::Events;
        }
        let mut first = u64::MAX;
        let mut last = 0;
        for operation in operations {
            first = first.min(operation.call);
            last = last.max(operation.call);
            if !matches!(operation.output, Outcome::Unknown) {
                last = last.max(operation.ret);
            }
        }
        match last.saturating_sub(first) {
            0..1_000 => Self::Nanoseconds,
            1_000..1_000_000 => Self::Microseconds,
            1_000_000..1_000_000_000 => Self::Milliseconds,
            _ => Self::Seconds,
        }
    }

    fn span(self, from: u64, to: Option<u64>) -> String {
        let (time, unit): (fn(u64) -> String, _) = match self {
            Self::Events => {
                return match to {
                    Some(to) => format!("events {from} to {to}"),
                    None => format!("from event {from}"),
                };
            }
            Self::Nanoseconds => (|nanos| nanos.to_string(), "ns"),
            Self::Microseconds => (
                |nanos| format!("{}.{:03}", nanos / 1_000, nanos % 1_000),
                "µs",
            ),
            Self::Milliseconds => (
                |nanos| format!("{}.{:06}", nanos / 1_000_000, nanos % 1_000_000),
                "ms",
            ),
            Self::Seconds => (
                |nanos| {
                    let micros = nanos / 1_000;
                    format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000)
                },
                "s",
            ),
        };
        match to {
            Some(to) => format!("{} to {} {unit}", time(from), time(to)),
            None => format!("from {} {unit}", time(from)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_consistency::{Budget, Register, RegisterInput, RegisterOutput, check};

    fn text(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    #[test]
    fn a_stale_read_is_shown_after_what_it_missed() {
        let history = History::from(vec![
            Operation::ok(
                1,
                RegisterInput::Write(text("a")),
                RegisterOutput::Written,
                0,
                10_000,
            ),
            Operation::ok(
                2,
                RegisterInput::Read,
                RegisterOutput::Value(None),
                1_500_000_000,
                1_500_001_000,
            ),
        ]);
        let verdict = check(&Register::new(), &history, Budget::default());
        let violation = verdict.violation().unwrap();
        let explained = |times| {
            explain(
                &Register::new(),
                |()| Name::Only("the register"),
                &history,
                times,
                &Origins::default(),
                violation,
            )
            .text
        };
        assert_eq!(
            explained(Times::Nanoseconds),
            [
                "the register: no order of the operations explains the marked answer",
                "    client 1, 0.000000 to 0.000010 s: write \"a\": written",
                "  > client 2, 1.500000 to 1.500001 s: read: nothing (expected: \"a\", for \
                 example)",
            ]
        );
        let events = explained(Times::Events).join("");
        assert!(
            events.contains("client 1, events 0 to 10000: write"),
            "{events}"
        );
    }
}
