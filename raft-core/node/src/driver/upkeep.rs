//! The periodic care for the files of a member.

use std::mem;
use std::time::Duration;

use quorate_clocks::Instant;

use super::{Driver, Step};
use crate::Replicated;
use crate::disk::DiskJob;

/// How often a log is [tended](quorate_raft_log::Log::tend).
pub(crate) const TEND_EVERY: Duration = Duration::from_secs(1);

/// A snapshot is reported each time that it has taken this many more stall timeouts.
const SNAPSHOT_TIMEOUTS: u32 = 40;

#[derive(Default)]
pub(super) struct Upkeep {
    pub(super) is_tending: bool,
    snapshot_warned_at: Instant,
}

impl<S: Replicated> Driver<'_, S> {
    pub(super) fn tend_files(&mut self) {
        if let Step::Writing { since } = self.member.snapshots.step {
            self.watch_snapshot(since);
        }
        if (self.member.snapshots.spare.as_ref()).is_some_and(|spare| self.now >= spare.tend_at) {
            self.tend_spare();
        }
        self.retry_record_when_due();
        // The groups of a host share their files, so any of them does this for all.
        if self.now >= self.common.tend_at
            && let Some(files) = &self.member.snapshots.files
            && !mem::replace(&mut self.member.upkeep.is_tending, true)
        {
            self.common.tend_at = self.now + TEND_EVERY;
            self.ask_disk(DiskJob::Tend(files.folder.path().to_owned()));
        }
    }

    #[cold]
    fn watch_snapshot(&mut self, since: Instant) {
        let warned_at = &mut self.member.upkeep.snapshot_warned_at;
        let quiet = self.now.since(since.max(*warned_at)) / SNAPSHOT_TIMEOUTS;
        if quiet >= self.common.stall_timeout.get() {
            *warned_at = self.now;
            tracing::warn!(
                id = self.member.id.0,
                seconds = self.now.since(since).as_secs(),
                "a snapshot is still being written, and the log grows until it is done"
            );
        }
    }
}
