//! Checks each guarantee of the service, using only the records of the clients.

mod counters;
mod example;
mod fencing;
mod linearizable;
mod replicas;
mod revisions;
mod sessions;
mod staleness;
mod writes;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::Serialize;

use super::history::{Record, records};
use super::record::{Action, Addition, GuardedWrite, Op, Recorded};
use super::settle::Settled;
use super::tally::Row;
use super::timeline::StaleRead;
pub(super) use crate::numbers::grouped;
pub(super) use example::Witness;
use writes::{Acknowledged, SeenAt, Writes};

/// Maximum number of violations shown per promise.
const SHOWN: usize = 5;

#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Judgement {
    Kept,
    Broken,
    /// No request could have broken the promise, or the check did not finish.
    NotTested,
}

impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Kept => "KEPT",
            Self::Broken => "BROKEN",
            Self::NotTested => "NOT TESTED",
        })
    }
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Verdict {
    pub(super) promise: &'static str,
    pub(super) judgement: Judgement,
    /// A sentence with the counts.
    pub(super) evidence: String,
    pub(super) counts: BTreeMap<&'static str, u64>,
    /// The first violations, or the reason why the check did not finish.
    pub(super) details: Vec<String>,
    /// The operations of the first violation that can be drawn.
    #[serde(skip)]
    pub(super) example: Vec<Witness>,
}

impl Verdict {
    /// A promise is broken if there is any violation, tested or not.
    fn new(promise: &'static str, evidence: String, tested: bool, wrong: Vec<String>) -> Self {
        let judgement = match (wrong.is_empty(), tested) {
            (false, _) => Judgement::Broken,
            (true, true) => Judgement::Kept,
            (true, false) => Judgement::NotTested,
        };
        let hidden = wrong.len().saturating_sub(SHOWN);
        let mut details = wrong;
        details.truncate(SHOWN);
        if hidden > 0 {
            details.push(format!("and {hidden} more"));
        }
        Self {
            promise,
            judgement,
            evidence,
            counts: BTreeMap::new(),
            details,
            example: Vec::new(),
        }
    }

    fn example(mut self, example: Option<Vec<Witness>>) -> Self {
        self.example = example.unwrap_or_default();
        self
    }

    /// Adds a count for the JSON report.
    fn count(mut self, what: &'static str, number: usize) -> Self {
        self.counts.insert(what, number as u64);
        self
    }
}

/// Checks every promise, and adds the staleness of each read to the tally.
pub(super) fn judge(
    recorded: &mut Recorded,
    records: &[Record],
    settled: &Settled,
) -> Vec<Verdict> {
    let writes = Writes::of(&recorded.ops);
    measure_staleness(recorded, &writes);
    vec![
        linearizable::judge(&recorded.ops, records, &writes),
        sessions::judge(&recorded.ops, records, &writes, recorded.trials.session),
        staleness::judge(&recorded.ops, &writes, recorded.trials.bounded),
        revisions::judge(&recorded.ops),
        counters::judge(&recorded.additions, &settled.counters),
        fencing::judge(&recorded.ops, &recorded.pauses, &recorded.guarded),
        replicas::judge(settled),
    ]
}

/// Checks the history of simulated clients. `last` has the values of the counters at the end.
/// Returns the name of the first broken promise, followed by its first violation.
pub(crate) fn first_violation(
    ops: &[Op],
    additions: &[Addition],
    guarded: &[GuardedWrite],
    last: &BTreeMap<Arc<str>, i64>,
) -> Option<String> {
    let records = records(ops, additions);
    let writes = Writes::of(ops);
    let verdicts = [
        revisions::judge(ops),
        counters::judge(additions, last),
        linearizable::judge(ops, &records, &writes),
        sessions::judge(ops, &records, &writes, 0),
        staleness::judge(ops, &writes, 0),
        fencing::judge(ops, &[], guarded),
    ];
    let describe =
        |verdict: &Verdict| Some(format!("{}: {}", verdict.promise, verdict.details.first()?));
    verdicts.iter().find_map(describe)
}

fn measure_staleness(recorded: &mut Recorded, writes: &Writes) {
    for op in &recorded.ops {
        let Action::Read {
            level,
            revision,
            node,
            ..
        } = &op.action
        else {
            continue;
        };
        if let SeenAt::Revision(revision) = writes.seen_at(&op.key, *revision, op.span.ret) {
            let behind = writes.staleness(&op.key, revision, op.span.call);
            let row = Row::of(level);
            recorded.tally.staleness(op.phase, row, behind);
            if behind > 0 {
                recorded.timeline.stale_reads.push(StaleRead {
                    row,
                    node: *node,
                    span: op.span,
                    staleness_nanos: behind,
                });
            }
        }
    }
}

/// Formats a time since the start of the run.
pub(super) fn at(nanos: u64) -> String {
    format!("{:.3} s", nanos as f64 / 1e9)
}

fn shown(value: Option<u64>) -> String {
    value.map_or_else(|| "nothing".to_owned(), |value| value.to_string())
}

/// Describes a write by its value.
fn written(write: Acknowledged) -> String {
    write
        .value
        .map_or_else(|| "its deletion".to_owned(), |value| value.to_string())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::tools::demo::plan::Phase;
    use crate::tools::demo::record::{Change, Content, Span};
    use quorate_consistency::Level;

    fn op(session: u64, key: &str, call: u64, ret: u64, action: Action) -> Op {
        Op {
            session,
            phase: Phase::Healthy,
            span: Span { call, ret },
            key: key.into(),
            action,
        }
    }

    pub(crate) fn put(key: &str, value: u64, revision: u64, call: u64, ret: u64) -> Op {
        let result = Change::Made(revision);
        op(1, key, call, ret, Action::Put { value, result })
    }

    pub(crate) fn put_unknown(key: &str, value: u64, call: u64, ret: u64) -> Op {
        let result = Change::Unknown;
        op(1, key, call, ret, Action::Put { value, result })
    }

    pub(crate) fn delete(key: &str, revision: Option<u64>, call: u64, ret: u64) -> Op {
        let result = revision.map_or(Change::Unknown, Change::Made);
        op(1, key, call, ret, Action::Delete { result })
    }

    pub(crate) const fn content(value: u64, revision: u64) -> Content {
        Content { value, revision }
    }

    /// A read by session 2 of a value and its revision.
    pub(crate) fn read(key: &str, level: Level, seen: Option<Content>, call: u64, ret: u64) -> Op {
        let action = Action::Read {
            level,
            served: Some(level),
            value: seen.map(|seen| seen.value),
            revision: seen.map_or(0, |seen| seen.revision),
            node: Some(1),
        };
        op(2, key, call, ret, action)
    }

    #[test]
    fn one_wrong_thing_breaks_a_promise_and_nothing_at_all_does_not_test_it() {
        let judge = |tested, wrong: &[&str]| {
            let wrong = wrong.iter().map(|line| (*line).to_owned()).collect();
            Verdict::new("p", String::new(), tested, wrong).judgement
        };
        assert_eq!(judge(true, &[]), Judgement::Kept);
        assert_eq!(judge(false, &[]), Judgement::NotTested);
        assert_eq!(judge(false, &["x"]), Judgement::Broken);
    }

    #[test]
    fn only_a_few_of_many_violations_are_shown() {
        let wrong = (0..50).map(|number| number.to_string()).collect();
        let verdict = Verdict::new("p", String::new(), true, wrong);
        assert_eq!(verdict.details.len(), SHOWN + 1);
        assert_eq!(verdict.details.last().unwrap(), "and 45 more");
    }
}
