//! A listing of many cells keeps few of them in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_cells::{BoxFuture, CellError, CellStore, ListCells, Page, Seen, Swap, Swapped};
use quorate_idempotency_tokio::{Bytes, Once};
use tokio::time::sleep;

use crate::world::{Database, LEASE, hang};

/// A store in which each key has the same content. It makes up its pages.
struct Generated {
    cells: usize,
    content: Seen,
    /// Each name of a page that is in memory has a clone.
    names: Arc<()>,
    most_names: AtomicUsize,
}

struct Name(
    String,
    #[allow(dead_code, reason = "counts the names")] Arc<()>,
);

impl AsRef<[u8]> for Name {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl CellStore for Generated {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        let mut seen = self.content.clone();
        seen.entry.take_if(|_| key.starts_with(b"alive/"));
        Box::pin(async { Ok(seen) })
    }

    fn swap<'a>(&'a self, _: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        unreachable!("a listing writes nothing")
    }
}

impl ListCells for Generated {
    fn list<'a>(
        &'a self,
        _: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        let from = cursor.map_or(0, |cursor| usize::from_le_bytes(cursor.try_into().unwrap()));
        let end = self.cells.min(from + Page::MAX_CELLS);
        let value = self.content.entry.as_ref().map(|entry| &entry.value);
        let cells = (from..end).map(|number| {
            let name = Name(format!("idempotency/5/#jobs/{number}"), self.names.clone());
            (Bytes::from_owner(name), value.cloned())
        });
        let next = (end < self.cells).then(|| end.to_le_bytes().to_vec().into());
        let page = Page::new(cells.collect(), next);
        self.most_names
            .fetch_max(Arc::strong_count(&self.names) - 1, Ordering::Relaxed);
        Box::pin(async { Ok(page) })
    }
}

/// Lists crashed attempts, and returns the most names that were in memory at once.
/// `QUORATE_CELLS=1000000` lists a million.
#[allow(clippy::disallowed_methods, reason = "a test reads its size")]
async fn list_crashed(database: Database) -> usize {
    let cells = std::env::var("QUORATE_CELLS").map_or(15_000, |cells| cells.parse().unwrap());
    hang(&Once::new(database.clone()), "a").await.abort();
    sleep(10 * LEASE).await;
    let store = Arc::new(Generated {
        cells,
        content: database.load(b"idempotency/5/#jobs/a").await.unwrap(),
        names: Arc::default(),
        most_names: AtomicUsize::new(0),
    });
    let mut doubts = Once::new(store.clone()).in_doubt(&store);
    let mut found = 0;
    while doubts.next().await.unwrap().is_some() {
        found += 1;
    }
    assert_eq!(found, cells);
    store.most_names.load(Ordering::Relaxed)
}

#[tokio::test(start_paused = true)]
async fn a_listing_keeps_one_page() {
    let [database, _] = Database::with_and_without_clock();
    assert_eq!(list_crashed(database).await, Page::MAX_CELLS);
}

#[tokio::test(start_paused = true)]
async fn without_a_clock_a_listing_also_keeps_a_limited_number_of_suspects() {
    let [_, database] = Database::with_and_without_clock();
    assert!(list_crashed(database).await <= 7 * Page::MAX_CELLS);
}
