//! Creates a window, and records the numbers that arrive.

use super::ring::Ring;
use super::{Observed, SequenceWindow, UnseenRanges};

/// # Observing numbers
impl<const WORDS: usize> SequenceWindow<WORDS> {
    /// How many numbers the window remembers: `64 * WORDS`.
    pub const WIDTH: u64 = {
        assert!(WORDS > 0, "WORDS must be at least 1");
        assert!(WORDS <= u32::MAX as usize, "WORDS must fit 32 bits");
        64 * WORDS as u64
    };

    /// Creates a window for a sender that has sent nothing.
    pub const fn new() -> Self {
        Self {
            ring: Ring {
                top: Self::WIDTH - 1,
                bits: [0; WORDS],
            },
        }
    }

    /// Records that a number has arrived, and returns whether it is new.
    pub fn observe(&mut self, number: u64) -> Observed {
        self.ring.observe(Self::WIDTH, number)
    }

    /// Returns what [`observe`](Self::observe) would, without recording the number: for a message
    /// that is not authenticated yet.
    pub fn check(&self, number: u64) -> Observed {
        self.ring.check(Self::WIDTH, number)
    }

    /// The lowest number that is not too old.
    pub fn oldest(&self) -> u64 {
        self.ring.oldest(Self::WIDTH)
    }

    /// The highest number that has arrived.
    pub fn highest(&self) -> Option<u64> {
        self.ring.highest(Self::WIDTH)
    }

    /// The numbers below the highest one that have not arrived and are not too old. A receiver can
    /// ask the sender for them.
    ///
    /// ```
    /// use quorate_idempotency::{Observed, SequenceWindow};
    ///
    /// let mut window = SequenceWindow::<1>::new();
    /// for number in [1, 5, 6] {
    ///     let observed = window.observe(number);
    ///     assert!(matches!(observed, Observed::New { .. }));
    /// }
    /// assert_eq!(window.missing().collect::<Vec<_>>(), [0..=0, 2..=4]);
    /// ```
    pub fn missing(&self) -> UnseenRanges<'_> {
        let highest = self.highest();
        UnseenRanges::new(self.ring.view(Self::WIDTH), self.oldest(), highest)
    }

    /// The numbers that would be lost if `number` arrived now: they have not arrived, and would be
    /// too old. There are at most `WIDTH / 2 + 1` ranges.
    pub fn losing(&self, number: u64) -> UnseenRanges<'_> {
        let oldest = number.saturating_sub(Self::WIDTH - 1);
        let last = oldest.checked_sub(1);
        UnseenRanges::new(self.ring.view(Self::WIDTH), self.oldest(), last)
    }
}
