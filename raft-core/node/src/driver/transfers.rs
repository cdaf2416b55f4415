//! Large snapshots on their way between members, beside the Raft core.
//!
//! This takes the place of the InstallSnapshot messages (Raft §7). The leader offers a follower the
//! files of its newest snapshot. When they have arrived and are checked, the follower installs the
//! snapshot, and tells the leader with its next answer. A transfer resumes after a broken
//! connection, and after a restart.
//!
//! The steps on the follower, each durable before the next one:
//!
//! 1. The chunks are written to one file, which is checked as a whole (`Incoming::finish`).
//! 2. The core installs the snapshot (`install_arrived`), and the log saves its record. From here
//!    on the old log is gone, so later steps must not depend on the leader or on much free space.
//! 3. The state machine restores it, which moves the files to their final place (`Folder::unpack`).
//!    After a crash, the next start repeats this step.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Index, Message, Role, Snapshot};
use quorate_transport::bulk::{
    Bulk, BulkConfig, BulkEvent, BulkMessage, CHUNK_LIMIT_BYTES, Manifest, TransferId,
};
use quorate_transport::{Lane, Refused, Transmit};

use super::copies::Copies;
use super::{Common, Driver, MemberState};
use crate::Replicated;
use crate::small::SmallMap;
use crate::snapshots::{
    FilesOf, SnapshotData, TransferFiles, TransferJob, TransferReport, TransferSlot,
};
use crate::work::Worker;

/// A snapshot that makes no progress for this long gives way to that of another member.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// When to try again if the transport has no room.
const RETRY_AFTER: Duration = Duration::from_millis(1);

pub(super) struct Transfers {
    bulk: Bulk,
    /// `None` if the member was already stopping at the first use.
    pub(super) files: Option<Worker<TransferJob>>,
    pub(super) copies: Copies,
    /// A message for which the transport had no room.
    held: Option<Transmit<BulkMessage>>,
    /// The snapshot for each follower that needs one.
    sending: SmallMap<NodeId, Snapshot>,
    pub(super) slots: SmallMap<NodeId, TransferSlot>,
    /// Offers that are not accepted yet.
    offers: Vec<(NodeId, Manifest)>,
    receiving: Option<Receiving>,
    /// While this is set, no other transfer begins, because that would remove the files.
    arrived: Option<Arrived>,
}

/// A complete snapshot that the core does not have yet.
enum Arrived {
    Unchecked,
    Checked(Snapshot),
}

/// A transfer has the index of its snapshot as its id.
const fn id_of(snapshot: &Snapshot) -> TransferId {
    TransferId(snapshot.position.index.0)
}

struct Receiving {
    from: NodeId,
    id: TransferId,
    /// Whether the worker has begun this transfer. Its earlier reports are about another one.
    is_ready: bool,
    progressed_at: Instant,
}

impl<S: Replicated> MemberState<S> {
    /// Creates the state and the worker of the transfers at the first use.
    #[inline]
    pub(super) fn transfers(&mut self, common: &Common) -> &mut Transfers {
        self.transfers.get_or_insert_with(|| {
            let chunk_bytes = common.options.raft.snapshot_chunk_bytes;
            let config = BulkConfig {
                chunk_bytes: chunk_bytes.min(CHUNK_LIMIT_BYTES as usize) as u32,
                max_chunk_bytes: CHUNK_LIMIT_BYTES,
                max_length_bytes: u64::MAX,
                // A member that restarts during a transfer waits for the next offer.
                retry_cap: Duration::from_secs(1),
                ..BulkConfig::default()
            };
            let window = u64::from(config.window_chunks) * u64::from(config.chunk_bytes);
            let files = self.snapshots.files.as_mut().map(|files| {
                let (folder, pace) = files.for_worker(&common.pools);
                let inbox = &self.inbox.0;
                let files = TransferFiles::new(folder, pace, window, Arc::clone(inbox) as _);
                Worker::start(files, &common.pools.transfer, Arc::clone(inbox) as _)
            });
            let bulk = Bulk::new(config, self.snapshots.seed);
            Box::new(Transfers {
                bulk: bulk.expect("the core has refused a `snapshot_chunk_bytes` of 0"),
                files,
                copies: Copies::default(),
                held: None,
                sending: SmallMap::new(),
                slots: SmallMap::new(),
                offers: Vec::new(),
                receiving: None,
                arrived: None,
            })
        })
    }
}

