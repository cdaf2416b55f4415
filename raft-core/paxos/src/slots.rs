//! The keys that this node holds.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::hash::{BuildHasher, Hash, Hasher};
use core::ops::Bound;

use bytes::Bytes;
use hashbrown::HashTable;

use crate::acceptor::Slot;

/// Clients choose the keys. The operating system chooses how to hash them, so nobody can find keys
/// that collide.
#[cfg(feature = "std")]
#[allow(clippy::disallowed_types, reason = "the order of hashes has no effect")]
type Secret = std::hash::RandomState;
#[cfg(not(feature = "std"))]
#[allow(deprecated, reason = "its successor needs `std`")]
type Secret = core::hash::BuildHasherDefault<core::hash::SipHasher>;

/// Finds keys by their hash, and lists them in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slots {
    slots: Vec<(Bytes, Slot)>,
    places: HashTable<Place>,
    order: BTreeSet<Bytes>,
    secret: Secret,
}

/// A place in `slots`, and the hash of its key. So the table grows without hashing all keys again.
#[derive(Clone, Copy, Debug)]
struct Place {
    hash: u64,
    at: usize,
}

impl Slots {
    pub(crate) const fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Slot> {
        let at = self.find(key)?;
        self.slots.get(at).map(|(_, slot)| slot)
    }

    pub(crate) fn get_mut(&mut self, key: &[u8]) -> Option<&mut Slot> {
        let at = self.find(key)?;
        self.slots.get_mut(at).map(|(_, slot)| slot)
    }

    fn find(&self, key: &[u8]) -> Option<usize> {
        let hash = self.hash_of(key);
        let is_it = |place: &Place| {
            let slot = self.slots.get(place.at);
            place.hash == hash && slot.is_some_and(|(its, _)| its == key)
        };
        self.places.find(hash, is_it).map(|place| place.at)
    }

    fn hash_of(&self, key: &[u8]) -> u64 {
        let mut hasher = self.secret.build_hasher();
        hasher.write(key);
        hasher.finish()
    }

    /// Adds a key that is missing.
    pub(crate) fn insert(&mut self, key: Bytes, slot: Slot) {
        let place = Place {
            hash: self.hash_of(&key),
            at: self.slots.len(),
        };
        self.places
            .insert_unique(place.hash, place, |place| place.hash);
        self.order.insert(key.clone());
        self.slots.push((key, slot));
        debug_assert_eq!(self.order.len(), self.slots.len());
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        let Some(at) = self.find(key) else {
            return;
        };
        if let Ok(place) = self
            .places
            .find_entry(self.hash_of(key), |place| place.at == at)
        {
            place.remove();
        }
        self.order.remove(key);
        self.slots.swap_remove(at);
        debug_assert_eq!(self.places.len(), self.slots.len());
        // The last slot has taken its place.
        if let Some((moved, _)) = self.slots.get(at) {
            let hash = self.hash_of(moved);
            let last = self.slots.len();
            if let Some(place) = self.places.find_mut(hash, |place| place.at == last) {
                place.at = at;
            }
        }
    }

    /// In the order of the keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Bytes, &Slot)> {
        let keys = self.order.iter();
        keys.filter_map(|key| Some((key, self.get(key)?)))
    }

    /// The keys after one of them, in order.
    pub(crate) fn keys_after<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Bytes> {
        let after = (Bound::Excluded(key), Bound::Unbounded);
        self.order.range::<[u8], _>(after)
    }

    #[cfg(test)]
    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Slot> {
        self.slots.iter_mut().map(|(_, slot)| slot)
    }
}

impl PartialEq for Slots {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Slots {}

impl Hash for Slots {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.len());
        self.iter().for_each(|slot| slot.hash(state));
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use alloc::format;

    use quorate_clocks::SplitMix64;

    use super::*;

    #[test]
    fn it_holds_what_a_sorted_map_holds() {
        let mut random = SplitMix64::new(1);
        let mut slots = Slots::default();
        let mut map = BTreeMap::new();
        for round in 0..20_000 {
            let key = Bytes::from(format!("key {}", random.below(500)));
            if map.contains_key(&key) {
                map.remove(&key);
                slots.remove(&key);
            } else {
                map.insert(key.clone(), Slot::missing(round));
                slots.insert(key.clone(), Slot::missing(round));
            }
            assert_eq!(slots.get(&key), map.get(&key));
            if round % 100 == 0 {
                assert!(slots.iter().eq(&map));
                let after = (Bound::Excluded(key.clone()), Bound::Unbounded);
                let after = map.range(after).map(|(key, _)| key);
                assert!(slots.keys_after(&key).eq(after));
            }
        }
        assert!(slots.len() > 100);
    }
}
