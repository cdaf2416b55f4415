//! The log's time, by which leases and idempotency keys expire.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_leases::LeaseClock;

use crate::sync::{Lock, lock};

/// Stamps commands with the log's time.
///
/// Replicas must agree on when a lease expires. So they do not use their own clocks, but the stamps
/// of the commands in the log. In each term the leader continues from the newest stamp that it has
/// applied, and adds the time that passes on its own monotonic clock. It follows that
///
/// * a lease lasts at least as long as promised, because the log's time never runs faster than the
///   leader's clock;
/// * a failover ends no lease early, because the log's time stands still while there is no leader.
///   Leases last longer by the time without a leader, and up to [`TICK`](Self::TICK);
/// * leases expire even if nobody writes, because a leader proposes [ticks](Self::tick_by) while
///   there are leases;
/// * wall clocks have no effect.
// The anchor must not move with each applied command. A command is applied some milliseconds after
// it was stamped, so under constant load the log's time would stand still.
#[derive(Debug, Default)]
pub(crate) struct StampClock {
    newest_applied_nanos: AtomicU64,
    has_leases: AtomicBool,
    anchor: Lock<Anchor>,
}

/// Where this node started to continue the log's time, and in which term.
#[derive(Debug)]
struct Anchor {
    term: u64,
    clock: LeaseClock,
}

impl Default for Anchor {
    fn default() -> Self {
        Self {
            term: 0,
            clock: LeaseClock::resume(Instant::ORIGIN, Instant::ORIGIN),
        }
    }
}

impl StampClock {
    /// How often a leader should call [`tick_by`](Self::tick_by): every second.
    pub(crate) const TICK: Duration = Duration::from_secs(1);

    /// Call this when a command with this stamp was applied, or a snapshot of this time restored.
    pub(crate) fn observe(&self, stamp: Instant) {
        self.newest_applied_nanos
            .fetch_max(stamp.as_nanos(), Ordering::AcqRel);
    }

    /// Sets whether there are leases that must expire.
    pub(crate) fn wait_for(&self, has_leases: bool) {
        self.has_leases.store(has_leases, Ordering::Release);
    }

    /// Returns the stamp for an [`Operation::Tick`](super::Operation::Tick) if the leader should
    /// propose one: there are leases, and the newest applied stamp is at least half a
    /// [`TICK`](Self::TICK) old.
    pub(crate) fn tick_by(&self, term: u64, clock: impl FnOnce() -> Instant) -> Option<Instant> {
        if !self.has_leases.load(Ordering::Acquire) {
            return None;
        }
        let newest = self.newest_applied();
        let stamp = self.stamp_by(term, clock);
        (stamp.since(newest) >= Self::TICK / 2).then_some(stamp)
    }

    /// The stamp for a command that the leader of `term` proposes. `clock` reads its own monotonic
    /// clock.
    ///
    /// The command must not enter the log in a later term. The log's time stood still in between,
    /// so this stamp can be ahead of it, and would end leases early.
    pub(crate) fn stamp_by(&self, term: u64, clock: impl FnOnce() -> Instant) -> Instant {
        let mut anchor = lock(&self.anchor);
        let newest = self.newest_applied();
        // The clock is read last. An anchor of a new stamp and an old reading would make the log's
        // time jump ahead.
        let now = clock();
        let stamp = anchor.clock.at(now);
        if term > anchor.term || stamp < newest {
            *anchor = Anchor {
                term: term.max(anchor.term),
                clock: LeaseClock::resume(newest, now),
            };
            return newest;
        }
        stamp
    }

    fn newest_applied(&self) -> Instant {
        Instant::from_nanos(self.newest_applied_nanos.load(Ordering::Acquire))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl StampClock {
        fn stamp(&self, term: u64, now: Instant) -> Instant {
            self.stamp_by(term, || now)
        }

        fn tick(&self, term: u64, now: Instant) -> Option<Instant> {
            self.tick_by(term, || now)
        }
    }

    fn ms(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    #[test]
    fn time_passes_while_every_command_is_applied_late() {
        let clock = StampClock::default();
        let commit_latency = Duration::from_millis(10);
        for now in 0..1_000 {
            let stamp = clock.stamp(1, ms(now));
            assert_eq!(stamp, ms(now));
            clock.observe(stamp.saturating_sub(commit_latency));
        }
    }

    #[test]
    fn time_stands_still_between_leaders() {
        let clock = StampClock::default();
        assert_eq!(clock.stamp(1, ms(50)), ms(0));
        clock.observe(clock.stamp(1, ms(80)));
        // In between, another node led for 5 ms and wrote one command. Then there was no leader for
        // a long time.
        clock.observe(ms(35));
        assert_eq!(clock.stamp(3, ms(100_000)), ms(35));
        assert_eq!(clock.stamp(3, ms(100_001)), ms(36));
    }

    /// Each node leads for a minute. Then the next node leads, whose clock shows a different time.
    #[test]
    fn time_goes_on_over_many_quiet_leaders() {
        let mut newest = ms(0);
        for term in 1..=10 {
            let clock = StampClock::default();
            clock.observe(newest);
            let start = 7_000_000 * term;
            assert_eq!(clock.tick(term, ms(start)), None, "nobody waits");
            clock.wait_for(true);
            for second in 0..60 {
                if let Some(stamp) = clock.tick(term, ms(start + 1_000 * second)) {
                    clock.observe(stamp);
                    newest = stamp;
                }
            }
        }
        assert_eq!(newest, ms(10 * 59_000));
    }

    #[test]
    fn a_leader_that_is_busy_does_not_tick() {
        let clock = StampClock::default();
        clock.wait_for(true);
        for second in 0..10 {
            let now = 1_000 * second;
            clock.observe(clock.stamp(1, ms(now)));
            assert_eq!(clock.tick(1, ms(now + 499)), None);
        }
        assert_eq!(clock.tick(1, ms(9_500)), Some(ms(9_500)));
    }

    #[test]
    fn a_newer_stamp_that_is_applied_late_moves_the_anchor_forward() {
        let clock = StampClock::default();
        assert_eq!(clock.stamp(2, ms(10)), ms(0));
        clock.observe(ms(500));
        assert_eq!(clock.stamp(2, ms(11)), ms(500));
        assert_eq!(clock.stamp(2, ms(13)), ms(502));
    }

    #[test]
    fn a_thread_that_stalls_after_reading_the_clock_does_not_move_the_time_ahead() {
        let clock = StampClock::default();
        assert_eq!(clock.stamp(1, ms(0)), ms(0));
        let stalls = || {
            clock.observe(ms(3_000));
            ms(1)
        };
        assert_eq!(clock.stamp_by(1, stalls), ms(1));
        assert_eq!(clock.stamp(1, ms(3_001)), ms(3_001));
    }

    #[test]
    fn a_caller_that_still_names_an_older_term_gets_a_stamp_of_the_newer() {
        let clock = StampClock::default();
        assert_eq!(clock.stamp(5, ms(10)), ms(0));
        assert_eq!(clock.stamp(4, ms(12)), ms(2));
    }

    #[test]
    fn the_first_stamp_of_a_term_repeats_the_newest_one_applied() {
        let clock = StampClock::default();
        clock.observe(Instant::from_millis(100));
        // The first stamp of a term repeats the newest stamp applied, however long ago that was.
        let first = clock.stamp(7, Instant::from_millis(9_000));
        assert_eq!(first, Instant::from_millis(100));
        let second = clock.stamp(7, Instant::from_millis(9_005));
        assert_eq!(second.since(first), Duration::from_millis(5));
    }
}
