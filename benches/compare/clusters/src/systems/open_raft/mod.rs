//! openraft, with the log, the network and the state machine that its users must write.

mod disk;
mod log;
pub mod memory;
mod network;
mod state;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use futures_util::TryStreamExt;
use openraft::raft::WriteOption;
use openraft::storage::RaftStateMachine;
use openraft::{Config, EmptyNode, ReadPolicy, SnapshotPolicy};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

use super::Store;
use crate::node::Place;
use crate::wire;
use state::Machine;

openraft::declare_raft_types!(pub Types: D = Put, R = (), Node = EmptyNode);

type Raft = openraft::Raft<Types, Machine>;
type Entry = openraft::alias::EntryOf<Types>;
type LogId = openraft::alias::LogIdOf<Types>;
type Vote = openraft::alias::VoteOf<Types>;
type Meta = openraft::alias::SnapshotMetaOf<Types>;
/// The file is open at the beginning of the encoded map.
type Snapshot = openraft::alias::SnapshotOf<Types, std::fs::File>;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Put(u64, Bytes);

impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "put {}", self.0)
    }
}

pub struct OpenRaft {
    raft: Raft,
    machine: Machine,
}

pub async fn start(place: &Place) -> Result<OpenRaft> {
    let config = Config {
        heartbeat_interval: 100,
        // A follower waits for the longest timeout, and then for a random one. That is 750 ms on
        // average, as in Quorate and etcd.
        election_timeout_min: 300,
        election_timeout_max: 400,
        heartbeat_min_interval: Some(100),
        enable_pre_vote: Some(true),
        backoff: Some("50ms 50ms 50ms".into()),
        install_snapshot_timeout: 30_000,
        max_payload_entries: 1_024,
        // The state machine declines until the log is large enough.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(500),
        max_in_snapshot_log_to_keep: 10_000,
        ..Config::default()
    };
    let config = Arc::new(config.validate()?);
    let network = network::Network(place.clone());
    let log = log::Log::open(place.folder.join("log"))?;
    let machine = Machine::open(&place.folder)?;
    let raft = Raft::new(place.id, config, network, log, machine.clone()).await?;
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

impl Store for OpenRaft {
    async fn leads(&self) -> Result<bool> {
        Ok(self.raft.is_leader())
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        self.raft.client_write(Put(key, value)).await?;
        Ok(())
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        write_many(&self.raft, pairs).await
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        if is_linearizable {
            self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await?;
        }
        self.machine.get(key)
    }
}
