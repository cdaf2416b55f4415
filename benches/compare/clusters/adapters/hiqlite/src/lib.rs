//! hiqlite, with a sync before each answer.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use hiqlite::{Client, LogSync, Node, NodeConfig, Param, RaftConfig};
use quorate_compare_sqlite::{CREATE, GET, PUT};
use quorate_compare_system::harness::{self, Part, WRITES_PER_SNAPSHOT};
use quorate_compare_system::{Place, Store};

pub fn run(place: &Place) -> Result<()> {
    match place.part {
        Part::Node => harness::run(place, start),
        other => bail!("hiqlite cannot run as {other:?}"),
    }
}

/// hiqlite always has its default timeouts. Shorter ones let the leader change under load.
pub fn timeouts(_are_default: bool) -> String {
    let config = raft_config();
    let shortest = config.election_timeout_min;
    let longest = config.election_timeout_max;
    format!("lease {longest} ms + election timeout {shortest}–{longest} ms")
}

fn raft_config() -> RaftConfig {
    NodeConfig::default_raft_config(WRITES_PER_SNAPSHOT)
}

struct Hiqlite(Client);

async fn start(place: &Place) -> Result<Hiqlite> {
    let is_new = place.folder.read_dir()?.next().is_none();
    let node = |id| Node {
        id,
        addr_raft: place.of(id).advertised.to_string(),
        addr_api: place.of(id).clients.to_string(),
    };
    let config = NodeConfig {
        node_id: place.id,
        nodes: (1..=3).map(node).collect(),
        listen_addr_api: place.own().clients.ip().to_string().into(),
        listen_addr_raft: place.own().listen.ip().to_string().into(),
        data_dir: place.folder.display().to_string().into(),
        secret_api: "only for this comparison".into(),
        secret_raft: "only for this comparison".into(),
        wal_sync: LogSync::Immediate,
        // Linux maps larger files in larger pieces, and each sync writes a whole piece.
        wal_size: 1 << 20,
        raft_config: raft_config(),
        ..NodeConfig::default()
    };
    let client = hiqlite::start_node(config).await?;
    if is_new && place.id == 1 {
        client.wait_until_healthy_db().await;
        client.execute(CREATE, Vec::new()).await?;
    }
    Ok(Hiqlite(client))
}

fn row(key: u64, value: Bytes) -> Vec<Param> {
    vec![Param::Integer(key as i64), Param::Blob(value.into())]
}

impl Store for Hiqlite {
    async fn leads(&self) -> Result<bool> {
        let leads = self.0.metrics_db().await?.state.is_leader();
        // After a failover, the client keeps calling the old leader, with a backoff that can add up
        // to 15 s. This call tells the client about the new leader.
        if leads && !self.0.is_leader_db().await {
            let timeout = Duration::from_millis(10);
            self.0.wait_for_cluster_sync_timeout(timeout).await?;
        }
        Ok(leads)
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        self.0.execute(PUT, row(key, value)).await?;
        Ok(())
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        let key = vec![Param::Integer(key as i64)];
        let mut rows = if is_linearizable {
            self.0.query_consistent(GET, key).await?
        } else {
            self.0.query_raw(GET, key).await?
        };
        let row = rows.first_mut().context("the key is missing")?;
        Ok(row.try_get::<Vec<u8>>("value")?.into())
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        let puts: Vec<_> = pairs
            .into_iter()
            .map(|(key, value)| (PUT.to_owned(), row(key, value)))
            .collect();
        for result in self.0.txn(puts).await? {
            result?;
        }
        Ok(())
    }
}
