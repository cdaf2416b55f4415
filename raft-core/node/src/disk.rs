//! The worker that owns the log. It makes all waiting writes durable with one sync.

use std::io;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{DiskRecord, Entry, Index, Persist, Position, Snapshot};
use quorate_raft_log::{LogStore, ReadError, WriteError};
use quorate_transport::{Receipt, Write};

use crate::env::Env;
use crate::inbox::Reports;
use crate::work::{Work, lock};
use crate::{Fault, Pace};

#[derive(Debug)]
pub(crate) enum DiskJob {
    Write(Write<Persist>),
    /// Load entries that are no longer in the core's memory.
    Load {
        from: Index,
        to: Index,
        max_bytes: usize,
    },
    /// Load the newest snapshot for a follower.
    LoadSnapshot {
        to: NodeId,
    },
    /// Save the record of a snapshot that this node has taken. Its files are durable.
    Save(Snapshot),
    /// Save the record of the disk.
    Remember {
        record: Box<DiskRecord>,
        number: u64,
    },
    /// Remove entries that a snapshot contains.
    Purge {
        through: Index,
    },
    /// Do a part of the work that the purges have left.
    FreeSpace,
}

#[derive(Debug)]
pub(crate) enum DiskReport {
    /// Everything up to `receipt` is durable.
    Written {
        receipt: Receipt,
        writes: usize,
        entries: u64,
        bytes: u64,
        /// How long the sync took.
        took: Duration,
    },
    Loaded {
        from: Index,
        entries: Vec<Entry>,
    },
    SnapshotLoaded {
        to: NodeId,
        snapshot: Option<Snapshot>,
    },
    /// The newest snapshot is damaged.
    SnapshotDecayed {
        to: NodeId,
    },
    /// The disk is too full for a snapshot.
    NoRoom,
    Saved {
        position: Position,
        bytes: u64,
    },
    Purged,
    Freed {
        has_more: bool,
    },
    Remembered {
        number: u64,
    },
    /// The last report.
    Failed(Fault),
}

pub(crate) struct Disk {
    env: Arc<dyn Env>,
    /// Only this worker uses it. The others keep it open.
    log: Arc<Mutex<Box<dyn LogStore>>>,
    batch: Batch,
    /// Loads of this turn. The sync comes first, because more callers wait for it.
    loads: Vec<DiskJob>,
    /// Limits the snapshots that are loaded for followers.
    sends: Pace,
    done: Reports<DiskReport>,
    /// No more jobs are done. The log stays open until the worker ends, because it locks the files of the other workers.
    has_failed: bool,
}

/// Writes for the next sync.
#[derive(Debug, Default)]
struct Batch {
    last: Option<Receipt>,
    writes: usize,
    entries: u64,
    bytes: u64,
    /// The number of the disk's record.
    record: Option<u64>,
}

impl Work for Disk {
    type Job = DiskJob;

    const NAME: &'static str = "disk";

    fn take(&mut self, job: DiskJob) -> ControlFlow<()> {
        self.unless_failed(|disk| disk.run(job));
        ControlFlow::Continue(())
    }

    fn finish(&mut self) {
        self.unless_failed(|disk| {
            disk.sync()?;
            let mut loads = std::mem::take(&mut disk.loads).into_iter();
            loads.try_for_each(|load| disk.load(load))
        });
    }
}

impl Disk {
    pub(crate) fn new(
        env: Arc<dyn Env>,
        log: Arc<Mutex<Box<dyn LogStore>>>,
        sends: Pace,
        done: Reports<DiskReport>,
    ) -> Self {
        Self {
            env,
            log,
            batch: Batch::default(),
            loads: Vec::new(),
            sends,
            done,
            has_failed: false,
        }
    }

    fn unless_failed(&mut self, work: impl FnOnce(&mut Self) -> Result<(), Fault>) {
        if !self.has_failed
            && let Err(fault) = work(self)
        {
            tracing::warn!(error = %fault, "the log failed, so the node stops");
            self.has_failed = true;
            self.done.report(DiskReport::Failed(fault));
        }
    }

