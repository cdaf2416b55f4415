//! Linearizability of all writes and of the reads at levels `linearizable` and `lease`.

use std::collections::BTreeSet;

use quorate_consistency::{
    Budget, KeyValue, Level, Times, Verdict as Checked, check, linearizable, verify,
};

use super::example::stale_read;
use super::writes::{Acknowledged, Writes};
use super::{Judgement, Verdict, at, grouped, shown, written};
use crate::tools::check::explain::explain;
use crate::tools::check::name::Name;
use crate::tools::demo::history::Record;
use crate::tools::demo::plan::Phase;
use crate::tools::demo::record::{Action, Op};

/// Far more than a correct history needs, which takes a few steps per operation.
const BUDGET: Budget = Budget::steps(400_000_000);

pub(super) fn judge(ops: &[Op], records: &[Record], writes: &Writes) -> Verdict {
    let (history, _) = linearizable(&KeyValue, records);
    let keys: BTreeSet<_> = history.operations.iter().map(|o| o.input.key()).collect();
    let reads = history.operations.iter().filter(|o| o.input.is_read());
    let reads = reads.count();
    let evidence = format!(
        "{} operations on {} keys and counters, with {} reads at levels linearizable and lease",
        grouped(history.len()),
        grouped(keys.len()),
        grouped(reads)
    );

    // Stale reads come first, because they are the easiest to understand.
    let stale: Vec<_> = stale_reads(ops, writes).collect();
    let mut wrong: Vec<_> = stale.iter().map(describe).collect();
    wrong.extend(weaker_than_asked(ops));
    let mut undecided = None;
    match check(&KeyValue, &history, BUDGET) {
        Checked::Holds(order) => {
            if let Err(error) = verify(&KeyValue, &history, &order) {
                undecided = Some(format!(
                    "the checker found an order that is wrong. Please report this as a bug: \
                     {error}"
                ));
            }
        }
        Checked::Violated(violation) => {
            let times = Times::Nanoseconds;
            let explained = explain(
                &KeyValue,
                |key| Name::of_key(key),
                &history,
                times,
                &Default::default(),
                &violation,
            );
            wrong.push(explained.text.join("\n"));
        }
        Checked::Unknown(reason) => undecided = Some(reason.to_string()),
    }
    let tested = reads > 0 && undecided.is_none();
    let mut verdict = Verdict::new("linearizability", evidence, tested, wrong)
        .count("operations", history.len())
        .count("reads", reads)
        .count("keys", keys.len())
        .example(
            stale
                .first()
                .map(|(op, seen, missed)| stale_read(ops, op, *seen, missed.revision)),
        );
    if verdict.judgement == Judgement::NotTested {
        verdict.details.extend(undecided);
    }
    verdict
}

/// A read, the revision that it saw, and the first write that it missed.
type StaleRead<'a> = (&'a Op, u64, Acknowledged);

/// Finds reads that missed a write which was acknowledged before the read was sent, by their
/// revisions.
fn stale_reads<'a>(ops: &'a [Op], writes: &'a Writes) -> impl Iterator<Item = StaleRead<'a>> {
    ops.iter().filter_map(|op| {
        let Action::Read {
            level: Level::Linearizable | Level::Lease,
            value: Some(_),
            revision,
            ..
        } = op.action
        else {
            return None;
        };
        let missed = writes.first_missed(&op.key, revision)?;
        (missed.ret < op.span.call).then_some((op, revision, missed))
    })
}

fn describe((op, _, missed): &StaleRead<'_>) -> String {
    let Action::Read {
        level, value, node, ..
    } = op.action
    else {
        return String::new();
    };
    let attack = match op.phase {
        Phase::Healthy => String::new(),
        phase => format!(" ({})", phase.name()),
    };
    format!(
        "{}: client {} read {} at level {level} at {} from node {}, but {} was already \
         acknowledged at {}{attack}",
        op.key,
        op.session,
        shown(value),
        at(op.span.call),
        node.unwrap_or_default(),
        written(*missed),
        at(missed.ret),
    )
}

/// Finds reads that got a weaker level than they asked for.
fn weaker_than_asked(ops: &[Op]) -> Vec<String> {
    let weaker = |op: &Op| {
        let Action::Read {
            level,
            served: Some(served),
            node,
            ..
        } = op.action
        else {
            return None;
        };
        (!served.satisfies(level)).then(|| {
            format!(
                "{}: client {} asked for level {level} at {}, but node {} served level {served}",
                op.key,
                op.session,
                at(op.span.call),
                node.unwrap_or_default(),
            )
        })
    };
    ops.iter().filter_map(weaker).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{content, put, put_unknown, read};
    use super::*;
    use crate::tools::demo::history::records;

    fn judged(ops: &[Op]) -> Verdict {
        judge(ops, &records(ops, &[]), &Writes::of(ops))
    }

    #[test]
    fn a_stale_read_at_level_lease_is_shown_by_what_it_missed() {
        let ops = [
            put("a", 1, 10, 0, 5),
            put("a", 2, 11, 6, 8),
            read("a", Level::Lease, Some(content(1, 10)), 9, 12),
        ];
        let verdict = judged(&ops);
        assert_eq!(verdict.judgement, Judgement::Broken);
        assert!(
            verdict.details[0].contains("read 1 at level lease"),
            "{verdict:?}"
        );
        assert!(
            verdict.details[1].contains("explains the marked answer"),
            "{verdict:?}"
        );
    }

    #[test]
    fn weaker_levels_may_be_stale() {
        let ops = [
            put("a", 1, 10, 0, 5),
            put("a", 2, 11, 6, 8),
            read("a", Level::Eventual, Some(content(1, 10)), 9, 12),
            read("a", Level::Linearizable, Some(content(2, 11)), 13, 15),
        ];
        assert_eq!(judged(&ops).judgement, Judgement::Kept);
        assert_eq!(judged(&ops[..3]).judgement, Judgement::NotTested);
    }

    #[test]
    fn a_write_without_an_answer_may_show_at_any_time_but_not_vanish() {
        let seen = |call, seen| read("a", Level::Linearizable, seen, call, call + 1);
        let ops = [
            put_unknown("a", 1, 0, 5),
            seen(10, None),
            seen(20, Some(content(1, 7))),
        ];
        assert_eq!(judged(&ops).judgement, Judgement::Kept);
        let vanished = [&ops[..], &[seen(30, None)]].concat();
        assert_eq!(judged(&vanished).judgement, Judgement::Broken);
    }

    #[test]
    fn serving_less_than_asked_for_is_broken() {
        let mut op = read("a", Level::Linearizable, None, 0, 1);
        if let Action::Read { served, .. } = &mut op.action {
            *served = Some(Level::Eventual);
        }
        assert_eq!(judged(&[op]).judgement, Judgement::Broken);
    }
}
