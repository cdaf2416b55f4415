//! Cells in the memory of this process.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_clocks::internal::lock;
use quorate_clocks::{SystemClock, WallTime};
use tokio::time::Instant;

use crate::store::check_key;
use crate::{
    BoxFuture, CellError, CellStore, Entry, ListCells, Page, Seen, Swap, Swapped, Version,
};

/// Cells in the memory of this process, for tests and for services with a single instance. Clones
/// share the cells.
///
/// Writes free the memory of expired cells.
///
/// The store has a clock, which follows tokio's: a test that pauses time pauses it, too.
#[derive(Clone)]
pub struct MemoryCells {
    cells: Arc<Mutex<Cells>>,
    started: (Instant, WallTime),
    has_clock: bool,
}

#[derive(Default)]
struct Cells {
    by_key: BTreeMap<Bytes, Cell>,
    /// The cells that are not kept forever.
    by_end: BTreeSet<(WallTime, Bytes)>,
}

struct Cell {
    entry: Entry,
    keep_until: Option<WallTime>,
}

impl Cell {
    fn is_over(&self, now: WallTime) -> bool {
        self.keep_until.is_some_and(|until| until <= now)
    }
}

impl Cells {
    /// The cell under `key`, unless it has expired.
    fn get(&self, key: &[u8], now: WallTime) -> Option<&Entry> {
        let cell = self.by_key.get(key).filter(|cell| !cell.is_over(now));
        cell.map(|cell| &cell.entry)
    }

    fn insert(&mut self, key: Bytes, cell: Cell) {
        if let Some(until) = cell.keep_until {
            self.by_end.insert((until, key.clone()));
        }
        let until = cell.keep_until;
        let old = self.by_key.insert(key.clone(), cell);
        if let Some(old_until) = old.and_then(|old| old.keep_until)
            && Some(old_until) != until
        {
            self.by_end.remove(&(old_until, key));
        }
    }

    /// Frees up to `most` expired cells.
    fn free(&mut self, now: WallTime, most: usize) {
        for _ in 0..most {
            match self.by_end.first() {
                Some((until, _)) if *until <= now => {}
                _ => return,
            }
            if let Some((_, key)) = self.by_end.pop_first() {
                self.by_key.remove(&key);
            }
        }
    }
}

impl MemoryCells {
    /// An empty store.
    pub fn new() -> Self {
        Self {
            cells: Arc::default(),
            started: (Instant::now(), SystemClock::wall()),
            has_clock: true,
        }
    }

    /// An empty store that does not tell the time, like etcd.
    pub fn without_clock() -> Self {
        Self {
            has_clock: false,
            ..Self::new()
        }
    }

    /// The number of cells.
    pub fn len(&self) -> usize {
        let now = self.now();
        let cells = lock(&self.cells);
        cells
            .by_key
            .values()
            .filter(|cell| !cell.is_over(now))
            .count()
    }

    /// Frees the memory of all expired cells, for a store that is no longer written to.
    pub fn remove_expired(&self) {
        lock(&self.cells).free(self.now(), usize::MAX);
    }

    /// Whether there are no cells.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn now(&self) -> WallTime {
        let (instant, wall) = self.started;
        wall.saturating_add(instant.elapsed())
    }

    fn time(&self) -> Option<WallTime> {
        self.has_clock.then(|| self.now())
    }

    fn load_now(&self, key: &[u8]) -> Result<Seen, CellError> {
        check_key(key)?;
        Ok(Seen {
            entry: lock(&self.cells).get(key, self.now()).cloned(),
            time: self.time(),
        })
    }

    fn swap_now(&self, swap: &Swap) -> Result<Swapped, CellError> {
        check_key(&swap.key)?;
        let mut cells = lock(&self.cells);
        let now = self.now();
        let found = cells.get(&swap.key, now);
        let found_version = found.map(|entry| entry.version);
        let version = Version(swap.write.0);
        if found_version != Some(version) && found_version != swap.expected {
            return Ok(Swapped::Conflict(Some(Seen {
                entry: found.cloned(),
                time: self.time(),
            })));
        }
        if found_version != Some(version) {
            let cell = Cell {
                entry: Entry {
                    version,
                    value: swap.value.clone(),
                },
                keep_until: swap.keep.map(|keep| now.saturating_add(keep)),
            };
            cells.insert(swap.key.clone(), cell);
            // Free more than one, so that a full store shrinks, but few, so that each write stays
            // fast.
            cells.free(now, 2);
        }
        Ok(Swapped::Done {
            version,
            time: self.time(),
        })
    }
}

impl Default for MemoryCells {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for MemoryCells {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryCells")
            .field("len", &self.len())
            .finish_non_exhaustive()
    }
}

impl CellStore for MemoryCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async { self.load_now(key) })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async { self.swap_now(swap) })
    }
}

impl ListCells for MemoryCells {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(async move {
            let (from, _) = Page::range(prefix, cursor);
            let now = self.now();
            let cells = lock(&self.cells);
            let listed = (cells.by_key.range(Bytes::from(from)..))
                .take_while(|(key, _)| key.starts_with(prefix))
                .filter(|(_, cell)| !cell.is_over(now))
                .map(|(key, cell)| (key.clone(), Some(cell.entry.value.clone())));
            Ok(Page::sorted(listed.take(Page::MAX_CELLS).collect()))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A server that runs for weeks gets new keys all the time, and nobody tells its store to clean
    /// up.
    #[tokio::test(start_paused = true)]
    async fn the_memory_of_old_cells_is_freed_by_new_ones() {
        let cells = MemoryCells::new();
        let mut most = 0;
        for number in 0..10_000 {
            let key = format!("request {number}");
            let claim = Swap::new(key.clone(), None, "claimed").keep_for(Duration::from_secs(30));
            let swapped = cells.swap(&claim).await.unwrap();
            assert!(matches!(swapped, Swapped::Done { .. }));
            let claimed = Some(Version(claim.write.0));
            let done = Swap::new(key, claimed, "done").keep_for(Duration::from_secs(100));
            let swapped = cells.swap(&done).await.unwrap();
            assert!(matches!(swapped, Swapped::Done { .. }));
            tokio::time::advance(Duration::from_secs(1)).await;
            let cells = lock(&cells.cells);
            most = most.max(cells.by_key.len()).max(cells.by_end.len());
        }
        assert!((100..=102).contains(&most), "{most}");
    }
}
