//! A hash table of indexes that grows without a long pause.

use alloc::vec::Vec;

use hashbrown::HashTable;

/// A table with this many places is split instead of growing. It is the capacity of 2¹⁴ buckets.
const MAX_WHOLE: usize = 14_336;
/// The bits of a hash that choose its part.
const PART_BITS: u32 = 8;
/// The lowest bits choose no part, so that neighbouring hashes stay neighbours in memory.
const RUN_BITS: u32 = 6;
/// The hash table uses the top seven bits to tell its entries apart.
const TAG: u64 = !(u64::MAX >> 7);

/// Indexes into a [`Slab`](super::slab::Slab), by the hash of their values.
///
/// A hash table that grows must visit and hash all of its values again. Stored hashes would spare
/// that, but cost every lease memory. So a large table consists of 256 parts, and each grows alone.
#[derive(Clone)]
pub(super) struct Places {
    /// Empty once there are parts.
    whole: HashTable<u32>,
    parts: Vec<HashTable<u32>>,
}

impl Places {
    pub(super) const fn new() -> Self {
        Self {
            whole: HashTable::new(),
            parts: Vec::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.whole.len() + self.parts.iter().map(HashTable::len).sum::<usize>()
    }

    #[inline(always)]
    pub(super) fn find(&self, hash: u64, is_it: impl Fn(u32) -> bool) -> Option<u32> {
        let (table, hash) = if self.parts.is_empty() {
            (&self.whole, hash)
        } else {
            (self.parts.get(part_of(hash))?, within_part(hash))
        };
        table.find(hash, |at| is_it(*at)).copied()
    }

    /// Adds a place that is missing. `hash_of` returns the hash of any other place.
    #[inline]
    pub(super) fn insert(&mut self, hash: u64, at: u32, hash_of: impl Fn(u32) -> u64) {
        if self.whole.len() == MAX_WHOLE {
            self.split(&hash_of);
        }
        match self.parts.get_mut(part_of(hash)) {
            Some(part) => part.insert_unique(within_part(hash), at, |at| within_part(hash_of(*at))),
            None => self.whole.insert_unique(hash, at, |at| hash_of(*at)),
        };
    }

    #[inline]
    pub(super) fn remove(&mut self, hash: u64, at: u32) {
        let (table, hash) = match self.parts.get_mut(part_of(hash)) {
            Some(part) => (part, within_part(hash)),
            None => (&mut self.whole, hash),
        };
        if let Ok(found) = table.find_entry(hash, |place| *place == at) {
            found.remove();
        }
    }

    #[cold]
    fn split(&mut self, hash_of: &dyn Fn(u32) -> u64) {
        let part = || HashTable::with_capacity((2 * MAX_WHOLE) >> PART_BITS);
        self.parts.resize_with(1 << PART_BITS, part);
        for at in core::mem::take(&mut self.whole) {
            self.insert(hash_of(at), at, hash_of);
        }
    }
}

const fn part_of(hash: u64) -> usize {
    (hash >> RUN_BITS) as usize % (1 << PART_BITS)
}

/// The hash without the bits that all hashes of a part have in common.
const fn within_part(hash: u64) -> u64 {
    const KEPT: u64 = TAG | ((1 << RUN_BITS) - 1);
    hash & KEPT | (hash >> PART_BITS) & !KEPT
}

#[cfg(test)]
mod tests {
    use core::cell::Cell;

    use quorate_clocks::internal::mix;

    use super::*;

    const COUNT: u32 = 60_000;

    /// Like the hashes of names, and like those of tokens.
    const HASHES: [fn(u32) -> u64; 2] = [
        |at| mix(at.into()),
        |at| u64::from(at) | mix(at.into()) & TAG,
    ];

    #[test]
    fn no_insertion_after_the_split_hashes_a_hundredth_of_the_places() {
        for hash in HASHES {
            let mut places = Places::new();
            for at in 0..COUNT {
                let hashed = Cell::new(0);
                places.insert(hash(at), at, |other| {
                    hashed.set(hashed.get() + 1);
                    hash(other)
                });
                let is_split = at as usize > MAX_WHOLE;
                let limit = if is_split { at / 100 } else { at };
                assert!(hashed.get() <= limit, "{at}: {}", hashed.get());
            }
        }
    }

    #[test]
    fn places_are_found_until_they_are_removed() {
        for hash in HASHES {
            let mut places = Places::new();
            for at in 0..COUNT {
                places.insert(hash(at), at, hash);
                if at % 3 == 0 {
                    places.remove(hash(at / 3), at / 3);
                }
            }
            for at in 0..=COUNT {
                let found = places.find(hash(at), |other| other == at);
                assert_eq!(found, (COUNT / 3..COUNT).contains(&at).then_some(at));
            }
        }
    }
}
