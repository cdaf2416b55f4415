//! What the harness and its own systems share with this library. It can change in any version.
//!
//! `--baseline` talks to the program of the last release. So the messages only gain variants, and
//! fields with a default at their end.

mod calls;
mod check;
mod in_memory;
mod load;
mod orders;
pub mod wire;

use std::os::unix::process::parent_id;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::SinkExt;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use crate::{Place, Store};
pub use calls::{Call, FILL, KEYS, SMALL, TINY_KEYS, WRITES_PER_SNAPSHOT};
pub use check::Acknowledged;
pub use in_memory::{encode_count, run_in_memory};
pub use orders::{ENDLESS, Order, Outcome, Pace, Task, execute};

pub const ABILITIES_FLAG: &str = "--abilities";
pub const NODE_FLAG: &str = "--node";

/// What a process runs.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub enum Part {
    Node,
    /// This many clients, which call the node [`Place::id`] first.
    Clients(usize),
    /// A whole cluster, on this many threads beside the one of the callers. With 0, it shares that
    /// thread.
    InMemory(usize),
}

/// Starts a store on tokio's default runtime, and executes the orders of the harness.
pub fn run<S: Store>(place: &Place, start: impl AsyncFnOnce(&Place) -> Result<S>) -> Result<()> {
    prepare(place)?;
    Runtime::new()?.block_on(async { obey(start(place).await?, place).await })
}

fn prepare(place: &Place) -> Result<()> {
    // A killed harness cannot stop its nodes.
    let parent = parent_id();
    thread::spawn(move || {
        while parent_id() == parent {
            thread::sleep(Duration::from_secs(1));
        }
        std::process::exit(1);
    });
    std::fs::create_dir_all(&place.folder)
        .with_context(|| format!("cannot create {}", place.folder.display()))
}

async fn obey(store: impl Store, place: &Place) -> Result<()> {
    let store = Arc::new(store);
    let answer = |mut connection| {
        let store = Arc::clone(&store);
        async move {
            let outcome = execute(&store, wire::receive(&mut connection).await?).await;
            let outcome = outcome.map_err(|error| format!("{error:#}"));
            Ok(connection.send(wire::encode(&outcome)).await?)
        }
    };
    wire::serve(TcpListener::bind(place.own().orders).await?, answer).await
}
