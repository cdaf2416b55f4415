//! openraft, with the log, the network and the state machine that its users must write.

mod disk;
mod frame;
mod log;
mod memory;
mod network;
mod pace;
mod schedule;
mod snapshots;
mod state;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use bytes::Bytes;
use futures_util::TryStreamExt;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::WriteOption;
use openraft::storage::RaftStateMachine;
use openraft::{Config, EmptyNode, EntryPayload, ReadPolicy, SnapshotPolicy};
use quorate_compare_system::harness::{self, Part, wire};
use quorate_compare_system::{Place, Store};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::time::sleep;

use log::Log;
use schedule::{KEPT_BYTES, KEPT_ENTRIES};
use snapshots::Snapshots;
use state::Machine;

openraft::declare_raft_types!(pub Types: D = Put, R = (), Node = EmptyNode);

type Raft = openraft::Raft<Types, Machine>;
type Entry = openraft::alias::EntryOf<Types>;
type LogId = openraft::alias::LogIdOf<Types>;
type Vote = openraft::alias::VoteOf<Types>;
type Meta = openraft::alias::SnapshotMetaOf<Types>;
type EncodedMap = Box<dyn std::io::Read + Send + Sync>;
type Snapshot = openraft::alias::SnapshotOf<Types, EncodedMap>;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Put(u64, Bytes);

impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "put {}", self.0)
    }
}

fn value_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(Put(_, value)) => value.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

pub fn run(place: &Place) -> Result<()> {
    match place.part {
        Part::Node => harness::run(place, start),
        Part::InMemory(threads) => harness::run_in_memory(place, threads, memory::start),
        other => bail!("openraft cannot run as {other:?}"),
    }
}

pub fn timeouts(are_default: bool) -> String {
    let config = timing(are_default);
    let shortest = config.election_timeout_min;
    let longest = config.election_timeout_max;
    format!("lease {longest} ms + election timeout {shortest}–{longest} ms")
}

fn timing(is_default: bool) -> Config {
    if is_default {
        return Config::default();
    }
    Config {
        heartbeat_interval: 100,
        // A follower waits for the lease, which is the longest timeout, and then for a random one.
        // So the first of two followers stands after 667 ms on average, as in Quorate.
        election_timeout_min: 200,
        election_timeout_max: 400,
        // Saves the heartbeats of a busy leader, and none of an idle one.
        heartbeat_min_interval: Some(50),
        ..Config::default()
    }
}

struct OpenRaft {
    raft: Raft,
    machine: Machine,
}

async fn start(place: &Place) -> Result<OpenRaft> {
    let config = Config {
        enable_pre_vote: Some(true),
        backoff: Some("50ms 50ms 50ms".into()),
        install_snapshot_timeout: 30_000,
        max_payload_entries: 4_096,
        // The state machine declines until the log is large enough.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(500),
        max_in_snapshot_log_to_keep: KEPT_ENTRIES,
        ..timing(place.has_default_timeouts)
    };
    let config = Arc::new(config.validate()?);
    let network = network::Network(place.clone());
    let pace = Arc::default();
    let log = Log::open(place.folder.join("log"), Arc::clone(&pace))?;
    let machine = Machine::open(Snapshots::open(&place.folder, pace)?)?;
    let raft = Raft::new(place.id, config, network, log.clone(), machine.clone()).await?;
    tokio::spawn(limit_kept_bytes(raft.clone(), log));
    let listener = TcpListener::bind(place.own().listen).await?;
    let server = raft.clone();
    tokio::spawn(wire::serve(listener, move |connection| {
        network::answer(server.clone(), connection)
    }));
    if place.id == 1 && !raft.is_initialized().await? {
        raft.initialize(BTreeSet::from([1, 2, 3])).await?;
    }
    Ok(OpenRaft { raft, machine })
}

/// openraft limits only the number of entries that stay after a snapshot. With large values, the
/// log would keep a gigabyte, and reuse no file until then.
async fn limit_kept_bytes(raft: Raft, log: Log) -> Result<()> {
    let mut seen = None;
    loop {
        // Waiting for changes of the metrics would wake this task for each write.
        sleep(Duration::from_millis(100)).await;
        let newest = raft.metrics().borrow_watched().snapshot;
        if newest != seen
            && let Some(last) = newest
            && let Some(through) = log.last_beyond(last.index, KEPT_BYTES)
        {
            raft.trigger().purge_log(through).await?;
        }
        seen = newest;
    }
}

async fn write_many(
    raft: &openraft::Raft<Types, impl RaftStateMachine<Types>>,
    pairs: Vec<(u64, Bytes)>,
) -> Result<()> {
    let puts = pairs.into_iter().map(|(key, value)| Put(key, value));
    let mut results = raft.client_write_many(puts, WriteOption::default()).await?;
    while let Some(result) = results.try_next().await? {
        result?;
    }
    Ok(())
}

impl OpenRaft {
    /// A leader refuses calls while its lease has expired, for example during a stall of the disk.
    /// `Member` waits in that case, so a stall must not end openraft's run either.
    async fn retry<T, E, F>(&self, call: impl Fn() -> F) -> Result<(), E>
    where
        F: Future<Output = Result<T, E>>,
    {
        const TIMEOUT: Duration = Duration::from_secs(30);
        let mut first_failure = None;
        loop {
            let Err(error) = call().await else {
                return Ok(());
            };
            let since = first_failure.get_or_insert_with(Instant::now);
            if !self.raft.is_leader() || since.elapsed() > TIMEOUT {
                return Err(error);
            }
            sleep(Duration::from_millis(1)).await;
        }
    }
}

impl Store for OpenRaft {
    async fn leads(&self) -> Result<bool> {
        Ok(self.raft.is_leader())
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        let write = || self.raft.client_write(Put(key, value.clone()));
        Ok(self.retry(write).await?)
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        self.retry(|| write_many(&self.raft, pairs.clone())).await
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        if is_linearizable {
            self.retry(|| self.raft.ensure_linearizable(ReadPolicy::ReadIndex))
                .await?;
        }
        self.machine.get(key)
    }
}
