//! Logs that hang or crawl.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock, RwLockWriteGuard};
use std::time::Duration;

use quorate_raft_core::{HardState, Persist, Snapshot};
use quorate_raft_node::{Bytes, Entry, Index, Log, LogStore, Node, Replicated, StoreError};

use super::Cluster;

/// A log waits in these calls while a test holds their lock.
#[derive(Default)]
pub(crate) struct Brakes {
    reads: RwLock<()>,
    syncs: RwLock<()>,
    /// Each sync takes at least this many milliseconds.
    pub(crate) sync_millis: AtomicU64,
}

impl Brakes {
    pub(crate) fn hold_reads(&self) -> RwLockWriteGuard<'_, ()> {
        self.reads.write().unwrap()
    }

    pub(crate) fn hold_syncs(&self) -> RwLockWriteGuard<'_, ()> {
        self.syncs.write().unwrap()
    }
}

struct Braked(Box<dyn LogStore>, Arc<Brakes>);

impl LogStore for Braked {
    fn hard_state(&mut self) -> Result<HardState, StoreError> {
        self.0.hard_state()
    }

    fn snapshot(&mut self) -> Result<Option<Snapshot>, StoreError> {
        self.0.snapshot()
    }

    fn identity(&mut self) -> Result<Bytes, StoreError> {
        self.0.identity()
    }

    fn entries(&mut self, from: Index, to: Index, bytes: usize) -> Result<Vec<Entry>, StoreError> {
        drop(self.1.reads.read());
        self.0.entries(from, to, bytes)
    }

    fn write(&mut self, persist: &Persist) -> Result<(), StoreError> {
        self.0.write(persist)
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        self.0.save_snapshot(snapshot)
    }

    fn save_identity(&mut self, identity: &Bytes) -> Result<(), StoreError> {
        self.0.save_identity(identity)
    }

    fn purge(&mut self, through: Index) -> Result<(), StoreError> {
        self.0.purge(through)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        drop(self.1.syncs.read());
        let millis = self.1.sync_millis.load(Ordering::Relaxed);
        std::thread::sleep(Duration::from_millis(millis));
        self.0.sync()
    }
}

impl<S: Replicated> Cluster<S> {
    /// Starts a node again, with a log that the result controls.
    pub(crate) async fn restart_with_brakes(&mut self, at: usize, state: S) -> Arc<Brakes> {
        self.stop_node(at).await;
        let brakes = Arc::<Brakes>::default();
        let directory = self.log_dir(at);
        let (log, _) = Log::open(&directory, self.log_options.clone()).unwrap();
        let store = Braked(Box::new(log), Arc::clone(&brakes));
        let node = Node::open_with_store(
            &directory,
            self.options(at),
            store,
            self.transport(at),
            state,
        );
        self.nodes[at] = Some(node.unwrap());
        brakes
    }
}
