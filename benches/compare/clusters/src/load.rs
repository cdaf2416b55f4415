//! The callers, which are the same for all systems.
//!
//! Each write has a number, which decides its key and its value. So any node can check it later.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::{Buf, Bytes};
use futures_util::future::try_join_all;
use quorate_clocks::SplitMix64;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};

use crate::systems::Store;

pub const KEYS: u64 = 100_000;
pub const SMALL: usize = 1_000;
const TINY: usize = 16;
const TINY_KEYS: u64 = 1_000;
const LARGE: usize = 64 << 10;
const LARGE_KEYS: u64 = 256;
/// The keys that [`Call::Fill`] writes.
pub const FILL: u64 = 100;
/// More calls than any run can make, so that only its time limit ends the run.
pub const ENDLESS: u64 = 1 << 32;
/// At a fixed rate, further calls wait. That counts as latency.
const MAX_OPEN: usize = 1_024;

#[derive(Clone, Copy, Deserialize, PartialEq, Serialize)]
pub enum Call {
    Fill,
    Write,
    TinyWrite,
    /// For a cluster in memory, which only counts its commands.
    EmptyWrite,
    LargeWrite,
    Read,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub enum Pace {
    /// Each caller has one call at a time, until the time is over.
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
    /// Fails unless the node has applied a sample of these writes, and the last one.
    Check(Call, Range<u64>),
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
}

impl Outcome {
    pub fn rate(&self) -> f64 {
        self.calls as f64 / self.seconds
    }
}

impl Call {
    fn key(self, number: u64) -> u64 {
        match self {
            Self::Fill | Self::EmptyWrite => number,
            // A prime visits all keys before it repeats one.
            Self::Write | Self::Read => number * 7_919 % KEYS,
            Self::TinyWrite => number * 7_919 % TINY_KEYS,
            Self::LargeWrite => KEYS + number % LARGE_KEYS,
        }
    }

    fn value(self, number: u64) -> Bytes {
        static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
            let mut random = SplitMix64::new(1);
            (0..LARGE).map(|_| random.below(256) as u8).collect()
        });
        let size = match self {
            Self::EmptyWrite => return Bytes::new(),
            Self::TinyWrite => TINY,
            Self::Fill | Self::Write | Self::Read => SMALL,
            Self::LargeWrite => LARGE,
        };
        [&number.to_le_bytes(), &NOISE[8..size]].concat().into()
    }

    async fn make_many(self, store: &impl Store, numbers: Range<u64>) -> Result<()> {
        let pairs = numbers.map(|number| (self.key(number), self.value(number)));
        store.put_many(pairs.collect()).await
    }

    async fn make(self, store: &impl Store, number: u64) -> Result<()> {
        let key = self.key(number);
        match self {
            Self::Write | Self::TinyWrite | Self::EmptyWrite | Self::LargeWrite => {
                store.put(key, self.value(number)).await
            }
            Self::Fill => {
                self.make_many(store, number * FILL..(number + 1) * FILL)
                    .await
            }
            Self::Read => {
                ensure!(
                    store.get(key, true).await?.len() == SMALL,
                    "key {key} has a wrong value"
                );
                Ok(())
            }
        }
    }
}

pub async fn execute(store: &Arc<impl Store>, order: Order) -> Result<Outcome> {
    let started = Instant::now();
    let mut outcome = Outcome::default();
    match order {
        Order::Lead => ensure!(store.leads().await?, "the node is not the leader"),
        Order::Run(call, numbers, Pace::Callers(callers, span)) => {
            outcome.calls = in_turn(store, call, numbers, callers, 1, started + span).await?;
        }
        Order::Run(
            call,
            numbers,
            Pace::Batches {
                callers,
                size,
                span,
            },
        ) => {
            outcome.calls = in_turn(store, call, numbers, callers, size, started + span).await?;
        }
        Order::Run(call, numbers, Pace::PerSecond(rate)) => {
            outcome.latencies = at_rate(Arc::clone(store), call, numbers, rate).await?;
            outcome.calls = outcome.latencies.len() as u64;
        }
        Order::Check(Call::EmptyWrite, numbers) => {
            let applied = store.get(0, false).await?.try_get_u64_le()?;
            ensure!(applied >= numbers.end, "write {applied} is missing");
        }
        Order::Check(call @ Call::TinyWrite, numbers) => {
            // Concurrent writes share keys, so any write of this run can be the last to its key.
            for key in numbers.clone().rev().take(16).map(|it| call.key(it)) {
                let found = store.get(key, false).await?.try_get_u64_le()?;
                ensure!(
                    numbers.contains(&found) && call.key(found) == key,
                    "the writes to key {key} are missing"
                );
            }
        }
        Order::Check(call, numbers) => {
            // Older writes may have been overwritten.
            let newest = if call == Call::LargeWrite {
                LARGE_KEYS / 8
            } else {
                KEYS / 2
            };
            let newest = newest.min(numbers.end - numbers.start) as usize;
            for number in numbers.rev().take(newest).step_by(newest / 16 + 1) {
                let found = store.get(call.key(number), false).await?;
                ensure!(found == call.value(number), "write {number} is missing");
            }
        }
    }
    outcome.seconds = started.elapsed().as_secs_f64();
    Ok(outcome)
}

/// Returns the number of calls.
async fn in_turn(
    store: &Arc<impl Store>,
    call: Call,
    numbers: Range<u64>,
    callers: u64,
    batch: u64,
    end: Instant,
) -> Result<u64> {
    let next = Arc::new(AtomicU64::new(numbers.start));
    let mut tasks = JoinSet::new();
    for _ in 0..callers {
        let store = Arc::clone(store);
        let next = Arc::clone(&next);
        tasks.spawn(async move {
            let mut calls = 0;
            while Instant::now() < end {
                let number = next.fetch_add(batch, Ordering::Relaxed);
                if number + batch > numbers.end {
                    break;
                }
                if batch == 1 {
                    call.make(&*store, number).await?;
                } else {
                    call.make_many(&*store, number..number + batch).await?;
                }
                calls += batch;
            }
            Ok(calls)
        });
    }
    tasks.join_all().await.into_iter().sum()
}

async fn at_rate(
    store: Arc<impl Store>,
    call: Call,
    numbers: Range<u64>,
    rate: u64,
) -> Result<Vec<f64>> {
    let open = Arc::new(Semaphore::new(MAX_OPEN));
    // A thread, because the timers of tokio are up to a millisecond late.
    let tasks = spawn_blocking(move || {
        let started = Instant::now();
        let tasks = (0..).zip(numbers).map(|(count, number)| {
            let due = started + Duration::from_secs(count) / rate as u32;
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            let store = Arc::clone(&store);
            let open = Arc::clone(&open);
            tokio::spawn(async move {
                let _permit = open.acquire().await?;
                Box::pin(call.make(&*store, number)).await?;
                Ok(due.elapsed().as_secs_f64() * 1e3)
            })
        });
        tasks.collect::<Vec<_>>()
    });
    try_join_all(tasks.await?).await?.into_iter().collect()
}
