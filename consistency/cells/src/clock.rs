//! The time for machines whose state is in cells.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, WallTime};

use crate::Version;

/// Tells the time to a machine whose state is in a cell, so that all clients of the store agree on
/// deadlines.
///
/// The clocks of two clients cannot be compared. If the store has a clock, its time counts. If it
/// has none, or if its clock went back, each client counts on its own clock from the moment when it
/// first saw a version of the cell. The writer had written that version before, so an observer
/// never sees a deadline too early. It sees it late by the time that nobody was looking.
///
/// All instants named `own` are read from one monotonic clock of this process, such as
/// [`SystemClock`](quorate_clocks::SystemClock).
///
/// ```
/// use std::time::Duration;
/// use quorate_cells::CellClock;
/// use quorate_clocks::{Instant, WallTime};
///
/// let mut clock = CellClock::new();
/// let (sent, received) = (Instant::from_millis(100), Instant::from_millis(104));
/// clock.answered(Some(WallTime::from_millis(5_000_000)), sent, received);
///
/// // The store read its clock somewhere between `sent` and `received`.
/// assert_eq!(clock.store_time(received), Some(Instant::from_millis(5_000_000)));
/// assert_eq!(clock.uncertainty(), Duration::from_millis(4));
/// ```
#[derive(Clone, Debug, Default)]
pub struct CellClock {
    latest: Option<ClockSample>,
    observed: BTreeMap<Bytes, Observed>,
    /// The previous generation of `observed`. With two generations, recent cells are never
    /// forgotten.
    observed_before: BTreeMap<Bytes, Observed>,
}

#[derive(Clone, Copy, Debug)]
struct ClockSample {
    time: WallTime,
    sent: Instant,
    received: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Observed {
    version: Version,
    machine_time: Instant,
    first_seen: Instant,
}

/// The most cells that are observed at a time. Forgetting one makes its deadlines late, never
/// early.
const MAX_OBSERVED: usize = 65_536;

impl CellClock {
    /// A clock that knows nothing yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Notes what the store's clock showed in an answer, between `sent` and `received`. The newest
    /// answer counts, because another server with another clock may have taken over.
    pub fn answered(&mut self, time: Option<WallTime>, sent: Instant, received: Instant) {
        if let Some(time) = time {
            self.latest = Some(ClockSample {
                time,
                sent,
                received,
            });
        }
    }

    /// The earliest time that the store's clock can show when the local clock shows `own`, or
    /// `None` if the store has not told its time.
    pub fn store_time(&self, own: Instant) -> Option<Instant> {
        let answer = self.latest?;
        let then = Instant::from_nanos(answer.time.as_nanos());
        Some(then + own.since(answer.received))
    }

    /// By how much the store's clock may be ahead of [`store_time`](Self::store_time).
    ///
    /// A deadline that was computed from `store_time` comes earlier for other clients by up to this
    /// time. Subtract it from a deadline that you rely on.
    pub fn uncertainty(&self) -> Duration {
        self.latest
            .map_or(Duration::ZERO, |answer| answer.received.since(answer.sent))
    }

    /// Notes the version of a cell, and the latest instant in the state of its machine. Call it
    /// before [`now`](Self::now). Read `own` after the answer.
    pub fn observe(&mut self, key: &[u8], version: Version, machine_time: Instant, own: Instant) {
        // After a restore, a store that counts its versions gives the same version to another
        // write.
        let same = |seen: &&Observed| (seen.version, seen.machine_time) == (version, machine_time);
        if self.observed.get(key).filter(same).is_some() {
            return;
        }
        let before = self.observed_before.get(key).filter(same);
        let seen = before.copied().unwrap_or(Observed {
            version,
            machine_time,
            first_seen: own,
        });
        if self.observed.len() >= MAX_OBSERVED / 2 {
            self.observed_before = std::mem::take(&mut self.observed);
        }
        self.observed.insert(Bytes::copy_from_slice(key), seen);
    }

    /// The time for the next call of the machine in the cell `key`. `wall` is the local wall clock.
    /// It only counts for a cell that does not exist, in a store without a clock.
    pub fn now(&self, key: &[u8], own: Instant, wall: WallTime) -> Instant {
        let store_time = self.store_time(own);
        let before = || self.observed_before.get(key);
        let Some(seen) = self.observed.get(key).or_else(before) else {
            return store_time.unwrap_or_else(|| Instant::from_nanos(wall.as_nanos()));
        };
        match store_time {
            Some(time) if time >= seen.machine_time => time,
            // The store has no clock, or its clock went back. Waiting until it catches up could
            // take hours.
            _ => seen.machine_time + own.since(seen.first_seen),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    #[test]
    fn the_time_of_the_newest_answer_counts_also_if_it_is_earlier() {
        let mut clock = CellClock::new();
        clock.answered(Some(WallTime::from_millis(9_000)), at(10), at(20));
        clock.answered(None, at(30), at(30));
        assert_eq!(clock.store_time(at(50)), Some(at(9_030)));
        clock.answered(Some(WallTime::from_millis(7_000)), at(50), at(51));
        assert_eq!(clock.now(b"key", at(61), WallTime::MAX), at(7_010));
        assert_eq!(clock.uncertainty(), Duration::from_millis(1));
    }

    #[test]
    fn without_a_store_clock_time_goes_on_from_the_moment_when_a_version_was_first_seen() {
        let mut clock = CellClock::new();
        let wall = WallTime::from_millis(5);
        assert_eq!(clock.now(b"key", at(1_000), wall), at(5));
        clock.observe(b"key", Version(1), at(70), at(1_000));
        clock.observe(b"key", Version(1), at(70), at(1_500));
        assert_eq!(clock.now(b"key", at(1_600), wall), at(670));
        clock.observe(b"key", Version(2), at(300), at(2_000));
        assert_eq!(clock.now(b"key", at(2_001), wall), at(301));
    }

    /// Another server took over, and its clock is an hour behind.
    #[test]
    fn time_goes_on_when_the_clock_of_the_store_went_back() {
        let mut clock = CellClock::new();
        let hour = 3_600_000;
        clock.answered(Some(WallTime::from_millis(hour + 20)), at(0), at(0));
        clock.observe(b"key", Version(1), at(hour), at(0));
        assert_eq!(clock.now(b"key", at(5), WallTime::MAX), at(hour + 25));
        clock.answered(Some(WallTime::from_millis(30)), at(10), at(10));
        assert_eq!(clock.now(b"key", at(15), WallTime::MAX), at(hour + 15));
    }

    #[test]
    fn a_version_that_a_restored_store_uses_again_is_a_new_write() {
        let mut clock = CellClock::new();
        clock.observe(b"key", Version(9), at(100), at(0));
        clock.observe(b"key", Version(9), at(500), at(60_000));
        assert_eq!(clock.now(b"key", at(60_001), WallTime::MAX), at(501));
    }

    /// The wall clock of this process may be hours ahead, so a cell that was just observed must not
    /// be judged by it.
    #[test]
    fn only_cells_that_were_observed_long_ago_are_forgotten() {
        let mut clock = CellClock::new();
        let waited_for = b"a lease that is waited for";
        for number in 0..3 * MAX_OBSERVED {
            clock.observe(waited_for, Version(1), at(7), at(0));
            clock.observe(&number.to_le_bytes(), Version(1), at(0), at(0));
            assert_eq!(clock.now(waited_for, at(1), WallTime::MAX), at(8));
        }
        assert!(clock.observed.len() + clock.observed_before.len() <= MAX_OBSERVED);
    }
}
