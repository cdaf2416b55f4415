//! A system for the tests of the harness: the floor, with the fault that `FAULT` names.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::ensure;
use quorate_compare_floor::Floor;
use quorate_compare_system::{Abilities, Bytes, Result, Store};

struct Faulty {
    floor: Floor<HashMap<u64, Bytes>>,
    lost_key: Option<u64>,
    /// While more writes are open, one in 97 is acknowledged but not stored.
    max_open: u64,
    open: AtomicU64,
}

impl Store for Faulty {
    async fn leads(&self) -> Result<bool> {
        self.floor.leads().await
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        let is_overloaded = self.open.fetch_add(1, Ordering::Relaxed) > self.max_open;
        let number = u64::from_le_bytes(value[..8].try_into()?);
        if is_overloaded && number.is_multiple_of(97) {
            // The answer takes as long as that of a real write.
            self.floor.put(u64::MAX, value).await?;
        } else {
            self.floor.put(key, value).await?;
        }
        self.open.fetch_sub(1, Ordering::Relaxed);
        Ok(())
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        ensure!(self.lost_key != Some(key), "the key is missing");
        self.floor.get(key, is_linearizable).await
    }
}

fn main() -> Result<()> {
    let fault = std::env::var("FAULT")?;
    quorate_compare_system::main(Abilities::default(), async |place| {
        ensure!(fault != "no start", "the licence has expired");
        let floor = Floor::start(place, HashMap::new())?;
        if fault == "hang" && place.id == 3 {
            std::future::pending::<()>().await;
        }
        Ok(Faulty {
            floor,
            lost_key: (fault == "lost key" && place.id == 3).then_some(777),
            max_open: if fault == "overload" { 4_000 } else { u64::MAX },
            open: AtomicU64::new(0),
        })
    })
}
