//! A persistent map that is mostly small.

use alloc::sync::Arc;
use core::fmt;
use core::hash::{Hash, Hasher};

use super::Tree;
use crate::model::hash_of;

/// The maximum number of entries in the flat array. A larger map is a tree.
const MAX_FLAT: usize = 16;

/// A persistent map. A change of a small map copies an array of pointers, which takes two
/// allocations. A tree takes one for each level.
pub(in crate::model) enum Map<K, V> {
    Flat(SortedArray<K, V>),
    Tree(Tree<K, V>),
}

/// Entries in the order of their keys.
pub(in crate::model) struct SortedArray<K, V> {
    entries: Arc<[Arc<Entry<K, V>>]>,
    /// The sum of the hashes of the entries.
    hash: u64,
}

struct Entry<K, V> {
    key: K,
    value: V,
    hash: u64,
}

impl<K: Clone + Ord + Hash, V: Clone + Hash> Map<K, V> {
    pub(in crate::model) fn new() -> Self {
        Self::Flat(SortedArray {
            entries: Arc::new([]),
            hash: 0,
        })
    }

    pub(in crate::model) fn get(&self, key: &K) -> Option<&V> {
        match self {
            Self::Flat(array) => array
                .entries
                .get(array.find(key).ok()?)
                .map(|entry| &entry.value),
            Self::Tree(tree) => tree.get(key),
        }
    }

    pub(in crate::model) fn with(&self, key: K, value: V) -> Self {
        let array = match self {
            Self::Tree(tree) => return Self::Tree(tree.with(key, value)),
            Self::Flat(array) => array,
        };
        let found = array.find(&key);
        if found.is_err() && array.entries.len() == MAX_FLAT {
            let mut tree = Tree::new().with(key, value);
            for entry in &*array.entries {
                tree = tree.with(entry.key.clone(), entry.value.clone());
            }
            return Self::Tree(tree);
        }
        let hash = hash_of(&(&key, &value));
        let entry = Arc::new(Entry { key, value, hash });
        let (at, replaced) = match found {
            Ok(at) => (at, 1),
            Err(at) => (at, 0),
        };
        Self::Flat(array.splice(at, replaced, Some(entry)))
    }

    pub(in crate::model) fn without(&self, key: &K) -> Self {
        match self {
            Self::Flat(array) => match array.find(key) {
                Ok(at) => Self::Flat(array.splice(at, 1, None)),
                Err(_) => self.clone(),
            },
            Self::Tree(tree) => {
                let tree = tree.without(key);
                if tree.len() > MAX_FLAT {
                    return Self::Tree(tree);
                }
                // Equal maps must have one representation.
                let entries = tree.iter();
                entries.fold(Self::new(), |flat, (key, value)| {
                    flat.with(key.clone(), value.clone())
                })
            }
        }
    }

    /// Returns the memory that a map with one change adds, in bytes.
    pub(in crate::model) fn change_bytes(&self) -> usize {
        let counts = 2 * size_of::<usize>();
        match self {
            Self::Flat(array) => {
                let pointers = size_of_val(&*array.entries);
                pointers + size_of::<Entry<K, V>>() + 2 * counts
            }
            Self::Tree(tree) => tree.change_bytes(),
        }
    }
}

impl<K: Ord, V> SortedArray<K, V> {
    fn find(&self, key: &K) -> Result<usize, usize> {
        self.entries.binary_search_by(|entry| entry.key.cmp(key))
    }

    /// Replaces `replaced` entries at `at` with `entry`.
    fn splice(&self, at: usize, replaced: usize, entry: Option<Arc<Entry<K, V>>>) -> Self {
        let (before, rest) = self.entries.split_at(at.min(self.entries.len()));
        let (gone, after) = rest.split_at(replaced.min(rest.len()));
        let gone = gone
            .iter()
            .fold(0_u64, |sum, entry| sum.wrapping_add(entry.hash));
        let new = entry.as_ref().map_or(0, |entry| entry.hash);
        let entries = before
            .iter()
            .cloned()
            .chain(entry)
            .chain(after.iter().cloned());
        Self {
            entries: entries.collect(),
            hash: self.hash.wrapping_sub(gone).wrapping_add(new),
        }
    }
}

impl<K, V> Clone for Map<K, V> {
    fn clone(&self) -> Self {
        match self {
            Self::Flat(array) => Self::Flat(SortedArray {
                entries: Arc::clone(&array.entries),
                hash: array.hash,
            }),
            Self::Tree(tree) => Self::Tree(tree.clone()),
        }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Map<K, V> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Flat(one), Self::Flat(other)) => {
                let mut pairs = one.entries.iter().zip(&*other.entries);
                one.hash == other.hash
                    && one.entries.len() == other.entries.len()
                    && pairs.all(|(one, other)| {
                        let is_alike = || {
                            (one.hash, &one.key, &one.value)
                                == (other.hash, &other.key, &other.value)
                        };
                        Arc::ptr_eq(one, other) || is_alike()
                    })
            }
            (Self::Tree(one), Self::Tree(other)) => one == other,
            _ => false,
        }
    }
}

impl<K: Eq, V: Eq> Eq for Map<K, V> {}

impl<K, V> Hash for Map<K, V> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self {
            Self::Flat(array) => {
                hasher.write_usize(array.entries.len());
                hasher.write_u64(array.hash);
            }
            Self::Tree(tree) => tree.hash(hasher),
        }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Map<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flat(array) => {
                let entries = array.entries.iter();
                f.debug_map()
                    .entries(entries.map(|entry| (&entry.key, &entry.value)))
                    .finish()
            }
            Self::Tree(tree) => tree.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use alloc::format;
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_btree_map(
            steps in prop::collection::vec(
                (0..4_u8, 0..24_u8, 0..2_u8, any::<prop::sample::Index>()),
                0..80,
            ),
        ) {
            let mut all = Vec::from([(Map::new(), BTreeMap::new())]);
            for (what, key, value, from) in steps {
                let (mut map, mut same) = match key % 8 {
                    0 => from.get(&all).clone(),
                    _ => all.last().unwrap().clone(),
                };
                if what > 0 {
                    map = map.with(key, value);
                    same.insert(key, value);
                } else {
                    map = map.without(&key);
                    same.remove(&key);
                }
                prop_assert_eq!(map.get(&key), same.get(&key));
                prop_assert_eq!(format!("{map:?}"), format!("{same:?}"));
                for (other, its_same) in &all {
                    prop_assert_eq!(*other == map, *its_same == same);
                    prop_assert_eq!(hash_of(other) == hash_of(&map), *its_same == same);
                }
                all.push((map, same));
            }
        }
    }
}
