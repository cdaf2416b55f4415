//! Sorting that does not depend on the model.
//!
//! The compiler generates a whole sorting algorithm for each closure, and a closure in a function
//! that is generic over the model exists once for each model. These functions keep their closures
//! outside of such code.

use alloc::vec::Vec;

use super::Linearization;

/// Sorts positions in a history by a time of their operations. Equal times are sorted by position.
pub(crate) fn by_time(positions: &[usize], time: impl Fn(usize) -> u64) -> Vec<usize> {
    let mut timed: Vec<_> = positions.iter().map(|&at| (time(at), at)).collect();
    // Histories are nearly sorted, which only the stable algorithm makes use of.
    timed.sort();
    timed.into_iter().map(|(_, at)| at).collect()
}

pub(super) fn by_key<K: Ord>(order: &mut [Linearization<K>]) {
    order.sort_by(|a, b| a.key.cmp(&b.key));
}
