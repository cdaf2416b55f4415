//! Lets a replicated store take part in the comparison of clusters, with `--system NAME=PROGRAM`.
//!
//! Implement [`Store`] for a node of your system, and call [`main`]. The harness starts the program
//! once for each of three nodes. This library makes the calls inside these processes, and measures
//! them in the same way for every system. The package `quorate-compare-floor` is a whole example.
#![warn(missing_docs)]

#[doc(hidden)]
pub mod harness;
mod place;

use anyhow::{Context, bail};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

pub use anyhow::Result;
pub use bytes::Bytes;
pub use place::{Addresses, Place};

/// One node of a replicated map from numbers to bytes.
pub trait Store: Send + Sync + 'static {
    /// Whether this node is the leader. Only the leader gets writes and linearizable reads.
    fn leads(&self) -> impl Future<Output = Result<bool>> + Send;

    /// Returns when a majority has fsynced the write, and this node has applied it.
    fn put(&self, key: u64, value: Bytes) -> impl Future<Output = Result<()>> + Send;

    /// Fails if the key is missing. A read that is not linearizable sees this node's own state. The
    /// harness checks each node with such reads.
    fn get(&self, key: u64, is_linearizable: bool) -> impl Future<Output = Result<Bytes>> + Send;

    /// Writes all pairs. Override it if the system has a call for batches.
    fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> impl Future<Output = Result<()>> + Send {
        let puts = try_join_all(pairs.into_iter().map(|(key, value)| self.put(key, value)));
        async { puts.await.map(drop) }
    }

    /// Only Quorate's systems get these orders.
    #[doc(hidden)]
    fn perform(&self, task: harness::Task) -> impl Future<Output = Result<()>> + Send {
        async move { bail!("this system cannot perform {task:?}") }
    }
}

/// Decides in which rows a system takes part. By default, those are the rows of writes.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Abilities {
    /// Whether the system takes part in the rows of linearizable reads.
    pub reads: bool,
    /// The timeouts of a system that takes part in the rows of faults.
    pub timeouts: Option<String>,
}

impl Abilities {
    /// The leader answers linearizable reads.
    #[must_use]
    pub fn with_reads(mut self) -> Self {
        self.reads = true;
        self
    }

    /// The system replaces a failed leader, and a killed node can start again from its folder. The
    /// rows of failovers show `timeouts`, such as `"election timeout 150–300 ms"`.
    #[must_use]
    pub fn with_failover(mut self, timeouts: impl Into<String>) -> Self {
        self.timeouts = Some(timeouts.into());
        self
    }
}

/// Runs the program. `start` starts one node, on tokio's default runtime.
///
/// # Errors
///
/// Fails if the node cannot start, or if the program's arguments are not those of the harness.
pub fn main<S: Store>(
    abilities: Abilities,
    start: impl AsyncFnOnce(&Place) -> Result<S>,
) -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [flag] if flag == harness::ABILITIES_FLAG => {
            println!("{}", serde_json::to_string(&abilities)?);
            Ok(())
        }
        [flag, place] if flag == harness::NODE_FLAG => {
            let place = serde_json::from_str(place)
                .context("cannot read the argument of --node; build this program again")?;
            harness::run(&place, start)
        }
        _ => bail!("the comparison starts this program: cargo compare --system NAME=PROGRAM"),
    }
}
