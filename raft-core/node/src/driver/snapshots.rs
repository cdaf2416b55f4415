//! This node's own snapshots: when one is due, and its steps until the log has its record.
//!
//! Each step makes durable what the next one relies on: first the state, then its record in the
//! log, and only then are older snapshots and entries removed (Raft §7). After a crash at any
//! point, the newest record has its files, and the log has all entries after it.

mod check;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Index, Position, Snapshot};

use super::bundles::Bundles;
use super::due::Due;
use super::sizes::Sizes;
use super::{Driver, TEND_EVERY};
use crate::apply::ApplyJob;
use crate::disk::DiskJob;
use crate::options::free_bytes;
use crate::snapshots::{Folder, Save, SaveJob, SaveReport, SnapshotJob};
use crate::work::{Pools, Worker};
use crate::{NodeOptions, Pace, Replicated};
use check::Check;

/// States above this size are saved less often.
const LARGE_STATE_BYTES: u64 = 64 << 20;
/// About what a command saves in the log by being in a bundle.
const SAVED_BYTES: u64 = 50;
/// A member is quiet if its log grows by less than `BUSY_BYTES` within `QUIET_TIME`.
const BUSY_BYTES: u64 = 8 << 20;
const QUIET_TIME: Duration = Duration::from_secs(60);

pub(super) struct Snapshots {
    /// `None` once the member stops. Then no further worker starts.
    pub(super) files: Option<Files>,
    /// Started when the first snapshot is written.
    pub(super) save: Option<Worker<SaveJob>>,
    pub(super) seed: u64,
    pub(super) step: Step,
    /// The last entry in the newest snapshot, durable or not.
    pub(super) newest: Index,
    /// The last entry in the newest durable snapshot.
    pub(super) durable: Index,
    /// The value of `durable` at the last check of the free space, if nothing was being written.
    pub(super) resting_at: Option<Index>,
    /// The size of the last state that this node saved, received, or started from.
    pub(super) state_bytes: u64,
    /// Whether the newest snapshot is damaged and must be replaced.
    pub(super) is_damaged: bool,
    /// See [`NodeStatus::has_repaired`](crate::NodeStatus::has_repaired).
    pub(super) has_repaired: bool,
    /// Whether the program has asked for a snapshot.
    pub(super) is_wanted: bool,
    /// The host wants the entries up to this one removed.
    pub(super) cut: Index,
    due: Due,
    pub(super) check: Check,
    /// Followers for which the newest snapshot is being read.
    pub(super) loading_for: BTreeSet<NodeId>,
    /// Followers that received a snapshot, and may not have caught up since.
    pub(super) followers: BTreeSet<NodeId>,
    /// The log is kept from here on only because of these followers.
    pub(super) kept_until_passed: Option<Index>,
    pub(super) sizes: Sizes,
    pub(super) bundles: Bundles,
    /// How far a default limit of the log may grow with the state.
    pub(super) growth_bytes: u64,
    /// `None` unless the folder may have the file of an old snapshot, for reuse.
    pub(super) spare: Option<Spare>,
}

#[derive(Default)]
pub(super) struct Spare {
    pub(super) tend_at: Instant,
    /// When the log was last seen busy, and the bytes at which it will be again.
    busy_at: Instant,
    busy_from_bytes: u64,
    is_quiet: bool,
}

/// What the workers with snapshot files need. Dropping it interrupts their writing.
pub(super) struct Files {
    pub(super) folder: Folder,
    pace: Option<Arc<Pace>>,
}

impl Files {
    pub(super) fn for_worker(&mut self, pools: &Pools) -> (Folder, Arc<Pace>) {
        let pace = self.pace.get_or_insert_with(|| pools.pace.share().into());
        (self.folder.clone(), Arc::clone(pace))
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        if let Some(pace) = &self.pace {
            pace.stop();
        }
    }
}

/// The steps of a snapshot, in their order. Each waits for the report of one job, so there is one
/// snapshot at a time.
#[derive(Debug, Eq, PartialEq)]
pub(super) enum Step {
    Idle,
    /// In place of all other steps, the state is frozen and written for a [check].
    Checking,
    /// The state machine makes a view of its state, between two batches.
    Freezing,
    /// Another thread writes that view, while the state machine goes on (thesis §5.1.1).
    Writing {
        since: Instant,
    },
    /// The state is written, but has entries that a leader has applied before its own sync. A start
    /// would take its record beyond the end of the log for damage.
    AheadOfLog(Box<Snapshot>),
    /// The log saves the record that names the written state. From then on the snapshot counts.
    Recording,
    /// The log removes old entries. It does so in parts, and these are the last indexes of the
    /// remaining ones.
    Purging(VecDeque<Index>),
}

