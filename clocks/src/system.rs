//! Reads the operating system's clocks. The rest of the crate does no I/O.
// The other crates are told the time; this is where their drivers get it.
#![allow(clippy::disallowed_methods)]

#[cfg(unix)]
use std::time;

// In a browser, the clocks of `std` panic. On Windows, these are the same.
#[cfg(not(unix))]
use web_time as time;

use crate::{Instant, WallTime};

/// The operating system's clocks: a monotonic clock that counts suspended time, and the wall clock.
///
/// On Linux, [`now`](Self::now) reads `CLOCK_BOOTTIME`. The usual monotonic clock stops while a
/// laptop sleeps or a virtual machine is suspended, so after an hour of sleep a node would still
/// believe that it holds a lease of ten seconds. Other Unix systems use `CLOCK_MONOTONIC`, which
/// may or may not count sleep. Windows uses [`std::time::Instant`], and WebAssembly in a browser
/// `performance.now()`.
///
/// The origin is the moment of creation. Create one clock per process and copy it: only instants of
/// copies can be compared.
///
/// ```
/// use quorate_clocks::{Instant, SystemClock};
///
/// let clock = SystemClock::new();
/// let copy = clock;
/// let first = clock.now();
/// assert!(first >= Instant::ORIGIN);
/// assert!(copy.now() >= first);
/// assert!(SystemClock::wall().as_millis() > 0);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct SystemClock {
    origin: Raw,
}

impl SystemClock {
    /// Creates a clock whose origin is now.
    pub fn new() -> Self {
        Self { origin: raw_now() }
    }

    /// The time since the clock was created. Never goes back.
    pub fn now(self) -> Instant {
        Instant::from_nanos(nanos_between(self.origin, raw_now()))
    }

    /// The wall clock. It may jump forward and back.
    pub fn wall() -> WallTime {
        let since_epoch = time::SystemTime::now().duration_since(time::UNIX_EPOCH);
        WallTime::from_nanos(0).saturating_add(since_epoch.unwrap_or_default())
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(unix)]
type Raw = rustix::time::Timespec;

#[cfg(unix)]
fn raw_now() -> Raw {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    const CLOCK: rustix::time::ClockId = rustix::time::ClockId::Boottime;
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    const CLOCK: rustix::time::ClockId = rustix::time::ClockId::Monotonic;
    rustix::time::clock_gettime(CLOCK)
}

#[cfg(unix)]
fn nanos_between(origin: Raw, now: Raw) -> u64 {
    let seconds = i128::from(now.tv_sec) - i128::from(origin.tv_sec);
    let nanos = i128::from(now.tv_nsec) - i128::from(origin.tv_nsec);
    u64::try_from((seconds * 1_000_000_000 + nanos).max(0)).unwrap_or(u64::MAX)
}

#[cfg(not(unix))]
type Raw = time::Instant;

#[cfg(not(unix))]
fn raw_now() -> Raw {
    time::Instant::now()
}

#[cfg(not(unix))]
fn nanos_between(origin: Raw, now: Raw) -> u64 {
    crate::instant::nanos(now.saturating_duration_since(origin))
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn instants_of_one_clock_and_of_its_copies_never_go_back() {
        let clock = SystemClock::new();
        let mut last = Instant::ORIGIN;
        for _ in 0..1_000 {
            let copy = clock;
            let now = copy.now();
            assert!(now >= last);
            last = now;
        }
    }

    #[test]
    fn the_calendar_is_past_2020() {
        assert!(SystemClock::wall() > WallTime::from_millis(1_577_836_800_000));
    }

    #[cfg(unix)]
    #[test]
    fn spans_cross_the_second_and_never_underflow() {
        let at = |tv_sec, tv_nsec| rustix::time::Timespec { tv_sec, tv_nsec };
        assert_eq!(nanos_between(at(1, 999_999_999), at(2, 1)), 2);
        assert_eq!(nanos_between(at(2, 1), at(1, 999_999_999)), 0);
    }
}
