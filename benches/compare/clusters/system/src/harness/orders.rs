//! What the harness asks of a node.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use super::{Acknowledged, Call, check, load};
use crate::Store;

/// More calls than any run can make, so that only its time limit ends the run.
pub const ENDLESS: u64 = 1 << 32;

#[derive(Clone, Copy, Deserialize, Serialize)]
pub enum Pace {
    /// Each caller has one call at a time, for the given time.
    Callers(u64, Duration),
    /// The same with `size` writes at a time, each of which counts as a call.
    Batches {
        callers: u64,
        size: u64,
        span: Duration,
    },
    /// Calls are due at a fixed rate, whether or not earlier ones have returned.
    PerSecond(u64),
}

#[derive(Clone, Deserialize, Serialize)]
pub enum Order {
    /// Fails unless the node is the leader.
    Lead,
    /// Makes the calls with these numbers.
    Run(Call, Range<u64>, Pace),
    /// Fails until the node has caught up with these writes. It reads only a few keys.
    Check(Call, Range<u64>),
    /// Fails unless the node with this id has these writes.
    Verify(Acknowledged, u64),
    Perform(Task),
}

/// Work around a failover that only one of Quorate's systems can do.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub enum Task {
    /// `Member` reads at `ReadLevel::Lease`.
    LeaseRead,
    /// The service grants a lock.
    TakeLock,
    /// Fails unless that lock is still held.
    RenewLock,
    /// A host of `Groups` creates its third of the groups.
    CreateGroups,
    /// A host notes the groups that the host with this id leads. Fails unless they are a third.
    NoteGroupsOf(u64),
    /// A host writes once to each noted group, and to all of them at the same time.
    WriteToNotedGroups,
}

#[derive(Default, Deserialize, Serialize)]
pub struct Outcome {
    pub calls: u64,
    pub seconds: f64,
    /// At a fixed rate: the milliseconds from when each call was due to its answer.
    pub latencies: Vec<f64>,
    /// Of all nodes, until they were idle again.
    pub processor_seconds: f64,
    /// Of the whole disk, in the same time. `None` if the system does not count them.
    pub flushes: Option<u64>,
    /// See [`Acknowledged::concurrent`].
    #[serde(default)]
    pub concurrent: Vec<u64>,
    /// The id of the process that has executed an order without calls.
    #[serde(default)]
    pub process: Option<u32>,
}

impl Outcome {
    pub fn rate(&self) -> f64 {
        self.calls as f64 / self.seconds
    }
}

pub async fn execute(store: &Arc<impl Store>, order: Order) -> Result<Outcome> {
    match order {
        Order::Run(call, numbers, pace) => return load::run(store, call, numbers, pace).await,
        Order::Lead => ensure!(store.leads().await?, "the node is not the leader"),
        Order::Check(call, numbers) => check::caught_up(&**store, call, numbers).await?,
        Order::Verify(writes, id) => writes.verify(&**store, id).await?,
        Order::Perform(task) => store.perform(task).await?,
    }
    Ok(Outcome {
        process: Some(std::process::id()),
        ..Outcome::default()
    })
}
