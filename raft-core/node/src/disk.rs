//! The worker that owns the logs of a task: one for a node, or those of all groups of a host. It
//! makes all waiting writes durable with one sync, and hands their reports back together.

use std::mem;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{DiskRecord, Entry, Index, Persist, Position, Save, Snapshot};
use quorate_raft_log::files::FileSystem;
use quorate_raft_log::{LogStore, ReadError};
use quorate_transport::{Receipt, Write};
use tokio::sync::oneshot;

use crate::env::Env;
use crate::work::{Reported, Work, lock};
use crate::{Fault, Pace};

/// The number of a member among those of its task. It is used again after [`DiskReport::Closed`].
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Slot(pub(crate) u32);

impl Slot {
    pub(crate) const fn index(self) -> usize {
        self.0 as usize
    }
}

/// Only the disk's worker uses the log. The other workers keep it open, because it locks their
/// files, too.
pub(crate) type OpenLog = Arc<Mutex<Box<dyn LogStore>>>;

/// What is free on a volume. `None` is unknown, or unlimited.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Room {
    pub(crate) bytes: Option<u64>,
    pub(crate) inodes: Option<u64>,
}

impl Room {
    /// `folder` need not exist yet.
    fn measure(files: &dyn FileSystem, folder: &Path) -> Self {
        let room = folder.ancestors().find_map(|path| {
            Some(Self {
                bytes: Some(files.free_bytes(path).ok()?),
                inodes: files.free_inodes(path).unwrap_or_default(),
            })
        });
        room.unwrap_or_default()
    }
}

pub(crate) enum DiskJob {
    /// The first job of a member.
    Open(OpenLog),
    Write(Write<Save>),
    Load(Load),
    /// Save the record of a snapshot that this node has taken. Its files are durable.
    Save(Snapshot),
    /// Remove entries that a snapshot contains.
    Purge {
        through: Index,
    },
    /// Call [`LogStore::free_space`] once.
    FreeSpace,
    /// Also measures the free space of the volume with this folder.
    Tend(PathBuf),
    /// Only measures. It belongs to no member, so its slot means nothing.
    Measure(PathBuf, oneshot::Sender<Room>),
    /// Reads entries for many groups of a host. It belongs to no member either.
    Sweep(Box<dyn FnOnce() + Send>),
    /// The last job of a member.
    Close,
}

pub(crate) enum Load {
    /// Entries that are no longer in the core's memory.
    Entries {
        from: Index,
        to: Index,
        max_bytes: usize,
    },
    /// The newest snapshot, for a follower.
    Snapshot { to: NodeId },
}

#[derive(Debug)]
pub(crate) enum DiskReport {
    /// Everything up to `receipt` is durable.
    Written {
        receipt: Receipt,
        writes: usize,
        entries: u64,
        bytes: u64,
        /// How long the sync took. `None` if the writes have not changed the log.
        took: Option<Duration>,
        has_record: bool,
    },
    Loaded {
        from: Index,
        entries: Vec<Entry>,
    },
    SnapshotLoaded {
        to: NodeId,
        snapshot: Option<Box<Snapshot>>,
    },
    /// The newest snapshot is damaged.
    SnapshotDamaged {
        to: NodeId,
    },
    /// The disk is too full for a snapshot.
    NoRoom {
        free_bytes: u64,
    },
    Saved {
        position: Position,
        bytes: u64,
    },
    Purged,
    Tended(Room),
    Freed {
        has_more: bool,
    },
    /// The disk is too full for the record in this write, which the member does not need at once.
    /// It precedes the [`Written`](Self::Written) for that write.
    NoRoomForRecord(Receipt),
    /// No further job of this member is done, except [`DiskJob::Close`].
    Failed(Box<Fault>),
    Closed,
}

/// Receives the reports, and leaves the vector empty for reuse.
type Receiver = dyn for<'a> Reported<&'a mut Vec<(Slot, DiskReport)>>;