    fn run(&mut self, job: DiskJob) -> Result<(), Fault> {
        match job {
            DiskJob::Write(write) => self.write(&write)?,
            load @ (DiskJob::Load { .. } | DiskJob::LoadSnapshot { .. }) => self.loads.push(load),
            // These jobs stay in order with the writes: a snapshot from the leader that is written later must be the newest.
            DiskJob::Save(snapshot) => {
                self.sync()?;
                self.save(&snapshot)?;
            }
            DiskJob::Purge { through } => {
                self.sync()?;
                lock(&self.log)
                    .purge(through)
                    .map_err(Fault::of_log("remove old entries"))?;
                self.done.report(DiskReport::Purged);
            }
            DiskJob::FreeSpace => {
                self.sync()?;
                let has_more = lock(&self.log).free_space();
                let has_more = has_more.map_err(Fault::of_log("remove old entries"))?;
                self.done.report(DiskReport::Freed { has_more });
            }
            DiskJob::Remember { record, number } => {
                // Each record gets its own report.
                if self.batch.record.is_some() {
                    self.sync()?;
                }
                lock(&self.log)
                    .write_record(&record)
                    .map_err(Fault::of_log("save the record of the disk"))?;
                self.batch.record = Some(number);
            }
        }
        Ok(())
    }

    fn write(&mut self, write: &Write<Persist>) -> Result<(), Fault> {
        lock(&self.log)
            .write(&write.what)
            .map_err(Fault::of_log("write entries"))?;
        let batch = &mut self.batch;
        debug_assert!(batch.last < Some(write.receipt));
        batch.last = Some(write.receipt);
        batch.writes += 1;
        batch.entries += write.what.entries.len() as u64;
        let entries = write.what.entries.iter();
        let payloads: usize = entries.map(|entry| entry.payload.len()).sum();
        let snapshot = write.what.snapshot.as_ref();
        batch.bytes += (payloads + snapshot.map_or(0, |snapshot| snapshot.data.len())) as u64;
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Fault> {
        let batch = std::mem::take(&mut self.batch);
        if batch.last.is_none() && batch.record.is_none() {
            return Ok(());
        }
        let begin = self.env.now();
        lock(&self.log).sync().map_err(Fault::of_log("sync"))?;
        if let Some(receipt) = batch.last {
            self.done.report(DiskReport::Written {
                receipt,
                writes: batch.writes,
                entries: batch.entries,
                bytes: batch.bytes,
                took: self.env.now().since(begin),
            });
        }
        if let Some(number) = batch.record {
            self.done.report(DiskReport::Remembered { number });
        }
        Ok(())
    }

    fn save(&self, snapshot: &Snapshot) -> Result<(), Fault> {
        let saved = lock(&self.log).save_snapshot(snapshot);
        let saved = saved.and_then(|()| lock(&self.log).sync());
        let report = match saved.map_err(Fault::of_log("save a snapshot")) {
            Ok(()) => DiskReport::Saved {
                position: snapshot.position,
                bytes: snapshot.data.len() as u64,
            },
            // The log may have room for a long time, so do not stop. The disks of the other members are probably as full.
            Err(full) if is_full(&full) => {
                tracing::error!(
                    error = %full,
                    "the disk is too full for a snapshot. Free some space: the log grows until a snapshot is saved"
                );
                DiskReport::NoRoom
            }
            Err(fault) => return Err(fault),
        };
        self.done.report(report);
        Ok(())
    }

    fn load(&mut self, job: DiskJob) -> Result<(), Fault> {
        let report = match job {
            DiskJob::Load {
                from,
                to,
                max_bytes,
            } => {
                let entries = lock(&self.log).entries(from, to, max_bytes);
                let mut entries = entries.map_err(Fault::of_log("read entries"))?;
                if entries.first().map(|entry| entry.position.index) != Some(from) {
                    // They have been purged.
                    entries.clear();
                }
                DiskReport::Loaded { from, entries }
            }
            // The core asks again.
            DiskJob::LoadSnapshot { to } if self.sends.is_ahead() => {
                DiskReport::SnapshotLoaded { to, snapshot: None }
            }
            DiskJob::LoadSnapshot { to } => {
                let snapshot = lock(&self.log).snapshot();
                match snapshot.map_err(Fault::of_log("read a snapshot")) {
                    Ok(snapshot) => {
                        if let Some(loaded) = &snapshot {
                            self.sends.count(loaded.data.len() as u64);
                        }
                        DiskReport::SnapshotLoaded { to, snapshot }
                    }
                    // The state in memory still has its content, so replace the file now.
                    Err(fault) if is_corrupt(&fault) => {
                        tracing::error!(error = %fault, "a snapshot is damaged, and will be replaced. Check the disk");
                        DiskReport::SnapshotDecayed { to }
                    }
                    Err(fault) => return Err(fault),
                }
            }
            _ => return Ok(()),
        };
        self.done.report(report);
        Ok(())
    }
}

fn is_full(fault: &Fault) -> bool {
    let Fault::Write { source, .. } = fault else {
        return false;
    };
    matches!(&**source, WriteError::Io { source, .. } if matches!(
        source.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    ))
}

fn is_corrupt(fault: &Fault) -> bool {
    matches!(fault, Fault::Read { source, .. } if matches!(**source, ReadError::Corrupt { .. }))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use quorate_raft_core::{Membership, Payload, Term};
    use quorate_raft_log::{Log, LogOptions};

    use super::*;
    use crate::env::System;
    use crate::work::{Pool, Worker};

    fn at(index: u64) -> Position {
        Position {
            term: Term(1),
            index: Index(index),
        }
    }

    fn write(index: u64) -> DiskJob {
        let entry = Entry {
            position: at(index),
            payload: Payload::Empty,
        };
        DiskJob::Write(Write {
            receipt: Receipt(index),
            what: Persist {
                entries: vec![entry].into(),
                ..Persist::default()
            },
        })
    }

    #[test]
    fn a_failed_log_stays_locked_until_its_worker_ends() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Log::open(directory.path(), LogOptions::default());
        let ((done, reports), (end, ended)) = (channel(), channel());
        let env = System::without_runtime();
        let pool = Pool::start(&*env, "disk", 1, 1).unwrap();
        let disk = Disk::new(
            env,
            Arc::new(Mutex::new(Box::new(open().unwrap().0))),
            Pace::new(0),
            Arc::new(done),
        );
        let jobs = Worker::start(disk, &pool, Arc::new(end));
        // The log refuses a gap.
        jobs.send(write(2));
        assert!(matches!(reports.recv(), Ok(DiskReport::Failed(_))));
        assert!(jobs.send(write(1)));
        assert!(open().is_err());
        drop(jobs);
        ended.recv().unwrap();
        assert_eq!(open().unwrap().0.last(), Position::ZERO);
    }

