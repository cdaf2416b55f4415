use std::fmt;
use std::time::Duration;

/// Buckets for each doubling of the duration.
const STEPS: u64 = 8;

/// The width of the shortest buckets.
const UNIT_NANOS: u64 = 128;

/// How long something took, each time since the node started.
///
/// The durations are counted in buckets, and a [quantile](Self::quantile) is the upper bound of
/// one: at most an eighth, or 128 ns, above the exact duration. It is never more than 36 minutes.
///
/// ```
/// # use quorate_raft_node::{Node, StateMachine};
/// use std::time::Duration;
///
/// /// 99 % of the log's syncs in the next minute are at most this long.
/// async fn slowest_syncs<S: StateMachine>(node: &Node<S>) -> Duration {
///     let before = node.status().times.log_sync;
///     tokio::time::sleep(Duration::from_secs(60)).await;
///     node.status().times.log_sync.since(&before).quantile(0.99)
/// }
/// ```
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Histogram {
    /// The buckets that are not empty, ascending. A host has thousands of histograms with few
    /// durations.
    counts: Vec<(u8, u64)>,
    total_nanos: u64,
}

impl Histogram {
    /// Records a duration that was measured `times` times.
    pub(crate) fn record(&mut self, took: Duration, times: u64) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        // The last bucket ends at 36 minutes.
        let bucket = u8::try_from(bucket(nanos)).unwrap_or(u8::MAX);
        match self.find(bucket) {
            Ok(at) => self.counts[at].1 += times,
            Err(at) => self.counts.insert(at, (bucket, times)),
        }
        let total = nanos.saturating_mul(times);
        self.total_nanos = self.total_nanos.saturating_add(total);
    }

    fn find(&self, bucket: u8) -> Result<usize, usize> {
        self.counts.binary_search_by_key(&bucket, |(at, _)| *at)
    }

    /// The number of durations.
    pub fn count(&self) -> u64 {
        self.counts.iter().map(|(_, count)| count).sum()
    }

    /// The exact sum of all durations.
    pub const fn total(&self) -> Duration {
        Duration::from_nanos(self.total_nanos)
    }

    /// The duration that this share of all durations does not exceed: `0.5` for the median, `1.0`
    /// for the longest. Zero if there are none.
    pub fn quantile(&self, share: f64) -> Duration {
        let count = self.count();
        let rank = (share * count as f64).ceil() as u64;
        let rank = rank.clamp(1, count.max(1));
        let mut seen = 0;
        let mut buckets = self.buckets();
        let found = buckets.find(|(_, count)| {
            seen += count;
            seen >= rank
        });
        found.map_or(Duration::ZERO, |(bound, _)| bound)
    }

    /// The durations that were recorded after `earlier`, an older value of this histogram.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let later = self.counts.iter().map(|&(bucket, count)| {
            let before = earlier.find(bucket).map_or(0, |at| earlier.counts[at].1);
            (bucket, count.saturating_sub(before))
        });
        Self {
            counts: later.filter(|(_, count)| *count > 0).collect(),
            total_nanos: self.total_nanos.saturating_sub(earlier.total_nanos),
        }
    }

    /// The upper bound of each bucket that is not empty, and the number of durations in it. The
    /// shortest comes first.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> + '_ {
        let counts = self.counts.iter();
        counts.map(|&(bucket, count)| (end(bucket.into()), count))
    }
}

/// The first buckets have the same width. From there on, it doubles after every [`STEPS`] buckets.
fn bucket(nanos: u64) -> u64 {
    let units = nanos / UNIT_NANOS;
    let doublings = (units | STEPS).ilog2() - STEPS.ilog2();
    STEPS * u64::from(doublings) + (units >> doublings)
}

/// The shortest duration after a bucket.
fn end(bucket: u64) -> Duration {
    let next = bucket + 1;
    let doublings = (next / STEPS).saturating_sub(1);
    let units = (next - STEPS * doublings) << doublings;
    Duration::from_nanos(units * UNIT_NANOS)
}

impl fmt::Debug for Histogram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Histogram")
            .field("count", &self.count())
            .field("p50", &self.quantile(0.5))
            .field("p99", &self.quantile(0.99))
            .field("longest", &self.quantile(1.0))
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use quorate_clocks::SplitMix64;

    use super::*;

    fn of(nanos: &[u64]) -> Histogram {
        let mut histogram = Histogram::default();
        for nanos in nanos {
            histogram.record(Duration::from_nanos(*nanos), 1);
        }
        histogram
    }

    #[test]
    fn a_quantile_is_at_most_an_eighth_above_the_exact_one() {
        let mut random = SplitMix64::new(3);
        for _ in 0..200 {
            // Up to 36 minutes, with as many short ones as long ones.
            let mut nanos: Vec<_> = (0..99)
                .map(|_| random.next_u64() >> (23 + random.below(41)))
                .collect();
            let histogram = of(&nanos);
            nanos.sort_unstable();
            assert_eq!(histogram.count(), 99);
            assert_eq!(histogram.total(), Duration::from_nanos(nanos.iter().sum()));
            for (share, rank) in [(0.0, 1), (0.5, 50), (0.9, 90), (0.99, 99), (1.0, 99)] {
                let exact = nanos[rank - 1];
                let found = histogram.quantile(share).as_nanos() as u64;
                let error = (exact / 8).max(128);
                assert!(
                    exact < found && found <= exact + error,
                    "{share}: {exact}, {found}"
                );
            }
        }
    }

    #[test]
    fn the_difference_has_only_the_later_durations() {
        let mut histogram = of(&[5_000, 1_000_000]);
        let before = histogram.clone();
        histogram.record(Duration::from_nanos(7_000), 3);
        assert_eq!(histogram.since(&before), of(&[7_000; 3]));
        assert_eq!(before, of(&[1_000_000, 5_000]));
    }

    #[test]
    fn extremes_are_counted() {
        assert_eq!(Histogram::default().quantile(0.5), Duration::ZERO);
        let longest = of(&[u64::MAX]).quantile(1.0);
        assert_eq!(longest.as_secs() / 60, 36);
    }
}
