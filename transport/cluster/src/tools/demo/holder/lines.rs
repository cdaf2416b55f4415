//! The lines of JSON in which a holder reports its steps.

use quorate_clocks::SystemClock;
use serde::{Deserialize, Serialize};

/// A step of a holder. Times are from [`machine_nanos`].
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Line {
    /// Sent a request once.
    Attempt {
        call_ns: u64,
        return_ns: u64,
        answered: bool,
    },
    /// Got the lease, which counts from `call_ns`.
    Granted {
        call_ns: u64,
        return_ns: u64,
        token: u64,
    },
    /// Renewed the lease, which counts from `call_ns` again.
    Renewed { call_ns: u64 },
    /// Is about to write. Reported before the request is sent, so that the demo knows of the write
    /// even if the holder is killed.
    Writing { call_ns: u64, value: u64 },
    /// The write succeeded.
    Written { return_ns: u64, revision: u64 },
    /// The write was refused, and the holder ends.
    Refused { return_ns: u64, problem: String },
    /// Released the lease.
    Released,
}

/// The line that tells a holder to release the lease and end.
pub(super) const RELEASE: &str = "release";

/// Nanoseconds on a clock that all processes of this machine share.
pub(super) fn machine_nanos() -> u64 {
    use rustix::time::{ClockId, clock_gettime};
    #[cfg(any(target_os = "linux", target_os = "android"))]
    const CLOCK: ClockId = ClockId::Boottime;
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    const CLOCK: ClockId = ClockId::Monotonic;
    let now = clock_gettime(CLOCK);
    // Neither is negative on a clock that starts with the machine.
    let seconds = u64::try_from(now.tv_sec).unwrap_or_default();
    seconds * 1_000_000_000 + u64::try_from(now.tv_nsec).unwrap_or_default()
}

/// Converts times of the machine's clock to times since the start of the run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    earliest: u64,
    latest: u64,
}

impl Origin {
    /// Measures when the clock of the run started, on the machine's clock. The exact time lies
    /// between two readings.
    pub(super) fn of(clock: SystemClock) -> Self {
        let before = machine_nanos();
        let now = clock.now().as_nanos();
        let after = machine_nanos();
        Self {
            earliest: before.saturating_sub(now),
            latest: after.saturating_sub(now),
        }
    }

    /// Converts the start of a request. The result is not later than the true time.
    pub(super) fn call(self, machine_ns: u64) -> u64 {
        machine_ns.saturating_sub(self.latest)
    }

    /// Converts the end of a request. The result is not earlier than the true time.
    pub(super) fn ret(self, machine_ns: u64) -> u64 {
        machine_ns.saturating_sub(self.earliest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_another_process_enclose_what_they_time() {
        let clock = SystemClock::new();
        let origin = Origin::of(clock);
        let began = clock.now().as_nanos();
        let call = machine_nanos();
        let ret = machine_nanos();
        let ended = clock.now().as_nanos();
        // Each reading lies between two readings of the run's clock, within the precision of the
        // origin.
        let unsure = origin.latest - origin.earliest;
        assert!((began.saturating_sub(unsure)..=ended).contains(&origin.call(call)));
        assert!((began..=ended + unsure).contains(&origin.ret(ret)));
    }

    #[test]
    fn a_line_is_read_as_it_was_said() {
        let line = Line::Refused {
            return_ns: 7,
            problem: "stale-token".to_owned(),
        };
        let text = serde_json::to_string(&line).unwrap();
        assert_eq!(serde_json::from_str::<Line>(&text).unwrap(), line);
    }
}