pub(crate) struct Disk {
    env: Arc<dyn Env>,
    /// Whether the logs share their files. Then the records of snapshots share a sync, too.
    pub(crate) is_shared: bool,
    /// By slot.
    logs: Vec<Option<Log>>,
    /// The logs that may have writes without a sync.
    written: Vec<Slot>,
    /// Reads for followers that are behind. They run after the sync, so that they delay no commit.
    loads: Vec<(Slot, Load)>,
    /// Limits the snapshots that are loaded for followers.
    sends: Pace,
    /// The folder of the last [`DiskJob::Tend`].
    volume: Option<PathBuf>,
    reports: Vec<(Slot, DiskReport)>,
    done: Arc<Receiver>,
}

struct Log {
    store: OpenLog,
    batch: Batch,
    has_failed: bool,
}

/// Writes for the next sync.
#[derive(Debug, Default)]
struct Batch {
    last: Option<Receipt>,
    writes: usize,
    entries: u64,
    bytes: u64,
    changes_log: bool,
    has_record: bool,
    /// The position and the size of a snapshot that was saved in this batch.
    saved: Option<(Position, u64)>,
}

/// One log, while the worker does a job for it.
struct InUse<'a> {
    slot: Slot,
    store: &'a mut (dyn LogStore + 'static),
    batch: &'a mut Batch,
    env: &'a dyn Env,
    sends: &'a Pace,
    volume: Option<&'a Path>,
    reports: &'a mut Vec<(Slot, DiskReport)>,
}

impl Work for Disk {
    type Job = Vec<(Slot, DiskJob)>;

    const NAME: &'static str = "disk";

    fn take(&mut self, jobs: Self::Job) -> ControlFlow<()> {
        jobs.into_iter().for_each(|(slot, job)| self.run(slot, job));
        ControlFlow::Continue(())
    }

    fn finish(&mut self) {
        // Group commit: `take` has only buffered the writes that queued up during the last sync
        // (thesis §10.2.2). The groups of a host share their files, so the first sync does the work
        // for all of them.
        while let Some(slot) = self.written.pop() {
            self.with(slot, |log| log.sync());
        }
        // Report before the loads: the core holds back acknowledgements until it gets this.
        self.report();
        for (slot, load) in mem::take(&mut self.loads) {
            self.with(slot, |log| log.load(&load));
            self.report();
        }
    }
}

impl Disk {
    pub(crate) fn new(env: Arc<dyn Env>, sends: Pace, done: Arc<Receiver>) -> Self {
        Self {
            env,
            is_shared: false,
            logs: Vec::new(),
            written: Vec::new(),
            loads: Vec::new(),
            sends,
            volume: None,
            reports: Vec::new(),
            done,
        }
    }

    fn run(&mut self, slot: Slot, job: DiskJob) {
        match job {
            DiskJob::Open(store) => self.open(slot, store),
            DiskJob::Write(write) => {
                // A store may save the record apart from the log, and it must not overtake the log.
                if matches!(write.what, Save::Record(_)) && !self.is_shared {
                    self.with(slot, |log| log.sync());
                }
                self.written.push(slot);
                self.with(slot, |log| log.write(&write));
            }
            DiskJob::Load(load) => self.loads.push((slot, load)),
            DiskJob::Save(snapshot) if self.is_shared => {
                self.written.push(slot);
                self.with(slot, |log| {
                    log.batch.saved = Some((snapshot.position, snapshot.data.len() as u64));
                    let saved = log.store.save_snapshot(&snapshot);
                    saved.map_err(Fault::of_log("save a snapshot"))
                });
            }
            DiskJob::Save(snapshot) => self.after_sync(slot, |log| log.save(&snapshot)),
            DiskJob::Purge { through } => self.after_sync(slot, |log| {
                let purged = log.store.purge(through);
                purged.map_err(Fault::of_log("remove old entries"))?;
                Ok(DiskReport::Purged)
            }),
            DiskJob::FreeSpace => self.after_sync(slot, |log| {
                let has_more = log.store.free_space();
                let has_more = has_more.map_err(Fault::of_log("remove old entries"))?;
                Ok(DiskReport::Freed { has_more })
            }),
            DiskJob::Tend(folder) => {
                self.volume = Some(folder.clone());
                self.after_sync(slot, |log| {
                    log.store.tend().map_err(Fault::of_log("check its files"))?;
                    Ok(DiskReport::Tended(Room::measure(
                        &**log.env.files(),
                        &folder,
                    )))
                });
            }
            DiskJob::Measure(folder, reply) => {
                let _ = reply.send(Room::measure(&**self.env.files(), &folder));
            }
            DiskJob::Sweep(step) => step(),
            DiskJob::Close => self.close(slot),
        }
    }

