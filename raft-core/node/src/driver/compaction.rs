//! Removing old entries from the log after a snapshot.

use quorate_raft_core::{Index, Message};
use quorate_transport::Transport;

use super::Driver;
use crate::Replicated;
use crate::disk::DiskJob;

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    /// Removes the entries that no member needs. A durable snapshot contains everything up to `covered`.
    pub(super) fn compact_behind(&mut self, covered: Index) {
        let (options, sizes) = (&self.options, &self.snapshots.sizes);
        let kept = Index(covered.0.saturating_sub(options.keep_entries));
        let kept_bytes = sizes.before(options.keep_bytes);
        // Both limits apply. Entries that are not in the snapshot always stay.
        let through = kept.max(kept_bytes.min(covered));
        let at_least = match options.keep_bytes_for_followers {
            0 => through,
            most => sizes.before(most),
        };
        let passed = self.passed_by_followers(through).max(at_least);
        self.snapshots.kept_until_passed = (passed < through).then_some(through);
        self.remove_through(passed.min(through));
    }

    /// Removes the entries that were kept for followers, when these have received them or are gone.
    pub(super) fn compact_when_passed(&mut self) {
        if let Some(through) = self.snapshots.kept_until_passed
            && !self.snapshots.busy
            && self.passed_by_followers(through) >= through
        {
            self.snapshots.kept_until_passed = None;
            self.snapshots.busy = true;
            self.remove_through(through);
        }
    }

    /// The last entry, at most `through`, that all followers with a recent snapshot have.
    fn passed_by_followers(&mut self, through: Index) -> Index {
        let (raft, newest) = (&self.raft, self.snapshots.durable);
        let mut passed = through;
        self.snapshots.followers.retain(|&follower| {
            let Some(its) = raft.passed_by(follower) else {
                return false;
            };
            passed = passed.min(its);
            // A follower beyond the newest snapshot has caught up.
            its <= newest
        });
        passed
    }

    fn remove_through(&mut self, through: Index) {
        self.raft.compact(through);
        self.snapshots.purges = self.snapshots.sizes.forget(through);
        self.purge_next();
    }

    /// Lets the log remove the next part of the old entries, and after the last part free their space.
    pub(super) fn purge_next(&mut self) {
        let job = match self.snapshots.purges.pop_front() {
            Some(through) => DiskJob::Purge { through },
            None => DiskJob::FreeSpace,
        };
        self.ask_disk(job);
    }
}
