//! The log of a Raft member in a [redb](https://docs.rs/redb) database. To keep it in your own
//! database, copy this file and change it.
//!
//! ```
//! use quorate_raft_core::{HardState, Persist, Term};
//! use quorate_raft_log::LogStore;
//! use quorate_raft_recipes::redb_log::RedbLog;
//!
//! let directory = tempfile::tempdir()?;
//! let path = directory.path().join("log.redb");
//! let mut log = RedbLog::open(&path)?;
//! let hard_state = HardState { term: Term(7), vote: None };
//! log.write(&Persist { hard_state: Some(hard_state), ..Persist::default() })?;
//! log.sync()?;
//!
//! drop(log);
//! assert_eq!(RedbLog::open(&path)?.hard_state()?, hard_state);
//! # Ok::<(), quorate_raft_log::StoreError>(())
//! ```

use std::fs;
use std::path::{Path, PathBuf, absolute};

use bytes::{Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_raft_core::wire::{
    decode_entries, decode_membership, encode_entries, encode_membership,
};
use quorate_raft_core::{Entries, Entry, HardState, Index, Persist, Position, Snapshot, Term};
use quorate_raft_log::{LogStore, StoreError, sync_directory};
use redb::{Builder, Database, ReadableTable, TableDefinition, WriteTransaction};

/// The encoded entries, by index.
const ENTRIES: TableDefinition<u64, &[u8]> = TableDefinition::new("entries");
/// The term and the vote.
const HARD_STATE: TableDefinition<(), (u64, Option<u64>)> = TableDefinition::new("hard_state");
const SNAPSHOT: TableDefinition<(), SnapshotRow> = TableDefinition::new("snapshot");
const IDENTITY: TableDefinition<(), &[u8]> = TableDefinition::new("identity");

/// The term and the index of the last entry, the members and the data.
type SnapshotRow = (u64, u64, &'static [u8], &'static [u8]);

/// The log of a Raft member in a redb database.
pub struct RedbLog {
    /// Everything since the last sync. `None` after an error, so that all further calls fail.
    transaction: Option<WriteTransaction>,
    database: Database,
    path: PathBuf,
}

impl RedbLog {
    /// Opens or creates the database. Reads all of it and checks it for damage.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let path = absolute(path)?;
        if !path.exists() {
            // redb cannot open a file if a crash has interrupted its creation. So the file gets its
            // name when it is complete.
            let new = path.with_extension("new");
            let _ = fs::remove_file(&new);
            let mut options = fs::File::options();
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            options.write(true).create_new(true).open(&new)?;
            drop(Database::create(&new)?);
            fs::rename(&new, &path)?;
        }
        // After a failed sync, restart the machine before you open the file again: Linux keeps the
        // lost pages in its cache.
        let mut builder = Builder::new();
        let database = builder.set_check_integrity_on_open(true).open(&path)?;
        // A crash can lose a new file if its directory is not synced, and redb syncs only the file.
        sync_directory(path.parent().unwrap_or(&path))?;
        Self::new(database, &path)
    }

    /// Keeps the log in this database, to which nothing else can write. `path` is for error
    /// messages.
    pub fn new(database: Database, path: &Path) -> Result<Self, StoreError> {
        Ok(Self {
            transaction: Some(database.begin_write()?),
            database,
            path: path.to_path_buf(),
        })
    }

    fn take(&mut self) -> Result<WriteTransaction, StoreError> {
        let transaction = self.transaction.take();
        Ok(transaction.ok_or("an earlier call has failed. Open the log again")?)
    }

    /// Reads or writes. An error drops the transaction.
    fn run<T>(
        &mut self,
        work: impl FnOnce(&WriteTransaction) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let transaction = self.take()?;
        let result = work(&transaction)?;
        self.transaction = Some(transaction);
        Ok(result)
    }
}

impl LogStore for RedbLog {
    fn hard_state(&mut self) -> Result<HardState, StoreError> {
        self.run(|transaction| {
            let table = transaction.open_table(HARD_STATE)?;
            let (term, vote) = table.get(())?.map_or((0, None), |row| row.value());
            Ok(HardState {
                term: Term(term),
                vote: vote.map(NodeId),
            })
        })
    }

    fn snapshot(&mut self) -> Result<Option<Snapshot>, StoreError> {
        self.run(|transaction| {
            let table = transaction.open_table(SNAPSHOT)?;
            let Some(row) = table.get(())? else {
                return Ok(None);
            };
            let (term, index, members, data) = row.value();
            Ok(Some(Snapshot {
                position: Position {
                    term: Term(term),
                    index: Index(index),
                },
                membership: decode_membership(&mut Bytes::copy_from_slice(members))?,
                data: Bytes::copy_from_slice(data),
            }))
        })
    }

    fn identity(&mut self) -> Result<Bytes, StoreError> {
        self.run(|transaction| {
            let table = transaction.open_table(IDENTITY)?;
            let row = table.get(())?;
            Ok(row.map_or_else(Bytes::new, |row| Bytes::copy_from_slice(row.value())))
        })
    }

    fn entries(
        &mut self,
        from: Index,
        to: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        self.run(|transaction| {
            let mut found = Vec::new();
            let mut bytes = 0;
            for row in transaction.open_table(ENTRIES)?.range(from.0..=to.0)? {
                let mut entry = Bytes::copy_from_slice(row?.1.value());
                bytes += entry.len();
                if bytes > max_bytes && !found.is_empty() {
                    break;
                }
                found.extend(decode_entries(&mut entry)?);
            }
            Ok(found)
        })
    }

    fn write(&mut self, persist: &Persist) -> Result<(), StoreError> {
        self.run(|transaction| {
            if let Some(HardState { term, vote }) = persist.hard_state {
                let mut table = transaction.open_table(HARD_STATE)?;
                table.insert((), (term.0, vote.map(|candidate| candidate.0)))?;
            }
            let mut table = transaction.open_table(ENTRIES)?;
            if let Some(snapshot) = &persist.snapshot {
                save_snapshot(transaction, snapshot)?;
                table.retain(|_, _| false)?;
            }
            if let Some(first) = persist.entries.first() {
                table.retain_in(first.position.index.0.., |_, _| false)?;
            }
            for entry in &persist.entries {
                let mut bytes = BytesMut::new();
                encode_entries(&Entries::from(vec![entry.to_owned()]), &mut bytes);
                table.insert(entry.position.index.0, &*bytes)?;
            }
            Ok(())
        })
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        self.run(|transaction| save_snapshot(transaction, snapshot))
    }

    fn save_identity(&mut self, identity: &Bytes) -> Result<(), StoreError> {
        self.run(|transaction| {
            transaction.open_table(IDENTITY)?.insert((), &**identity)?;
            Ok(())
        })
    }

    fn purge(&mut self, through: Index) -> Result<(), StoreError> {
        self.run(|transaction| {
            let mut table = transaction.open_table(ENTRIES)?;
            Ok(table.retain_in(..=through.0, |_, _| false)?)
        })
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.take()?.commit()?;
        self.transaction = Some(self.database.begin_write()?);
        Ok(())
    }

    fn location(&self) -> PathBuf {
        self.path.clone()
    }
}

fn save_snapshot(transaction: &WriteTransaction, snapshot: &Snapshot) -> Result<(), StoreError> {
    let Position { term, index } = snapshot.position;
    let mut members = BytesMut::new();
    encode_membership(&snapshot.membership, &mut members);
    let row = (term.0, index.0, &*members, &*snapshot.data);
    transaction.open_table(SNAPSHOT)?.insert((), row)?;
    Ok(())
}
