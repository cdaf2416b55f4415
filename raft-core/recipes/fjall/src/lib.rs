//! A replicated key-value store in [fjall](https://docs.rs/fjall), an LSM tree. Start it with
//! `Member::<Store>::start`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode, Readable};
use quorate_raft::{App, Note, Rest, StoreError, Stored};
use serde::{Deserialize, Serialize};

// All rows are in one keyspace, and the first byte of a key says its kind. fjall flushes each
// keyspace by itself. So with two, a damaged journal could leave the values ahead of the notes, and
// commands would run twice.
const MARKER: u8 = b'm';
const NOTE: u8 = b'n';
const VALUE: u8 = b'v';

/// fjall panics on a key of more than 65,535 bytes, and the kind takes one.
const MAX_KEY_BYTES: usize = 65_534;

#[derive(Debug, Deserialize, Serialize)]
pub enum Command {
    /// Adds bytes to the end of a value. A missing value counts as empty.
    Append(String, Bytes),
    Delete(String),
    Get(String),
}

#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub enum Response {
    /// The length of the value after the command.
    Length(usize),
    Value(Option<Bytes>),
}

pub struct Store {
    database: Database,
    rows: Keyspace,
    /// The changes since the last commit. `None` deletes a row.
    pending: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// The number of commits. The only row of the kind `MARKER` has it in its key.
    commits: u64,
}

impl Store {
    pub fn get(&self, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
        let key = value_key(key);
        match self.pending.get(&key) {
            Some(changed) => Ok(changed.clone()),
            None => Ok(self.rows.get(key)?.map(|value| value.to_vec())),
        }
    }
}

impl App for Store {
    type Command = Command;
    type Response = Response;

    fn check(command: &Command) -> Result<(), String> {
        let (Command::Append(key, _) | Command::Delete(key) | Command::Get(key)) = command;
        let bytes = key.len();
        if bytes > MAX_KEY_BYTES {
            return Err(format!(
                "the key has {bytes} bytes, the limit is {MAX_KEY_BYTES}"
            ));
        }
        Ok(())
    }

    fn apply(&mut self, command: Command) -> Result<Response, StoreError> {
        match command {
            Command::Append(key, bytes) => {
                let mut value = self.get(&key)?.unwrap_or_default();
                value.extend_from_slice(&bytes);
                let length = value.len();
                self.pending.insert(value_key(&key), Some(value));
                Ok(Response::Length(length))
            }
            Command::Delete(key) => {
                self.pending.insert(value_key(&key), None);
                Ok(Response::Length(0))
            }
            Command::Get(key) => Ok(Response::Value(self.get(&key)?.map(Bytes::from))),
        }
    }

    fn query(&self, command: &Command) -> Result<Option<Response>, StoreError> {
        let Command::Get(key) = command else {
            return Ok(None);
        };
        Ok(Some(Response::Value(self.get(key)?.map(Bytes::from))))
    }
}

impl Stored for Store {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let path = directory.join("fjall");
        if !path.try_exists()? {
            create(directory, [Ok((numbered(MARKER, 0).into(), "".into()))])?;
        }
        let (database, rows) = open_database(&path)?;
        // fjall silently drops the rest of a damaged journal, and continues with the next journal.
        // The member replays a lost end, but cannot see a gap. Each commit deletes the marker of
        // the commit before it, so a gap leaves a second marker.
        let markers = database.snapshot().prefix(&rows, [MARKER]);
        let markers = markers
            .map(|row| row.key())
            .collect::<Result<Vec<_>, _>>()?;
        let [marker] = &markers[..] else {
            let path = path.display();
            return Err(format!("{path} has lost transactions; replace this member").into());
        };
        Ok(Self {
            database,
            rows,
            pending: BTreeMap::new(),
            commits: u64::from_be_bytes(marker[1..].try_into()?),
        })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        let notes = self.rows.prefix([NOTE]);
        notes.map(|row| Ok(row.value()?.to_vec())).collect()
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        let mut changes = std::mem::take(&mut self.pending);
        if note.number == 0 {
            // Notes have no gaps. A scan would also walk over all deleted ones.
            for key in (1..).map(|number| numbered(NOTE, number)) {
                if !self.rows.contains_key(&key)? {
                    break;
                }
                changes.insert(key, None);
            }
        }
        changes.insert(numbered(NOTE, note.number), Some(note.bytes.to_vec()));
        changes.insert(numbered(MARKER, self.commits), None);
        self.commits += 1;
        changes.insert(numbered(MARKER, self.commits), Some(Vec::new()));

        let mut batch = self.database.batch();
        if note.must_sync {
            batch = batch.durability(Some(PersistMode::SyncAll));
        }
        for (key, change) in changes {
            match change {
                Some(value) => batch.insert(&self.rows, key, value),
                None => batch.remove(&self.rows, key),
            }
        }
        Ok(batch.commit()?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        // The snapshot does not see the commands that run while the copy is written.
        let snapshot = self.database.snapshot();
        let rows = self.rows.clone();
        let directory = directory.to_owned();
        Ok(Rest::new(move |pace| {
            let paced = snapshot.iter(&rows).map(|row| {
                let (key, value) = row.into_inner()?;
                pace.wrote((key.len() + value.len()) as u64)?;
                Ok((key, value))
            });
            create(&directory, paced)
        }))
    }
}

/// Creates a database from rows in the order of their keys. They go straight into table files, past
/// the journal and the memtable.
fn create(
    directory: &Path,
    sorted: impl IntoIterator<Item = Result<fjall::KvPair, StoreError>>,
) -> Result<(), StoreError> {
    // fjall cannot open a half-created database, so the folder gets its name when it is complete.
    let new = directory.join("new");
    if new.try_exists()? {
        fs::remove_dir_all(&new)?;
    }
    let (database, rows) = open_database(&new)?;
    let mut ingestion = rows.start_ingestion()?;
    for row in sorted {
        let (key, value) = row?;
        ingestion.write(key, value)?;
    }
    ingestion.finish()?;
    drop((rows, database));
    // A new journal is 64 MiB of zeros, which a copy would send. Opening it again truncates it.
    drop(open_database(&new)?);
    Ok(fs::rename(new, directory.join("fjall"))?)
}

fn open_database(path: &Path) -> Result<(Database, Keyspace), StoreError> {
    let database = Database::builder(path).open()?;
    let rows = database.keyspace("rows", KeyspaceCreateOptions::default)?;
    Ok((database, rows))
}

fn value_key(key: &str) -> Vec<u8> {
    [&[VALUE], key.as_bytes()].concat()
}

/// Big-endian numbers sort in their order.
fn numbered(kind: u8, number: u64) -> Vec<u8> {
    [&[kind][..], &number.to_be_bytes()].concat()
}