impl Transfers {
    pub(super) fn ask(&self, job: TransferJob) {
        if let Some(files) = &self.files {
            files.send(job);
        }
    }

    /// Whether a snapshot is on its way to this follower, or a copy is being made for it.
    pub(super) fn serves(&self, follower: NodeId) -> bool {
        self.sending.contains_key(&follower) || self.copies.is_wanted_by(follower)
    }

    pub(super) fn is_sending(&self, follower: NodeId) -> bool {
        self.sending.contains_key(&follower)
    }

    /// Whether the files of a snapshot or a copy are in use.
    pub(super) fn sends_any(&self) -> bool {
        !self.sending.is_empty()
    }

    /// The bytes of its snapshot that a follower has, and all bytes.
    pub(super) fn delivered(&self, to: NodeId) -> Option<(u64, u64)> {
        self.bulk.delivered(to, id_of(self.sending.get(&to)?))
    }

    pub(super) fn clean(&mut self, newest: Index, keeps_spare: bool) {
        let mut sent = self.sending.values().map(|it| it.position);
        (self.copies).forget_if(|at| at.index < newest && !sent.any(|it| it == at));
        self.ask(TransferJob::Clean {
            newest,
            keeps_spare,
        });
    }

    pub(super) fn tend_spare(&self, is_quiet: bool) {
        self.ask(TransferJob::TendSpare { is_quiet });
    }

    /// When to call [`Driver::continue_transfers`] next.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        let retry = self.held.as_ref().map(|_| now + RETRY_AFTER);
        let can_replace = !self.offers.is_empty() && self.arrived.is_none();
        let replace = self.receiving.as_ref().filter(|_| can_replace);
        let replace = replace.map(|receiving| receiving.progressed_at + STALLED_AFTER);
        [self.bulk.poll_timeout(), retry, replace, self.copies.due()]
            .into_iter()
            .flatten()
            .min()
    }

    pub(super) const fn has_incoming(&self) -> bool {
        self.receiving.is_some() || self.arrived.is_some()
    }

    fn is_receiving(&self, from: NodeId, id: TransferId) -> bool {
        let receiving = self.receiving.as_ref();
        receiving.is_some_and(|receiving| (receiving.from, receiving.id) == (from, id))
    }

    /// Ends the transfer from a member, and forgets it, so that the next offer of the same snapshot
    /// counts.
    fn stop_receiving(&mut self, from: NodeId) {
        if let Some(receiving) = self.receiving.take_if(|receiving| receiving.from == from) {
            self.bulk.refuse(from, receiving.id);
            self.ask(TransferJob::Leave { from });
        }
    }
}

