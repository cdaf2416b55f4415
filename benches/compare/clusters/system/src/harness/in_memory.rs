//! Three nodes in one process, with the log and the network in memory. Their state only counts the
//! commands, and a read of any key returns that count.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use bytes::{Buf, Bytes};
use tokio::runtime::Builder;

use crate::{Place, Store};

/// Runs [`Part::InMemory`](super::Part::InMemory).
pub fn run_in_memory<S: Store>(
    place: &Place,
    threads: usize,
    start: impl AsyncFnOnce(&Place) -> Result<Vec<S>>,
) -> Result<()> {
    super::prepare(place)?;
    let runtime = |threads| {
        Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build()
    };
    let callers = runtime(1)?;
    let servers = if threads == 0 {
        &callers
    } else {
        &runtime(threads)?
    };
    let nodes = Nodes {
        all: servers.block_on(start(place))?,
        leader: AtomicUsize::new(0),
    };
    callers.block_on(super::obey(nodes, place))
}

pub fn encode_count(count: u64) -> Bytes {
    count.to_le_bytes().to_vec().into()
}

/// Writes go to the leader that [`Store::leads`] has found last. A read returns the lowest count.
struct Nodes<S> {
    all: Vec<S>,
    leader: AtomicUsize,
}

impl<S> Nodes<S> {
    fn leader(&self) -> &S {
        &self.all[self.leader.load(Ordering::Relaxed)]
    }
}

impl<S: Store> Store for Nodes<S> {
    async fn leads(&self) -> Result<bool> {
        for (at, node) in self.all.iter().enumerate() {
            if node.leads().await? {
                self.leader.store(at, Ordering::Relaxed);
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        self.leader().put(key, value).await
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        self.leader().put_many(pairs).await
    }

    async fn get(&self, key: u64, _: bool) -> Result<Bytes> {
        let mut lowest = u64::MAX;
        for node in &self.all {
            lowest = lowest.min(node.get(key, false).await?.try_get_u64_le()?);
        }
        Ok(encode_count(lowest))
    }
}
