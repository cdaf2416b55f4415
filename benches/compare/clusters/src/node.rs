//! A process that embeds a library. Its callers are tasks of the same process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Result, bail};
use futures_util::SinkExt;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use crate::systems::{Store, System, floor, hiqlite, member, open_raft, sqlite};
use crate::{load, wire};

/// All are on loopback.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub struct Addresses {
    pub listen: SocketAddr,
    /// Where the other nodes connect: `listen`, or a proxy.
    pub advertised: SocketAddr,
    pub clients: SocketAddr,
    /// Where the node receives each [`load::Order`].
    pub orders: SocketAddr,
}

/// A node's place in its cluster.
#[derive(Clone, Deserialize, Serialize)]
pub struct Place {
    pub system: System,
    /// From 1.
    pub id: u64,
    pub folder: PathBuf,
    pub all: [Addresses; 3],
}

impl Place {
    pub fn of(&self, id: u64) -> Addresses {
        self.all[id as usize - 1]
    }

    pub fn own(&self) -> Addresses {
        self.of(self.id)
    }
}

pub fn run(place: Place) -> Result<()> {
    std::fs::create_dir_all(&place.folder)?;
    let orders = place.own().orders;
    Runtime::new()?.block_on(async {
        match place.system {
            System::Member => obey(member::start::<member::Map>(&place).await?, orders).await,
            System::Sqlite => obey(member::start::<sqlite::Table>(&place).await?, orders).await,
            System::Openraft => obey(open_raft::start(&place).await?, orders).await,
            System::Hiqlite => obey(hiqlite::start(&place).await?, orders).await,
            System::Floor | System::FloorWithState => obey(floor::start(&place)?, orders).await,
            System::Service | System::Etcd => bail!("a service has a program of its own"),
        }
    })
}

async fn obey(store: impl Store, address: SocketAddr) -> Result<()> {
    let store = Arc::new(store);
    let answer = |mut connection| {
        let store = Arc::clone(&store);
        async move {
            let outcome = load::execute(&store, wire::receive(&mut connection).await?).await;
            let outcome = outcome.map_err(|error| format!("{error:#}"));
            Ok(connection.send(wire::encode(&outcome)).await?)
        }
    };
    wire::serve(TcpListener::bind(address).await?, answer).await
}
