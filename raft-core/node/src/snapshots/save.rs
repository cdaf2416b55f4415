//! The worker that writes this node's own snapshots.

use std::any::Any;
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_core::{Membership, Position, Snapshot};
use quorate_raft_log::files::{FileSystem, Mode, OpenFile};

use super::source::PIECE_BYTES;
use super::stored::{SnapshotData, StateFile};
use super::tree::BadCopy;
use super::{FilesOf, Folder, Pace};
use crate::env::Draft;
use crate::work::{Reports, Work};
use crate::{Fault, Frozen, Rest};

pub(super) const STATE: &str = "state";

#[derive(Debug)]
pub(crate) struct SaveJob {
    pub(crate) position: Position,
    pub(crate) membership: Membership,
    pub(crate) what: SnapshotJob,
}

/// The work that remains after a state machine has frozen its state.
#[derive(Debug)]
pub enum SnapshotJob {
    /// A state in memory.
    State(Frozen),
    /// A copy for followers. The node has begun a folder for it.
    Copy(Rest),
    /// The state itself is durable already.
    MetadataOnly(SnapshotData),
}

impl SnapshotJob {
    /// A copy of a state in memory.
    pub(crate) fn copy_of(state: Frozen, folder: &Folder, position: Position) -> Self {
        let folder = folder.clone();
        Self::Copy(Rest::new(move |pace| {
            let file = StateWriter::create(folder.files(), folder.begin_copy(position)?)?;
            let mut out = Output {
                folder: &folder,
                pace,
                position,
                buffer: Vec::new(),
                file: Some(file),
                has_failed: false,
            };
            out.write_state(state)?;
            Ok(out.write_buffer()?)
        }))
    }
}

#[derive(Debug)]
pub(crate) enum SaveReport {
    /// The state is durable. The log needs this record of it. The number is the state's size.
    Written(Snapshot, u64),
    /// A copy for followers is complete. `None` if the disk is full or the node stops.
    Copied(Option<Snapshot>),
    /// Nothing was written, because the disk is full or the node stops.
    GivenUp,
    /// Nothing was written, because of the state itself.
    BadState,
    /// The result of [`check_state`](super::check_state).
    Checked(io::Result<()>),
    /// The disk is full. This precedes the report of the job.
    NoRoom {
        free_bytes: u64,
    },
    /// Like `NoRoom`, for a copy, which needs about this much free space.
    NoRoomForCopy {
        needed_bytes: u64,
    },
    Failed(Fault),
}

/// The state has failed to write itself, although the disk took all its bytes.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct BadState(io::Error);

/// Each job ends with one report.
pub(crate) struct Save {
    pub(crate) folder: Folder,
    pub(crate) pace: Arc<Pace>,
    pub(crate) done: Reports<SaveReport>,
}

impl Work for Save {
    type Job = SaveJob;

    const NAME: &'static str = "snapshot";
    const IS_QUICK_TO_DROP: bool = true;

    fn take(&mut self, job: SaveJob) -> ControlFlow<()> {
        let Self { folder, pace, done } = self;
        let position = job.position;
        let is_copy = matches!(job.what, SnapshotJob::Copy(_));
        let of_copy = is_copy.then(|| pace.for_copy(folder));
        let pace = of_copy.as_ref().unwrap_or(pace);
        let written = catch_unwind(AssertUnwindSafe(|| save(folder, pace, job)));
        if !matches!(written, Ok(Ok(_))) {
            let files_of = if is_copy {
                FilesOf::Copy
            } else {
                FilesOf::Snapshot
            };
            folder.abandon(files_of, position);
        }
        let report = match written {
            Ok(Ok(snapshot)) if is_copy => SaveReport::Copied(Some(snapshot)),
            Ok(Ok(snapshot)) => {
                let bytes = folder.state_bytes(&snapshot).unwrap_or(0);
                SaveReport::Written(snapshot, bytes)
            }
            Ok(Err(error)) => {
                let free_bytes = folder.free_bytes_if_full(&error);
                if is_copy && (free_bytes.is_some() || pace.has_reached_reserve()) {
                    done.report(refuse_copy(folder, &error));
                } else {
                    if !pace.is_stopped() {
                        warn(folder, &error);
                    }
                    if let Some(free_bytes) = free_bytes {
                        done.report(SaveReport::NoRoom { free_bytes });
                    }
                }
                if is_copy {
                    SaveReport::Copied(None)
                } else if is_bad_state(&error) {
                    SaveReport::BadState
                } else {
                    SaveReport::GivenUp
                }
            }
            Err(panic) => SaveReport::Failed(panicked(panic.as_ref())),
        };
        done.report(report);
        ControlFlow::Continue(())
    }
}

