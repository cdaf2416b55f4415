//! Makes snapshots as frequent as those of `Member`, with values of any size.
//!
//! The rule is that of `is_snapshot_due` in `raft-core/node/src/driver/snapshots.rs`, and the
//! numbers are the defaults of `NodeOptions`. `Member` counts each command of a bundle like an
//! entry of its own, with its header, so bundles change neither side's number of snapshots.

use quorate_clocks::SplitMix64;

const EVERY_ENTRIES: u64 = 65_521;
const EVERY_BYTES: u64 = 268_000_000;
/// About the bytes that an entry of `Member` has beside its value.
const HEADER_BYTES: u64 = 55;
/// After a snapshot, the log keeps older entries up to both limits. With a large state, `Member`
/// keeps more, but only on disk.
pub const KEPT_ENTRIES: u64 = 16_381;
pub const KEPT_BYTES: usize = 67_000_000;

#[derive(Clone)]
pub struct Schedule {
    random: SplitMix64,
    /// Shortens the current interval, so that the nodes take their snapshots at different times.
    percent: u64,
    entries: u64,
    bytes: u64,
}

impl Schedule {
    pub fn new(seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        let percent = 75 + random.below(26);
        Self {
            random,
            percent,
            entries: 0,
            bytes: 0,
        }
    }

    pub fn begin_interval(&mut self) {
        *self = Self::new(self.random.next_u64());
    }

    pub fn note_write(&mut self, value_bytes: usize) {
        self.entries += 1;
        self.bytes += HEADER_BYTES + value_bytes as u64;
    }

    pub fn is_due(&self, last_snapshot_bytes: u64) -> bool {
        let reaches = |count, limit| count >= limit * self.percent / 100;
        // An interval has 7/8 of its limit on average, so the log grows by twice the state.
        reaches(self.bytes, last_snapshot_bytes * 16 / 7)
            && (reaches(self.entries, EVERY_ENTRIES) || reaches(self.bytes, EVERY_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_follows_the_sizes_of_the_values_and_the_state() {
        for (value_bytes, state_bytes, expected) in [
            (16, 20_000, 49_000..66_000),
            (1_000, 100_000_000, 162_000..217_000),
            (64 << 10, 17_000_000, 3_000..4_100),
        ] {
            let mut schedule = Schedule::new(1);
            let intervals = [(); 3].map(|()| {
                schedule.begin_interval();
                while !schedule.is_due(state_bytes) {
                    schedule.note_write(value_bytes);
                }
                schedule.entries
            });
            assert!(
                intervals.iter().all(|it| expected.contains(it)),
                "{intervals:?}"
            );
            assert_ne!(intervals, [intervals[0]; 3]);
        }
    }
}
