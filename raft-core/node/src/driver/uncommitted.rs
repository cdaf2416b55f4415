//! How long a leader takes to commit its entries.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_core::{Index, Raft, Role};

/// The entries that this leader has appended and not committed yet.
#[derive(Debug, Default)]
pub(super) struct Uncommitted {
    /// The last entry before them.
    before: Index,
    /// For each turn that has appended entries, their last index and the time.
    appended: VecDeque<(Index, Instant)>,
}

impl Uncommitted {
    /// Notes the entries of this turn, and records the times of those that are committed by now.
    pub(super) fn update(
        &mut self,
        raft: &Raft,
        now: Instant,
        mut record: impl FnMut(Duration, u64),
    ) {
        let last = raft.last().index;
        let commit = raft.commit();
        if raft.role() != Role::Leader {
            self.appended.clear();
            self.before = last;
            return;
        }
        while let Some(&(end, at)) = self.appended.front()
            && self.before < commit
        {
            let committed = end.min(commit);
            record(now.since(at), committed.0 - self.before.0);
            self.before = committed;
            if committed == end {
                self.appended.pop_front();
            }
        }
        let newest = self.appended.back().map_or(self.before, |(end, _)| *end);
        if last > newest {
            self.appended.push_back((last, now));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_clocks::NodeId;
    use quorate_raft_core::{Config, Recovered};

    use super::*;
    use crate::Histogram;

    #[test]
    fn each_entry_is_timed_from_its_append_to_its_commit() {
        let id = NodeId(1);
        let start = Instant::ORIGIN;
        let mut raft = Raft::new(
            Config::new(id, [id]),
            Recovered::default(),
            quorate_raft_core::Identity::trusting_any_disk(),
            0,
            start,
        )
        .unwrap();
        let mut uncommitted = Uncommitted::default();
        let mut times = Histogram::default();
        let mut at = |raft: &Raft, millis| {
            let now = start + Duration::from_millis(millis);
            uncommitted.update(raft, now, |took, entries| times.record(took, entries));
            times.clone()
        };
        let write = |raft: &mut Raft| {
            while let Some(write) = raft.poll_write() {
                raft.handle_written(write.receipt, start);
            }
        };
        at(&raft, 0);
        let due = raft.poll_timeout().unwrap();
        raft.handle_timeout(due);
        // The new leader appends an entry, and commits it.
        write(&mut raft);
        assert_eq!(raft.role(), Role::Leader);
        at(&raft, 0);
        let elected = at(&raft, 1);
        assert_eq!(elected.count(), 1);
        for _ in 0..3 {
            raft.propose("a".into(), start).unwrap();
        }
        assert_eq!(at(&raft, 10), elected);
        raft.propose("b".into(), start).unwrap();
        at(&raft, 12);
        write(&mut raft);
        let commits = at(&raft, 17).since(&elected);
        assert_eq!(commits.count(), 4);
        assert_eq!(commits.total(), Duration::from_millis(3 * 7 + 5));
        assert_eq!(at(&raft, 20).count(), 5);
    }
}
