//! A leader whose disk hangs hands over. Its followers commit without it, but a state on disk
//! applies only what is durable here, and the entries of any state pile up in memory.
//!
//! For writes, the leader times one entry after the other, on its own disk and on the fastest other
//! one. So if all disks are slow, the leadership stays. While the application waits for the disk,
//! the delays of consecutive entries add up, so a disk that is only slow causes a hand-over too.
//!
//! That needs a follower that gets the entry. A follower that waits for an
//! [`Event::Load`](crate::Event::Load) gets nothing, so the leader also times each load.

use core::time::Duration;

use quorate_clocks::Instant;

use crate::progress::{Mode, Progress};
use crate::{Cause, Index, Raft};

/// On equal disks, an entry can just miss a sync of the leader, and wait for this many.
const SLACK: u32 = 4;
/// A delay adds up with the next one if it has at least this fraction of the timeout.
const SLOW_FRACTION: u32 = 16;
/// The disk of every leader may stall. So each hand-over doubles the timeout, up to this limit.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
const FORGIVEN_AFTER: Duration = Duration::from_secs(600);
/// A load that delays only the leader's own application gets this many timeouts, like a state
/// machine. After a restart, the groups of a host all wait for such loads.
const APPLY_PATIENCE: u32 = 5;

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct DiskWatch {
    /// The last entry of the log.
    newest: Seen,
    /// The entry that is being timed.
    timed: Seen,
    /// The last time at which the successor was seen without the timed entry.
    even_at: Instant,
    /// How long the application has waited for the timed entry, beyond the slack.
    delay: Duration,
    /// The sum of the long delays of the entries right before it.
    earlier_delays: Duration,
    /// The last entry whose write has caused a hand-over.
    stalled: Index,
    /// When the open load began, or this leadership if that is later.
    load_began: Instant,
    /// Whether the open load has caused a hand-over.
    load_has_stalled: bool,
    /// When the last hand-over began.
    doubled_at: Instant,
    doubled_timeout: Duration,
}

crate::saved::saved!(struct DiskWatch {
    newest, timed, even_at, delay, earlier_delays, stalled, load_began, load_has_stalled,
    doubled_at, doubled_timeout
});

/// An entry, and when it was first seen.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
struct Seen {
    index: Index,
    at: Instant,
}

crate::saved::saved!(struct Seen {
    index, at
});

impl DiskWatch {
    /// Entries of an earlier term may have been replaced.
    pub(crate) fn begin_term(&mut self) {
        *self = Self {
            doubled_at: self.doubled_at,
            doubled_timeout: self.doubled_timeout,
            ..Self::default()
        };
    }

    pub(crate) const fn begin_load(&mut self, now: Instant) {
        self.load_began = now;
    }

    pub(crate) fn end_load(&mut self) {
        self.load_began = Instant::default();
        self.load_has_stalled = false;
    }

    fn timeout(&self, configured: Duration, now: Instant) -> Duration {
        if now.since(self.doubled_at) < FORGIVEN_AFTER {
            configured.max(self.doubled_timeout)
        } else {
            configured
        }
    }

    fn double(&mut self, timeout: Duration, now: Instant) {
        self.doubled_at = now;
        self.doubled_timeout = timeout.saturating_mul(2).min(MAX_TIMEOUT);
    }
}

impl Raft {
    /// Call it with each round of heartbeats, if the last entry is not durable.
    #[inline(never)]
    pub(crate) fn watch_writes(&mut self) {
        let Some(doubled) = self.stall_timeout() else {
            return;
        };
        let durable = self.gate.durable_index();
        // A leader that has synced an entry of its term has shown that hand-overs make progress.
        let timeout = if durable >= self.term_start {
            self.config.stall_timeout
        } else {
            doubled
        };
        let long = timeout / SLOW_FRACTION;
        let now = self.now;
        let last = self.log.last().index;
        let successor = self.fit_successor();
        let others_suffice = self.others_suffice();
        let is_far_behind = self.is_disk_far_behind();
        let watch = &mut self.disk_watch;
        // An entry that was appended and synced since the last call shows a fast disk.
        let has_kept_up = durable > watch.newest.index;
        if watch.newest.index != last {
            watch.newest = Seen {
                index: last,
                at: now,
            };
        }
        if watch.timed.index <= durable {
            let delay = core::mem::take(&mut watch.delay);
            watch.earlier_delays = if delay < long || has_kept_up {
                Duration::ZERO
            } else {
                watch.earlier_delays + delay
            };
            watch.timed = watch.newest;
            watch.even_at = now;
        }
        let timed = watch.timed;
        let mut ahead = self.peers.iter().filter(|peer| peer.matched >= timed.index);
        let Some(to) = successor.filter(|to| ahead.any(|peer| peer.id == *to)) else {
            watch.even_at = now;
            return;
        };
        if !others_suffice {
            return;
        }
        let slack = watch.even_at.since(timed.at).saturating_mul(SLACK);
        let delay = now.since(watch.even_at).saturating_sub(slack);
        if self.applied < timed.index || is_far_behind {
            watch.delay = delay;
        }
        let is_slow = watch.delay >= long && watch.earlier_delays + watch.delay >= doubled;
        if (delay >= timeout || is_slow) && watch.stalled != timed.index {
            watch.stalled = timed.index;
            // One hand-over doubles the timeout once, also if a load hangs beside the write.
            if !watch.load_has_stalled {
                watch.double(doubled, now);
            }
        }
        if self.has_stalled_write() && self.transfer.is_none() {
            self.begin_transfer(to);
        }
    }

