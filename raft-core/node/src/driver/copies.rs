//! Copies of the state for followers that are too far behind: of a durable state, or in place of a damaged snapshot.

use std::collections::BTreeSet;

use quorate_clocks::NodeId;
use quorate_raft_core::{Message, Position, Snapshot};
use quorate_transport::Transport;

use super::Driver;
use crate::Replicated;
use crate::apply::ApplyJob;
use crate::snapshots::{SaveJob, SaveWhat, Shelf, TransferJob};

#[derive(Default)]
pub(super) struct Copies {
    /// Followers that wait for the next copy.
    wanted_by: BTreeSet<NodeId>,
    /// A copy is being made, or the copies are being removed. Both at once could leave a copy that lacks a file.
    is_running: bool,
    newest: Option<Snapshot>,
}

impl Copies {
    pub(super) fn forget(&mut self) {
        self.newest = None;
    }
}

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    /// Sends the newest copy, if the log still continues it. Otherwise makes one, for all followers that need it.
    pub(super) fn copy_for(&mut self, to: NodeId) {
        let raft = &self.raft;
        let continues = |copy: &&Snapshot| {
            let position = copy.position;
            raft.position_at(position.index) == Some(position)
        };
        if let Some(copy) = self.copies.newest.as_ref().filter(continues) {
            self.send_files(to, copy.clone(), Shelf::Copies);
            return;
        }
        self.copies.wanted_by.insert(to);
        if !self.copies.is_running {
            self.copies.is_running = true;
            self.apply.ask(ApplyJob::Copy);
        }
    }

    /// Frees the room of the copies from a time as the leader, unless one is being made.
    pub(super) fn remove_copies(&mut self) {
        if !self.copies.is_running {
            self.copies.forget();
            self.copies.is_running = true;
            self.transfers.ask(TransferJob::RemoveCopies);
        }
    }

    /// Finishes a copy on another thread.
    pub(super) fn save_copy(&mut self, position: Position, what: SaveWhat) {
        let Some(membership) = self.raft.membership_at(position.index).cloned() else {
            self.send_copy(None);
            return;
        };
        self.snapshots.save.send(SaveJob {
            position,
            membership,
            what,
        });
    }

    pub(super) fn send_copy(&mut self, copy: Option<Snapshot>) {
        debug_assert!(self.copies.is_running);
        self.copies.is_running = false;
        self.copies.newest.clone_from(&copy);
        for to in std::mem::take(&mut self.copies.wanted_by) {
            match &copy {
                Some(copy) => self.send_files(to, copy.clone(), Shelf::Copies),
                // The core asks again.
                None => self.raft.provide_snapshot(to, None, self.now),
            }
        }
    }

    pub(super) fn is_copying_for(&self, follower: NodeId) -> bool {
        self.copies.wanted_by.contains(&follower)
    }
}
