//! The workers with the log and the state, and their jobs without a report. Only sending a job and taking its report change the counts.

use crate::Replicated;
use crate::apply::{ApplyJob, ApplyReport};
use crate::disk::{DiskJob, DiskReport};
use crate::work::Worker;

/// A number of jobs without a report.
#[derive(Default)]
struct Open(usize);

impl Open {
    fn close(&mut self, jobs: usize) {
        let left = self.0.checked_sub(jobs);
        self.0 = left.expect("a worker reports each job at most once");
    }
}

pub(super) struct DiskJobs {
    worker: Worker<DiskJob>,
    writes: Open,
    frees: Open,
    others: Open,
}

impl DiskJobs {
    pub(super) fn new(worker: Worker<DiskJob>) -> Self {
        Self {
            worker,
            writes: Open::default(),
            frees: Open::default(),
            others: Open::default(),
        }
    }

    pub(super) fn ask(&mut self, job: DiskJob) {
        let open = match job {
            DiskJob::Write(_) => &mut self.writes,
            DiskJob::FreeSpace => &mut self.frees,
            DiskJob::Load { .. }
            | DiskJob::LoadSnapshot { .. }
            | DiskJob::Save(_)
            | DiskJob::Remember { .. }
            | DiskJob::Purge { .. } => &mut self.others,
        };
        open.0 += 1;
        self.worker.send(job);
    }

    pub(super) fn note(&mut self, report: &DiskReport) {
        match report {
            DiskReport::Written { writes, .. } => self.writes.close(*writes),
            DiskReport::Freed { .. } => self.frees.close(1),
            DiskReport::Loaded { .. }
            | DiskReport::SnapshotLoaded { .. }
            | DiskReport::SnapshotDecayed { .. }
            | DiskReport::NoRoom
            | DiskReport::Saved { .. }
            | DiskReport::Purged
            | DiskReport::Remembered { .. } => self.others.close(1),
            DiskReport::Failed(_) => {}
        }
    }

    pub(super) const fn writes(&self) -> usize {
        self.writes.0
    }

    pub(super) const fn is_freeing(&self) -> bool {
        self.frees.0 > 0
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.writes.0 + self.frees.0 + self.others.0 == 0
    }

    pub(super) fn end(&self) -> &'static str {
        self.worker.end()
    }
}

pub(super) struct ApplyJobs<S: Replicated> {
    worker: Worker<ApplyJob<S>>,
    /// Jobs that change the state.
    batches: Open,
}

impl<S: Replicated> ApplyJobs<S> {
    pub(super) fn new(worker: Worker<ApplyJob<S>>) -> Self {
        let batches = Open::default();
        Self { worker, batches }
    }

    /// If the worker has ended, the job is dropped, and its callers learn that the node has stopped.
    pub(super) fn ask(&mut self, job: ApplyJob<S>) {
        self.batches.0 += usize::from(matches!(job, ApplyJob::Apply(..) | ApplyJob::Restore(_)));
        self.worker.send(job);
    }

    pub(super) fn note(&mut self, report: &ApplyReport<S::View>) {
        if matches!(
            report,
            ApplyReport::Applied { .. } | ApplyReport::Restored { .. }
        ) {
            self.batches.close(1);
        }
    }

    pub(super) const fn batches(&self) -> usize {
        self.batches.0
    }

    /// For reads that pass the driver by.
    pub(super) fn shortcut(&self) -> crate::work::Jobs<ApplyJob<S>> {
        self.worker.jobs()
    }

    pub(super) fn end(&self) -> &'static str {
        self.worker.end()
    }
}
