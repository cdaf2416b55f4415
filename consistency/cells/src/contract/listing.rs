//! A listing has all cells of its prefix and no others, in pages of a bounded size.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::task::JoinSet;

use super::{Kit, Violation};
use crate::{ListCells, Page, Swap};

/// Prefixes that a pattern, a collation or a range could confuse with each other.
#[rustfmt::skip]
const PREFIXES: &[&[u8]] = &[
    b"a", b"A", b"a ", b"a\0", b"ab", b"b", b"%", b"_", b"*", b"?", b"[a]", b"\\", b"\xfe", b"\xfe\xff", b"\xff", b"\xff\xff",
];

pub(super) async fn check(kit: &Kit, store: &dyn ListCells) -> Result<(), Violation> {
    let key = |rest: &[u8]| Bytes::from([kit.run.as_bytes(), rest].concat());
    let odd = PREFIXES
        .iter()
        .flat_map(|prefix| [key(prefix), key(&[prefix, &b"\xff."[..]].concat())]);
    let many = (0..Page::MAX_CELLS + 50).map(|number| kit.key(&format!("many/{number}")));
    let mut cells: BTreeMap<_, _> = odd.chain(many).map(|key| (key.clone(), key)).collect();
    cells.insert(kit.key("empty"), Bytes::new());
    cells.insert(kit.key("large"), vec![7; Page::MAX_VALUE_BYTES + 1].into());
    create(kit, &cells).await?;

    for prefix in PREFIXES.iter().chain(&[&b""[..], b"none"]) {
        let prefix = key(prefix);
        let mut missing = cells.clone();
        missing.retain(|key, _| key.starts_with(&prefix));
        let wrong = |what, key: &Bytes| Violation::WrongListing {
            prefix: prefix.clone(),
            what,
            key: key.clone(),
        };
        let mut cursor: Option<Bytes> = None;
        loop {
            let page = store.list(&prefix, cursor.as_deref()).await;
            let what = "a listing";
            let page = page.map_err(|error| Violation::Failed { what, error })?;
            if let Some((key, _)) = page.cells.get(Page::MAX_CELLS) {
                return Err(wrong("has too many cells in a page, from", key));
            }
            for (key, value) in &page.cells {
                let Some(written) = cells.get(key).filter(|_| key.starts_with(&prefix)) else {
                    return Err(wrong("must not have", key));
                };
                if value.as_ref().is_some_and(|value| value != written) {
                    return Err(wrong("has a wrong value for", key));
                }
                missing.remove(key);
            }
            match page.next {
                Some(next) if Some(&next) == cursor.as_ref() => {
                    return Err(wrong("does not get past the cursor", &next));
                }
                Some(next) => cursor = Some(next),
                None => break,
            }
        }
        if let Some(key) = missing.keys().next() {
            return Err(wrong("lacks", key));
        }
    }
    Ok(())
}

/// Several writers share the work, so that a store can sync many writes at once.
async fn create(kit: &Kit, cells: &BTreeMap<Bytes, Bytes>) -> Result<(), Violation> {
    let swaps = cells
        .iter()
        .map(|(key, value)| Swap::new(key.clone(), None, value.clone()));
    let mut writers = JoinSet::new();
    for swaps in swaps.collect::<Vec<_>>().chunks(64) {
        let kit = kit.clone();
        let swaps = swaps.to_vec();
        writers.spawn(async move {
            for swap in &swaps {
                // A refused write shows as a cell that the listing lacks.
                let _ = kit.swap("cells to list", swap).await?;
            }
            Ok(())
        });
    }
    writers.join_all().await.into_iter().collect()
}
