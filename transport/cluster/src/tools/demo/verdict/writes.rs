//! What was written to each key, in the order of its revisions.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::tools::demo::record::{Action, Change, Op};

/// All acknowledged writes, by key.
///
/// A revision is the index of the write in the replicated log, so revisions order all writes.
#[derive(Clone, Debug, Default)]
pub(super) struct Writes {
    keys: BTreeMap<Arc<str>, KeyWrites>,
}

#[derive(Clone, Debug, Default)]
struct KeyWrites {
    /// In the order of their revisions.
    acknowledged: Vec<Acknowledged>,
    /// At index `i`: the write with the earliest acknowledgement in `acknowledged[i..]`.
    first_from: Vec<Acknowledged>,
    deletions: Vec<Deletion>,
    /// When the first deletion without an answer was sent.
    unknown_deletion: Option<u64>,
}

#[derive(Clone, Debug)]
struct Deletion {
    revision: u64,
    /// When the client sent the request.
    sent: u64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Acknowledged {
    pub(super) revision: u64,
    /// When the client got the answer.
    pub(super) ret: u64,
    /// `None` for a deletion.
    pub(super) value: Option<u64>,
}

/// The revision of its key that a read saw.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum SeenAt {
    Revision(u64),
    /// The key was absent, but its revision is unknown, because a deletion got no answer.
    Unclear,
}

impl Writes {
    pub(super) fn of(ops: &[Op]) -> Self {
        let mut keys: BTreeMap<Arc<str>, KeyWrites> = BTreeMap::new();
        for op in ops {
            let (value, result) = match op.action {
                Action::Put { value, result } | Action::Swap { value, result, .. } => {
                    (Some(value), result)
                }
                Action::Delete { result } => (None, result),
                Action::Read { .. } => continue,
            };
            let key = keys.entry(op.key.clone()).or_default();
            match (result, value) {
                (Change::Made(revision), _) => {
                    key.acknowledged.push(Acknowledged {
                        revision,
                        ret: op.span.ret,
                        value,
                    });
                    if value.is_none() {
                        key.deletions.push(Deletion {
                            revision,
                            sent: op.span.call,
                        });
                    }
                }
                (Change::Unknown, None) => {
                    let sent = key.unknown_deletion.get_or_insert(op.span.call);
                    *sent = op.span.call.min(*sent);
                }
                (Change::Unknown | Change::Mismatch(_), _) => {}
            }
        }
        for key in keys.values_mut() {
            key.acknowledged.sort_by_key(|write| write.revision);
            key.first_from = key.acknowledged.clone();
            for later in (1..key.first_from.len()).rev() {
                if key.first_from[later].ret < key.first_from[later - 1].ret {
                    key.first_from[later - 1] = key.first_from[later];
                }
            }
        }
        Self { keys }
    }

    /// The revision of its key that a read saw. For an absent key, this is the newest deletion that
    /// the read can have seen, so that doubt never counts as a violation.
    pub(super) fn seen_at(&self, key: &str, revision: u64, read_ret: u64) -> SeenAt {
        if revision > 0 {
            return SeenAt::Revision(revision);
        }
        let Some(key) = self.keys.get(key) else {
            return SeenAt::Revision(0);
        };
        if key.unknown_deletion.is_some_and(|sent| sent < read_ret) {
            return SeenAt::Unclear;
        }
        let deletions = key.deletions.iter();
        let seen = deletions
            .filter(|deletion| deletion.sent < read_ret)
            .map(|deletion| deletion.revision);
        SeenAt::Revision(seen.max().unwrap_or(0))
    }

    /// The write that was acknowledged first among all writes newer than a revision. Since that
    /// moment, a read of the old revision is stale.
    pub(super) fn first_missed(&self, key: &str, revision: u64) -> Option<Acknowledged> {
        let key = self.keys.get(key)?;
        let newer = key
            .acknowledged
            .partition_point(|write| write.revision <= revision);
        key.first_from.get(newer).copied()
    }

    /// For how many nanoseconds a read that was sent at `call` was stale.
    pub(super) fn staleness(&self, key: &str, revision: u64, call: u64) -> u64 {
        self.first_missed(key, revision)
            .map_or(0, |missed| call.saturating_sub(missed.ret))
    }

    /// The newest acknowledged write of a key at or below a revision.
    pub(super) fn newest_until(&self, key: &str, revision: u64) -> Option<Acknowledged> {
        let key = self.keys.get(key)?;
        let newer = key
            .acknowledged
            .partition_point(|write| write.revision <= revision);
        key.acknowledged.get(newer.checked_sub(1)?).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::demo::verdict::tests::{delete, put, put_unknown};

    #[test]
    fn a_read_is_behind_since_the_first_newer_write_was_acknowledged() {
        let ops = [
            put("a", 1, 10, 0, 5),
            // The later write was acknowledged first.
            put("a", 2, 11, 6, 30),
            put("a", 3, 12, 7, 20),
        ];
        let writes = Writes::of(&ops);
        assert_eq!(writes.staleness("a", 10, 15), 0);
        assert_eq!(writes.staleness("a", 10, 26), 6);
        assert_eq!(writes.staleness("a", 11, 26), 6);
        assert_eq!(writes.staleness("a", 12, 1_000), 0);
        assert_eq!(writes.staleness("b", 0, 1_000), 0);
        assert_eq!(writes.newest_until("a", 11).unwrap().value, Some(2));
        assert_eq!(writes.newest_until("a", 9), None);
    }

    #[test]
    fn an_absent_key_was_seen_at_the_newest_deletion_that_can_have_been_seen() {
        let ops = [
            put("a", 1, 10, 0, 5),
            delete("a", Some(11), 10, 12),
            delete("a", Some(15), 50, 52),
        ];
        let writes = Writes::of(&ops);
        assert_eq!(writes.seen_at("a", 0, 9), SeenAt::Revision(0));
        assert_eq!(writes.seen_at("a", 0, 40), SeenAt::Revision(11));
        assert_eq!(writes.seen_at("a", 0, 60), SeenAt::Revision(15));
        assert_eq!(writes.seen_at("a", 12, 60), SeenAt::Revision(12));
    }

    #[test]
    fn a_deletion_without_an_answer_excuses_an_absent_key_from_then_on() {
        let ops = [put_unknown("a", 1, 0, 5), delete("a", None, 20, 30)];
        let writes = Writes::of(&ops);
        assert_eq!(writes.seen_at("a", 0, 10), SeenAt::Revision(0));
        assert_eq!(writes.seen_at("a", 0, 25), SeenAt::Unclear);
    }
}
