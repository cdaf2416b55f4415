//! Removing old entries from the log after a snapshot.

use quorate_raft_core::Index;

use super::{Driver, Step};
use crate::Replicated;
use crate::disk::DiskJob;

impl<S: Replicated> Driver<'_, S> {
    /// Removes old entries after a snapshot up to `covered` has become durable (Raft §7).
    ///
    /// Safety only needs the limit `covered`. The other limits are our own, and keep entries that
    /// spare a follower a snapshot.
    pub(super) fn compact_behind(&mut self, covered: Index) {
        let options = &self.common.options;
        let sizes = &self.member.snapshots.sizes;
        let mut kept = (self.member.snapshots.bundles).before(covered, options.keep_entries);
        let mut kept_bytes = sizes.before(options.keep_bytes);
        // By default, entries stay while sending them costs less than sending the state.
        let chosen = options.chosen_limits();
        let state_bytes = self.member.snapshots.state_bytes;
        let cheaper = sizes.about_before(state_bytes.min(self.member.snapshots.growth_bytes));
        if chosen.keep_entries.is_none() {
            kept = kept.min(cheaper);
        }
        if chosen.keep_bytes.is_none() {
            kept_bytes = kept_bytes.min(cheaper);
        }
        // Keep a tail for followers that are slightly behind: at most `keep_entries`, and at most
        // `keep_bytes`. Entries after the snapshot always stay.
        let through = kept.max(kept_bytes.min(covered));
        let through = through.max(self.member.snapshots.cut.min(covered));
        // A follower that is receiving a snapshot needs the entries after it. Without them it would
        // need the next snapshot, and might never catch up. So keep them too, up to
        // `keep_bytes_for_followers`.
        let at_least = match options.keep_bytes_for_followers {
            0 => through,
            most => sizes.before(most),
        };
        let passed = self.passed_by_followers(through).max(at_least);
        self.member.snapshots.kept_until_passed = (passed < through).then_some(through);
        self.remove_through(passed.min(through));
    }

    /// Removes the entries that were kept for followers, when these have received them or are gone.
    pub(super) fn compact_when_passed(&mut self) {
        if let Some(through) = self.member.snapshots.kept_until_passed
            && self.member.snapshots.is_idle()
            && self.passed_by_followers(through) >= through
        {
            self.member.snapshots.kept_until_passed = None;
            self.remove_through(through);
        }
    }

    /// The last entry, at most `through`, that all followers with a recent snapshot have.
    pub(super) fn passed_by_followers(&mut self, through: Index) -> Index {
        let raft = &self.raft;
        let newest = self.member.snapshots.durable;
        let mut passed = through;
        self.member.snapshots.followers.retain(|&follower| {
            let Some(index) = raft.passed_by(follower) else {
                return false;
            };
            passed = passed.min(index);
            // A follower beyond the newest snapshot has caught up.
            index <= newest
        });
        passed
    }

    fn remove_through(&mut self, through: Index) {
        debug_assert!(through <= self.member.snapshots.durable);
        // The core forgets the entries first, so that it does not ask the disk for purged ones. The
        // disk removes them in parts, and serves writes in between.
        self.raft.compact(through);
        self.member.snapshots.bundles.forget(through);
        self.member.snapshots.step = Step::Purging(self.member.snapshots.sizes.forget(through));
        self.purge_next();
    }

    /// Lets the log remove the next part of the old entries, or ends the snapshot.
    pub(super) fn purge_next(&mut self) {
        let Step::Purging(parts) = &mut self.member.snapshots.step else {
            unreachable!("the log purges only in that step");
        };
        if let Some(through) = parts.pop_front() {
            self.ask_disk(DiskJob::Purge { through });
        } else {
            self.free_space();
            self.end_snapshot();
        }
    }

    /// Lets the log take the next step in freeing space. There can be thousands, so neither a
    /// snapshot nor a shutdown waits for them.
    pub(super) fn free_space(&mut self) {
        if !self.member.disk.is_freeing() && !self.has_to_stop() {
            self.ask_disk(DiskJob::FreeSpace);
        }
    }
}
