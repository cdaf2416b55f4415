//! Listings of leases.

use std::time::Duration;

use bytes::Bytes;
use quorate_cells::{
    BoxFuture, CellError, CellStore, Entry, ListCells, MemoryCells, Page, Seen, Swap, Swapped,
    Version,
};
use quorate_clocks::Instant;
use quorate_leases::{LeaseTable, Limits};
use quorate_test_kit::bound;
use tokio::time::{sleep, timeout};

use super::known_bugs::{TTL, process};
use super::store::{BreakableCells, State};
use crate::{Holders, LeaseError, Leases};

async fn next_name(held: &mut Holders<'_>) -> Option<String> {
    held.next().await.unwrap().map(|(name, _)| name)
}

#[tokio::test(start_paused = true)]
async fn a_listing_has_the_held_leases_and_loads_no_released_one() {
    let cells = MemoryCells::new();
    let [store, cut, operators] = [(); 3].map(|()| BreakableCells::new(cells.clone()));
    let _dead = process(&cut).acquire("dead").await.unwrap();
    cut.set(State::Hangs);
    sleep(TTL).await;
    let ann = process(&store).with_owner("ann");
    ann.acquire("released").await.unwrap().release().await;
    let lease = ann.acquire("häld/1").await.unwrap();
    let swapped = cells
        .swap(&Swap::new("leases", None, "no lease"))
        .await
        .unwrap();
    assert!(matches!(swapped, Swapped::Done { .. }));

    let operator = process(&operators);
    let listing = tokio::spawn(async move {
        let mut held = operator.list(&cells);
        [held.next().await.unwrap(), held.next().await.unwrap()]
    });
    let [Some((name, holder)), None] = listing.await.unwrap() else {
        panic!("one lease is held")
    };
    assert_eq!(
        (&*name, &*holder.owner, holder.token),
        ("häld/1", "ann", lease.token())
    );
    assert_eq!(operators.calls(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_listing_continues_after_errors_and_cancellation() {
    let cells = MemoryCells::new();
    let [store, operators] = [(); 2].map(|()| BreakableCells::new(cells.clone()));
    let leases = process(&store);
    let _held = [
        leases.acquire("a").await.unwrap(),
        leases.acquire("c").await.unwrap(),
    ];
    let swapped = cells
        .swap(&Swap::new("lease/b", None, "junk"))
        .await
        .unwrap();
    assert!(matches!(swapped, Swapped::Done { .. }));
    let operator = process(&operators);
    let mut held = operator.list(&operators);

    operators.set(State::Refuses);
    assert!(matches!(held.next().await, Err(LeaseError::List { .. })));
    operators.set(State::Works);
    assert_eq!(next_name(&mut held).await.unwrap(), "a");
    assert!(matches!(held.next().await, Err(LeaseError::Unreadable { name, .. }) if name == "b"));
    operators.set(State::Hangs);
    assert!(timeout(Duration::from_secs(1), held.next()).await.is_err());
    assert!(matches!(held.next().await, Err(LeaseError::Store { name, .. }) if name == "c"));
    operators.set(State::Works);
    assert_eq!(next_name(&mut held).await.unwrap(), "c");
    assert_eq!(next_name(&mut held).await, None);
}

fn cell_count() -> usize {
    bound(20_000, 1_000_000)
}

/// More leases are held than the 65,536 that the clock of a process observes.
const HELD_EVERY: usize = 10;

/// A store without a clock, which makes up its cells. Each name has seven digits.
#[derive(Clone)]
struct Generated {
    free: Bytes,
    /// The bytes of a held lease, before and after its name.
    held: [Bytes; 2],
}

impl Generated {
    fn new() -> Self {
        let mut table = LeaseTable::new(Limits::default());
        let free = table.snapshot_without_limits().into();
        table
            .acquire(Instant::ORIGIN, "NNNNNNN", "ann", TTL)
            .unwrap();
        let held = Bytes::from(table.snapshot_without_limits());
        let at = held.windows(7).position(|it| it == b"NNNNNNN").unwrap();
        let held = [held.slice(..at), held.slice(at + 7..)];
        Self { free, held }
    }

    fn held(&self, key: &[u8]) -> Bytes {
        [&self.held[0], &key[b"lease/".len()..], &self.held[1]]
            .concat()
            .into()
    }
}

impl CellStore for Generated {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        let version = Version(1);
        let value = self.held(key);
        let entry = Some(Entry { version, value });
        Box::pin(async { Ok(Seen { entry, time: None }) })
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
        let first = cursor.map_or(0, |it| usize::from_le_bytes(it.try_into().unwrap()));
        let end = first + Page::MAX_CELLS;
        let cells = (first..end).map(|number| {
            let key = Bytes::from(format!("lease/{number:07}"));
            let value = if number % HELD_EVERY == 0 {
                self.held(&key)
            } else {
                self.free.clone()
            };
            (key, Some(value))
        });
        let next = (end < cell_count()).then(|| Bytes::copy_from_slice(&end.to_le_bytes()));
        let page = Page::new(cells.collect(), next);
        Box::pin(async { Ok(page) })
    }
}

#[test]
fn a_listing_of_a_million_cells_has_bounded_memory() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let cells = Generated::new();
    let mut count = 0;
    let memory = allocation_counter::measure(|| {
        runtime.block_on(async {
            let leases = Leases::on_this_runtime(cells.clone());
            let mut held = leases.list(&cells);
            while held.next().await.unwrap().is_some() {
                count += 1;
            }
        });
    });
    assert_eq!(count, cell_count() / HELD_EVERY);
    assert!(memory.bytes_max < 12 << 20, "{memory:?}");
}
