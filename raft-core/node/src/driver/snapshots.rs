//! This node's own snapshots: when one is due, and its steps until the log has its record.

use std::collections::{BTreeSet, VecDeque};

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Index, Message, Position};
use quorate_transport::Transport;

use super::Driver;
use super::due::Due;
use super::sizes::Sizes;
use crate::Replicated;
use crate::apply::ApplyJob;
use crate::disk::DiskJob;
use crate::snapshots::{SaveJob, SaveReport, SaveWhat, Stored};
use crate::work::Worker;

/// States above this size are saved less often.
const LARGE_STATE_BYTES: u64 = 64 << 20;

pub(super) struct Snapshots {
    pub(super) save: Worker<SaveJob>,
    pub(super) step: Step,
    /// The last entry in the newest snapshot, durable or not.
    pub(super) newest: Index,
    /// The last entry in the newest durable snapshot.
    pub(super) durable: Index,
    /// The size of the last state that this node wrote.
    state_bytes: u64,
    /// Whether the newest snapshot is damaged and must be replaced.
    pub(super) has_decayed: bool,
    due: Due,
    /// Followers for which the newest snapshot is being read.
    pub(super) loading_for: BTreeSet<NodeId>,
    /// Followers that received a snapshot, and may not have caught up since.
    pub(super) followers: BTreeSet<NodeId>,
    /// The log is kept from here on only because of these followers.
    pub(super) kept_until_passed: Option<Index>,
    pub(super) sizes: Sizes,
}

/// The steps of a snapshot, in their order. Each waits for the report of one job, so there is one snapshot at a time.
#[derive(Debug, Eq, PartialEq)]
pub(super) enum Step {
    Idle,
    Freezing,
    Writing {
        since: Instant,
    },
    /// The log saves the record.
    Recording,
    /// The log removes old entries. These are the ends of the remaining parts.
    Purging(VecDeque<Index>),
}

impl Snapshots {
    pub(super) fn new(save: Worker<SaveJob>, newest: Index, seed: u64, sizes: Sizes) -> Self {
        Self {
            save,
            step: Step::Idle,
            newest,
            durable: newest,
            state_bytes: 0,
            has_decayed: false,
            due: Due::new(seed),
            loading_for: BTreeSet::new(),
            followers: BTreeSet::new(),
            kept_until_passed: None,
            sizes,
        }
    }

    pub(super) const fn is_idle(&self) -> bool {
        matches!(self.step, Step::Idle)
    }

    /// The bytes that the log must have grown by before another snapshot is worth its cost.
    const fn worth_bytes(&self) -> u64 {
        if self.state_bytes > LARGE_STATE_BYTES {
            self.state_bytes / 4
        } else {
            0
        }
    }
}

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    pub(super) fn snapshot_when_due(&mut self) {
        let snapshots = &mut self.snapshots;
        let every = snapshots.due.after(self.options.snapshot_every);
        let every_bytes = snapshots.due.after(self.options.snapshot_every_bytes);
        if !snapshots.is_idle() || self.applied <= snapshots.newest {
            return;
        }
        let since = self.applied.0 - snapshots.newest.0;
        let bytes = snapshots.sizes.after(snapshots.newest);
        let by_entries = every > 0 && since >= every && bytes >= snapshots.worth_bytes();
        let by_bytes = every_bytes > 0 && bytes >= every_bytes;
        // A joining member can have applied entries before it knows any membership, and a snapshot needs one.
        let has_membership = || self.raft.membership_at(self.applied).is_some();
        if (by_entries || by_bytes || snapshots.has_decayed) && has_membership() {
            snapshots.has_decayed = false;
            snapshots.step = Step::Freezing;
            snapshots.due.begin();
            self.apply.ask(ApplyJob::Save);
        }
    }

    /// Finishes a snapshot on another thread.
    pub(super) fn save_state(&mut self, position: Position, what: SaveWhat) {
        debug_assert_eq!(self.snapshots.step, Step::Freezing);
        debug_assert!(position.index <= self.raft.commit());
        // A snapshot from the leader can be newer.
        let is_newest = position.index > self.snapshots.newest;
        if is_newest && let Some(membership) = self.raft.membership_at(position.index) {
            let membership = membership.clone();
            self.snapshots.newest = position.index;
            self.snapshots.step = Step::Writing { since: self.now };
            let job = SaveJob {
                position,
                membership,
                what,
            };
            self.snapshots.save.send(job);
        } else {
            self.end_snapshot();
        }
    }

    pub(super) fn take_save_report(&mut self, report: SaveReport) {
        match (report, &self.snapshots.step) {
            (SaveReport::Copied(copy), _) => self.send_copy(copy),
            (SaveReport::Failed(fault), _) => {
                self.fault.get_or_insert(fault);
            }
            // The log has a newer one from the leader.
            (SaveReport::Written(snapshot), Step::Writing { .. })
                if snapshot.position.index < self.snapshots.newest =>
            {
                self.transfers
                    .clean(self.snapshots.durable.min(self.applied));
                self.end_snapshot();
            }
            (SaveReport::Written(snapshot), &Step::Writing { since }) => {
                self.times.save.record(self.now.since(since), 1);
                let stored = Stored::decode(&snapshot.data);
                self.snapshots.state_bytes = stored.map_or(0, |stored| stored.bytes());
                self.snapshots.step = Step::Recording;
                self.disk.ask(DiskJob::Save(snapshot));
            }
            (SaveReport::GivenUp, Step::Writing { .. }) => self.end_snapshot(),
            (report, step) => unreachable!("{report:?} answers no job of {step:?}"),
        }
    }

    /// Lets the next snapshot begin. It may be due, and no further entry may come.
    pub(super) fn end_snapshot(&mut self) {
        self.snapshots.step = Step::Idle;
        if !self.has_to_stop() {
            self.snapshot_when_due();
        }
    }
}
