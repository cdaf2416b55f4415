//! The least that a replicated write costs. Node 1 sends each batch to the others, each node syncs
//! it, and the callers are answered after two syncs. There is no election, checksum or recovery.

mod replication;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, mpsc};

use anyhow::Context;
use quorate_compare_system::{Bytes, Place, Result, Store};
use tokio::sync::oneshot;

/// One node.
pub struct Floor<S> {
    state: Arc<Mutex<S>>,
    /// Only the leader takes writes.
    puts: Option<mpsc::Sender<replication::Put>>,
}

impl<S: State> Floor<S> {
    /// Returns when the node is connected to the others.
    pub fn start(place: &Place, state: S) -> Result<Self> {
        let state = Arc::new(Mutex::new(state));
        let puts = if place.id == 1 {
            Some(replication::start_leader(place, Arc::clone(&state))?)
        } else {
            replication::start_follower(place, Arc::clone(&state))?;
            None
        };
        Ok(Self { state, puts })
    }
}

impl<S: State> Store for Floor<S> {
    async fn leads(&self) -> Result<bool> {
        Ok(self.puts.is_some())
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        let puts = self.puts.as_ref().context("the node is not the leader")?;
        let (caller, answer) = oneshot::channel();
        puts.send((key, value, caller))?;
        Ok(answer.await?)
    }

    async fn get(&self, key: u64, _is_linearizable: bool) -> Result<Bytes> {
        let value = self.state.lock().unwrap().get(key);
        value.context("the key is missing")
    }
}

/// Where a node keeps its values.
pub trait State: Send + 'static {
    fn put(&mut self, key: u64, value: Bytes);
    fn get(&self, key: u64) -> Option<Bytes>;
}

impl State for HashMap<u64, Bytes> {
    fn put(&mut self, key: u64, value: Bytes) {
        self.insert(key, value);
    }

    fn get(&self, key: u64) -> Option<Bytes> {
        self.get(&key).cloned()
    }
}
