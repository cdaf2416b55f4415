//! Random numbers that depend only on a seed and a name.

use core::hash::Hasher;
use core::time::Duration;

use quorate_clocks::internal::{FNV_BASIS, fnv_step, mix, nanos};

use crate::{Distribution, Span};

/// Random numbers by name. Each is a hash of the seed, of what is decided ([`Knob`]), of the place,
/// and of a counter.
///
/// With a usual random generator, one additional decision changes all later ones. Here, each
/// decision depends only on its name. Whether the seventh message from node 1 to node 2 is lost
/// stays the same when other faults are switched off. So a failing run can be made smaller, fault
/// by fault.
///
/// The numbers are evenly distributed, but not safe for cryptography.
///
/// ```
/// use quorate_sim::{Draws, Knob};
///
/// const COLOUR: Knob = Knob::named("colour");
/// let draws = Draws::new(42);
/// assert_eq!(draws.bits(COLOUR, 1, 2, 7), Draws::new(42).bits(COLOUR, 1, 2, 7));
/// assert_ne!(draws.bits(COLOUR, 1, 2, 7), draws.bits(COLOUR, 1, 2, 8));
/// assert!(draws.below(COLOUR, 1, 2, 7, 6) < 6);
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Draws {
    seed: u64,
    /// The hash of the seed.
    root: u64,
}

/// The name of a kind of decision.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Knob(u64);

impl Knob {
    /// The knob with this name.
    pub const fn named(name: &str) -> Self {
        let bytes = name.as_bytes();
        let mut hash = FNV_BASIS;
        let mut at = 0;
        while at < bytes.len() {
            hash = fnv_step(hash, bytes[at] as u64);
            at += 1;
        }
        Self(hash)
    }
}

impl Draws {
    /// The random numbers of a seed.
    pub const fn new(seed: u64) -> Self {
        let root = mix(seed ^ 0x9e37_79b9_7f4a_7c15);
        Self { seed, root }
    }

    /// The seed.
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// 64 random bits. `from` and `to` are the ends of a link, or the same node twice.
    pub fn bits(&self, knob: Knob, from: u64, to: u64, count: u64) -> u64 {
        self.series(knob, from, to).bits(count)
    }

    /// A number below `end`. 0 if `end` is 0.
    pub fn below(&self, knob: Knob, from: u64, to: u64, count: u64, end: u64) -> u64 {
        self.series(knob, from, to).below(count, end)
    }

    /// `true` with a probability of `ppm` in a million.
    pub fn chance(&self, knob: Knob, from: u64, to: u64, count: u64, ppm: u32) -> bool {
        // Most faults are switched off. Skip the hash for them.
        ppm > 0 && self.series(knob, from, to).chance(count, ppm)
    }

    /// A duration in the span, including both ends.
    pub fn within(&self, knob: Knob, from: u64, to: u64, count: u64, span: Span) -> Duration {
        self.series(knob, from, to).within(count, span)
    }

    /// A duration in the span, including both ends, with this distribution.
    pub fn distributed(
        &self,
        knob: Knob,
        from: u64,
        to: u64,
        count: u64,
        span: Span,
        distribution: Distribution,
    ) -> Duration {
        let series = self.series(knob, from, to);
        series.distributed(count, span, distribution)
    }

    /// The decisions of a knob in one place. See [`Series`].
    pub(crate) fn series(&self, knob: Knob, from: u64, to: u64) -> Series {
        Series([knob.0, from, to].into_iter().fold(self.root, add))
    }
}

/// The decisions of a knob in one place. They share most of the hash.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Series(u64);

impl Series {
    pub(crate) fn bits(self, count: u64) -> u64 {
        add(self.0, count)
    }

    pub(crate) fn below(self, count: u64, end: u64) -> u64 {
        let wide = u128::from(self.bits(count)) * u128::from(end);
        // The high half of a product with a 64-bit number fits into 64 bits.
        (wide >> 64) as u64
    }

    pub(crate) fn chance(self, count: u64, ppm: u32) -> bool {
        ppm > 0 && self.below(count, 1_000_000) < u64::from(ppm)
    }

