//! Sorting that does not depend on the model.
//!
//! The compiler generates a whole sorting algorithm for each closure, and a closure in a function
//! that is generic over the model exists once for each model. These functions keep their closures
//! outside of such code. So does `sort_by_cached_key`, which suits the rare paths.

use alloc::vec::Vec;

/// Sorts positions in a history by a time of their operations. Equal times are sorted by position.
pub(crate) fn by_time(positions: &[usize], time: impl Fn(usize) -> u64) -> Vec<usize> {
    let mut timed: Vec<_> = positions.iter().map(|&at| (time(at), at)).collect();
    // Histories are nearly sorted, which only the stable algorithm makes use of.
    timed.sort();
    timed.into_iter().map(|(_, at)| at).collect()
}

/// The indexes of `keys`, sorted by key. Equal keys are sorted by index.
#[cfg(feature = "std")]
pub(crate) fn indexes<K: Ord>(keys: &[K]) -> Vec<usize> {
    let mut indexes: Vec<usize> = (0..keys.len()).collect();
    indexes.sort_by_key(|&at| &keys[at]);
    indexes
}
