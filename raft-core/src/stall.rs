//! A leader whose disk hangs hands over. Its followers commit without it, but it applies only what
//! is durable, so it would answer nobody.
//!
//! The leader times one entry after the other, on its own disk and on the fastest other one. So if
//! all disks are slow, the leadership stays.

use core::time::Duration;

use quorate_clocks::Instant;

use crate::{Index, Raft};

/// On equal disks, an entry can just miss a sync of the leader, and wait for this many.
const SLACK: u32 = 4;
/// Against disks that stall in turn, each hand-over doubles the timeout, up to this.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
const FORGIVEN_AFTER: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct DiskWatch {
    /// The last entry, and when it was first seen.
    newest: (Index, Instant),
    /// The same for the entry that is being timed.
    timed: (Index, Instant),
    /// The last time at which the successor was seen without that entry.
    even_at: Instant,
    /// The last entry that has caused a hand-over, and when.
    stalled: (Index, Instant),
    doubled_timeout: Duration,
}

crate::saved::saved!(struct DiskWatch {
    newest, timed, even_at, stalled, doubled_timeout
});

impl DiskWatch {
    /// Entries of an earlier term may have been replaced.
    pub(crate) fn begin_term(&mut self) {
        (self.newest, self.timed, self.stalled.0) = Default::default();
    }
}

impl Raft {
    /// Call it with each round of heartbeats, if the last entry is not durable.
    #[inline(never)]
    pub(crate) fn watch_disk(&mut self) {
        let mut timeout = self.config.stall_timeout;
        if timeout.is_zero() {
            return;
        }
        let (now, last, successor) = (self.now, self.log.last().index, self.successor());
        let others_suffice = self.reached_by_quorum(false, |peer| self.is_active(peer));
        let watch = &mut self.disk_watch;
        if watch.newest.0 != last {
            watch.newest = (last, now);
        }
        if watch.timed.0 <= self.gate.durable_index() {
            (watch.timed, watch.even_at) = (watch.newest, now);
        }
        let (index, began) = watch.timed;
        let mut ahead = self.peers.iter().filter(|peer| peer.matched >= index);
        let Some(to) = successor.filter(|to| ahead.any(|peer| peer.id == *to)) else {
            watch.even_at = now;
            return;
        };
        if others_suffice != Some(true) {
            return;
        }
        if now.since(watch.stalled.1) < FORGIVEN_AFTER {
            timeout = timeout.max(watch.doubled_timeout);
        }
        let slack = watch.even_at.since(began).saturating_mul(SLACK);
        if watch.stalled.0 != index && now.since(watch.even_at) >= timeout.saturating_add(slack) {
            watch.stalled = (index, now);
            watch.doubled_timeout = timeout.saturating_mul(2).min(MAX_TIMEOUT);
        }
        if self.has_stalled_disk() && self.transfer.is_none() {
            self.begin_transfer(to);
        }
    }

    /// Whether the entry for which this member hands over, or has done so, is still not durable.
    pub(crate) fn has_stalled_disk(&self) -> bool {
        self.gate.durable_index() < self.disk_watch.stalled.0.min(self.log.last().index)
    }
}
