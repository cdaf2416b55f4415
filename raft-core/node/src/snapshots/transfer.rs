//! The worker that reads and writes snapshots on their way between members.

use std::collections::BTreeMap;
use std::io;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{Index, Position, Snapshot};
use quorate_transport::bulk::{BulkWrite, Manifest, TransferId};
use quorate_transport::{Receipt, Write};

use super::folder::is_damage;
use super::incoming::{Incoming, check_room};
use super::outgoing::Outgoing;
use super::{FilesOf, Folder, Pace};
use crate::command::MarkReply;
use crate::health::{Compared, Doubts};
use crate::work::{Reports, Work};

#[derive(Debug)]
pub(crate) enum TransferJob {
    /// Check the files of a snapshot, and keep them for a follower.
    Open {
        to: NodeId,
        snapshot: Snapshot,
        files_of: FilesOf,
    },
    Read {
        to: NodeId,
        id: TransferId,
        offset: u64,
        length: u32,
    },
    /// The follower no longer needs the files.
    Close {
        to: NodeId,
    },
    /// Begin to receive, or go on with an earlier attempt.
    Receive {
        from: NodeId,
        manifest: Manifest,
        /// Snapshots at these indexes may wait for the state machine.
        installed: RangeInclusive<Index>,
    },
    Write(Write<BulkWrite>),
    /// Check what has arrived.
    Check {
        from: NodeId,
    },
    /// Stop receiving. What has arrived stays for another attempt.
    Leave {
        from: NodeId,
    },
    /// Save or remove the mark of a divergence.
    Mark {
        mark: Option<Index>,
        reply: Option<MarkReply>,
    },
    /// Save or remove the record of a tie.
    Tie(Option<Compared>),
    /// Save or remove the doubts after an older copy.
    Doubts(Box<Doubts>),
    /// Remove the copies of the state that are not kept for a follower.
    RemoveCopies,
    /// Remove the spare if the disk is short of room, and shrink it if the node is quiet.
    TendSpare {
        is_quiet: bool,
    },
    /// Remove everything older than the newest snapshot.
    Clean {
        newest: Index,
        /// Whether one old file stays for the next snapshot.
        keeps_spare: bool,
    },
}

#[derive(Debug)]
pub(crate) enum TransferReport {
    /// `None` if the files are damaged.
    Opened {
        to: NodeId,
        manifest: Option<Manifest>,
    },
    /// `None` if the files are damaged.
    Read {
        to: NodeId,
        id: TransferId,
        offset: u64,
        bytes: Option<Bytes>,
    },
    /// `have` bytes are durable from an earlier attempt. `None` if the disk is full or has failed.
    Ready {
        from: NodeId,
        id: TransferId,
        have: Option<u64>,
    },
    /// Everything up to this receipt is durable.
    Written(Receipt),
    CopiesRemoved,
    /// A quiet node has nothing left to shrink.
    SpareRemoved,
    MarkNotSaved,
    TieNotSaved,
    DoubtsSaved {
        has_failed: bool,
    },
    /// A job has found the disk full.
    NoRoom {
        free_bytes: u64,
    },
    /// The disk has failed, or is full.
    NotWritten {
        from: NodeId,
    },
    /// The record for the log. `None` if the files are damaged, or there is no room to unpack them.
    Checked {
        from: NodeId,
        snapshot: Option<Snapshot>,
    },
}

pub(crate) struct TransferFiles {
    folder: Folder,
    pace: Arc<Pace>,
    window: u64,
    done: Reports<TransferReport>,
    outgoing: BTreeMap<NodeId, Outgoing>,
    incoming: BTreeMap<NodeId, Incoming>,
    /// The last write, until it is synced.
    written: Option<Receipt>,
    /// This member's snapshot, if its files are damaged. They are kept.
    damaged: Option<Position>,
    /// The newest snapshot at the last [`TransferJob::Clean`].
    cleaned: Index,
}

impl Work for TransferFiles {
    type Job = TransferJob;

    const NAME: &'static str = "transfer";

