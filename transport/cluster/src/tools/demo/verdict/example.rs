//! The operations that break a promise, for a drawing.

use super::shown;
use crate::tools::demo::record::{Action, Addition, Change, GuardedWrite, Op, Span};

/// One operation of a violation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::tools::demo) struct Witness {
    pub(in crate::tools::demo) what: String,
    pub(in crate::tools::demo) span: Span,
    /// Whether this operation has the wrong result.
    pub(in crate::tools::demo) is_wrong: bool,
}

/// A read of revision `seen`, after the write of revision `missed` that it had to show. Begins with
/// the write that it shows instead.
pub(super) fn stale_read(ops: &[Op], read: &Op, seen: u64, missed: u64) -> Vec<Witness> {
    let Action::Read {
        level, value, node, ..
    } = &read.action
    else {
        return Vec::new();
    };
    let wrong = Witness {
        what: format!(
            "client {} reads {} at level {level} from node {}",
            read.session,
            shown(*value),
            node.unwrap_or_default()
        ),
        span: read.span,
        is_wrong: true,
    };
    let writes = [seen, missed].into_iter();
    let writes = writes.filter_map(|revision| write(ops, &read.key, revision, ""));
    writes.chain([wrong]).collect()
}

/// A write with an older token than an earlier one.
pub(super) fn late_write(ops: &[Op], earlier: &GuardedWrite, later: &GuardedWrite) -> Vec<Witness> {
    let write = |of: &GuardedWrite| {
        let token = format!(" with token {}", of.token);
        write(ops, &of.key, of.revision, &token)
    };
    let late = write(later).map(|late| Witness {
        is_wrong: true,
        ..late
    });
    write(earlier).into_iter().chain(late).collect()
}

/// An increment whose sum does not follow from the one before it.
pub(super) fn wrong_sum(before: Option<&Addition>, wrong: &Addition) -> Vec<Witness> {
    let witness = |addition: &Addition, is_wrong| Witness {
        what: format!(
            "client {} adds {}: {}{}",
            addition.session,
            addition.amount,
            addition.acknowledged.map_or(0, |sum| sum.value),
            if addition.attempts > 1 {
                format!(", after {} attempts", addition.attempts)
            } else {
                String::new()
            }
        ),
        span: addition.span,
        is_wrong,
    };
    let before = before.map(|before| witness(before, false));
    before.into_iter().chain([witness(wrong, true)]).collect()
}

/// The acknowledged write that has this revision.
fn write(ops: &[Op], key: &str, revision: u64, with: &str) -> Option<Witness> {
    ops.iter().find_map(|op| {
        let (result, what) = match op.action {
            Action::Put { value, result } | Action::Swap { value, result, .. } => {
                (result, format!("writes {value}"))
            }
            Action::Delete { result } => (result, "deletes the key".to_owned()),
            Action::Read { .. } => return None,
        };
        (result == Change::Made(revision) && *op.key == *key).then(|| Witness {
            what: format!("client {} {what}{with}", op.session),
            span: op.span,
            is_wrong: false,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{content, put, read};
    use super::*;
    use crate::api::CounterValue;
    use quorate_consistency::Level;

    #[test]
    fn a_stale_read_comes_after_what_it_shows_and_what_it_missed() {
        let ops = [
            put("a", 1, 10, 0, 5),
            put("b", 3, 11, 0, 5),
            put("a", 2, 12, 6, 8),
            read("a", Level::Lease, Some(content(1, 10)), 9, 12),
        ];
        let shown = stale_read(&ops, &ops[3], 10, 12);
        let shown: Vec<_> = shown
            .iter()
            .map(|one| (&one.what[..], one.is_wrong))
            .collect();
        assert_eq!(
            shown,
            [
                ("client 1 writes 1", false),
                ("client 1 writes 2", false),
                ("client 2 reads 1 at level lease from node 1", true),
            ]
        );
    }

    #[test]
    fn a_late_write_comes_after_the_one_with_the_newer_token() {
        let ops = [put("a", 1, 10, 0, 5), put("a", 2, 11, 6, 8)];
        let guarded = |token, revision| GuardedWrite {
            key: "a".into(),
            token,
            revision,
        };
        let shown = late_write(&ops, &guarded(5, 10), &guarded(4, 11));
        assert_eq!(shown[0].what, "client 1 writes 1 with token 5");
        assert_eq!(shown[1].what, "client 1 writes 2 with token 4");
        assert!(!shown[0].is_wrong && shown[1].is_wrong);
    }

    #[test]
    fn an_increment_is_shown_with_the_sum_before_it() {
        let add = |sum, attempts| Addition {
            session: 1,
            span: Span::default(),
            counter: "c".into(),
            amount: 2,
            acknowledged: Some(CounterValue {
                value: sum,
                revision: 1,
            }),
            attempts,
            replay: None,
        };
        let shown = wrong_sum(Some(&add(2, 1)), &add(6, 2));
        assert_eq!(shown[0].what, "client 1 adds 2: 2");
        assert_eq!(shown[1].what, "client 1 adds 2: 6, after 2 attempts");
    }
}
