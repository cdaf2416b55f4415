//! Random intervals between snapshots.

use quorate_clocks::SplitMix64;

/// An interval has this many parts. Up to a quarter of them is left out.
const PARTS: u64 = 1_024;

/// Shortens each interval between two snapshots by up to a quarter. Without this, all members would
/// take their snapshots at the same entry, and be slow at the same time.
#[derive(Debug)]
pub(super) struct Due {
    random: SplitMix64,
    /// The parts left out of the current interval.
    left_out: u64,
}

impl Due {
    pub(super) fn new(seed: u64) -> Self {
        let mut due = Self {
            random: SplitMix64::new(seed),
            left_out: 0,
        };
        due.begin();
        due
    }

    /// Begins the next interval.
    pub(super) const fn begin(&mut self) {
        self.left_out = self.random.below(PARTS / 4 + 1);
    }

    /// The length of the current interval, if `every` is the longest one.
    pub(super) const fn after(&self, every: u64) -> u64 {
        let whole = every / PARTS * self.left_out;
        every - whole - every % PARTS * self.left_out / PARTS
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_interval_is_longer_than_set_or_much_shorter() {
        let mut due = Due::new(7);
        for _ in 0..1_000 {
            for every in [0, 1, 10, 65_536, u64::MAX] {
                let after = due.after(every);
                assert!(after <= every && after >= every - every / 4, "{after}");
            }
            due.begin();
        }
    }

    #[test]
    fn members_take_their_snapshots_at_different_entries() {
        let mut members: Vec<_> = (1..=3).map(Due::new).collect();
        let mut at = [0; 3];
        for _ in 0..100 {
            for (due, at) in members.iter_mut().zip(&mut at) {
                *at += due.after(65_536);
                due.begin();
            }
            assert_eq!(BTreeSet::from(at).len(), 3, "{at:?}");
        }
    }
}
