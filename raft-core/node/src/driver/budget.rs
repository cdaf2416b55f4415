//! A group's part in the budgets of its host: it waits for permission to load entries, and shortens
//! its log on request.

use quorate_raft_core::{Entry, Index};

use super::Driver;
use crate::Replicated;
use crate::disk::{DiskJob, Load};

/// A cut keeps this part of the entries, for followers that are slightly behind.
const KEPT_PART: u64 = 4;

#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    /// Loads that wait for the disk, or whose entries wait for the state machine.
    pub(crate) loads: usize,
    pub(crate) wants_load: bool,
    pub(crate) is_saving: bool,
}

/// The core asks for one load at a time.
#[derive(Default)]
pub(super) struct Loads {
    pub(super) wanted: Option<Load>,
    pub(super) is_reading: bool,
    /// Batches of loaded entries that the state machine has not finished.
    pub(super) applying: usize,
}

impl Loads {
    pub(super) const fn wanted_entries(&self) -> Option<(Index, Index)> {
        match self.wanted {
            Some(Load::Entries { from, to, .. }) => Some((from, to)),
            Some(Load::Snapshot { .. }) | None => None,
        }
    }
}

impl<S: Replicated> Driver<'_, S> {
    pub(super) fn want_load(&mut self, load: Load) {
        self.member.loads.wanted = Some(load);
        if !self.common.is_host {
            self.load();
        }
    }

    pub(super) fn load(&mut self) {
        if let Some(load) = self.member.loads.wanted.take() {
            self.member.loads.is_reading = true;
            self.ask_disk(DiskJob::Load(load));
        }
    }

    /// Takes the entries in place of the wanted load, unless that load has begun meanwhile.
    pub(super) fn take_swept(&mut self, entries: Vec<Entry>) {
        let first = entries.first().map(|entry| entry.position.index);
        if let Some((from, _)) = self.member.loads.wanted_entries()
            && first == Some(from)
        {
            self.member.loads.wanted = None;
            self.take_loaded(from, entries);
        }
    }

    pub(super) fn take_loaded(&mut self, from: Index, entries: Vec<Entry>) {
        self.member.loads.applying += usize::from(from == self.raft.applied().next());
        self.raft.provide_entries(from, entries.into(), self.now);
    }

    /// Removes most of the log, after a snapshot if that takes one. Does nothing while it would
    /// free little. The host asks again when its log has grown.
    pub(super) fn cut(&mut self) {
        let member = &mut *self.member;
        let raft = &self.raft;
        if !member.snapshots.is_idle() {
            return;
        }
        let start = raft.compacted();
        let last = raft.last().index;
        // A follower whose transfer has not begun will get the new snapshot.
        member.snapshots.followers.retain(|&follower| {
            !raft.awaits_snapshot(follower)
                || member.snapshots.loading_for.contains(&follower)
                || (member.transfers.as_ref()).is_some_and(|it| it.serves(follower))
        });
        let mut through = Index(last.0 - (last.0 - start.0) / KEPT_PART).min(raft.applied());
        if !raft.is_witness() {
            through = through.min(member.apply.applied);
        }
        let is_worth = self.passed_by_followers(through).0 > start.0.midpoint(last.0);
        if !is_worth {
            return;
        }
        let snapshots = &mut self.member.snapshots;
        snapshots.cut = through;
        if through <= snapshots.durable {
            self.compact_behind(through);
        } else {
            snapshots.is_wanted = true;
            self.snapshot_when_due();
        }
    }
}
