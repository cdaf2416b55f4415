//! Notices a disk or a state machine that does not finish its work.
//!
//! The core hands over for its disk. For the state machine, the leader asks the followers how far
//! they have applied. So a command that hangs everywhere moves no leadership.

use std::mem;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Commitment, Explanation, Index, Role};

use super::{Driver, MemberState, Step};
use crate::apply::ApplyJob;
use crate::disk::DiskJob;
use crate::{ReadFailed, Replicated, Stall};

/// How often a log is [tended](quorate_raft_log::Log::tend).
pub(crate) const TEND_EVERY: Duration = Duration::from_secs(1);

/// A state machine gets this many stall timeouts.
const APPLY_PATIENCE: u32 = 5;

/// A sync is slow if it takes this fraction of the stall timeout.
const SLOW_FRACTION: u32 = 8;

/// Slow syncs are forgotten after this many stall timeouts without a further one.
const SLOW_MEMORY: u32 = 20;

/// A snapshot is reported each time that it has taken this many more stall timeouts.
const SNAPSHOT_PATIENCE: u32 = 40;

#[derive(Default)]
pub(super) struct Stalls {
    /// When each worker was last idle, or last finished a job.
    pub(super) disk_at: Instant,
    pub(super) apply_at: Instant,
    pub(super) found: Option<Stall>,
    /// The time of the slow syncs since the last fast one. A single hang does not reach the
    /// timeout.
    slow_for: Duration,
    /// When the last of them has ended.
    slow_at: Instant,
    pub(super) slow_sync: Option<Duration>,
    pub(super) is_tending: bool,
    ask_at: Instant,
    snapshot_warned_at: Instant,
}

impl Stalls {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            disk_at: now,
            apply_at: now,
            ..Self::default()
        }
    }
}

