//! Storage in which values never move.

use alloc::vec::Vec;

/// The number of values in a chunk. Growing adds a chunk and copies nothing, so a table of a
/// million leases does not pause.
const CHUNK: usize = 1 << 10;

/// An index that no value has.
pub(super) const NONE: u32 = u32::MAX;

/// Values by index. An index is reused after its value was removed.
///
/// Indexes depend on the history of a table, so they must never be visible outside.
#[derive(Clone)]
pub(super) struct Slab<T> {
    chunks: Vec<Vec<Option<T>>>,
    free: Vec<u32>,
    len: usize,
}

impl<T> Slab<T> {
    pub(super) const fn new() -> Self {
        Self {
            chunks: Vec::new(),
            free: Vec::new(),
            len: 0,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, at: u32) -> Option<&T> {
        let at = at as usize;
        self.chunks.get(at / CHUNK)?.get(at % CHUNK)?.as_ref()
    }

    pub(super) fn get_mut(&mut self, at: u32) -> Option<&mut T> {
        let at = at as usize;
        let chunk = self.chunks.get_mut(at / CHUNK)?;
        chunk.get_mut(at % CHUNK)?.as_mut()
    }

    /// Returns the index of the value, or [`NONE`] if all four billion indexes are in use.
    pub(super) fn insert(&mut self, value: T) -> u32 {
        if let Some(at) = self.free.pop() {
            let chunk = self.chunks.get_mut(at as usize / CHUNK);
            if let Some(place) = chunk.and_then(|chunk| chunk.get_mut(at as usize % CHUNK)) {
                debug_assert!(place.is_none());
                *place = Some(value);
                self.len += 1;
            }
            return at;
        }
        if self.chunks.last().is_none_or(|last| last.len() == CHUNK) {
            // Let the first chunk grow, so that a small table stays small.
            let capacity = if self.chunks.is_empty() { 0 } else { CHUNK };
            self.chunks.push(Vec::with_capacity(capacity));
        }
        let full = self.chunks.len().saturating_sub(1) * CHUNK;
        let Some(last) = self.chunks.last_mut() else {
            return NONE;
        };
        match u32::try_from(full + last.len()) {
            Ok(at) if at != NONE => {
                last.push(Some(value));
                self.len += 1;
                at
            }
            _ => NONE,
        }
    }

    pub(super) fn remove(&mut self, at: u32) -> Option<T> {
        let chunk = self.chunks.get_mut(at as usize / CHUNK)?;
        let value = chunk.get_mut(at as usize % CHUNK)?.take()?;
        self.free.push(at);
        self.len -= 1;
        Some(value)
    }

    /// All values with their indexes. The order is not the same on all replicas.
    pub(super) fn unordered(&self) -> impl Iterator<Item = (u32, &T)> {
        let places = self.chunks.iter().flatten().zip(0..);
        places.filter_map(|(value, at)| Some((at, value.as_ref()?)))
    }
}
