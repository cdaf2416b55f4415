//! The callers that wait for entries, by position.

use std::collections::VecDeque;
use std::mem;

use quorate_raft_core::{Entries, Position};
use smallvec::SmallVec;

/// Like a map, but adding the last caller and taking the first ones costs no search and no
/// allocation for each.
pub(super) struct Callers<C> {
    /// Ascending. A caller that is removed from the middle leaves a hole, because a new leader can
    /// replace thousands of entries there.
    waiting: VecDeque<(Position, Option<C>)>,
    holes: usize,
}

impl<C> Default for Callers<C> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            holes: 0,
        }
    }
}

impl<C> Callers<C> {
    pub(super) fn len(&self) -> usize {
        self.waiting.len() - self.holes
    }

    pub(super) fn insert(&mut self, position: Position, caller: C) {
        if self.waiting.back().is_none_or(|(last, _)| *last < position) {
            return self.waiting.push_back((position, Some(caller)));
        }
        let at = self.count_before(position);
        debug_assert_ne!(self.waiting[at].0, position, "an entry has one caller");
        self.waiting.insert(at, (position, Some(caller)));
    }

    pub(super) fn contains(&self, position: Position) -> bool {
        let found = self.waiting.get(self.count_before(position));
        found.is_some_and(|(of, caller)| *of == position && caller.is_some())
    }

    pub(super) fn remove(&mut self, position: Position) -> Option<C> {
        let at = self.count_before(position);
        let (_, caller) = self.waiting.get_mut(at).filter(|(of, _)| *of == position)?;
        let caller = caller.take()?;
        self.holes += 1;
        self.trim();
        Some(caller)
    }

    /// Removes the callers of these entries. Ascending.
    pub(super) fn take_for(&mut self, entries: &Entries) -> SmallVec<(Position, C), 1> {
        let mut taken = SmallVec::new();
        for (first, last) in entries.stretches() {
            if self.waiting.is_empty() {
                break;
            }
            let end = self.waiting.partition_point(|(of, _)| *of <= last);
            let range = self.count_before(first)..end;
            taken.reserve(range.len());
            for (position, caller) in self.waiting.drain(range) {
                match caller {
                    Some(caller) => taken.push((position, caller)),
                    None => self.holes -= 1,
                }
            }
        }
        self.trim();
        taken
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = (Position, C)> + use<C> {
        let waiting = mem::take(self).waiting.into_iter();
        waiting.filter_map(|(position, caller)| Some((position, caller?)))
    }

    fn count_before(&self, position: Position) -> usize {
        self.waiting.partition_point(|(of, _)| *of < position)
    }

    fn trim(&mut self) {
        while self.holes > 0 && self.waiting[0].1.is_none() {
            self.waiting.pop_front();
            self.holes -= 1;
        }
        // Free the memory of a burst, because a host has many idle groups.
        if self.waiting.is_empty() {
            self.waiting.shrink_to(4);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_clocks::SplitMix64;
    use quorate_raft_core::{Entry, Index, Payload, Term};

    use super::*;

    #[test]
    fn callers_behave_like_a_map() {
        let at = |term, index| Position {
            term: Term(term),
            index: Index(index),
        };
        for seed in 0..200 {
            let mut random = SplitMix64::new(seed);
            let mut callers = Callers::default();
            let mut map = BTreeMap::new();
            let mut unused: Vec<_> = (0..60).map(|n| at(1 + n / 20, 1 + n % 20)).collect();
            for step in 0..100 {
                let position = at(1 + random.below(3), 1 + random.below(20));
                match random.below(5) {
                    0 => assert_eq!(callers.remove(position), map.remove(&position)),
                    1 => {
                        // The term changes in the middle.
                        let Position { term, index } = position;
                        let positions = (0..4).map(|n| at(term.0 + n / 2, index.0 + n));
                        let entries = positions.clone().map(|position| Entry {
                            position,
                            payload: Payload::Command("a".into()),
                        });
                        let expected = positions.filter_map(|of| map.remove_entry(&of));
                        let expected: Vec<_> = expected.collect();
                        assert_eq!(callers.take_for(&entries.collect())[..], expected);
                    }
                    _ if unused.is_empty() => {}
                    _ => {
                        let position = unused.remove(random.below(unused.len() as u64) as usize);
                        callers.insert(position, step);
                        map.insert(position, step);
                    }
                }
                assert_eq!(callers.len(), map.len(), "seed {seed}");
            }
            assert!(callers.take_all().eq(map));
        }
    }
}