impl<S: Replicated> Driver<'_, S> {
    pub(super) fn transfers(&mut self) -> &mut Transfers {
        self.member.transfers(self.common)
    }

    /// Sends a snapshot to a follower that needs it. A large one travels as files.
    pub(super) fn send_snapshot(&mut self, to: NodeId, snapshot: Option<Snapshot>) {
        if self.withholds_snapshot_from(to) {
            return;
        }
        match snapshot {
            Some(snapshot)
                if matches!(
                    SnapshotData::decode(&snapshot.data),
                    Ok(SnapshotData::Files(_))
                ) =>
            {
                self.send_files(to, snapshot, FilesOf::Snapshot);
            }
            small => self.raft.provide_snapshot(to, small, self.now),
        }
    }

    pub(super) fn send_files(&mut self, to: NodeId, snapshot: Snapshot, files_of: FilesOf) {
        // The end of an earlier transfer must not pass for the end of this one.
        self.forget_sending(to);
        if self.withholds_snapshot_from(to) {
            return;
        }
        if !self.take_slot(to) {
            return;
        }
        if matches!(files_of, FilesOf::Copy) {
            self.transfers().copies.note_transfer(to);
        }
        self.transfers().sending.insert(to, snapshot.clone());
        self.transfers().ask(TransferJob::Open {
            to,
            snapshot,
            files_of,
        });
    }

    /// Ends a transfer that did not succeed. The core asks for a snapshot again.
    fn stop_sending(&mut self, to: NodeId) {
        self.forget_sending(to);
        self.transfers().slots.remove(&to);
        self.raft.provide_snapshot(to, None, self.now);
    }

    fn forget_sending(&mut self, to: NodeId) {
        if let Some(sent) = self.transfers().sending.remove(&to) {
            self.transfers().bulk.cancel(to, id_of(&sent));
            self.transfers().ask(TransferJob::Close { to });
        }
    }

    pub(super) fn handle_transfer(&mut self, from: NodeId, message: BulkMessage) {
        self.member
            .transfers(self.common)
            .bulk
            .handle_message(from, message, self.now);
    }

    /// Handles timeouts, installs a complete snapshot, and accepts the next offer.
    pub(super) fn continue_transfers(&mut self) {
        let Some(Transfers { bulk, .. }) = self.member.transfers.as_deref_mut() else {
            return;
        };
        if bulk.poll_timeout().is_some_and(|due| due <= self.now) {
            bulk.handle_timeout(self.now);
        }
        while let Some(receiver) = self.forbidden_receiver() {
            self.stop_sending(receiver);
        }
        self.tend_slots();
        self.tend_copies();
        self.install_arrived();
        self.choose_offer();
    }

    /// Offers the files that were checked for a follower.
    fn take_opened(&mut self, to: NodeId, manifest: Manifest) {
        let transfers = self.member.transfers(self.common);
        // The transfer may have ended meanwhile.
        let is_current = transfers.sending.get(&to).map(id_of) == Some(manifest.id);
        if is_current && transfers.bulk.offer(to, manifest, self.now).is_err() {
            self.stop_sending(to);
        }
    }

    /// The id of a removed member can return as a witness, which must get no state. Nobody must get
    /// a state that has diverged.
    fn forbidden_receiver(&self) -> Option<NodeId> {
        let mut receivers = self.member.transfers.as_ref()?.sending.keys().copied();
        let members = self.raft.membership();
        receivers
            .find(|id| !members.contains(*id) || members.is_witness(*id) || !self.may_send_state())
    }

    /// Hands a complete snapshot to the core, which may not accept it yet.
    fn install_arrived(&mut self) {
        let is_checked = |arrived: &mut Arrived| matches!(arrived, Arrived::Checked(_));
        let Some(Arrived::Checked(snapshot)) = self.transfers().arrived.take_if(is_checked) else {
            return;
        };
        // The member may have caught up, or won an election, during the transfer.
        let is_needed = snapshot.position.index > self.raft.commit();
        if !is_needed || self.raft.role() == Role::Leader {
            return;
        }
        let installed = self.raft.install_snapshot(snapshot.clone(), self.now);
        // The member is a candidate, does not know the term of the snapshot yet, or is still
        // restoring an earlier one. Keep the files, and retry in a later turn.
        if installed.is_err() {
            self.transfers().arrived = Some(Arrived::Checked(snapshot));
        }
    }

    /// Receives one snapshot at a time. The first one may finish, even if the leader has changed
    /// since.
    fn choose_offer(&mut self) {
        if self.transfers().offers.is_empty() || self.transfers().arrived.is_some() {
            return;
        }
        self.refuse_needless_offers();
        // A snapshot in this range may be in the log and not yet restored. Its received file is the
        // only copy of the state, so the new transfer must keep it.
        let installed = self.member.apply.applied.next()..=self.raft.commit();
        let transfers = self.member.transfers(self.common);
        if let Some(Receiving {
            from,
            progressed_at,
            ..
        }) = transfers.receiving
        {
            if transfers.offers.is_empty() || self.now < progressed_at + STALLED_AFTER {
                return;
            }
            transfers.stop_receiving(from);
        }
        if let Some((from, manifest)) = transfers.offers.pop() {
            // A former leader needs the room of its copy, and the new leader serves its followers.
            for to in Vec::from_iter(transfers.sending.keys().copied()) {
                self.stop_sending(to);
            }
            self.remove_copies();
            let transfers = self.member.transfers(self.common);
            transfers.receiving = Some(Receiving {
                from,
                id: manifest.id,
                is_ready: false,
                progressed_at: self.now,
            });
            transfers.ask(TransferJob::Receive {
                from,
                manifest,
                installed,
            });
        }
    }

    /// Only the leader's offer counts. A former leader may have stopped, or may not know that this
    /// id has returned as a witness.
    fn refuse_needless_offers(&mut self) {
        let commit = self.raft.commit();
        let leader = self.raft.leader();
        let is_needless = |(from, offer): &mut (NodeId, Manifest)| {
            offer.id.0 <= commit.0 || Some(*from) != leader
        };
        let needless: Vec<_> = self
            .transfers()
            .offers
            .extract_if(.., is_needless)
            .collect();
        for (from, offer) in needless {
            self.transfers().bulk.refuse(from, offer.id);
            self.acknowledge_committed();
        }
    }

    /// Tells the leader this member's commit index. If the answer to an installed snapshot was
    /// lost, the leader offers that snapshot again and again, and sends no entries.
    fn acknowledge_committed(&mut self) {
        let commit = self.raft.commit();
        if let Some(position) = self.raft.position_at(commit) {
            let own = Snapshot {
                position,
                membership: self.raft.membership().clone(),
                data: Bytes::new(),
            };
            // The core installs nothing that it has already, and answers the leader. If it refuses,
            // the leader offers again.
            let _ = self.raft.install_snapshot(own, self.now);
        }
    }

    /// Takes all outputs of the transfers for which there is room.
    pub(super) fn drain_transfers(&mut self) -> bool {
        if self.member.transfers.is_none() {
            return false;
        }
        let mut moved = false;
        while let Some(write) = self.transfers().bulk.poll_write() {
            self.transfers().ask(TransferJob::Write(write));
            moved = true;
        }
        while let Some(event) = self.transfers().bulk.poll_event() {
            self.take_bulk_event(event);
            moved = true;
        }
        while let Some(transmit) = self.next_bulk_message() {
            if !self.transmit_bulk(transmit) {
                break;
            }
            moved = true;
        }
        moved
    }

    fn next_bulk_message(&mut self) -> Option<Transmit<BulkMessage>> {
        let held = self.transfers().held.take();
        held.or_else(|| self.transfers().bulk.poll_transmit())
    }

    /// Returns whether the transport can take more. Lost messages are sent again.
    fn transmit_bulk(&mut self, transmit: Transmit<BulkMessage>) -> bool {
        let Transmit { to, lane, message } = transmit;
        if !self.raft.reaches(to) {
            return true;
        }
        let message = self.raft.seal(to, Message::Transfer(Box::new(message)));
        let Err(refused) = self.outlet.send(Transmit { to, lane, message }, self.now) else {
            self.member.counters.messages_sent += 1;
            return true;
        };
        match refused {
            Refused::Full(full) => {
                if let Message::Transfer(message) = full.message.untagged() {
                    let message = *message;
                    self.transfers().held = Some(Transmit { to, lane, message });
                }
                return false;
            }
            // The bulk lane can have a connection of its own.
            Refused::Unreachable(_) if lane != Lane::Bulk => {
                self.member.counters.messages_refused += 1;
                self.raft.handle_unreachable(to, self.now);
            }
            _ => self.member.counters.messages_refused += 1,
        }
        true
    }

    fn take_bulk_event(&mut self, event: BulkEvent) {
        let transfers = self.member.transfers(self.common);
        match event {
            BulkEvent::Wanted {
                to,
                id,
                offset,
                length,
            } => transfers.ask(TransferJob::Read {
                to,
                id,
                offset,
                length,
            }),
            BulkEvent::Delivered { to, .. } => {
                transfers.copies.note_delivery(to);
                transfers.slots.remove(&to);
                self.forget_sending(to);
            }
            BulkEvent::Failed { to, why, .. } => {
                tracing::warn!(
                    %to,
                    %why,
                    "a snapshot did not arrive, and is offered again if it is still needed"
                );
                self.stop_sending(to);
            }
            BulkEvent::Offered { from, manifest } => {
                // Offers can arrive out of order, so the replaced one may be the current one.
                // Refuse it: otherwise `Bulk` would ignore its repetitions as duplicates.
                for (_, other) in transfers.offers.extract_if(.., |(known, _)| *known == from) {
                    transfers.bulk.refuse(from, other.id);
                }
                transfers.offers.push((from, manifest));
                self.choose_offer();
            }
            BulkEvent::Received { from, .. } => {
                debug_assert!(transfers.arrived.is_none());
                transfers.arrived = Some(Arrived::Unchecked);
                transfers.ask(TransferJob::Check { from });
            }
            BulkEvent::Abandoned { from, id, .. } => {
                let offer = (from, id);
                transfers
                    .offers
                    .retain(|(from, manifest)| (*from, manifest.id) != offer);
                if transfers.is_receiving(from, id) {
                    transfers.stop_receiving(from);
                }
            }
            _ => {}
        }
    }

    pub(super) fn take_transfer_report(&mut self, report: TransferReport) {
        let transfers = self.member.transfers(self.common);
        match report {
            TransferReport::Opened { to, manifest } => match manifest {
                Some(manifest) => self.take_opened(to, manifest),
                None => self.replace_damaged(to),
            },
            TransferReport::Read {
                to,
                id,
                offset,
                bytes,
            } => match bytes {
                Some(bytes) => {
                    // Fails if the follower no longer needs them.
                    let _ = transfers.bulk.supply(to, id, offset, bytes);
                }
                None => self.replace_damaged(to),
            },
            TransferReport::Ready { from, id, have } => {
                if !transfers.is_receiving(from, id) {
                    return;
                }
                let accept = |have| transfers.bulk.accept(from, id, have, self.now).is_ok();
                let accepted = have.is_some_and(accept);
                match &mut transfers.receiving {
                    Some(receiving) if accepted => receiving.is_ready = true,
                    _ => transfers.stop_receiving(from),
                }
            }
            TransferReport::Written(receipt) => {
                if let Some(receiving) = &mut transfers.receiving {
                    receiving.progressed_at = self.now;
                }
                transfers.bulk.handle_written(receipt, self.now);
            }
            TransferReport::CopiesRemoved => self.take_removal_of_copies(),
            TransferReport::SpareRemoved => self.forget_spare(),
            TransferReport::NoRoom { free_bytes } => self.note_no_room(free_bytes),
            TransferReport::MarkNotSaved => self.member.health.handle_unsaved_mark(self.now),
            TransferReport::TieNotSaved => self.member.health.handle_unsaved_tie(self.now),
            TransferReport::DoubtsSaved { has_failed } => {
                self.member.health.handle_saved_doubts(has_failed, self.now);
            }
            TransferReport::NotWritten { from } => {
                if transfers.receiving.as_ref().is_some_and(|it| it.is_ready) {
                    transfers.stop_receiving(from);
                }
            }
            TransferReport::Checked { from, snapshot } => {
                transfers.stop_receiving(from);
                transfers.arrived = snapshot.map(Arrived::Checked);
                self.install_arrived();
            }
        }
    }

    /// The state machine still has the content of a damaged snapshot, so the node takes a new one.
    pub(super) fn replace_damaged(&mut self, to: NodeId) {
        self.stop_sending(to);
        self.transfers().copies.forget_if(|_| true);
        self.member.snapshots.is_damaged = !self.member.apply.is_on_disk;
        self.member.snapshots.has_repaired |= !self.member.apply.is_on_disk;
        self.snapshot_when_due();
    }
}
