//! The interface of a log, for nodes that keep it in a storage engine of their own.

use std::path::PathBuf;

use bytes::Bytes;
use quorate_raft_core::{Entries, Entry, HardState, Index, Persist, Snapshot};

use crate::files::{FileSystem, System};
use crate::identity::Identity;
use crate::{Log, StoreError};

/// Where a Raft member keeps its vote, its entries and its snapshots. [`Log`] is one; implement the
/// trait for another storage engine. The test kit [`contract`](crate::contract) checks the rules
/// below.
///
/// One thread calls the methods, in order. What they write becomes durable with the next
/// [`sync`](Self::sync). Snapshots are small, usually below 1 MiB: the node stores the bytes of
/// large ones in files of its own, and the log has a description of these files.
///
/// # Rules
///
/// 1. **A [`write`](Self::write) is atomic.** After a crash, all of it is there or nothing.
///    Otherwise, the old entries can be gone without the snapshot that replaces them, and the
///    cluster loses committed commands.
/// 2. **A crash loses only the newest writes, and none from before the last successful
///    [`sync`](Self::sync).** Otherwise, the member forgets a vote and votes twice, or forgets
///    entries that it has acknowledged. The cluster elects two leaders, or loses committed
///    commands. Remember to sync the directory of a new file, too.
/// 3. **Reads see all writes**, durable or not. Otherwise, a leader sends entries that were
///    replaced.
/// 4. **New entries replace all entries from the first one's index on**, even if they are fewer.
///    Otherwise, entries that no majority had come back after a restart, and the member applies
///    other commands than the rest of the cluster.
/// 5. **After a failed write or sync, every [`sync`](Self::sync) fails** until the store is opened
///    again. The operating system may have dropped the data, and could report success the second
///    time. Then rule 2 is broken.
/// 6. **A snapshot in a [`write`](Self::write) replaces all entries**, and the entries of that
///    write follow it. Otherwise, the log contains entries that contradict the snapshot, and the
///    member cannot start.
/// 7. **[`purge`](Self::purge) removes only the oldest entries**, at most up to its argument.
///    Otherwise, entries are lost that no snapshot contains.
/// 8. **Damage is an error**, never a shorter log or another entry. Otherwise, rule 2 is broken.
///    Use checksums, or an engine that does.
/// 9. **A store can be open only once**, in all processes together. Otherwise, two nodes overwrite
///    each other's votes.
/// 10. **[`entries`](Self::entries) stops at about `max_bytes`, but returns at least one entry** if
///     the range has any. Otherwise, the member runs out of memory, or makes no progress after a
///     large command.
pub trait LogStore: Send + 'static {
    /// The newest term and vote. Zero and none in a new store.
    fn hard_state(&mut self) -> Result<HardState, StoreError>;

    /// The newest snapshot, from [`write`](Self::write) or [`save_snapshot`](Self::save_snapshot).
    fn snapshot(&mut self) -> Result<Option<Snapshot>, StoreError>;

    /// The value of the last [`save_identity`](Self::save_identity). Empty in a new store.
    fn identity(&mut self) -> Result<Bytes, StoreError>;

    /// The entries from `from` to `to`, both inclusive, in ascending order. Purged entries are left
    /// out.
    ///
    /// Stops when the encoded entries reach about `max_bytes`, but returns at least one entry if
    /// there is any.
    fn entries(
        &mut self,
        from: Index,
        to: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError>;

    /// Writes what the Raft core asks for: a term and vote, a snapshot that replaces the log, and
    /// entries, in this order.
    ///
    /// The entries are consecutive, and continue the log or replace its end. They never replace
    /// entries of the newest snapshot.
    fn write(&mut self, persist: &Persist) -> Result<(), StoreError>;

    /// Saves a snapshot that this member has taken. The entries stay until [`purge`](Self::purge).
    ///
    /// It is newer than the last one, and its last entry is in the log.
    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError>;

    /// Saves a few bytes that name the member and its disk. They replace the last ones.
    ///
    /// Leave them out of backups. A restored copy has forgotten its newest votes and entries, and
    /// without these bytes, the other members notice.
    fn save_identity(&mut self, identity: &Bytes) -> Result<(), StoreError>;

    /// Removes the entries up to `through`, which the newest snapshot contains. Some or all of them
    /// may be gone already.
    ///
    /// New entries wait meanwhile, so a node removes about 8 MiB with each call.
    fn purge(&mut self, through: Index) -> Result<(), StoreError>;

    /// Makes everything durable that was written.
    fn sync(&mut self) -> Result<(), StoreError>;

    /// The maximum encoded size of one [`write`](Self::write), in bytes. The default is no limit.
    fn max_record_bytes(&self) -> usize {
        usize::MAX
    }

    /// Does a small part of the work that purges have left, such as a compaction of files. Returns
    /// whether more is left.
    ///
    /// A node calls it after its purges until it returns `false` or the node stops, and makes other
    /// calls in between. The default does nothing.
    fn free_space(&mut self) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// The directory or file of the log, for error messages. The default is "the log".
    fn location(&self) -> PathBuf {
        PathBuf::from("the log")
    }

    /// The oldest entries, as far as the store knows their terms without a read, so that a start
    /// need not read them. They have empty payloads, except for memberships after the snapshot.
    #[doc(hidden)]
    fn outline(&mut self) -> Entries {
        Entries::new()
    }

    /// See [`Log::tend`].
    #[doc(hidden)]
    fn tend(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Whether an identity of this size may take the last room from votes and entries.
    #[doc(hidden)]
    fn lacks_room_for_identity(&self, _bytes: usize) -> bool {
        false
    }

    /// Random bits for the id of a new disk. A store on a simulated disk takes them from its seed.
    #[doc(hidden)]
    fn random_for_disk_id(&self) -> u64 {
        System.random()
    }

    /// Whether every method returns without waiting for a disk or a lock. A node calls such a store
    /// on its own task, without a thread.
    #[doc(hidden)]
    fn never_blocks(&self) -> bool {
        false
    }
}

// The inherent methods of `Log` have the same names, so call them as `Self::write(self, …)`.
// `self.write(…)` can be the trait's.
impl LogStore for Log {
    fn hard_state(&mut self) -> Result<HardState, StoreError> {
        self.check_readable()?;
        Ok(Self::hard_state(self))
    }

    fn snapshot(&mut self) -> Result<Option<Snapshot>, StoreError> {
        // A snapshot from a leader counts only after its record is durable.
        if self.buffered_snapshot.is_some() {
            Self::sync(self)?;
        }
        Ok(self.latest_snapshot()?)
    }

    fn identity(&mut self) -> Result<Bytes, StoreError> {
        self.check_readable()?;
        Ok(self.identity_of_files().encode())
    }

    fn entries(
        &mut self,
        from: Index,
        to: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let first = self.start().index.next();
        Ok(Self::entries(self, from.max(first), to, max_bytes)?)
    }

    fn write(&mut self, persist: &Persist) -> Result<(), StoreError> {
        Ok(Self::write(self, persist)?)
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        self.check_health()?;
        let written = self.snapshot_writer().write(snapshot);
        // If the disk has no room for the file, the log can still be used.
        if let Err(error) = &written
            && !error.is_full()
        {
            self.poison = Some(error.to_string());
        }
        Ok(self.save_prepared(written?)?)
    }

    fn save_identity(&mut self, identity: &Bytes) -> Result<(), StoreError> {
        // The files of the identity must not be newer than the log.
        Self::sync(self)?;
        Ok(self.save_identity_files(Identity::decode(identity)?)?)
    }

    fn purge(&mut self, through: Index) -> Result<(), StoreError> {
        Ok(Self::purge(self, through)?)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(Self::sync(self)?)
    }

    fn tend(&mut self) -> Result<(), StoreError> {
        Ok(Self::tend(self)?)
    }

    fn max_record_bytes(&self) -> usize {
        Self::max_record_bytes(self)
    }

    fn location(&self) -> PathBuf {
        self.directory()
    }

    fn random_for_disk_id(&self) -> u64 {
        self.disk.random()
    }
}
