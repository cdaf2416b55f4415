//! The jobs of the disk and of the state machine that are not done yet. Only sending a job and
//! learning of its end change the counts.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_core::{Index, Raft, Receipt};

use super::Driver;
use crate::Replicated;
use crate::apply::ApplyJob;
use crate::disk::{DiskJob, DiskReport, Slot};
use crate::work::Worker;

const RETRY_RECORD_AFTER: Duration = Duration::from_secs(1);
const WARN_OF_RECORD_EVERY: Duration = Duration::from_secs(60);

/// A number of jobs that are not done.
#[derive(Default)]
struct Open(u32);

impl Open {
    fn close(&mut self, jobs: usize) {
        let left = self.0.checked_sub(jobs as u32);
        self.0 = left.expect("a worker reports each job at most once");
    }
}

#[derive(Default)]
pub(super) struct DiskJobs {
    pub(super) slot: Slot,
    writes: Open,
    frees: Open,
    others: Open,
    /// The saved record says that the log has lost entries, or is an older copy.
    is_healing: bool,
    /// When to retry a record that had no room.
    retry_at: Option<Instant>,
}

fn is_healing(raft: &Raft) -> bool {
    raft.disk_record().is_some_and(|it| it.lost().is_some()) || raft.is_older_copy()
}

impl DiskJobs {
    pub(super) fn new(raft: &Raft) -> Self {
        Self {
            is_healing: is_healing(raft),
            ..Self::default()
        }
    }

    pub(super) fn note(&mut self, report: &DiskReport) {
        match report {
            DiskReport::Written { writes, .. } => self.writes.close(*writes),
            DiskReport::Freed { .. } => self.frees.close(1),
            DiskReport::Loaded { .. }
            | DiskReport::SnapshotLoaded { .. }
            | DiskReport::SnapshotDamaged { .. }
            | DiskReport::NoRoom { .. }
            | DiskReport::Saved { .. }
            | DiskReport::Purged
            | DiskReport::Tended { .. } => self.others.close(1),
            DiskReport::NoRoomForRecord(_) | DiskReport::Failed(_) | DiskReport::Closed => {}
        }
    }

    pub(super) const fn writes(&self) -> usize {
        self.writes.0 as usize
    }

    pub(super) const fn is_freeing(&self) -> bool {
        self.frees.0 > 0
    }

    pub(super) const fn has_postponed_record(&self) -> bool {
        self.retry_at.is_some()
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.writes.0 + self.frees.0 + self.others.0 == 0
    }
}

impl<S: Replicated> Driver<'_, S> {
    pub(super) fn ask_disk(&mut self, job: DiskJob) {
        let disk = &mut self.member.disk;
        match job {
            DiskJob::Write(_) => disk.writes.0 += 1,
            DiskJob::FreeSpace => disk.frees.0 += 1,
            DiskJob::Load(_) | DiskJob::Save(_) | DiskJob::Tend(_) | DiskJob::Purge { .. } => {
                disk.others.0 += 1;
            }
            DiskJob::Open(_) | DiskJob::Measure(..) | DiskJob::Sweep(_) | DiskJob::Close => {}
        }
        self.common.is_untended = !matches!(job, DiskJob::Tend(_));
        self.common.disk_jobs.push((disk.slot, job));
    }

    /// Notes that the core has asked to save the record of the disk.
    pub(super) fn note_record(&mut self) {
        self.member.disk.is_healing |= self.raft.is_older_copy();
    }

    /// Retries a record that had no room. Until then, the core tells no peer of a start that a
    /// crash could take back.
    #[cold]
    pub(super) fn postpone_record(&mut self, receipt: Receipt) {
        if self.now >= self.common.warn_of_record_at {
            self.common.warn_of_record_at = self.now + WARN_OF_RECORD_EVERY;
            tracing::error!(
                id = self.member.id.0,
                "the disk is too full to record that a member has restarted. Free some space: the \
                 node retries, and stops when its log cannot grow"
            );
        }
        self.raft.handle_unsaved_record(receipt, self.now);
        self.member.disk.retry_at = Some(self.now + RETRY_RECORD_AFTER);
    }

    pub(super) fn retry_record_when_due(&mut self) {
        let now = self.now;
        if self.member.disk.retry_at.take_if(|at| *at <= now).is_some() {
            self.raft.retry_record(now);
        }
    }

    #[cold]
    pub(super) fn note_saved_record(&mut self) {
        if self.member.disk.is_healing && !is_healing(self.raft) {
            self.member.disk.is_healing = false;
            let id = self.member.id.0;
            tracing::info!(id, "the node is repaired: it takes part in elections again");
        }
    }
}

pub(super) struct ApplyJobs<S: Replicated> {
    worker: Worker<ApplyJob<S>>,
    /// Jobs that change the state.
    batches: Open,
    /// The last entry that the state contains, as far as the driver knows.
    pub(super) applied: Index,
    /// See [`Running::is_on_disk`](crate::replicated::Running::is_on_disk).
    pub(super) is_on_disk: bool,
}

impl<S: Replicated> ApplyJobs<S> {
    pub(super) fn new(worker: Worker<ApplyJob<S>>, applied: Index, is_on_disk: bool) -> Self {
        Self {
            worker,
            batches: Open::default(),
            applied,
            is_on_disk,
        }
    }

    /// If the worker has ended, the job is dropped, and its callers learn that the node has
    /// stopped.
    pub(super) fn ask(&mut self, job: ApplyJob<S>) {
        self.batches.0 += u32::from(matches!(job, ApplyJob::Apply(..) | ApplyJob::Restore(_)));
        self.worker.send(job);
    }

    /// The driver learns of batches and of restored snapshots in different ways, so not always in
    /// their order.
    pub(super) fn note_done(&mut self, batches: usize, applied: Index) {
        self.batches.close(batches);
        self.applied = self.applied.max(applied);
    }

    pub(super) const fn batches(&self) -> usize {
        self.batches.0 as usize
    }

    pub(super) fn end(&self) -> &'static str {
        self.worker.end()
    }
}