/// Call it after the unfinished copy was removed.
fn refuse_copy(folder: &Folder, error: &io::Error) -> SaveReport {
    let free_bytes = crate::options::free_bytes(folder.files(), folder.path());
    let state_bytes = folder.durable_bytes().unwrap_or(0);
    let for_state = state_bytes.saturating_add(folder.reserve_beside(state_bytes));
    // The free space has not sufficed, whatever the size of the state suggests.
    let needed_bytes = for_state.max(free_bytes.saturating_add(folder.reserve_beside(0).max(1)));
    tracing::error!(
        folder = %folder.path().display(),
        %error,
        free_bytes,
        needed_bytes,
        "the disk has no room for a copy of the state, which another member needs. Enlarge it"
    );
    SaveReport::NoRoomForCopy { needed_bytes }
}

fn panicked(panic: &(dyn Any + Send)) -> Fault {
    let fault = Fault::panicked("snapshot", panic);
    tracing::warn!(error = %fault, "a frozen state could not be written, so the node stops");
    fault
}

fn is_bad_state(error: &io::Error) -> bool {
    // The error of a copy is wrapped once more.
    let mut causes = std::iter::successors(Some(error), |it| it.get_ref()?.downcast_ref());
    causes.any(|it| it.get_ref().is_some_and(|inner| inner.is::<BadState>()))
}

/// A failed write only skips the snapshot: new entries may still fit on a full disk. Stopping could
/// stop the whole cluster, because the other disks are probably as full.
fn warn(folder: &Folder, error: &io::Error) {
    let advice = if is_bad_state(error) {
        "correct how the program encodes its state, or remove the value that fails"
    } else if error.get_ref().is_some_and(|inner| inner.is::<BadCopy>()) {
        "correct what the state's method `copy` writes"
    } else {
        "check the disk, and whether it is full"
    };
    tracing::error!(
        folder = %folder.path().display(),
        %error,
        "cannot write a snapshot. The log grows until one is saved: {advice}"
    );
}

/// Writes a state, and returns its record for the log.
pub(super) fn save(folder: &Folder, pace: &Pace, job: SaveJob) -> io::Result<Snapshot> {
    let position = job.position;
    let stored = match job.what {
        SnapshotJob::State(state) => {
            let mut out = Output {
                folder,
                pace,
                position,
                buffer: Vec::new(),
                file: None,
                has_failed: false,
            };
            out.write_state(state)?;
            out.finish()?
        }
        SnapshotJob::Copy(rest) => {
            let copied = rest.finish(pace);
            copied.map_err(|error| io::Error::other(error.into_inner()))?;
            SnapshotData::Files(folder.finish_copy(position)?)
        }
        SnapshotJob::MetadataOnly(stored) => stored,
    };
    Ok(Snapshot {
        position,
        membership: job.membership,
        data: stored.encode(),
    })
}

/// Collects the state in memory, and moves it to a file if it is large.
struct Output<'a> {
    folder: &'a Folder,
    pace: &'a Pace,
    position: Position,
    buffer: Vec<u8>,
    file: Option<StateWriter>,
    /// Tells an error of the disk from an error of the state.
    has_failed: bool,
}

