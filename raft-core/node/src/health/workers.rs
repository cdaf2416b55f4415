//! Notices a disk or a state machine that is slow, or does not finish its work.

use std::mem;
use std::time::Duration;

use quorate_clocks::Instant;

use super::{Action, Health, Notice};
use crate::Stall;

/// A state machine gets this many stall timeouts.
const APPLY_TIMEOUTS: u32 = 5;
/// A leader stays for at least this many stall timeouts while it copies its state.
const COPY_TIMEOUTS: u32 = 40;
/// A sync is slow if it takes this fraction of the stall timeout.
const SLOW_FRACTION: u32 = 8;
/// Slow syncs are forgotten after this many stall timeouts without a further one.
const SLOW_MEMORY: u32 = 20;

/// The stall timeout in nanoseconds, which costs each turn least. `u64::MAX` if it is turned off.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StallTimeout(u64);

impl StallTimeout {
    pub(crate) fn new(configured: Duration) -> Self {
        let nanos = u64::try_from(configured.as_nanos()).ok();
        Self(nanos.filter(|nanos| *nanos > 0).unwrap_or(u64::MAX))
    }

    pub(crate) const fn get(self) -> Duration {
        Duration::from_nanos(self.0)
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Workers {
    /// When each worker was last idle, or last finished a job.
    disk_at: Instant,
    apply_at: Instant,
    pub(super) stall: Option<Stall>,
    /// The time of the slow syncs since the last fast one. A single hang does not reach the
    /// timeout.
    slow_for: Duration,
    /// When the last of them has ended.
    slow_at: Instant,
    pub(super) slow_sync: Option<Duration>,
}

/// The copies of the state that the state machine makes for followers.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Copying {
    since: Option<Instant>,
    longest: Duration,
}

impl Copying {
    /// Whether a running copy explains a stall. A successor would only begin the same copy, so the
    /// leader stays until the copy probably hangs. That limit grows with each longer copy.
    pub(super) fn explains_stall(&self, timeout: Duration, now: Instant) -> bool {
        let limit = timeout.saturating_mul(COPY_TIMEOUTS).max(self.longest * 2);
        self.since.is_some_and(|since| now.since(since) < limit)
    }
}

impl Health {
    /// The disk is idle, or has finished a job.
    pub(crate) const fn handle_disk_progress(&mut self, now: Instant) {
        self.workers.disk_at = now;
    }

    /// The state machine has no entries to apply, or has applied some.
    pub(crate) const fn handle_apply_progress(&mut self, now: Instant) {
        self.workers.apply_at = now;
    }

    pub(crate) fn handle_copy_begun(&mut self, now: Instant) {
        self.wake().copying.since = Some(now);
    }

    pub(crate) fn handle_copy_done(&mut self, now: Instant) {
        let copying = &mut self.wake().copying;
        if let Some(since) = copying.since.take() {
            copying.longest = copying.longest.max(now.since(since));
        }
        self.handle_apply_progress(now);
        // A poll may come before the next watch, and nothing would explain the stall then.
        if self.workers.stall == Some(Stall::StateMachine) {
            self.workers.stall = None;
            self.announce(Notice::Stall(None));
        }
    }

    /// A disk is slow if all its syncs have been slow for a stall timeout.
    #[inline]
    pub(crate) fn handle_sync(&mut self, took: Duration, timeout: StallTimeout, now: Instant) {
        let timeout = timeout.get();
        let workers = &mut self.workers;
        if took >= timeout / SLOW_FRACTION {
            workers.slow_at = now;
            workers.slow_for = workers.slow_for.saturating_add(took.min(timeout / 2));
            if workers.slow_for >= timeout && workers.slow_sync.replace(took).is_none() {
                self.announce(Notice::SlowDisk(took));
            }
        } else if !workers.slow_for.is_zero() {
            self.forget_slow_syncs(Notice::FastDisk);
        }
    }

    /// Call it in each turn, after the progress of the workers.
    #[inline]
    pub(crate) fn watch_workers(&mut self, timeout: StallTimeout, now: Instant) {
        let workers = &self.workers;
        let oldest = workers.disk_at.min(workers.apply_at);
        if workers.stall.is_some()
            || !workers.slow_for.is_zero()
            || now.as_nanos().saturating_sub(oldest.as_nanos()) >= timeout.0
        {
            self.check_workers(timeout.get(), now);
        }
    }

    #[cold]
    fn check_workers(&mut self, timeout: Duration, now: Instant) {
        let workers = &mut self.workers;
        let stall = if now.since(workers.disk_at) >= timeout {
            Some(Stall::Disk)
        } else {
            (now.since(workers.apply_at) / APPLY_TIMEOUTS >= timeout).then_some(Stall::StateMachine)
        };
        if mem::replace(&mut workers.stall, stall) != stall {
            self.announce(Notice::Stall(stall));
        }
        // An idle node has no sync that could show that its disk has recovered.
        if now.since(self.workers.slow_at) / SLOW_MEMORY >= timeout {
            self.forget_slow_syncs(Notice::NoRecentSlowSync);
        }
    }

    #[cold]
    fn forget_slow_syncs(&mut self, why: Notice) {
        self.workers.slow_for = Duration::ZERO;
        if self.workers.slow_sync.take().is_some() {
            self.announce(why);
        }
    }

    #[cold]
    fn announce(&mut self, notice: Notice) {
        let actions = &mut self.wake().actions;
        actions.extend([Action::Log(notice), Action::Publish]);
    }
}