    fn open(&mut self, slot: Slot, store: OpenLog) {
        if self.logs.len() <= slot.index() {
            self.logs.resize_with(slot.index() + 1, || None);
        }
        self.logs[slot.index()] = Some(Log {
            store,
            batch: Batch::default(),
            has_failed: false,
        });
    }

    fn close(&mut self, slot: Slot) {
        self.with(slot, |log| log.sync());
        let log = self.logs[slot.index()].take();
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| drop(log))) {
            self.fail(slot, Fault::panicked(Self::NAME, panic.as_ref()));
        }
        self.reports.push((slot, DiskReport::Closed));
    }

    /// Runs a slow job. Syncs and reports the earlier writes first, so that they do not wait for
    /// it.
    ///
    /// Unlike a load, the job cannot be postponed to the end of the batch: a later write may
    /// install a snapshot from the leader, which must stay the newest.
    fn after_sync(
        &mut self,
        slot: Slot,
        job: impl FnOnce(&mut InUse<'_>) -> Result<DiskReport, Fault>,
    ) {
        self.with(slot, |log| log.sync());
        self.report();
        self.with(slot, |log| job(log).map(|report| log.report(report)));
        self.report();
    }

    /// Does nothing if the log has failed or is closed. A panic is a failure of this log alone.
    fn with(&mut self, slot: Slot, job: impl FnOnce(&mut InUse<'_>) -> Result<(), Fault>) {
        let log = self.logs[slot.index()].as_mut();
        let Some(log) = log.filter(|log| !log.has_failed) else {
            return;
        };
        let done = catch_unwind(AssertUnwindSafe(|| {
            job(&mut InUse {
                slot,
                store: &mut **lock(&log.store),
                batch: &mut log.batch,
                env: &*self.env,
                sends: &self.sends,
                volume: self.volume.as_deref(),
                reports: &mut self.reports,
            })
        }));
        let done = done.unwrap_or_else(|panic| Err(Fault::panicked(Self::NAME, panic.as_ref())));
        if let Err(fault) = done {
            // The content of the disk is unknown now. A later `Written` would claim that the failed
            // writes are durable, too, so skip all further jobs.
            log.has_failed = true;
            self.fail(slot, fault);
        }
    }

    fn fail(&mut self, slot: Slot, fault: Fault) {
        tracing::warn!(error = %fault, "the log failed, so the node stops");
        let report = DiskReport::Failed(Box::new(fault));
        self.reports.push((slot, report));
    }

    fn report(&mut self) {
        if !self.reports.is_empty() {
            self.done.report(&mut self.reports);
        }
    }
}

impl InUse<'_> {
    /// 0 before the first [`DiskJob::Tend`].
    fn free_bytes(&self) -> u64 {
        let measure = |folder| crate::options::free_bytes(&**self.env.files(), folder);
        self.volume.map_or(0, measure)
    }

    fn report(&mut self, report: DiskReport) {
        self.reports.push((self.slot, report));
    }

    fn write(&mut self, write: &Write<Save>) -> Result<(), Fault> {
        match &write.what {
            Save::Log(persist) => self.write_log(persist)?,
            Save::Record(record) => self.write_record(record, write.receipt)?,
            Save::Snapshot(_) => unreachable!("the driver saves its snapshots as `DiskJob::Save`"),
        }
        debug_assert!(self.batch.last < Some(write.receipt));
        self.batch.last = Some(write.receipt);
        self.batch.writes += 1;
        Ok(())
    }

    fn write_log(&mut self, persist: &Persist) -> Result<(), Fault> {
        let written = self.store.write(persist);
        written.map_err(Fault::of_log("write entries"))?;
        let batch = &mut *self.batch;
        batch.changes_log = true;
        batch.entries += persist.entries.len() as u64;
        let entries = persist.entries.iter();
        let payloads: usize = entries.map(|entry| entry.payload.len()).sum();
        let snapshot = persist.snapshot.as_ref();
        batch.bytes += (payloads + snapshot.map_or(0, |snapshot| snapshot.data.len())) as u64;
        Ok(())
    }

    fn write_record(&mut self, record: &DiskRecord, receipt: Receipt) -> Result<(), Fault> {
        let written = self.store.try_write_record(record);
        if written.map_err(Fault::of_log("save the record of the disk"))? {
            self.batch.has_record = true;
        } else {
            self.report(DiskReport::NoRoomForRecord(receipt));
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Fault> {
        let batch = mem::take(self.batch);
        if batch.last.is_none() && batch.saved.is_none() {
            return Ok(());
        }
        let begin = self.env.now();
        self.store.sync().map_err(Fault::of_log("sync"))?;
        // Invariant: `Written` is only sent after a successful sync, because the core then sends
        // the votes and acknowledgements that wait for it (Raft figure 2). Receipts ascend, so the
        // last one stands for the whole batch.
        if let Some(receipt) = batch.last {
            self.report(DiskReport::Written {
                receipt,
                writes: batch.writes,
                entries: batch.entries,
                bytes: batch.bytes,
                took: batch.changes_log.then(|| self.env.now().since(begin)),
                has_record: batch.has_record,
            });
        }
        if let Some((position, bytes)) = batch.saved {
            self.report(DiskReport::Saved { position, bytes });
        }
        Ok(())
    }

    fn save(&mut self, snapshot: &Snapshot) -> Result<DiskReport, Fault> {
        let saved = self.store.save_snapshot(snapshot);
        let saved = saved.and_then(|()| self.store.sync());
        match saved {
            Ok(()) => Ok(DiskReport::Saved {
                position: snapshot.position,
                bytes: snapshot.data.len() as u64,
            }),
            // A full disk only skips the snapshot: new entries may still fit. Stopping could stop
            // the whole cluster, because the other disks are probably as full.
            Err(full) if full.is_full() => {
                tracing::error!(
                    error = %full,
                    "the disk is too full for a snapshot. Free some space: the log grows until a \
                     snapshot is saved"
                );
                let free_bytes = self.free_bytes();
                Ok(DiskReport::NoRoom { free_bytes })
            }
            Err(error) => Err(Fault::of_log("save a snapshot")(error)),
        }
    }

    fn load(&mut self, load: &Load) -> Result<(), Fault> {
        let report = match *load {
            Load::Entries {
                from,
                to,
                max_bytes,
            } => {
                let entries = self.store.entries(from, to, max_bytes);
                let mut entries = entries.map_err(Fault::of_log("read entries"))?;
                if entries.first().map(|entry| entry.position.index) != Some(from) {
                    // They have been purged.
                    entries.clear();
                }
                DiskReport::Loaded { from, entries }
            }
            // Over the rate limit. The core asks for the snapshot again later.
            Load::Snapshot { to } if self.sends.is_ahead() => {
                DiskReport::SnapshotLoaded { to, snapshot: None }
            }
            Load::Snapshot { to } => self.load_snapshot(to)?,
        };
        self.report(report);
        Ok(())
    }

    fn load_snapshot(&mut self, to: NodeId) -> Result<DiskReport, Fault> {
        let snapshot = self.store.snapshot();
        match snapshot.map_err(Fault::of_log("read a snapshot")) {
            Ok(snapshot) => {
                if let Some(loaded) = &snapshot {
                    self.sends.count(loaded.data.len() as u64);
                }
                let snapshot = snapshot.map(Box::new);
                Ok(DiskReport::SnapshotLoaded { to, snapshot })
            }
            // The state machine is still intact, so the driver can take a new snapshot.
            Err(fault) if is_corrupt(&fault) => {
                tracing::error!(
                    error = %fault,
                    "a snapshot is damaged, and will be replaced. Check the disk"
                );
                Ok(DiskReport::SnapshotDamaged { to })
            }
            Err(fault) => Err(fault),
        }
    }
}

fn is_corrupt(fault: &Fault) -> bool {
    matches!(fault, Fault::Read { source, .. } if matches!(**source, ReadError::Corrupt { .. }))
}

#[cfg(test)]
mod tests;