impl Snapshots {
    pub(super) fn new(folder: Folder, newest: Index, seed: u64, options: &NodeOptions) -> Self {
        let bound_bytes = match options.snapshot_every_bytes {
            0 => options.keep_bytes,
            bytes => bytes,
        };
        // The folder is created with its first snapshot.
        let free = free_bytes(&**folder.env().files(), folder.path());
        let growth_bytes = options.growth.max_bytes.min(free / 8);
        let step_bytes = folder.env().limits().purge_step_bytes;
        let spare = (newest > Index::ZERO && folder.has_spare()).then(Spare::default);
        Self {
            files: Some(Files { folder, pace: None }),
            save: None,
            seed,
            step: Step::Idle,
            newest,
            durable: newest,
            resting_at: None,
            state_bytes: 0,
            is_damaged: false,
            has_repaired: false,
            is_wanted: false,
            cut: Index::ZERO,
            due: Due::new(seed),
            check: Check::default(),
            loading_for: BTreeSet::new(),
            followers: BTreeSet::new(),
            kept_until_passed: None,
            sizes: Sizes::new(bound_bytes, step_bytes),
            bundles: Bundles::default(),
            growth_bytes,
            spare,
        }
    }

    pub(super) const fn sized(mut self, state_bytes: u64) -> Self {
        self.state_bytes = state_bytes;
        self
    }

