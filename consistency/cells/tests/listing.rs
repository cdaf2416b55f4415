//! Listings: the contract kit finds wrong ones, and a scan survives a faulty store.

use std::sync::Arc;

use bytes::Bytes;
use quorate_cells::contract::{Violation, check_listing};
use quorate_cells::driver::Scan;
use quorate_cells::{
    BoxFuture, CellError, CellStore, Faults, FaultyCells, ListCells, MemoryCells, Page, Seen, Swap,
    Swapped,
};

/// A store that changes each page.
struct Wrong(MemoryCells, fn(&mut Page));

impl CellStore for Wrong {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        self.0.load(key)
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        self.0.swap(swap)
    }
}

impl ListCells for Wrong {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(async move {
            let mut page = self.0.list(prefix, cursor).await?;
            self.1(&mut page);
            Ok(page)
        })
    }
}

#[tokio::test]
async fn the_kit_names_what_is_wrong_with_a_listing() {
    let verdict = async |bug| match check_listing(Arc::new(Wrong(MemoryCells::new(), bug))).await {
        Ok(()) => "nothing",
        Err(Violation::WrongListing { what, .. }) => what,
        Err(other) => panic!("{other}"),
    };
    assert_eq!(verdict(|_| {}).await, "nothing");
    assert_eq!(verdict(|page| page.next = None).await, "lacks");
    let stranger = |page: &mut Page| page.cells.push(("other".into(), None));
    assert_eq!(verdict(stranger).await, "must not have");
    let empty = |page: &mut Page| page.cells[0].1 = Some(Bytes::new());
    assert_eq!(verdict(empty).await, "has a wrong value for");
    let twice = |page: &mut Page| page.cells.extend(page.cells.clone());
    assert_eq!(verdict(twice).await, "has too many cells in a page, from");
    let stuck = |page: &mut Page| page.next = Some("z".into());
    assert_eq!(verdict(stuck).await, "does not get past the cursor");
}

#[tokio::test(start_paused = true)]
async fn a_scan_retries_loads_large_values_and_hides_lost_cells() {
    let mut faults = Faults::NONE;
    faults.refused_per_mille = 300;
    let cells = FaultyCells::new(MemoryCells::new(), faults, 1).with_history(1);
    let cell = |number: usize| {
        let value = Bytes::from(vec![1; number * 4]);
        (Bytes::from(format!("cell/{number:04}")), value)
    };
    for (key, value) in (0..=1_200).map(cell) {
        let swap = Swap::new(key, None, value);
        while cells.swap(&swap).await.is_err() {}
    }
    assert_eq!(cells.lose_last_writes(1).await, 1);

    let mut scan = Scan::new(&cells, b"cell/");
    for expected in (0..1_200).map(cell) {
        assert_eq!(scan.current().await.unwrap(), Some(expected));
        scan.advance();
    }
    assert_eq!(scan.current().await.unwrap(), None);
}
