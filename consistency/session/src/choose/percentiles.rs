//! Percentiles of durations in bounded memory.

use alloc::vec::Vec;
use core::time::Duration;

/// The number of buckets for each power of two. A value is exact to 1/32.
const STEPS: u64 = 32;
/// Each value below this has its own bucket.
const EXACT: u64 = 2 * STEPS;

/// The distribution of durations. Percentiles are exact to about 3 %, in at most 15 KiB.
///
/// The buckets are those of HdrHistogram: linear steps within each power of two, in nanoseconds.
///
/// ```
/// use core::time::Duration;
/// use quorate_session::choose::Percentiles;
///
/// let mut waited = Percentiles::new();
/// for millis in 1..=100 {
///     waited.record(Duration::from_millis(millis));
/// }
/// let median = waited.at(50.0).unwrap();
/// assert!(median >= Duration::from_millis(50) && median < Duration::from_millis(52));
/// assert_eq!(waited.max(), Some(Duration::from_millis(100)));
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Percentiles {
    /// Ends with the highest bucket that is not empty.
    buckets: Vec<u64>,
    count: u64,
    max: u64,
}

impl Percentiles {
    /// An empty distribution.
    pub const fn new() -> Self {
        Self {
            buckets: Vec::new(),
            count: 0,
            max: 0,
        }
    }

    /// Adds a duration. Durations above 584 years count as 584 years.
    pub fn record(&mut self, duration: Duration) {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let at = bucket_of(nanos);
        if at >= self.buckets.len() {
            self.buckets.resize(at + 1, 0);
        }
        if let Some(bucket) = self.buckets.get_mut(at) {
            *bucket = bucket.saturating_add(1);
        }
        self.count = self.count.saturating_add(1);
        self.max = self.max.max(nanos);
    }

    /// Adds all durations of another distribution.
    pub fn merge(&mut self, other: &Self) {
        if self.buckets.len() < other.buckets.len() {
            self.buckets.resize(other.buckets.len(), 0);
        }
        for (ours, theirs) in self.buckets.iter_mut().zip(&other.buckets) {
            *ours = ours.saturating_add(*theirs);
        }
        self.count = self.count.saturating_add(other.count);
        self.max = self.max.max(other.max);
    }

    /// The number of durations.
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// The number of durations that are zero.
    pub(super) fn count_of_zero(&self) -> u64 {
        self.buckets.first().copied().unwrap_or(0)
    }

    /// The longest duration, or `None` if there is none.
    pub const fn max(&self) -> Option<Duration> {
        match self.count {
            0 => None,
            _ => Some(Duration::from_nanos(self.max)),
        }
    }

    /// The duration that `percent` % of all durations do not exceed. The result is up to 1/32 too
    /// high, and `None` if there are no durations. Percentages below 0 count as 0, above 100
    /// as 100.
    pub fn at(&self, percent: f64) -> Option<Duration> {
        let wanted = percent.clamp(0.0, 100.0) * self.count as f64 / 100.0;
        // Round up, without std's `ceil`.
        let rank = wanted as u64;
        let rank = rank + u64::from((rank as f64) < wanted);
        let mut below = 0_u64;
        let at = self.buckets.iter().position(|&bucket| {
            below = below.saturating_add(bucket);
            bucket > 0 && below >= rank
        })?;
        Some(Duration::from_nanos(highest_of(at).min(self.max)))
    }
}

const fn bucket_of(nanos: u64) -> usize {
    if nanos < EXACT {
        return nanos as usize;
    }
    let power = nanos.ilog2();
    let step = (nanos >> (power - STEPS.ilog2())) - STEPS;
    (EXACT + (power - EXACT.ilog2()) as u64 * STEPS + step) as usize
}

/// The highest value of a bucket.
const fn highest_of(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    if bucket < EXACT {
        return bucket;
    }
    let power = (bucket - EXACT) / STEPS;
    let step = (bucket - EXACT) % STEPS;
    // `power` 0 has steps of two.
    let shift = power as u32 + 1;
    ((STEPS + step) << shift) + ((1 << shift) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
    use proptest::prelude::*;

    /// The number of buckets for all values of 64 bits.
    const BUCKETS: usize = (EXACT + (64 - EXACT.ilog2() as u64) * STEPS) as usize;

    #[test]
    fn the_last_bucket_ends_at_the_largest_value() {
        assert_eq!(bucket_of(u64::MAX) + 1, BUCKETS);
        assert_eq!(highest_of(BUCKETS - 1), u64::MAX);
    }

    fn of(nanos: &[u64]) -> Percentiles {
        let mut percentiles = Percentiles::new();
        for &nanos in nanos {
            percentiles.record(Duration::from_nanos(nanos));
        }
        percentiles
    }

    fn nanos() -> impl Strategy<Value = u64> {
        (any::<u64>(), 0_u32..64).prop_map(|(value, shift)| value >> shift)
    }

    proptest! {
        #[test]
        fn a_percentile_is_at_most_one_step_too_high(
            mut values in proptest::collection::vec(nanos(), 1..200),
            percent in 0.0..=100.0_f64,
        ) {
            let told = of(&values).at(percent).unwrap().as_nanos();
            values.sort_unstable();
            let rank = (percent * values.len() as f64 / 100.0).ceil().max(1.0) as usize;
            let exact = u128::from(values[rank - 1]);
            prop_assert!(told >= exact && told <= exact + exact / 32, "{told} for {exact}");
        }

        #[test]
        fn merging_equals_recording_together(
            one in proptest::collection::vec(nanos(), 0..50),
            another in proptest::collection::vec(nanos(), 0..50),
        ) {
            let mut merged = of(&one);
            merged.merge(&of(&another));
            let together: Vec<u64> = one.iter().chain(&another).copied().collect();
            prop_assert_eq!(merged, of(&together));
        }
    }

    #[test]
    fn an_empty_distribution_has_no_percentiles() {
        assert_eq!(of(&[]).at(50.0), None);
        assert_eq!(of(&[]).max(), None);
    }

    #[test]
    fn invalid_percentages_are_clamped() {
        let two = of(&[1, 9]);
        for (percent, nanos) in [
            (-5.0, 1),
            (0.0, 1),
            (50.0, 1),
            (50.1, 9),
            (500.0, 9),
            (f64::NAN, 1),
        ] {
            assert_eq!(
                two.at(percent),
                Some(Duration::from_nanos(nanos)),
                "{percent}"
            );
        }
    }

    #[test]
    fn memory_is_bounded() {
        let mut all = of(&[u64::MAX, 0]);
        all.record(Duration::MAX);
        assert!(all.buckets.len() <= BUCKETS && BUCKETS * 8 < 16 << 10);
        assert_eq!(all.at(100.0), Some(Duration::from_nanos(u64::MAX)));
    }
}
