//! Copies of the state for followers that are too far behind: of a durable state, or in place of a
//! damaged snapshot.

use std::collections::BTreeSet;

use quorate_clocks::NodeId;
use quorate_raft_core::{Position, Snapshot};

use super::Driver;
use crate::Replicated;
use crate::apply::ApplyJob;
use crate::snapshots::{FilesOf, SaveJob, SnapshotJob, TransferJob};

#[derive(Default)]
pub(super) struct Copies {
    /// Followers that wait for the next copy.
    wanted_by: BTreeSet<NodeId>,
    /// A copy is being made, or the copies are being removed. Both at once could leave a copy that
    /// lacks a file.
    is_running: bool,
    newest: Option<Snapshot>,
}

impl Copies {
    pub(super) fn is_wanted_by(&self, follower: NodeId) -> bool {
        self.wanted_by.contains(&follower)
    }

    pub(super) fn forget(&mut self) {
        self.newest = None;
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Sends the newest copy, if the log still continues it. Otherwise makes one, for all followers
    /// that need it.
    pub(super) fn copy_for(&mut self, to: NodeId) {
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
        if !copies.is_running {
            copies.is_running = true;
            self.member.apply.ask(ApplyJob::Copy);
        }
    }

    /// Removes the copies that this member made as a leader, unless one is being written.
    pub(super) fn remove_copies(&mut self) {
        let transfers = self.transfers();
        if !transfers.copies.is_running {
            transfers.copies.forget();
            transfers.copies.is_running = true;
            transfers.ask(TransferJob::RemoveCopies);
        }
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
        let copies = &mut self.transfers().copies;
        debug_assert!(copies.is_running);
        copies.is_running = false;
        copies.newest.clone_from(&copy);
        for to in std::mem::take(&mut copies.wanted_by) {
            match &copy {
                Some(copy) => self.send_files(to, copy.clone(), FilesOf::Copy),
                // The core asks again.
                None => self.raft.provide_snapshot(to, None, self.now),
            }
        }
    }
}
