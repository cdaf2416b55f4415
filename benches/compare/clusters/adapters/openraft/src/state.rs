//! The state machine. Another thread saves each snapshot, from a cheap copy of the map.

use std::io::{self, BufReader};
use std::sync::{Arc, Mutex};

use anyhow::Context;
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use openraft::alias::StoredMembershipOf;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder, StoredMembership};
use tokio::task::spawn_blocking;

use super::schedule::Schedule;
use super::snapshots::Snapshots;
use super::{EncodedMap, LogId, Meta, Put, Snapshot, Types};

/// The same map as that of `Member`. A clone is cheap.
type Map = imbl::OrdMap<u64, Bytes>;

const BUFFER_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub struct Machine {
    state: Arc<Mutex<(Meta, Map)>>,
    snapshots: Arc<Snapshots>,
    schedule: Schedule,
}

impl Machine {
    pub fn open(snapshots: Snapshots) -> io::Result<Self> {
        let machine = Self {
            state: Arc::default(),
            snapshots: Arc::new(snapshots),
            schedule: Schedule::new(quorate_clocks::random_seed()),
        };
        if let Some(saved) = machine.snapshots.newest() {
            machine.load(saved.meta, saved.snapshot)?;
        }
        Ok(machine)
    }

    pub fn get(&self, key: u64) -> anyhow::Result<Bytes> {
        let (_, map) = &*self.state.lock().unwrap();
        map.get(&key).cloned().context("the key is missing")
    }

    fn load(&self, meta: Meta, map: EncodedMap) -> io::Result<()> {
        let map = rmp_serde::from_read(BufReader::with_capacity(BUFFER_BYTES, map));
        *self.state.lock().unwrap() = (meta, map.map_err(io::Error::other)?);
        Ok(())
    }

    fn save(&self) -> io::Result<Snapshot> {
        self.snapshots.save(|| self.state.lock().unwrap().clone())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = EncodedMap;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let (meta, _) = &*self.state.lock().unwrap();
        Ok((meta.last_log_id, meta.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, caller)) = entries.try_next().await? {
            let (meta, map) = &mut *self.state.lock().unwrap();
            meta.last_log_id = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(Put(key, value)) => {
                    self.schedule.note_write(value.len());
                    map.insert(key, value);
                }
                EntryPayload::Membership(members) => {
                    meta.last_membership = StoredMembership::new(meta.last_log_id, members);
                }
            }
            if let Some(caller) = caller {
                caller.send(());
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self> {
        if !force && !self.schedule.is_due(self.snapshots.newest_bytes()) {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.schedule.begin_interval();
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &Meta, map: EncodedMap) -> io::Result<()> {
        let machine = self.get_snapshot_builder().await;
        let meta = meta.clone();
        spawn_blocking(move || machine.load(meta, map)).await??;
        self.build_snapshot().await.map(drop)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.newest())
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = EncodedMap;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let machine = self.clone();
        spawn_blocking(move || machine.save()).await?
    }
}
