//! Visits scattered items without waiting for one cache miss after another.

use core::hint::black_box;

const BATCH: usize = 32;

/// Iterates over items that point to scattered memory. `touch` reads a value from each cache line
/// that the caller will need.
///
/// It touches a batch of items before it returns the first of them. That loop is short, so the
/// processor waits for the cache misses of the batch at the same time.
pub(super) fn prefetched<T, R>(items: &[T], touch: impl Fn(&T) -> R) -> impl Iterator<Item = &T> {
    items.chunks(BATCH).flat_map(move |batch| {
        for item in batch {
            black_box(touch(item));
        }
        batch
    })
}
