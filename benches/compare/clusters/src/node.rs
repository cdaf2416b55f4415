//! A process that embeds a library. Its callers are tasks of the same process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Result, bail};
use futures_util::SinkExt;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};

use crate::systems::{Store, System, clients, floor, hiqlite, member, memory, open_raft, sqlite};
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

/// What a process runs.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub enum Part {
    Node,
    /// This many clients, which call the node [`Place::id`] first.
    Clients(usize),
    /// A whole cluster, on this many threads beside the one of the callers. With 0, it shares that
    /// thread.
    InMemory(usize),
}

/// A node's place in its cluster.
#[derive(Clone, Deserialize, Serialize)]
pub struct Place {
    pub system: System,
    pub part: Part,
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
    match place.part {
        Part::Node => Runtime::new()?.block_on(one_node(&place)),
        Part::Clients(count) => Runtime::new()?.block_on(async {
            if count == 1 {
                obey(clients::connect(&place)?, orders).await
            } else {
                obey(clients::Pool::new(&place, count)?, orders).await
            }
        }),
        Part::InMemory(threads) => in_memory(&place, threads),
    }
}

async fn one_node(place: &Place) -> Result<()> {
    let orders = place.own().orders;
    match place.system {
        System::Member => obey(member::start::<member::Map>(place).await?, orders).await,
        System::Sqlite => obey(member::start::<sqlite::Table>(place).await?, orders).await,
        System::Openraft => obey(open_raft::start(place).await?, orders).await,
        System::Hiqlite => obey(hiqlite::start(place).await?, orders).await,
        System::Floor | System::FloorWithState => obey(floor::start(place)?, orders).await,
        other => bail!("this program runs no single node of {}", other.name()),
    }
}

fn in_memory(place: &Place, threads: usize) -> Result<()> {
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
    let orders = place.own().orders;
    if place.system == System::Node {
        let nodes = servers.block_on(async { memory::start(&place.folder) })?;
        callers.block_on(obey(nodes, orders))
    } else {
        let nodes = servers.block_on(open_raft::memory::start())?;
        callers.block_on(obey(nodes, orders))
    }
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
