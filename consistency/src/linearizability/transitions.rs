//! Caches the answers of the model.

use alloc::vec::Vec;

/// A cache of the steps of the model: the next state for a state and an operation, by their
/// numbers. The same few states come back with other sets of operations, and asking the model is
/// the slowest part of a search, because it creates a state that then has to be looked up.
///
/// The entries of a state are stored in the order of the operations, so that consecutive look-ups
/// share cache lines.
pub(super) struct Transitions {
    places: Vec<Known>,
}

/// The result of a look-up.
pub(super) enum Cached {
    /// The next state, or `None` if the model refuses the operation.
    Hit(Option<u32>),
    Miss,
}

#[derive(Clone, Copy)]
struct Known {
    state: u32,
    operation: u32,
    next: u32,
}

/// Stands for no state: the model refused the operation, or the entry is free.
const NONE: u32 = u32::MAX;
const FREE: Known = Known {
    state: NONE,
    operation: NONE,
    next: NONE,
};
/// The smallest and the largest number of entries, powers of two.
const MIN_ENTRIES: usize = 1 << 8;
const MAX_ENTRIES: usize = 1 << 18;
/// The number of entries for each known state.
const PER_STATE: usize = 16;

impl Transitions {
    pub(super) const fn new() -> Self {
        Self { places: Vec::new() }
    }

    pub(super) fn get(&self, state: u32, operation: u32) -> Cached {
        let place = self.place(state, operation);
        match place.and_then(|at| self.places.get(at)) {
            Some(known) if known.state == state && known.operation == operation => {
                Cached::Hit((known.next != NONE).then_some(known.next))
            }
            _ => Cached::Miss,
        }
    }

    /// Adds an answer. `states` is the number of known states.
    pub(super) fn put(&mut self, state: u32, operation: u32, next: Option<u32>, states: usize) {
        let places = self.places.len();
        if places < MAX_ENTRIES && places < states.saturating_mul(PER_STATE).max(MIN_ENTRIES) {
            let len = (places * 2).clamp(MIN_ENTRIES, MAX_ENTRIES);
            // Drop the old entries. Asking the model again is as fast as moving them.
            self.places.clear();
            self.places.resize(len, FREE);
        }
        let Some(at) = self.place(state, operation) else {
            return;
        };
        if let Some(known) = self.places.get_mut(at) {
            *known = Known {
                state,
                operation,
                next: next.unwrap_or(NONE),
            };
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.places.capacity() * size_of::<Known>()) as u64
    }

    fn place(&self, state: u32, operation: u32) -> Option<usize> {
        let mask = self.places.len().checked_sub(1)?;
        let mixed = u64::from(state).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32;
        Some((mixed as usize).wrapping_add(operation as usize) & mask)
    }
}
