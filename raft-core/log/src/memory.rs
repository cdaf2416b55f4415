//! A log in memory, for tests and comparisons.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::{fmt, mem};

use bytes::Bytes;
use quorate_clocks::internal::lock;
use quorate_raft_core::{Entries, Entry, EntryRef, HardState, Index, Persist, Snapshot};

use crate::{LogStore, StoreError};

/// A [`LogStore`] that keeps everything in memory, for tests and comparisons. **It is not
/// durable.**
///
/// The vote, the entries, the snapshot and the identity of the member are lost with the process. A
/// member that starts on a new `MemoryLog` counts as one that has lost its disk, and the other
/// members reject it. Replace it by a member with a new id. If a majority of the voters lose their
/// logs, the cluster commits nothing more. If all members lose them, the cluster starts again with
/// an empty state.
///
/// `MemoryLog::default()` is an empty log that is lost when it is dropped. To restart a member on
/// the same log, use a [`MemoryDisk`].
#[derive(Default)]
pub struct MemoryLog {
    content: Content,
    /// Gets the content back when the log is dropped.
    disk: Option<MemoryDisk>,
}

/// Keeps the content of a [`MemoryLog`] while it is closed, so that a test can restart a member.
/// Clones are the same disk.
///
/// ```
/// use quorate_raft_log::{LogStore, MemoryDisk};
///
/// let disk = MemoryDisk::default();
/// let mut log = disk.open()?;
/// log.save_identity(&"n1".into())?;
/// assert!(disk.open().is_err());
///
/// drop(log);
/// assert_eq!(disk.open()?.identity()?, "n1");
/// # Ok::<(), quorate_raft_log::StoreError>(())
/// ```
#[derive(Clone)]
pub struct MemoryDisk {
    /// `None` while the log is open.
    content: Arc<Mutex<Option<Content>>>,
}

#[derive(Default)]
struct Content {
    hard_state: HardState,
    snapshot: Option<Snapshot>,
    identity: Bytes,
    /// The entries of each write, oldest first. They are shared with the Raft core, so a write
    /// costs the same for any number of entries.
    writes: VecDeque<Entries>,
}

impl MemoryDisk {
    /// Opens the log, with everything that was written to it, synced or not.
    ///
    /// # Errors
    ///
    /// If the log is open already.
    pub fn open(&self) -> Result<MemoryLog, StoreError> {
        let in_use = "the log in memory is open already. Shut down the node that uses it first";
        Ok(MemoryLog {
            content: lock(&self.content).take().ok_or(in_use)?,
            disk: Some(self.clone()),
        })
    }
}

impl LogStore for MemoryLog {
    fn hard_state(&mut self) -> Result<HardState, StoreError> {
        Ok(self.content.hard_state)
    }

    fn snapshot(&mut self) -> Result<Option<Snapshot>, StoreError> {
        Ok(self.content.snapshot.clone())
    }

    fn identity(&mut self) -> Result<Bytes, StoreError> {
        Ok(self.content.identity.clone())
    }

    fn entries(
        &mut self,
        from: Index,
        to: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let writes = &self.content.writes;
        let first_write = writes.partition_point(|write| last_index(write) < from);
        let entries = writes.range(first_write..).flatten();
        let mut bytes = 0;
        let fits = |entry: &EntryRef<'_>| {
            let has_room = bytes == 0 || bytes < max_bytes;
            bytes += size_of::<Entry>() + entry.payload.len();
            has_room
        };
        Ok(entries
            .skip_while(|entry| entry.position.index < from)
            .take_while(|entry| entry.position.index <= to)
            .take_while(fits)
            .map(EntryRef::to_owned)
            .collect())
    }

    fn write(&mut self, persist: &Persist) -> Result<(), StoreError> {
        let content = &mut self.content;
        if let Some(hard_state) = persist.hard_state {
            content.hard_state = hard_state;
        }
        if let Some(snapshot) = &persist.snapshot {
            content.snapshot = Some(snapshot.clone());
            content.writes.clear();
        }
        if let Some(first) = persist.entries.first() {
            content.truncate(first.position.index);
            content.writes.push_back(persist.entries.clone());
        }
        Ok(())
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        self.content.snapshot = Some(snapshot.clone());
        Ok(())
    }

    fn save_identity(&mut self, identity: &Bytes) -> Result<(), StoreError> {
        self.content.identity = identity.clone();
        Ok(())
    }

    /// Removes whole writes only.
    fn purge(&mut self, through: Index) -> Result<(), StoreError> {
        let writes = &mut self.content.writes;
        let purged = writes.partition_point(|write| last_index(write) <= through);
        writes.drain(..purged);
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn location(&self) -> PathBuf {
        PathBuf::from("the log in memory")
    }

    fn never_blocks(&self) -> bool {
        true
    }
}

impl Content {
    /// Removes the entry at `index` and all later ones. Leaves no empty write, because the searches
    /// need the last index of each.
    fn truncate(&mut self, index: Index) {
        while let Some(newest) = self.writes.back_mut()
            && last_index(newest) >= index
        {
            let kept = newest.iter();
            let kept = kept.take_while(|entry| entry.position.index < index);
            *newest = kept.map(EntryRef::to_owned).collect();
            if newest.is_empty() {
                self.writes.pop_back();
            }
        }
    }
}

fn last_index(write: &Entries) -> Index {
    write.last().map_or(Index::ZERO, |last| last.position.index)
}

impl Drop for MemoryLog {
    fn drop(&mut self) {
        if let Some(disk) = &self.disk {
            *lock(&disk.content) = Some(mem::take(&mut self.content));
        }
    }
}

impl Default for MemoryDisk {
    fn default() -> Self {
        Self {
            content: Arc::new(Mutex::new(Some(Content::default()))),
        }
    }
}

impl fmt::Debug for MemoryLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryLog").finish_non_exhaustive()
    }
}

impl fmt::Debug for MemoryDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryDisk").finish_non_exhaustive()
    }
}
