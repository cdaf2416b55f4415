//! The state machine. Another thread saves each snapshot, from a cheap copy of the map.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use openraft::alias::StoredMembershipOf;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder, StoredMembership};
use tokio::task::spawn_blocking;

use super::{LogId, Meta, Put, Snapshot, Types};
use crate::load::SMALL;
use crate::systems::WRITES_PER_SNAPSHOT;
use crate::systems::member::{Map, State};

const BUFFER_BYTES: usize = 1 << 20;

#[derive(Clone, Default)]
pub struct Machine {
    state: Arc<Mutex<(Meta, Map)>>,
    path: PathBuf,
    /// Held while a snapshot is written.
    saving: Arc<Mutex<()>>,
    bytes_since_snapshot: usize,
}

impl Machine {
    pub fn open(folder: &Path) -> io::Result<Self> {
        let machine = Self {
            path: folder.join("snapshot"),
            ..Self::default()
        };
        if let Some(saved) = machine.saved()? {
            machine.load(saved.meta, saved.snapshot)?;
        }
        Ok(machine)
    }

    pub fn get(&self, key: u64) -> anyhow::Result<Bytes> {
        self.state.lock().unwrap().1.get(key)
    }

    fn load(&self, meta: Meta, map: File) -> io::Result<()> {
        let map = rmp_serde::from_read(BufReader::with_capacity(BUFFER_BYTES, map));
        *self.state.lock().unwrap() = (meta, map.map_err(io::Error::other)?);
        Ok(())
    }

    fn saved(&self) -> io::Result<Option<Snapshot>> {
        if !self.path.exists() {
            return Ok(None);
        }
        let snapshot = File::open(&self.path)?;
        let meta = rmp_serde::from_read(&snapshot).map_err(io::Error::other)?;
        Ok(Some(Snapshot { meta, snapshot }))
    }

    fn save(&self) -> io::Result<Snapshot> {
        let _saving = self.saving.lock().unwrap();
        let (meta, map) = self.state.lock().unwrap().clone();
        let new = self.path.with_extension("new");
        let mut file = BufWriter::with_capacity(BUFFER_BYTES, File::create(&new)?);
        rmp_serde::encode::write(&mut file, &meta).map_err(io::Error::other)?;
        rmp_serde::encode::write(&mut file, &map).map_err(io::Error::other)?;
        drop(map);
        file.into_inner()?.sync_data()?;
        fs::rename(new, &self.path)?;
        File::open(self.path.with_file_name(""))?.sync_all()?;
        self.saved()?.ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = File;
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
                    // Tiny values count as small ones, or the log would grow very long.
                    self.bytes_since_snapshot += value.len().max(SMALL);
                    map.0.insert(key, value);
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
        if !force && self.bytes_since_snapshot < WRITES_PER_SNAPSHOT as usize * SMALL {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.bytes_since_snapshot = 0;
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &Meta, map: File) -> io::Result<()> {
        let machine = self.get_snapshot_builder().await;
        let meta = meta.clone();
        spawn_blocking(move || machine.load(meta, map)).await??;
        self.build_snapshot().await.map(drop)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.saved()
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = File;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let machine = self.clone();
        spawn_blocking(move || machine.save()).await?
    }
}