    #[test]
    fn the_newest_snapshot_is_saved_after_earlier_writes() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Log::open(directory.path(), LogOptions::default()).unwrap();
        let ((done, reports), (end, ended)) = (channel(), channel());
        let env = System::without_runtime();
        let pool = Pool::start(&*env, "disk", 1, 1).unwrap();
        let disk = Disk::new(
            env,
            Arc::new(Mutex::new(Box::new(open().0))),
            Pace::new(1),
            Arc::new(done),
        );
        let jobs = Worker::start(disk, &pool, Arc::new(end));
        let next = || reports.recv().ok();
        let to = NodeId(2);
        jobs.send(DiskJob::LoadSnapshot { to });
        let none = next();
        let is_none = matches!(
            none,
            Some(DiskReport::SnapshotLoaded { snapshot: None, .. })
        );
        assert!(is_none, "{none:?}");
        let snapshot = Snapshot {
            position: at(1),
            membership: Membership::of_voters([NodeId(1)]).unwrap(),
            data: "state".into(),
        };
        jobs.send(write(1));
        jobs.send(DiskJob::Save(snapshot.clone()));
        assert!(matches!(next(), Some(DiskReport::Written { .. })));
        assert!(matches!(next(), Some(DiskReport::Saved { .. })));
        jobs.send(DiskJob::LoadSnapshot { to });
        let Some(DiskReport::SnapshotLoaded { snapshot: read, .. }) = next() else {
            panic!("no snapshot");
        };
        assert_eq!(read.as_ref(), Some(&snapshot));
        // At a byte per second, the next follower has to wait.
        jobs.send(DiskJob::LoadSnapshot { to });
        assert!(matches!(
            next(),
            Some(DiskReport::SnapshotLoaded { snapshot: None, .. })
        ));
        drop(jobs);
        // After the last report, the directory is unlocked.
        assert!(ended.recv().unwrap().panic.is_none());
        assert_eq!(open().1.snapshot, Some(snapshot));
    }
}
