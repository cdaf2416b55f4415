//! Copies of the state for followers that are too far behind: of a durable state, or in place of a
//! damaged snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Position, Role, Snapshot};

use super::Driver;
use crate::Replicated;
use crate::apply::ApplyJob;
use crate::snapshots::{FilesOf, SaveJob, SnapshotJob, TransferJob};

/// How long a copy stays for a transfer that was interrupted, and may resume.
const KEEP_UNUSED: Duration = Duration::from_secs(300);
/// After a copy had no room, the next one begins when there is room, or after this time.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// A copy that had no room is no longer needed if no follower has asked for this time.
const UNWANTED_AFTER: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Copies {
    /// Followers that wait for the next copy.
    wanted_by: BTreeSet<NodeId>,
    /// A copy is being made, or the copies are being removed. Both at once could leave a copy that
    /// lacks a file.
    is_running: bool,
    newest: Option<Snapshot>,
    /// Whether the folder may have a copy.
    has_files: bool,
    /// The followers that were offered a copy, and whether all of it has arrived there.
    receivers: BTreeMap<NodeId, bool>,
    /// When the copies are removed, if no transfer uses them until then.
    remove_at: Option<Instant>,
    refusal: Option<Refusal>,
}

/// The disk had no room for the last copy.
struct Refusal {
    retry_at: Instant,
    unwanted_at: Instant,
}

impl Copies {
    pub(super) fn is_wanted_by(&self, follower: NodeId) -> bool {
        self.wanted_by.contains(&follower)
    }

    pub(super) fn forget_if(&mut self, is_gone: impl FnOnce(Position) -> bool) {
        self.newest.take_if(|copy| is_gone(copy.position));
    }

    pub(super) fn note_transfer(&mut self, to: NodeId) {
        self.receivers.insert(to, false);
    }

    pub(super) fn note_delivery(&mut self, to: NodeId) {
        self.receivers.entry(to).and_modify(|it| *it = true);
    }

    pub(super) fn due(&self) -> Option<Instant> {
        let unwanted_at = self.refusal.as_ref().map(|it| it.unwanted_at);
        self.remove_at.into_iter().chain(unwanted_at).min()
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Sends the newest copy, if the log still continues it. Otherwise makes one, for all followers
    /// that need it.
    pub(super) fn copy_for(&mut self, to: NodeId) {
        let now = self.now;
        let lacks_room = (self.common.space).lacks_room_for_copy(self.member.disk.slot);
        if let Some(refusal) = &mut self.transfers().copies.refusal {
            refusal.unwanted_at = now + UNWANTED_AFTER;
            if lacks_room && now < refusal.retry_at {
                return self.raft.provide_snapshot(to, None, now);
            }
        }
        if !self.take_slot(to) {
            return;
        }
        let raft = &self.raft;
        let continues = |copy: &&Snapshot| {
            let position = copy.position;
            raft.position_at(position.index) == Some(position)
        };
        let copies = &mut self.member.transfers(self.common).copies;
        if let Some(copy) = copies.newest.as_ref().filter(continues).cloned() {
            self.send_files(to, copy, FilesOf::Copy);
            return;
        }
        copies.wanted_by.insert(to);
        if copies.has_files {
            // The new copy may need the room.
            self.remove_copies();
        } else {
            self.begin_copy();
        }
    }

    fn begin_copy(&mut self) {
        if !mem::replace(&mut self.transfers().copies.is_running, true) {
            self.member.apply.ask(ApplyJob::Copy);
        }
    }

    /// Removes the copies that no transfer uses, unless one is being written.
    pub(super) fn remove_copies(&mut self) {
        let transfers = self.transfers();
        if !transfers.copies.is_running {
            transfers.copies.newest = None;
            transfers.copies.is_running = true;
            transfers.copies.has_files &= transfers.sends_any();
            transfers.copies.receivers.clear();
            transfers.ask(TransferJob::RemoveCopies);
        }
    }

    pub(super) fn take_removal_of_copies(&mut self) {
        let is_wanted = !self.transfers().copies.wanted_by.is_empty();
        if is_wanted && self.raft.role() == Role::Leader {
            self.transfers().copies.is_running = false;
            self.begin_copy();
        } else {
            self.send_copy(None);
        }
    }

    /// Removes the copies after their last transfer, and ends a refusal that no longer matters.
    pub(super) fn tend_copies(&mut self) {
        let Self { raft, now, .. } = self;
        let transfers = self.member.transfers(self.common);
        let is_unused = !transfers.sends_any() && !transfers.copies.is_running;
        let copies = &mut transfers.copies;
        if (copies.refusal.take_if(|it| *now >= it.unwanted_at)).is_some() {
            (self.common.space).set_need_of_copy(self.member.disk.slot, None);
            return self.tend_copies();
        }
        if !copies.has_files || !is_unused {
            copies.remove_at = None;
            return;
        }
        let index = copies.newest.as_ref().map(|it| it.position.index);
        // A follower that has all bytes may still fail to install them, and get them offered again.
        let is_served = |(&to, &has_arrived): (&NodeId, &bool)| match raft.passed_by(to) {
            Some(passed) => Some(passed) >= index && !raft.awaits_snapshot(to),
            None => has_arrived || !raft.membership().contains(to),
        };
        let is_over = index.is_none() || copies.receivers.iter().all(is_served);
        if is_over || *now >= *copies.remove_at.get_or_insert(*now + KEEP_UNUSED) {
            copies.remove_at = None;
            self.remove_copies();
        }
    }

    pub(super) fn note_refused_copy(&mut self, needed_bytes: u64) {
        (self.common.space).set_need_of_copy(self.member.disk.slot, Some(needed_bytes));
        self.transfers().copies.refusal = Some(Refusal {
            retry_at: self.now + RETRY_AFTER,
            unwanted_at: self.now + UNWANTED_AFTER,
        });
    }

    /// Finishes a copy on another thread.
    pub(super) fn save_copy(&mut self, position: Position, what: SnapshotJob) {
        let Some(membership) = self.raft.membership_at(position.index).cloned() else {
            self.send_copy(None);
            return;
        };
        self.ask_save(SaveJob {
            position,
            membership,
            what,
        });
    }

    pub(super) fn send_copy(&mut self, copy: Option<Snapshot>) {
        if copy.is_some() {
            (self.common.space).set_need_of_copy(self.member.disk.slot, None);
        }
        let copies = &mut self.transfers().copies;
        copies.has_files |= copy.is_some();
        copies.refusal.take_if(|_| copy.is_some());
        debug_assert!(copies.is_running);
        copies.is_running = false;
        copies.newest.clone_from(&copy);
        for to in mem::take(&mut copies.wanted_by) {
            match &copy {
                Some(copy) => self.send_files(to, copy.clone(), FilesOf::Copy),
                // The core asks again.
                None => self.raft.provide_snapshot(to, None, self.now),
            }
        }
    }
}
