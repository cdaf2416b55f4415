//! Numbers for values, sets of numbers, and the sets that a search has visited.

use alloc::rc::Rc;
use alloc::vec::Vec;
use core::hash::{BuildHasher, BuildHasherDefault, Hash, Hasher};
use std::collections::HashMap;
use std::hash::RandomState;

/// A map whose keys are numbers or hashes. Hashing them again would take most of the time.
pub(super) type Map<K, V> = HashMap<K, V, BuildHasherDefault<Mixed>>;

#[derive(Default)]
pub(super) struct Mixed(u64);

impl Hasher for Mixed {
    fn finish(&self) -> u64 {
        self.0 ^ self.0 >> 32
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes
            .iter()
            .for_each(|&byte| self.write_u64(u64::from(byte)));
    }

    fn write_u8(&mut self, number: u8) {
        self.write_u64(u64::from(number));
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(u64::from(number));
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    fn write_isize(&mut self, number: isize) {
        self.write_u64(number as u64);
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0.rotate_left(23) ^ number).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }
}

/// Numbers values. Equal values have the same number.
pub(super) struct Numbered<T> {
    /// Each value is represented by two 64-bit hashes.
    numbers: Map<(u64, u64), u32>,
    hashers: (RandomState, RandomState),
    pub(super) all: Vec<T>,
}

impl<T> Default for Numbered<T> {
    fn default() -> Self {
        Self {
            numbers: Map::default(),
            hashers: (RandomState::new(), RandomState::new()),
            all: Vec::new(),
        }
    }
}

impl<T: Hash> Numbered<T> {
    pub(super) fn number(&mut self, one: T) -> u32 {
        let name = (self.hashers.0.hash_one(&one), self.hashers.1.hash_one(&one));
        *self.numbers.entry(name).or_insert_with(|| {
            self.all.push(one);
            u32::try_from(self.all.len() - 1).expect("less than four billions")
        })
    }

    pub(super) fn get(&self, number: u32) -> &T {
        &self.all[number as usize]
    }
}

/// A set of messages, one bit for each number, without trailing zero words.
pub(super) type Set = Rc<[u64]>;

pub(super) fn contains(set: &[u64], message: u32) -> bool {
    let word = set.get(message as usize / 64);
    word.is_some_and(|word| word >> (message % 64) & 1 == 1)
}

fn is_subset(small: &[u64], large: &[u64]) -> bool {
    small.len() <= large.len()
        && small
            .iter()
            .zip(large)
            .all(|(small, large)| small & !large == 0)
}

/// Returns whether the number is new.
pub(super) fn add(set: &mut Vec<u64>, message: u32) -> bool {
    let (word, bit) = (message as usize / 64, 1 << (message % 64));
    set.resize(set.len().max(word + 1), 0);
    let is_new = set[word] & bit == 0;
    set[word] |= bit;
    is_new
}

/// The numbers that are in two sets, but not in a third.
pub(super) fn iter(one: &[u64], other: &[u64], but: &[u64]) -> impl Iterator<Item = u32> {
    let but = but.iter().copied().chain(core::iter::repeat(0));
    let words = one.iter().zip(other).zip(but);
    let words = words.map(|((one, other), but)| one & other & !but);
    (0_u32..).zip(words).flat_map(|(at, mut word)| {
        core::iter::from_fn(move || {
            let bit = word.trailing_zeros();
            word &= word.wrapping_sub(1);
            (bit < 64).then_some(at * 64 + bit)
        })
    })
}

/// The visited sets of messages, for each state `S` without its messages. Subsets of other sets are
/// left out, because a state with more messages can do everything that one with fewer can.
pub(super) struct Visited<S> {
    pub(super) sets: Map<S, Vec<u32>>,
}

impl<S> Default for Visited<S> {
    fn default() -> Self {
        let sets = Map::default();
        Self { sets }
    }
}

impl<S: Eq + Hash> Visited<S> {
    /// Returns false if a visited set contains this one.
    pub(super) fn add(&mut self, state: S, messages: u32, all: &Numbered<Set>) -> bool {
        let sets = self.sets.entry(state).or_default();
        let new = all.get(messages);
        if sets.iter().any(|&set| is_subset(new, all.get(set))) {
            return false;
        }
        sets.retain(|&set| !is_subset(all.get(set), new));
        sets.push(messages);
        true
    }

    /// Whether a larger set was added after this one.
    pub(super) fn is_covered(&self, state: &S, messages: u32) -> bool {
        let sets = self.sets.get(state);
        sets.is_some_and(|sets| !sets.contains(&messages))
    }
}
