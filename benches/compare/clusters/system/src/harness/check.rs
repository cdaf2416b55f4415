//! Checks that a node has the writes that its cluster has acknowledged.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use bytes::Buf;
use futures_util::{TryStreamExt, stream};
use serde::{Deserialize, Serialize};

use super::Call;
use crate::Store;

/// Every node returns this many of the newest keys. Each older key is read from one node.
const ON_ALL_NODES: u64 = 10_000;
const READERS: usize = 16;

/// The writes of one run.
#[derive(Clone, Deserialize, Serialize)]
pub struct Acknowledged {
    pub call: Call,
    pub numbers: Range<u64>,
    /// The writes that were still open when the last write to their key began, in ascending order.
    /// The key may keep any of them.
    pub concurrent: Vec<u64>,
}

impl Acknowledged {
    pub(super) async fn verify(&self, store: &impl Store, id: u64) -> Result<()> {
        let Range { start, end } = self.numbers;
        let last_writes = start.max(end.saturating_sub(self.call.keys()))..end;
        let own = last_writes.filter(|number| end - number <= ON_ALL_NODES || number % 3 == id % 3);
        stream::iter(Vec::from_iter(own.map(Ok)))
            .try_for_each_concurrent(READERS, |last| self.verify_key(store, last))
            .await
    }

    async fn verify_key(&self, store: &impl Store, last: u64) -> Result<()> {
        let key = self.call.key(last);
        let found = stored_write(store, self.call, key).await?;
        ensure!(
            found == last || self.concurrent.binary_search(&found).is_ok(),
            "key {key} has write {found} instead of write {last}"
        );
        Ok(())
    }
}

pub(super) async fn caught_up(store: &impl Store, call: Call, numbers: Range<u64>) -> Result<()> {
    if call == Call::EmptyWrite {
        let applied = store.get(0, false).await?.try_get_u64_le()?;
        ensure!(applied >= numbers.end, "write {applied} is missing");
        return Ok(());
    }
    for last in numbers.clone().rev().take(16) {
        let found = stored_write(store, call, call.key(last)).await?;
        ensure!(numbers.contains(&found), "write {last} is missing");
    }
    Ok(())
}

/// Returns the number of the write whose value the key has.
async fn stored_write(store: &impl Store, call: Call, key: u64) -> Result<u64> {
    let value = store.get(key, false).await;
    let value = value.with_context(|| format!("cannot read key {key}"))?;
    let number = value.clone().try_get_u64_le().ok();
    number
        .filter(|&number| call.key(number % call.keys()) == key && value == call.value(number))
        .with_context(|| format!("key {key} has a value that this run did not write to it"))
}

/// A call that has returned.
pub(super) struct Answer {
    pub(super) numbers: Range<u64>,
    /// The writes from this number on began after the answer.
    pub(super) next: u64,
}

/// Computes [`Acknowledged::concurrent`] for a run whose numbers are below `end`.
pub(super) fn concurrent(
    call: Call,
    end: u64,
    answers: impl IntoIterator<Item = Answer>,
) -> Vec<u64> {
    let mut concurrent = Vec::new();
    for Answer { numbers, next } in answers {
        concurrent.extend(numbers.filter(|&number| {
            let last_to_key = end - 1 - (end - 1 - number) % call.keys();
            number < last_to_key && last_to_key < next
        }));
    }
    concurrent.sort_unstable();
    concurrent
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use bytes::Bytes;
    use quorate_clocks::SplitMix64;

    use super::*;
    use crate::harness::{Pace, load};

    /// Applies concurrent writes in a random order.
    #[derive(Default)]
    struct Map {
        values: Mutex<BTreeMap<u64, Bytes>>,
        dropped_write: Option<u64>,
    }

    impl Store for Map {
        async fn leads(&self) -> Result<bool> {
            Ok(true)
        }

        async fn put(&self, key: u64, value: Bytes) -> Result<()> {
            let number = value.clone().get_u64_le();
            for _ in 0..SplitMix64::new(number).below(8) {
                tokio::task::yield_now().await;
            }
            if self.dropped_write != Some(number) {
                self.values.lock().unwrap().insert(key, value);
            }
            Ok(())
        }

        async fn get(&self, key: u64, _: bool) -> Result<Bytes> {
            let value = self.values.lock().unwrap().get(&key).cloned();
            value.context("the key is missing")
        }
    }

    const SPAN: Duration = Duration::from_secs(600);
    const NUMBERS: Range<u64> = 0..12_000;

    async fn write(map: &Arc<Map>, call: Call, pace: Pace) -> Acknowledged {
        let outcome = load::run(map, call, NUMBERS, pace).await.unwrap();
        assert_eq!(outcome.calls, NUMBERS.end);
        Acknowledged {
            call,
            numbers: NUMBERS,
            concurrent: outcome.concurrent,
        }
    }

    async fn complaints(map: &Map, writes: &Acknowledged) -> usize {
        let mut count = 0;
        for id in 1..=3 {
            count += usize::from(writes.verify(map, id).await.is_err());
        }
        count
    }

    #[tokio::test]
    async fn concurrent_writes_may_land_in_any_order() {
        let batches = Pace::Batches {
            callers: 16,
            size: 250,
            span: SPAN,
        };
        let paces = [1, 700, 4_096].map(|callers| Pace::Callers(callers, SPAN));
        for pace in paces.into_iter().chain([batches, Pace::PerSecond(1 << 30)]) {
            let map = Arc::default();
            let writes = write(&map, Call::TinyWrite, pace).await;
            assert_eq!(complaints(&map, &writes).await, 0);
        }
    }

    #[tokio::test]
    async fn one_dropped_write_is_found() {
        for (call, number, nodes) in [
            (Call::TinyWrite, 11_000, 3),
            (Call::TinyWrite, 11_999, 3),
            (Call::Write, 5_001, 3),
            (Call::Write, 0, 1),
        ] {
            let map = Arc::new(Map {
                dropped_write: Some(number),
                ..Map::default()
            });
            let writes = write(&map, call, Pace::Callers(64, SPAN)).await;
            assert_eq!(complaints(&map, &writes).await, nodes, "{call:?} {number}");
        }
    }

    #[tokio::test]
    async fn a_damaged_value_or_that_of_another_key_is_found() {
        let map = Arc::<Map>::default();
        let writes = write(&map, Call::TinyWrite, Pace::Callers(4_096, SPAN)).await;
        let own = map.get(1, false).await.unwrap();
        let other = map.get(2, false).await.unwrap();
        for value in [own.slice(..15), Bytes::new(), vec![255; 16].into(), other] {
            map.values.lock().unwrap().insert(1, value);
            assert_eq!(complaints(&map, &writes).await, 3);
        }
    }
}
