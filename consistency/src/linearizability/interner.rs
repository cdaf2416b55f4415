//! Numbers values.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

/// Holds each value once, and numbers them 0, 1, 2, ...
pub(super) struct Interner<T> {
    values: Vec<T>,
    table: Table,
}

impl<T: Eq + Hash> Interner<T> {
    pub(super) const fn new() -> Self {
        Self {
            values: Vec::new(),
            table: Table::new(),
        }
    }

    pub(super) fn get(&self, number: u32) -> Option<&T> {
        self.values.get(number as usize)
    }

    /// Returns the number of a value, and adds it if it is new.
    pub(super) fn number(&mut self, value: T) -> u32 {
        let hash = hash_of(&value);
        let values = &self.values;
        let found = self
            .table
            .find(hash, |number| values.get(number as usize) == Some(&value));
        match found {
            Some(number) => number,
            None => {
                self.values.push(value);
                self.table.insert(hash)
            }
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn values(&self) -> &[T] {
        &self.values
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.values.capacity() * size_of::<T>()) as u64 + self.table.bytes()
    }
}

/// A hash table of the numbers 0, 1, 2, ... The caller keeps their keys. It is never iterated, so
/// the hash only affects the speed.
#[derive(Default)]
pub(crate) struct Table {
    /// Each slot has a number plus 1 in its lower half, or 0 if it is free, and the upper half of
    /// the hash above it. Comparing that half avoids most look-ups of keys. The length is a power
    /// of two.
    slots: Vec<u64>,
    hashes: Vec<u64>,
}

impl Table {
    pub(crate) const fn new() -> Self {
        Self {
            slots: Vec::new(),
            hashes: Vec::new(),
        }
    }

    pub(crate) fn find(&self, hash: u64, mut is_it: impl FnMut(u32) -> bool) -> Option<u32> {
        let mask = self.slots.len().checked_sub(1)?;
        let mut at = hash as usize & mask;
        // At most half of the slots are taken, so this ends at a free one.
        while let Some(&slot) = self.slots.get(at).filter(|slot| **slot != 0) {
            let number = (slot as u32).wrapping_sub(1);
            if slot >> 32 == hash >> 32 && is_it(number) {
                return Some(number);
            }
            at = (at + 1) & mask;
        }
        None
    }

    /// Adds a key that is not in the table, and returns its number.
    pub(crate) fn insert(&mut self, hash: u64) -> u32 {
        let number = self.hashes.len() as u32;
        self.hashes.push(hash);
        if self.hashes.len() * 2 > self.slots.len() {
            let len = (self.slots.len() * 2).max(16);
            self.slots.clear();
            self.slots.resize(len, 0);
            for (number, &hash) in self.hashes.iter().enumerate() {
                place(&mut self.slots, hash, number as u32);
            }
        } else {
            place(&mut self.slots, hash, number);
        }
        number
    }

    pub(crate) fn bytes(&self) -> u64 {
        ((self.slots.capacity() + self.hashes.capacity()) * 8) as u64
    }
}

fn place(slots: &mut [u64], hash: u64, number: u32) {
    let mask = slots.len().wrapping_sub(1);
    let mut at = hash as usize & mask;
    while let Some(slot) = slots.get_mut(at) {
        if *slot == 0 {
            *slot = hash >> 32 << 32 | u64::from(number.wrapping_add(1));
            return;
        }
        at = (at + 1) & mask;
    }
}

/// Hashes a value fast, with the same result on all platforms.
pub(crate) fn hash_of<T: Hash + ?Sized>(value: &T) -> u64 {
    let mut hasher = Mixer::default();
    value.hash(&mut hasher);
    hasher.finish()
}

#[derive(Default)]
struct Mixer(u64);

impl Mixer {
    fn mix(&mut self, word: u64) {
        // 2^64 divided by the golden ratio.
        self.0 = (self.0.rotate_left(23) ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }
}

impl Hasher for Mixer {
    fn finish(&self) -> u64 {
        // The multiplication mixes the upper bits best, but tables use the lower ones.
        let mixed = (self.0 ^ self.0 >> 32).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        mixed ^ mixed >> 29
    }

    fn write(&mut self, bytes: &[u8]) {
        let (chunks, rest) = bytes.as_chunks();
        for &chunk in chunks {
            self.mix(u64::from_le_bytes(chunk));
        }
        let mut last = [0; 8];
        for (to, from) in last.iter_mut().zip(rest) {
            *to = *from;
        }
        self.mix(u64::from_le_bytes(last) ^ (bytes.len() as u64) << 56);
    }

    fn write_u8(&mut self, number: u8) {
        self.mix(number.into());
    }

    fn write_u32(&mut self, number: u32) {
        self.mix(number.into());
    }

    fn write_u64(&mut self, number: u64) {
        self.mix(number);
    }

    fn write_usize(&mut self, number: usize) {
        self.mix(number as u64);
    }
}