    pub(super) const fn is_idle(&self) -> bool {
        matches!(self.step, Step::Idle)
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Whether to take a snapshot when the state has reached `applied`.
    pub(super) fn is_snapshot_due(&self, applied: Index) -> bool {
        let snapshots = &self.member.snapshots;
        let options = &self.common.options;
        if !snapshots.is_idle() || applied <= snapshots.newest {
            return false;
        }
        let every = snapshots.due.after(options.snapshot_every);
        let every_bytes = snapshots.due.after(options.snapshot_every_bytes);
        let extra = snapshots.bundles.extra_between(snapshots.newest, applied);
        let since = applied.0 - snapshots.newest.0 + extra;
        let bytes = snapshots.sizes.after(snapshots.newest);
        // A start replays each command. So bundles must not make a snapshot seem less worthwhile.
        let unbundled_bytes = bytes + extra * SAVED_BYTES;
        // Writing a large state for a few small entries would waste the disk (thesis §5.1.2).
        // A state on disk is only synced.
        let is_written = !self.member.apply.is_on_disk;
        let cost = if is_written { snapshots.state_bytes } else { 0 };
        // `Due` leaves out an eighth on average, so the log grows by twice the state.
        let worth_bytes = (cost.saturating_mul(16) / 7).min(snapshots.growth_bytes);
        let is_worth = unbundled_bytes >= snapshots.due.after(worth_bytes);
        let chosen = options.chosen_limits();
        let by_entries = (1..=since).contains(&every)
            && (cost <= LARGE_STATE_BYTES || unbundled_bytes >= cost / 4)
            && (is_worth || chosen.snapshot_every.is_some());
        let by_bytes = (1..=bytes).contains(&every_bytes)
            && (is_worth || chosen.snapshot_every_bytes.is_some());
        // A joining member can have applied entries before it knows any membership, and a snapshot
        // needs one.
        (by_entries || by_bytes || snapshots.is_damaged || snapshots.is_wanted)
            && self.raft.membership_at(applied).is_some()
    }

    pub(super) fn snapshot_when_due(&mut self) {
        if self.is_snapshot_due(self.member.apply.applied) {
            let snapshots = &mut self.member.snapshots;
            snapshots.is_damaged = false;
            snapshots.is_wanted = false;
            snapshots.step = Step::Freezing;
            snapshots.due.begin();
            // The job queues behind the batches that the worker has, so the report names the
            // position.
            self.member.apply.ask(ApplyJob::Save);
        }
    }

    /// Drops the job if the member stops.
    pub(super) fn ask_save(&mut self, job: SaveJob) {
        let Snapshots { files, save, .. } = &mut self.member.snapshots;
        let inbox = &self.member.inbox.0;
        let Some(files) = files else {
            return;
        };
        let pools = &self.common.pools;
        let worker = save.get_or_insert_with(|| {
            let (folder, pace) = files.for_worker(pools);
            let done = Arc::clone(inbox) as _;
            Worker::start(
                Save { folder, pace, done },
                &pools.save,
                Arc::clone(inbox) as _,
            )
        });
        worker.send(job);
    }

    /// Hands the frozen state to the worker that writes it.
    pub(super) fn save_state(&mut self, position: Position, what: SnapshotJob) {
        let what = match (what, &self.member.snapshots.step) {
            (SnapshotJob::State(state), Step::Checking) => return self.check_frozen(state),
            (what, _) => what,
        };
        debug_assert_eq!(self.member.snapshots.step, Step::Freezing);
        debug_assert!(position.index <= self.raft.commit());
        // A newer snapshot may have arrived from the leader while the state was frozen.
        let is_newest = position.index > self.member.snapshots.newest;
        if is_newest && let Some(membership) = self.raft.membership_at(position.index) {
            // A snapshot has the membership as of its last entry (Raft §7). The current one may be
            // uncommitted.
            let membership = membership.clone();
            self.member.snapshots.newest = position.index;
            self.member.snapshots.step = Step::Writing { since: self.now };
            let job = SaveJob {
                position,
                membership,
                what,
            };
            self.ask_save(job);
        } else {
            self.end_snapshot();
        }
    }

    pub(super) fn take_save_report(&mut self, report: SaveReport) {
        let has_failed = matches!(
            report,
            SaveReport::GivenUp | SaveReport::BadState | SaveReport::Copied(None)
        );
        if has_failed && !self.has_to_stop() {
            self.member.counters.snapshots_failed += 1;
        }
        match (report, &self.member.snapshots.step) {
            (SaveReport::Copied(copy), _) => self.send_copy(copy),
            (SaveReport::Failed(fault), _) => self.fail(fault),
            (SaveReport::NoRoom { free_bytes }, _) => self.note_no_room(free_bytes),
            (SaveReport::NoRoomForCopy { needed_bytes }, _) => self.note_refused_copy(needed_bytes),
            (SaveReport::Written(snapshot, state_bytes), &Step::Writing { since }) => {
                if snapshot.position.index >= self.member.snapshots.newest {
                    self.record(|times| times.save.record(self.now.since(since), 1));
                    self.member.snapshots.state_bytes = state_bytes;
                }
                self.member.snapshots.step = Step::AheadOfLog(Box::new(snapshot));
                self.record_when_durable();
                self.note_written_state();
            }
            (SaveReport::BadState, Step::Writing { .. }) => {
                self.note_bad_state();
                self.end_snapshot();
            }
            (SaveReport::Checked(written), Step::Checking) => self.end_check(written),
            (SaveReport::GivenUp, Step::Writing { .. }) => self.end_snapshot(),
            (report, step) => unreachable!("{report:?} answers no job of {step:?}"),
        }
    }

    /// Lets the log name a written state, once the log has all its entries. `DiskReport::Saved`
    /// then starts the compaction.
    pub(super) fn record_when_durable(&mut self) {
        let snapshots = &mut self.member.snapshots;
        let Step::AheadOfLog(snapshot) = &snapshots.step else {
            return;
        };
        if snapshot.position.index < snapshots.newest {
            // A newer snapshot has arrived from the leader. This one gets no record, because its
            // position is no longer in the log. Keep the files of a received snapshot that the
            // state machine has not restored yet.
            let newest = snapshots.durable.min(self.member.apply.applied);
            self.transfers().clean(newest, false);
            self.end_snapshot();
        } else if snapshot.position.index <= self.raft.durable() {
            let record = DiskJob::Save(Snapshot::clone(snapshot));
            snapshots.step = Step::Recording;
            self.ask_disk(record);
        }
    }

    /// Removes the snapshots before an own one, but keeps one file for the next snapshot.
    pub(super) fn clean_behind(&mut self, newest: Index) {
        let snapshots = &mut self.member.snapshots;
        let has_file = snapshots.state_bytes >= self.common.limits.max_here_bytes as u64;
        let keeps_spare = has_file && !self.member.apply.is_on_disk;
        snapshots.spare = keeps_spare.then(Spare::default);
        self.transfers().clean(newest, keeps_spare);
    }

    /// Frees the spare file when it is no longer worth its room.
    #[cold]
    pub(super) fn tend_spare(&mut self) {
        let Some(spare) = &mut self.member.snapshots.spare else {
            return;
        };
        spare.tend_at = self.now + TEND_EVERY;
        let log_bytes = self.member.counters.log_bytes;
        if log_bytes >= spare.busy_from_bytes {
            spare.busy_from_bytes = log_bytes + BUSY_BYTES;
            spare.busy_at = self.now;
        }
        let is_quiet = self.now.since(spare.busy_at) >= QUIET_TIME;
        spare.is_quiet = is_quiet;
        self.transfers().tend_spare(is_quiet);
    }

    /// A snapshot may have left a new spare since the worker removed the old one.
    pub(super) fn forget_spare(&mut self) {
        self.member.snapshots.spare.take_if(|spare| spare.is_quiet);
    }

    /// Ends a snapshot, and begins the next one if it is due. An idle member gets no later batch
    /// that would check.
    pub(super) fn end_snapshot(&mut self) {
        self.member.snapshots.step = Step::Idle;
        if !self.has_to_stop() {
            self.snapshot_when_due();
        }
    }
}
