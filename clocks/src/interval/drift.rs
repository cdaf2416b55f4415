//! The limit on a clock's speed error.

use core::fmt;
use core::time::Duration;

/// A limit on how wrong the speed of a monotonic clock is, in parts per billion of the time that it
/// counts.
///
/// Crystals are off by 20 to 50 parts per million, more when hot or cold. Google assumes 200 for
/// TrueTime (Corbett et al., OSDI 2012, §3), and ClockBound 50 by default. The rate must be below
/// 100 %.
///
/// Data sheets relate the error to true time. For a slow clock, that is a little less than the
/// error relative to what it counts, so round up.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::DriftRate;
///
/// let rate = DriftRate::from_ppm(200).expect("less than 100 %");
/// // After 30 seconds without synchronisation, the clock can be 6 ms off.
/// assert_eq!(rate.over(Duration::from_secs(30)), Duration::from_millis(6));
/// assert_eq!(DriftRate::from_ppb(1_000_000_000), None);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct DriftRate {
    ppb: u32,
}

impl DriftRate {
    /// An exact clock, for tests.
    pub const NONE: Self = Self { ppb: 0 };

    /// Creates a rate from parts per million. Returns `None` for 100 % or more.
    pub const fn from_ppm(ppm: u32) -> Option<Self> {
        match ppm.checked_mul(1_000) {
            Some(ppb) => Self::from_ppb(ppb),
            None => None,
        }
    }

    /// Creates a rate from parts per billion. Returns `None` for 100 % or more.
    pub const fn from_ppb(ppb: u32) -> Option<Self> {
        if ppb >= BILLION {
            return None;
        }
        Some(Self { ppb })
    }

    /// The rate in parts per billion.
    pub const fn as_ppb(self) -> u32 {
        self.ppb
    }

    /// The largest error after the clock has run for `span`, rounded up to nanoseconds.
    pub fn over(self, span: Duration) -> Duration {
        let off = (span.as_nanos() * u128::from(self.ppb)).div_ceil(u128::from(BILLION));
        from_nanos(off)
    }

    /// How long the clock must run, by its own count, until `passed` of true time has certainly
    /// passed.
    pub(super) fn until_certain(self, passed: Duration) -> Duration {
        let certain = u128::from(BILLION - self.ppb);
        from_nanos((passed.as_nanos() * u128::from(BILLION)).div_ceil(certain))
    }
}

const BILLION: u32 = 1_000_000_000;

fn from_nanos(nanos: u128) -> Duration {
    let billion = u128::from(BILLION);
    match u64::try_from(nanos / billion) {
        // The remainder is below a billion.
        Ok(seconds) => Duration::new(seconds, (nanos % billion) as u32),
        Err(_) => Duration::MAX,
    }
}

impl fmt::Display for DriftRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ppb", self.ppb)
    }
}