impl Output<'_> {
    fn write_state(&mut self, state: Frozen) -> io::Result<()> {
        match state.draft(self) {
            Err(error) if !self.has_failed => Err(io::Error::other(BadState(error))),
            written => written,
        }
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(StateWriter::create(
                self.folder.files(),
                self.folder.begin_with_spare(self.position)?,
            )?),
        };
        file.write(&self.buffer, self.pace)?;
        self.buffer.clear();
        Ok(())
    }

    fn finish(mut self) -> io::Result<SnapshotData> {
        // A small state goes into the record itself, and becomes durable with it.
        if self.file.is_none() && SnapshotData::fits_inline(&self.buffer) {
            return Ok(SnapshotData::Inline(Bytes::from(self.buffer)));
        }
        self.write_buffer()?;
        let Some(file) = self.file else {
            return Ok(SnapshotData::Files(Vec::new()));
        };
        // Sync the file, then move its folder durably. Only then is the record returned, so a
        // record never names files that a crash can lose.
        let (folder, written) = file.finish(self.pace)?;
        self.folder.finish(&folder, self.position)?;
        Ok(SnapshotData::Files(vec![written]))
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let most = self.folder.env().limits().max_here_bytes;
        // Whole pages go to the file, because the system would first read a part of an old one.
        // They are few, so that the processor's cache still has them.
        let most = if self.file.is_some() {
            most.min(PIECE_BYTES)
        } else {
            most
        };
        if self.buffer.len() >= most && !bytes.is_empty() {
            self.write_buffer()
                .inspect_err(|_| self.has_failed = true)?;
        }
        let room = most.saturating_sub(self.buffer.len());
        let taken = bytes.get(..room).unwrap_or(bytes);
        self.buffer.extend_from_slice(taken);
        Ok(taken.len())
    }

    /// Keeps the buffer: it may still fit into the log.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Draft for Output<'_> {
    fn size(&self) -> u64 {
        self.file.as_ref().map_or(0, |file| file.bytes) + self.buffer.size()
    }

    fn read_at(&mut self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let Some(writer) = &self.file else {
            return self.buffer.read_at(bytes, offset);
        };
        let in_file = writer.bytes.saturating_sub(offset).min(bytes.len() as u64);
        let (front, back) = bytes.split_at_mut(in_file as usize);
        let start = offset.min(writer.bytes);
        let read = writer.file.read_exact_at(front, start);
        read.inspect_err(|_| self.has_failed = true)?;
        self.buffer.read_at(back, offset - start)
    }

    fn clear(&mut self) -> io::Result<()> {
        self.buffer.clear();
        if let Some(writer) = &mut self.file {
            (writer.bytes, writer.crc) = Default::default();
            (writer.file.set_size(0)).inspect_err(|_| self.has_failed = true)?;
        }
        Ok(())
    }
}

struct StateWriter {
    folder: PathBuf,
    file: Box<dyn OpenFile>,
    crc: crc32fast::Hasher,
    bytes: u64,
    unsynced_bytes: usize,
}

impl StateWriter {
    /// Overwrites the file if it exists, unless a copy of the directory shares it.
    fn create(files: &dyn FileSystem, folder: PathBuf) -> io::Result<Self> {
        let path = folder.join(STATE);
        let mut file = files.open(&path, Mode::Continue)?;
        if file.has_other_link()? {
            files.remove(&path)?;
            file = files.open(&path, Mode::Create)?;
        }
        Ok(Self {
            file,
            folder,
            crc: crc32fast::Hasher::new(),
            bytes: 0,
            unsynced_bytes: 0,
        })
    }

    fn write(&mut self, mut bytes: &[u8], pace: &Pace) -> io::Result<()> {
        self.crc.update(bytes);
        loop {
            let room = pace.sync_bytes().saturating_sub(self.unsynced_bytes);
            let Some((piece, rest)) = bytes.split_at_checked(room) else {
                return self.append(bytes);
            };
            self.append(piece)?;
            // Sync in small steps. A sync of the log on the same disk may have to wait for all
            // unsynced bytes.
            pace.time_sync(|| self.file.sync())?;
            pace.wrote(self.unsynced_bytes as u64)?;
            bytes = rest;
            self.unsynced_bytes = 0;
        }
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.bytes)?;
        self.bytes += bytes.len() as u64;
        self.unsynced_bytes += bytes.len();
        Ok(())
    }

    /// Also returns the folder of the file.
    fn finish(self, pace: &Pace) -> io::Result<(PathBuf, StateFile)> {
        self.file.set_size(self.bytes)?;
        self.file.sync()?;
        pace.wrote(self.unsynced_bytes as u64)?;
        let written = StateFile {
            name: STATE.to_owned(),
            bytes: self.bytes,
            crc: self.crc.finalize(),
        };
        Ok((self.folder, written))
    }
}