    fn take(&mut self, job: TransferJob) -> ControlFlow<()> {
        self.run(job);
        ControlFlow::Continue(())
    }

    fn finish(&mut self) {
        if let Some(receipt) = self.written.take() {
            self.sync();
            self.done.report(TransferReport::Written(receipt));
        }
    }
}

impl TransferFiles {
    /// `window` is the maximum number of bytes that arrive ahead of those that are durable.
    pub(crate) const fn new(
        folder: Folder,
        pace: Arc<Pace>,
        window: u64,
        done: Reports<TransferReport>,
    ) -> Self {
        Self {
            folder,
            pace,
            window,
            done,
            outgoing: BTreeMap::new(),
            incoming: BTreeMap::new(),
            written: None,
            damaged: None,
            cleaned: Index::ZERO,
        }
    }

    fn run(&mut self, job: TransferJob) {
        match job {
            TransferJob::Open {
                to,
                snapshot,
                files_of,
            } => {
                let opened = Outgoing::open(&self.folder, files_of, &snapshot);
                if let (Err(error), FilesOf::Snapshot) = (&opened, files_of)
                    && is_damage(error)
                    && self
                        .folder
                        .exists(&self.folder.of(snapshot.position))
                        .unwrap_or(false)
                {
                    self.damaged = Some(snapshot.position);
                }
                let opened = self.noted(opened);
                let manifest = opened.as_ref().map(|outgoing| outgoing.manifest);
                self.outgoing.extend(opened.map(|outgoing| (to, outgoing)));
                self.done.report(TransferReport::Opened { to, manifest });
            }
            TransferJob::Read {
                to,
                id,
                offset,
                length,
            } => {
                let outgoing = self.outgoing.get_mut(&to);
                let Some(outgoing) = outgoing.filter(|outgoing| outgoing.manifest.id == id) else {
                    return;
                };
                let bytes = outgoing.read(&self.folder, offset, length);
                let bytes = self.noted(bytes);
                self.done.report(TransferReport::Read {
                    to,
                    id,
                    offset,
                    bytes,
                });
            }
            TransferJob::Close { to } => {
                // The driver decides when a copy is no longer needed.
                let is_replaced = |it: Outgoing| {
                    matches!(it.files_of, FilesOf::Snapshot) && it.position.index < self.cleaned
                };
                if self.outgoing.remove(&to).is_some_and(is_replaced) {
                    self.clean();
                }
            }
            TransferJob::Receive {
                from,
                manifest,
                installed,
            } => {
                let have = self.receive(from, manifest, &installed);
                let id = manifest.id;
                let have = self.noted(have);
                self.done.report(TransferReport::Ready { from, id, have });
            }
            TransferJob::Check { from } => {
                let incoming = self.incoming.remove(&from);
                let snapshot = incoming.and_then(|incoming| self.check(incoming));
                self.done.report(TransferReport::Checked { from, snapshot });
            }
            TransferJob::Leave { from } => {
                self.incoming.remove(&from);
            }
            TransferJob::Mark { mark, reply } => {
                let written = self.folder.write_mark(mark).inspect_err(|error| {
                    tracing::error!(
                        %error,
                        "cannot save whether this member has diverged. Check the disk"
                    );
                    self.done.report(TransferReport::MarkNotSaved);
                });
                if let Some(reply) = reply {
                    // Fails if the caller has dropped the future.
                    let _ = reply.send(written);
                }
            }
            TransferJob::Tie(tie) => {
                if let Err(error) = self.folder.write_tie(tie) {
                    tracing::error!(%error, "cannot save a comparison's result. Check the disk");
                    self.done.report(TransferReport::TieNotSaved);
                }
            }
            TransferJob::Doubts(doubts) => {
                let written = self.folder.write_doubts(&doubts).inspect_err(|error| {
                    tracing::error!(%error, "cannot save which states are in doubt. Check the disk");
                });
                let has_failed = written.is_err();
                self.done.report(TransferReport::DoubtsSaved { has_failed });
            }
            TransferJob::RemoveCopies => {
                self.noted(self.folder.remove_copies(&self.in_use()));
                self.done.report(TransferReport::CopiesRemoved);
            }
            TransferJob::Clean {
                newest,
                keeps_spare,
            } => {
                // A follower may still receive the old file, so it must not be overwritten.
                let spare = if keeps_spare && self.outgoing.is_empty() {
                    self.folder.keep_spare(newest, self.damaged)
                } else {
                    self.folder.remove_spare()
                };
                self.noted(spare);
                self.cleaned = newest;
                self.clean();
            }
            TransferJob::TendSpare { is_quiet: true } => {
                if self.noted(self.folder.shrink_spare()) != Some(true) {
                    self.done.report(TransferReport::SpareRemoved);
                }
            }
            TransferJob::TendSpare { is_quiet: false } => {
                self.noted(self.folder.yield_spare());
            }
            TransferJob::Write(write) => {
                self.write(&write.what);
                self.written = Some(write.receipt);
                let unsynced: u64 = self.incoming.values().map(Incoming::unsynced).sum();
                if unsynced >= self.pace.sync_bytes() as u64 {
                    self.finish();
                }
            }
        }
    }

