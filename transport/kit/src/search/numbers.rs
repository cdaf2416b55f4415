//! Replaces large values by numbers or hashes, so that millions of states fit in memory.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, DefaultHasher, Hash, Hasher};

/// A map whose keys are numbers or hashes. The default hasher would take most of a search's time.
pub type Map<K, V> = HashMap<K, V, BuildHasherDefault<Multiplier>>;

/// The hasher of [`Map`]: one multiplication for each number.
#[derive(Default)]
pub struct Multiplier(u64);

impl Hasher for Multiplier {
    #[inline]
    fn finish(&self) -> u64 {
        self.0 ^ self.0 >> 32
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_u64(u64::from(byte));
        }
    }

    #[inline]
    fn write_u8(&mut self, number: u8) {
        self.write_u64(u64::from(number));
    }

    #[inline]
    fn write_u32(&mut self, number: u32) {
        self.write_u64(u64::from(number));
    }

    #[inline]
    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    #[inline]
    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0.rotate_left(23) ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }
}

/// Stands for a value. It has 128 bits, so that a collision in a search is negligible.
pub type Fingerprint = (u64, u64);

/// Hashes a value to 128 bits. The result is the same in every run.
#[inline]
pub fn fingerprint(value: &impl Hash) -> Fingerprint {
    // One long write is much faster than one write for each field.
    let mut bytes = Collected(Vec::with_capacity(1_000));
    value.hash(&mut bytes);
    let mut hasher = DefaultHasher::new();
    hasher.write(&bytes.0);
    let first = hasher.finish();
    // Both halves come from the hasher's inner state, which has 256 bits.
    hasher.write_u8(1);
    (first, hasher.finish())
}

/// Collects the bytes that a value feeds to a hasher.
struct Collected(Vec<u8>);

impl Hasher for Collected {
    fn finish(&self) -> u64 {
        unreachable!("only the bytes are used")
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }
}

/// Numbers values from 0 on. Equal values have the same number.
pub struct Numbered<T> {
    numbers: Map<Fingerprint, u32>,
    values: Vec<T>,
}

impl<T> Default for Numbered<T> {
    fn default() -> Self {
        Self {
            numbers: Map::default(),
            values: Vec::new(),
        }
    }
}

impl<T: Hash> Numbered<T> {
    /// The number of a value. A new value gets the next number.
    pub fn number(&mut self, value: T) -> u32 {
        *self.numbers.entry(fingerprint(&value)).or_insert_with(|| {
            self.values.push(value);
            u32::try_from(self.values.len() - 1).expect("fewer than 2^32 values")
        })
    }

    /// The value of a number.
    pub fn get(&self, number: u32) -> &T {
        &self.values[number as usize]
    }

    /// How many different values were numbered.
    pub const fn count(&self) -> usize {
        self.values.len()
    }
}
