//! hiqlite, with a sync before each answer.

use anyhow::{Context, Result};
use bytes::Bytes;
use hiqlite::{Client, LogSync, Node, NodeConfig, Param};

use super::sqlite::{CREATE, GET, PUT};
use super::{Store, WRITES_PER_SNAPSHOT};
use crate::node::Place;

pub async fn start(place: &Place) -> Result<Client> {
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
        // Shorter timeouts let the leader change under load.
        raft_config: NodeConfig::default_raft_config(WRITES_PER_SNAPSHOT),
        ..NodeConfig::default()
    };
    let client = hiqlite::start_node(config).await?;
    if is_new && place.id == 1 {
        client.wait_until_healthy_db().await;
        client.execute(CREATE, Vec::new()).await?;
    }
    Ok(client)
}

fn row(key: u64, value: Bytes) -> Vec<Param> {
    vec![Param::Integer(key as i64), Param::Blob(value.into())]
}

impl Store for Client {
    async fn leads(&self) -> Result<bool> {
        Ok(self.metrics_db().await?.state.is_leader())
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        self.execute(PUT, row(key, value)).await?;
        Ok(())
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        let key = vec![Param::Integer(key as i64)];
        let mut rows = if is_linearizable {
            self.query_consistent(GET, key).await?
        } else {
            self.query_raw(GET, key).await?
        };
        let row = rows.first_mut().context("the key is missing")?;
        Ok(row.try_get::<Vec<u8>>("value")?.into())
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        let puts: Vec<_> = pairs
            .into_iter()
            .map(|(key, value)| (PUT.to_owned(), row(key, value)))
            .collect();
        for result in self.txn(puts).await? {
            result?;
        }
        Ok(())
    }
}
