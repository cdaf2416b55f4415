//! The memo that keeps the search from visiting a configuration twice.

use alloc::vec::Vec;

use super::interner::Table;

/// The configurations that the search has visited. For each set of answered operations and state,
/// it holds the sets of unknown operations that were placed with them.
pub(super) struct Visited {
    table: Table,
    /// All keys, concatenated.
    words: Vec<u64>,
    keys: Vec<KeyEntry>,
    /// The sets, with `stride` words each.
    sets: Vec<u64>,
    /// For each set, the next one of the same key plus 1, or 0.
    next: Vec<u32>,
    stride: usize,
}

struct KeyEntry {
    /// Where the key ends in `words`.
    end: u32,
    /// The number of the key's first set, plus 1.
    first_set: u32,
}

impl Visited {
    pub(super) const fn new(stride: usize) -> Self {
        Self {
            table: Table::new(),
            words: Vec::new(),
            keys: Vec::new(),
            sets: Vec::new(),
            next: Vec::new(),
            stride,
        }
    }

    /// Adds a configuration. Returns `false` if it, or one with fewer unknown operations, was
    /// visited before.
    ///
    /// Equal keys must have equal hashes. Adds the number of comparisons to `compared`.
    pub(super) fn visit(
        &mut self,
        hash: u64,
        key: &[u64],
        unknown: &[u64],
        compared: &mut u64,
    ) -> bool {
        let found = self.table.find(hash, |number| {
            self.key(number).is_some_and(|known| known == key)
        });
        let Some(number) = found else {
            self.words.extend_from_slice(key);
            let set = self.add_set(unknown, 0);
            self.keys.push(KeyEntry {
                end: self.words.len() as u32,
                first_set: set,
            });
            self.table.insert(hash);
            return true;
        };
        let first = self
            .keys
            .get(number as usize)
            .map_or(0, |key| key.first_set);
        let mut set = first;
        let mut larger = None;
        while let Some(at) = set.checked_sub(1) {
            *compared += 1;
            let known = self.set(at);
            if is_subset(known, unknown) {
                return false;
            }
            if larger.is_none() && is_subset(unknown, known) {
                larger = Some(at);
            }
            set = self.next.get(at as usize).copied().unwrap_or(0);
        }
        match larger {
            // The smaller set prunes everything that the larger one does, so it takes its place.
            Some(at) => {
                let start = at as usize * self.stride;
                for (to, from) in self.sets.iter_mut().skip(start).zip(unknown) {
                    *to = *from;
                }
            }
            None => {
                let set = self.add_set(unknown, first);
                if let Some(key) = self.keys.get_mut(number as usize) {
                    key.first_set = set;
                }
            }
        }
        true
    }

    pub(super) fn bytes(&self) -> u64 {
        let words = self.words.capacity() + self.sets.capacity();
        (words * 8 + self.keys.capacity() * 8 + self.next.capacity() * 4) as u64
            + self.table.bytes()
    }

    fn key(&self, number: u32) -> Option<&[u64]> {
        let number = number as usize;
        let start = match number.checked_sub(1) {
            Some(before) => self.keys.get(before)?.end as usize,
            None => 0,
        };
        self.words.get(start..self.keys.get(number)?.end as usize)
    }

    fn set(&self, at: u32) -> &[u64] {
        let start = at as usize * self.stride;
        self.sets.get(start..start + self.stride).unwrap_or(&[])
    }

    /// Adds a set before the others of its key. Returns its number plus 1.
    fn add_set(&mut self, unknown: &[u64], next: u32) -> u32 {
        self.sets.extend_from_slice(unknown);
        self.next.push(next);
        self.next.len() as u32
    }
}

fn is_subset(part: &[u64], whole: &[u64]) -> bool {
    part.iter()
        .zip(whole)
        .all(|(part, whole)| part & !whole == 0)
}
