//! Random numbers from a seed.

/// Draws a seed from the operating system, for a machine that starts in a real process.
///
/// Several machines number their requests from their seed. With a repeated seed, they can mistake
/// a message from before a restart for a new one. So call this at each start, and keep fixed seeds
/// for tests. The seed is not a secret. On other targets than Unix and Windows, take 64 bits from
/// the platform's random number generator.
///
/// ```
/// assert_ne!(quorate_clocks::random_seed(), quorate_clocks::random_seed());
/// ```
#[cfg(all(feature = "std", any(unix, windows)))]
#[allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "it must not repeat"
)]
pub fn random_seed() -> u64 {
    use std::hash::{BuildHasher, RandomState};

    // A forked child inherits the random keys of its parent, so the input must differ too.
    RandomState::new().hash_one((std::process::id(), std::time::SystemTime::now()))
}

/// A random number generator whose numbers depend only on its seed: SplitMix64 (Steele, Lea, Flood,
/// "Fast Splittable Pseudorandom Number Generators", OOPSLA 2014, figure 17).
///
/// State machines use it because they do no I/O and their runs must be repeatable. It is good for
/// spreading timeouts and for tests. It is **not** for secrets: one number reveals all the others.
///
/// ```
/// use quorate_clocks::SplitMix64;
///
/// let (mut one, mut same) = (SplitMix64::new(7), SplitMix64::new(7));
/// assert_eq!(one.next_u64(), same.next_u64());
/// assert!(one.below(10) < 10);
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    /// Creates the generator. All seeds are equally good.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The current state: a generator created with this seed returns the same numbers as this one
    /// will.
    ///
    /// ```
    /// use quorate_clocks::SplitMix64;
    ///
    /// let mut random = SplitMix64::new(7);
    /// random.next_u64();
    /// assert_eq!(SplitMix64::new(random.seed()), random);
    /// ```
    pub const fn seed(&self) -> u64 {
        self.0
    }

    /// The next number.
    pub const fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        crate::internal::mix(self.0)
    }

    /// A random number below `bound`, or zero if `bound` is zero.
    ///
    /// Takes the upper half of the product (Lemire, "Fast Random Integer Generation in an
    /// Interval", 2019, §3). The bias is at most `bound` / 2^64.
    pub const fn below(&mut self, bound: u64) -> u64 {
        ((self.next_u64() as u128 * bound as u128) >> 64) as u64
    }

    /// A random index into a collection of `len` items, or zero if it is empty.
    pub const fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// Returns true once in `times` calls, on average. Always true if `times` is zero.
    pub const fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn below_stays_below_and_reaches_both_ends() {
        let mut random = SplitMix64::new(7);
        let mut seen = [false; 5];
        for _ in 0..200 {
            seen[random.index(5)] = true;
        }
        assert_eq!(seen, [true; 5]);
        assert_eq!(random.below(0), 0);
        assert!(random.one_in(1) && random.one_in(0));
    }

    /// The first numbers of the reference implementation for this seed (Vigna, splitmix64.c).
    #[test]
    fn the_numbers_are_those_of_the_reference() {
        let mut random = SplitMix64::new(1_234_567);
        let numbers = [(); 3].map(|()| random.next_u64());
        assert_eq!(
            numbers,
            [
                6_457_827_717_110_365_317,
                3_203_168_211_198_807_973,
                9_817_491_932_198_370_423
            ]
        );
    }
}
