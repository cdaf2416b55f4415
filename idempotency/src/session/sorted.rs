//! A list that is sorted by sequence number.

use alloc::collections::VecDeque;

/// Items with ascending numbers. Adding at the end and removing at the front take constant time.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Sorted<T> {
    items: VecDeque<(u64, T)>,
}

/// Lists of this capacity or less keep their memory.
const SMALL: usize = 32;

impl<T> Sorted<T> {
    pub(super) const fn new() -> Self {
        Self {
            items: VecDeque::new(),
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.items.len() as u64
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    fn position(&self, number: u64) -> Result<usize, usize> {
        match self.items.back() {
            Some((last, _)) if *last == number => Ok(self.items.len() - 1),
            Some((last, _)) if *last > number => self
                .items
                .binary_search_by_key(&number, |(number, _)| *number),
            _ => Err(self.items.len()),
        }
    }

    pub(super) fn get(&self, number: u64) -> Option<&T> {
        let at = self.position(number).ok()?;
        self.items.get(at).map(|(_, item)| item)
    }

    /// Returns `false` and changes nothing if the number is in use.
    pub(super) fn insert(&mut self, number: u64, item: T) -> bool {
        let position = self.position(number);
        match position {
            Err(at) if at == self.items.len() => self.items.push_back((number, item)),
            Err(at) => self.items.insert(at, (number, item)),
            Ok(_) => {}
        }
        position.is_err()
    }

    /// How many consecutive numbers from `first` on are not in use, without `u64::MAX`.
    pub(super) fn unused_from(&self, first: u64) -> u64 {
        let (Ok(at) | Err(at)) = self.position(first);
        self.items.get(at).map_or(u64::MAX, |(next, _)| *next) - first
    }

    /// Inserts items with [unused](Self::unused_from) numbers. The other items move only once.
    pub(super) fn insert_consecutive(&mut self, first: u64, items: impl Iterator<Item = T>) {
        let (Ok(at) | Err(at)) = self.position(first);
        let later = self.items.len() - at;
        self.items.rotate_right(later);
        let numbered = items.enumerate().map(|(at, it)| (first + at as u64, it));
        self.items.extend(numbered);
        self.items.rotate_left(later);
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<T> {
        let at = self.position(number).ok()?;
        let removed = match at {
            0 => self.items.pop_front(),
            _ => self.items.remove(at),
        };
        removed.map(|(_, item)| item)
    }

    pub(super) fn pop_first(&mut self) -> Option<(u64, T)> {
        self.items.pop_front()
    }

    /// Removes the first item if its number is below `end`.
    pub(super) fn pop_below(&mut self, end: u64) -> Option<T> {
        match self.items.front() {
            Some((number, _)) if *number < end => self.pop_first().map(|(_, item)| item),
            _ => {
                self.shrink();
                None
            }
        }
    }

    fn shrink(&mut self) {
        if self.items.capacity() > SMALL && self.items.len() < self.items.capacity() / 8 {
            self.items.shrink_to(self.items.len() * 2);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &T)> {
        self.items.iter().map(|(number, item)| (*number, item))
    }
}