    fn in_use(&self) -> Vec<Position> {
        self.outgoing.values().map(|it| it.position).collect()
    }

    fn clean(&mut self) {
        let in_use = self.in_use();
        let cleaned = self.folder.clean(self.cleaned, &in_use, &mut self.damaged);
        self.noted(cleaned);
    }

    /// Returns the number of bytes that are there already.
    fn receive(
        &mut self,
        from: NodeId,
        manifest: Manifest,
        installed: &RangeInclusive<Index>,
    ) -> io::Result<u64> {
        debug_assert!(self.incoming.is_empty(), "one snapshot arrives at a time");
        self.folder.remove_spare()?;
        let (incoming, have) = Incoming::begin(&self.folder, manifest, self.window, installed)?;
        check_room(&self.folder, manifest.length - have)?;
        self.incoming.insert(from, incoming);
        Ok(have)
    }

    fn check(&self, incoming: Incoming) -> Option<Snapshot> {
        let finished = match incoming.check_room(&self.folder) {
            // Keep the received file. The next offer retries, and the disk may have space by then.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                return self.noted(Err(error));
            }
            room => room.and_then(|()| incoming.finish(&self.folder)),
        };
        if finished.is_err() {
            self.noted(incoming.remove(&self.folder));
        }
        self.noted(finished)
    }

    fn write(&mut self, write: &BulkWrite) {
        let Some(incoming) = self.incoming.get_mut(&write.from) else {
            return;
        };
        let written = incoming.write(&write.bytes, write.offset);
        self.check_written(write.from, written);
    }

    fn sync(&mut self) {
        let mut bytes = 0;
        for from in self.incoming.keys().copied().collect::<Vec<_>>() {
            if let Some(incoming) = self.incoming.get_mut(&from)
                && incoming.unsynced() > 0
            {
                bytes += incoming.unsynced();
                let synced = self.pace.time_sync(|| incoming.sync());
                self.check_written(from, synced);
            }
        }
        // Fails if the node stops. Then nobody waits for the report.
        let _ = self.pace.wrote(bytes);
    }

    fn check_written(&mut self, from: NodeId, written: io::Result<()>) {
        if self.noted(written).is_none() {
            // After a failed sync, reads can return bytes that the disk does not have.
            if let Some(incoming) = self.incoming.remove(&from) {
                self.noted(incoming.remove(&self.folder));
            }
            self.done.report(TransferReport::NotWritten { from });
        }
    }

    /// Logs an error. The other member tries again later.
    fn noted<T>(&self, result: io::Result<T>) -> Option<T> {
        result
            .inspect_err(|error| {
                let folder = self.folder.path().display();
                tracing::error!(%folder, %error, "cannot transfer a snapshot. Check the disk");
                if let Some(free_bytes) = self.folder.free_bytes_if_full(error) {
                    self.done.report(TransferReport::NoRoom { free_bytes });
                }
            })
            .ok()
    }
}