    fn within(self, count: u64, span: Span) -> Duration {
        let (min, max) = ends(span);
        let width = (max - min).saturating_add(1);
        Duration::from_nanos(min.saturating_add(self.below(count, width)))
    }

    pub(crate) fn distributed(
        self,
        count: u64,
        span: Span,
        distribution: Distribution,
    ) -> Duration {
        let (min, max) = ends(span);
        let width = u128::from(max - min);
        let above = match distribution {
            _ if max == min => 0,
            Distribution::Uniform => return self.within(count, span),
            // 45,426 is ln 2 in units of 2^-16.
            Distribution::Exponential => (width * minus_log2(self.bits(count)) * 45_426 / 8) >> 32,
            // 1 / u - 1 in units of 2^-32, where u is random between 0 and 1.
            Distribution::Pareto => {
                let inverse = u64::MAX / (self.bits(count) >> 32).max(1);
                (width * u128::from(inverse.saturating_sub(1 << 32)) / 1_000) >> 32
            }
        };
        Duration::from_nanos(min + above.min(width) as u64)
    }
}

const fn add(hash: u64, word: u64) -> u64 {
    mix(hash.rotate_left(23) ^ word.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// The shortest and the longest duration in nanoseconds.
fn ends(span: Span) -> (u64, u64) {
    let min = nanos(span.min);
    (min, nanos(span.max).max(min))
}

/// The negative binary logarithm of `bits / 2^64` in units of 2^-16. Each squaring gives one bit
/// (Knuth, The Art of Computer Programming 1, exercise 1.2.2-25).
fn minus_log2(bits: u64) -> u128 {
    let bits = bits.max(1);
    let zeros = bits.leading_zeros();
    // Between 1 and 2, in units of 2^-63.
    let mut rest = bits << zeros;
    let mut fraction = 0;
    for _ in 0..16 {
        let square = (u128::from(rest) * u128::from(rest)) >> 63;
        let carry = square >> 64;
        fraction = fraction << 1 | carry;
        rest = (square >> carry) as u64;
    }
    (u128::from(zeros + 1) << 16) - fraction
}

/// A hash that is equal on all machines, for the fingerprint of a run. Slices of numbers wider than
/// a byte are an exception, because the standard library hashes their bytes in native order.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Rolling(pub(crate) u64);

// The default methods hash the native bytes of a number, which differ between machines.
macro_rules! hash_by_value {
    ($($method:ident: $number:ty,)*) => {
        $(fn $method(&mut self, number: $number) {
            self.write_u64(number as u64);
        })*
    };
}

impl Hasher for Rolling {
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word) ^ 8 << 60);
        }
        if !rest.is_empty() {
            let mut word = [0; 8];
            for (to, byte) in word.iter_mut().zip(rest) {
                *to = *byte;
            }
            self.write_u64(u64::from_le_bytes(word) ^ (rest.len() as u64) << 60);
        }
    }

    fn write_u64(&mut self, word: u64) {
        // Use both halves of the product, because a bit only changes the bits above it.
        let wide = u128::from(self.0 ^ word) * 0x9e37_79b9_7f4a_7c15;
        self.0 = (wide as u64 ^ (wide >> 64) as u64).wrapping_add(0x9e37_79b9_7f4a_7c15);
    }

    fn write_u128(&mut self, number: u128) {
        self.write_u64(number as u64);
        self.write_u64((number >> 64) as u64);
    }

    fn write_i128(&mut self, number: i128) {
        self.write_u128(number as u128);
    }

    hash_by_value! {
        write_u8: u8, write_u16: u16, write_u32: u32, write_usize: usize,
        write_i8: i8, write_i16: i16, write_i32: i32, write_i64: i64, write_isize: isize,
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chance_of_a_tenth_comes_true_a_tenth_of_the_time() {
        let draws = Draws::new(1);
        let knob = Knob::named("test");
        let hits = (0..100_000).filter(|n| draws.chance(knob, 1, 2, *n, 100_000));
        assert!((9_500..10_500).contains(&hits.count()));
        assert!(!(0..1_000).any(|n| draws.chance(knob, 1, 2, n, 0)));
        assert!((0..1_000).all(|n| draws.chance(knob, 1, 2, n, 1_000_000)));
    }

    #[test]
    fn a_span_is_reached_at_both_ends_and_not_left() {
        let draws = Draws::new(1);
        let span = Span::new(Duration::from_nanos(3), Duration::from_nanos(5));
        let mut seen = [false; 9];
        for count in 0..100 {
            let drawn = draws.within(Knob::named("test"), 0, 0, count, span);
            seen[drawn.as_nanos() as usize] = true;
        }
        assert_eq!(
            seen,
            [false, false, false, true, true, true, false, false, false]
        );
    }

    /// Checks the mean of the exponential distribution and the tail of the Pareto distribution.
    #[test]
    fn delays_are_distributed_as_they_say() {
        let draws = Draws::new(1);
        let span = Span::millis(100, 900);
        let drawn = |distribution| {
            let draw =
                |count| draws.distributed(Knob::named("test"), 1, 2, count, span, distribution);
            let mut drawn: alloc::vec::Vec<Duration> = (0..100_000).map(draw).collect();
            drawn.sort();
            assert!(drawn[0] >= span.min && drawn[99_999] <= span.max);
            drawn
        };
        let exponential = drawn(Distribution::Exponential);
        let mean = exponential.iter().sum::<Duration>() / 100_000;
        assert!((199..201).contains(&mean.as_millis()), "{mean:?}");
        // The median is ln 2 of the mean, both above the shortest delay.
        let median = exponential[50_000].as_micros();
        assert!((168_500..170_100).contains(&median), "{median}");

        let pareto = drawn(Distribution::Pareto);
        let long = |least| {
            pareto
                .iter()
                .filter(|drawn| drawn.as_millis() >= least)
                .count()
        };
        assert!((900..1_100).contains(&long(180)), "{}", long(180));
        assert!((70..130).contains(&long(900)), "{}", long(900));
        assert!(pareto[50_000].as_millis() <= 101);
    }

    /// The hash of a number depends neither on its width nor on the byte order of the machine.
    #[test]
    fn numbers_hash_alike_on_every_machine() {
        let of = |write: &dyn Fn(&mut Rolling)| {
            let mut hash = Rolling(1);
            write(&mut hash);
            hash.finish()
        };
        let five = of(&|hash| hash.write_u64(5));
        for write in [
            &(|hash: &mut Rolling| hash.write_u8(5)) as &dyn Fn(&mut Rolling),
            &|hash| hash.write_u16(5),
            &|hash| hash.write_u32(5),
            &|hash| hash.write_usize(5),
            &|hash| hash.write_i8(5),
            &|hash| hash.write_i16(5),
            &|hash| hash.write_i32(5),
            &|hash| hash.write_i64(5),
            &|hash| hash.write_isize(5),
        ] {
            assert_eq!(of(write), five);
        }
        let minus = of(&|hash| hash.write_u64(u64::MAX - 4));
        for write in [
            &(|hash: &mut Rolling| hash.write_i8(-5)) as &dyn Fn(&mut Rolling),
            &|hash| hash.write_i16(-5),
            &|hash| hash.write_i32(-5),
            &|hash| hash.write_isize(-5),
        ] {
            assert_eq!(of(write), minus);
        }
        let wide = of(&|hash| {
            hash.write_u64(5);
            hash.write_u64(7);
        });
        assert_eq!(of(&|hash| hash.write_u128(7 << 64 | 5)), wide);
        assert_eq!(of(&|hash| hash.write_i128(7 << 64 | 5)), wide);
    }

    #[test]
    fn seed_knob_place_and_count_all_matter() {
        let base = Draws::new(1).bits(Knob::named("a"), 1, 2, 3);
        for other in [
            Draws::new(2).bits(Knob::named("a"), 1, 2, 3),
            Draws::new(1).bits(Knob::named("b"), 1, 2, 3),
            Draws::new(1).bits(Knob::named("a"), 2, 1, 3),
            Draws::new(1).bits(Knob::named("a"), 1, 2, 4),
        ] {
            assert_ne!(base, other);
        }
    }
}