    /// Call it with each timeout of a leader, if a load is open.
    #[inline(never)]
    pub(crate) fn watch_load(&mut self) {
        let Some(timeout) = self.stall_timeout() else {
            return;
        };
        let Some(successor) = self.fit_successor().filter(|_| self.others_suffice()) else {
            return;
        };
        // A load for a follower that no commit needs is no reason to hand over.
        let patience = if self.reached_by_quorum(true, |peer| self.is_fed(peer)) != Some(true) {
            timeout
        } else if self.applied < self.applicable() && !self.is_in_memory(self.applied.next()) {
            timeout.saturating_mul(APPLY_PATIENCE)
        } else {
            return;
        };
        if !self.disk_watch.load_has_stalled {
            if self.now.since(self.disk_watch.load_began) < patience {
                return;
            }
            if !self.has_stalled_write() {
                self.disk_watch.double(timeout, self.now);
            }
            self.disk_watch.load_has_stalled = true;
        }
        let mut peers = self.peers.iter();
        if !peers.any(|peer| peer.id == successor && self.is_fed(peer)) {
            self.step_down_stalled();
        } else if self.transfer.is_none() {
            self.begin_transfer(successor);
        }
    }

    /// Since when an [`Event::Load`](crate::Event::Load) is unanswered.
    pub(crate) fn loads_since(&self) -> Option<Instant> {
        self.loading.map(|_| self.disk_watch.load_began)
    }

    /// Whether the write or the load for which this member hands over, or has done so, is still
    /// open.
    pub(crate) fn has_stalled_disk(&self) -> bool {
        self.has_stalled_write() || self.disk_watch.load_has_stalled
    }

    /// Whether the entries that wait for the disk take over half of the room for proposals. Then a
    /// state in memory waits for the disk too.
    pub(crate) const fn is_disk_far_behind(&self) -> bool {
        self.gate.waiting_bytes() > self.config.max_uncommitted_bytes / 2
    }

    fn has_stalled_write(&self) -> bool {
        self.gate.durable_index() < self.disk_watch.stalled.min(self.log.last().index)
    }

    /// A transfer would have to send the successor the whole log. In an election, the other voters
    /// need only the committed entries, which one member of each of their quorums has.
    fn step_down_stalled(&mut self) {
        self.become_follower(self.hard_state.term, None, Cause::DiskStalled);
        // This member has the longest log, and would win again. The others stand within two
        // election timeouts.
        self.election_at = self.election_at + self.config.election_timeout.saturating_mul(2);
    }

    /// `None` if hand-overs are disabled.
    fn stall_timeout(&self) -> Option<Duration> {
        let timeout = self.config.stall_timeout;
        if timeout.is_zero() {
            return None;
        }
        Some(self.disk_watch.timeout(timeout, self.now))
    }

    /// Whether the voters that answer are a quorum without this leader.
    fn others_suffice(&self) -> bool {
        self.reached_by_quorum(false, |peer| self.is_active(peer)) == Some(true)
    }

    /// Whether a follower answers, and gets its next entry without a read of this leader's disk.
    fn is_fed(&self, peer: &Progress) -> bool {
        let takes_entries = matches!(peer.mode, Mode::Probe { .. } | Mode::Replicate { .. });
        self.is_active(peer) && (peer.is_witness || takes_entries && self.is_in_memory(peer.next))
    }

    /// Also true for the entries after the log.
    fn is_in_memory(&self, index: Index) -> bool {
        self.log.entries(index, index, 0).is_some()
    }
}
