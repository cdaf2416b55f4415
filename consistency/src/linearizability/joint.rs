//! The states of a search through several objects at once.
//!
//! Objects are independent unless [ties](super::ties) connect them. If each of two clients writes a
//! key and at once misses the other's write, each key has a valid order, but both together have
//! none.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use super::interner::Interner;

/// Numbers each combination of the objects' states. The first combination has the number 0.
pub(super) struct Joint {
    /// The index of each operation's object.
    object_of: Vec<usize>,
    objects: usize,
    combinations: Interner<Vec<u32>>,
}

impl Joint {
    /// `keys` has the object of each operation. All objects begin in the state `initial`.
    pub(super) fn new<K: Ord>(keys: impl Iterator<Item = K>, initial: u32) -> Self {
        let mut indexes = BTreeMap::new();
        let index = |key| {
            let next = indexes.len();
            *indexes.entry(key).or_insert(next)
        };
        let object_of = keys.map(index).collect();
        let mut combinations = Interner::new();
        combinations.number(vec![initial; indexes.len()]);
        Self {
            object_of,
            objects: indexes.len(),
            combinations,
        }
    }

    /// The state of an operation's object.
    pub(super) fn state(&self, combination: u32, operation: u32) -> u32 {
        self.combinations.values()[combination as usize][self.object_of[operation as usize]]
    }

    /// The combination after an operation has left its object in `state`.
    pub(super) fn after(&mut self, combination: u32, operation: u32, state: u32) -> u32 {
        if self.state(combination, operation) == state {
            return combination;
        }
        let mut states = self.combinations.values()[combination as usize].clone();
        states[self.object_of[operation as usize]] = state;
        self.combinations.number(states)
    }

    pub(super) fn bytes(&self) -> u64 {
        let states = self.combinations.len() * self.objects * size_of::<u32>();
        self.combinations.bytes() + states as u64
    }
}