impl<S: Replicated> MemberState<S> {
    pub(super) fn waits_for_workers(&self) -> bool {
        let batches = self.apply.batches();
        self.stalls.found.is_some()
            || self.stalls.slow_sync.is_some()
            || !self.disk.is_idle()
            || batches > 0 && batches > self.inbox.0.published.batches()
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Begins a turn, after the finished batches were counted.
    pub(super) fn note_idle_workers(&mut self) {
        if self.member.disk.is_idle() {
            self.member.stalls.disk_at = self.now;
        }
        if self.member.apply.batches() == 0 {
            self.member.stalls.apply_at = self.now;
        }
    }

    pub(super) fn watch_workers(&mut self) {
        let stalls = &mut self.member.stalls;
        let oldest = stalls.disk_at.min(stalls.apply_at);
        if stalls.found.is_some()
            || self.now.as_nanos().saturating_sub(oldest.as_nanos()) >= self.common.stall_nanos
        {
            self.check_workers();
        }
        if !self.member.stalls.slow_for.is_zero() {
            self.forget_old_syncs();
        }
        if let Step::Writing { since } = self.member.snapshots.step {
            self.watch_snapshot(since);
        }
        if (self.member.snapshots.spare.as_ref()).is_some_and(|spare| self.now >= spare.tend_at) {
            self.tend_spare();
        }
        // The groups of a host share their files, so any of them does this for all.
        if self.now >= self.common.tend_at
            && !mem::replace(&mut self.member.stalls.is_tending, true)
        {
            self.common.tend_at = self.now + TEND_EVERY;
            self.ask_disk(DiskJob::Tend);
        }
    }

    /// Reports a disk whose syncs have all been slow for a stall timeout.
    pub(super) fn note_sync(&mut self, took: Duration) {
        let timeout = Duration::from_nanos(self.common.stall_nanos);
        let stalls = &mut self.member.stalls;
        if took < timeout / SLOW_FRACTION && stalls.slow_for.is_zero() {
            return;
        }
        stalls.slow_at = self.now;
        stalls.slow_for = if took < timeout / SLOW_FRACTION {
            Duration::ZERO
        } else {
            stalls.slow_for.saturating_add(took.min(timeout / 2))
        };
        let slow_sync = (stalls.slow_for >= timeout).then_some(took);
        let id = self.member.id.0;
        match (mem::replace(&mut stalls.slow_sync, slow_sync), slow_sync) {
            (None, Some(_)) => tracing::warn!(
                id,
                "the disk is slow: a sync of the log takes {took:.0?}. Check whether the volume \
                 is throttled or failing"
            ),
            (Some(_), None) => tracing::info!(id, "the disk is fast again"),
            _ => {}
        }
    }

    /// An idle node has no sync that could show that its disk has recovered.
    #[cold]
    fn forget_old_syncs(&mut self) {
        let stalls = &mut self.member.stalls;
        if self.now.since(stalls.slow_at) / SLOW_MEMORY < self.raft.config().stall_timeout {
            return;
        }
        stalls.slow_for = Duration::ZERO;
        if stalls.slow_sync.take().is_some() {
            tracing::info!(id = self.member.id.0, "no recent sync has been slow");
            self.publish();
        }
    }

    #[cold]
    fn watch_snapshot(&mut self, since: Instant) {
        let warned_at = &mut self.member.stalls.snapshot_warned_at;
        let quiet = self.now.since(since.max(*warned_at)) / SNAPSHOT_PATIENCE;
        if quiet >= Duration::from_nanos(self.common.stall_nanos) {
            *warned_at = self.now;
            tracing::warn!(
                id = self.member.id.0,
                seconds = self.now.since(since).as_secs(),
                "a snapshot is still being written, and the log grows until it is done"
            );
        }
    }

    #[cold]
    fn check_workers(&mut self) {
        let stalls = &mut self.member.stalls;
        let config = self.raft.config();
        let applies = self.now.since(stalls.apply_at) / APPLY_PATIENCE < config.stall_timeout;
        let found = if self.now.since(stalls.disk_at) >= config.stall_timeout {
            Some(Stall::Disk)
        } else {
            (!applies).then_some(Stall::StateMachine)
        };
        if !applies && self.raft.role() == Role::Leader && self.now >= stalls.ask_at {
            stalls.ask_at = self.now + config.stall_timeout / 2;
            for &id in self.raft.membership().clone().members() {
                self.tell_version(id);
            }
        }
        if mem::replace(&mut self.member.stalls.found, found) != found {
            let id = self.member.id.0;
            match found {
                Some(stall) => tracing::warn!(
                    id,
                    "{stall}. A leader hands over if another member does better"
                ),
                None => tracing::info!(id, "the disk and the state machine work again"),
            }
            self.publish();
        }
    }

    /// Handles a follower that has told this leader its last applied entry.
    pub(super) fn compare_applied(&mut self, follower: NodeId, applied: Index) {
        if self.member.stalls.found == Some(Stall::StateMachine) && applied >= self.raft.applied() {
            // After a refusal, the leader asks again.
            let _ = self.raft.transfer_leadership(follower, self.now);
        }
    }

    /// Lets the callers of a former leader try elsewhere, if it could not answer them.
    pub(super) fn release_callers_if_stalled(&mut self) {
        if matches!(
            self.explain().commit,
            Commitment::DiskStalls | Commitment::StateMachineStalls
        ) {
            self.member.proposals.abandon_placed();
            let leader = self.raft.leader();
            self.member
                .apply
                .ask(ApplyJob::FailReads(ReadFailed::NotLeader { leader }));
        }
    }

    pub(super) fn explain(&self) -> Explanation {
        let mut explanation = self.raft.explain(self.now);
        match self.member.stalls.found {
            Some(Stall::Disk) => explanation.commit = Commitment::DiskStalls,
            Some(Stall::StateMachine) => explanation.commit = Commitment::StateMachineStalls,
            None => {}
        }
        explanation
    }
}
