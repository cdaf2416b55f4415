//! The replicated state: keys with a TTL, in redb.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use quorate_raft::{App, Context, Handles, Note, Rest, StoreError, Stored};
use redb::{Database, ReadTransaction, ReadableDatabase, ReadableTable, WriteTransaction};
use redb::{Key, TableDefinition, Value};
use serde::{Deserialize, Serialize};

/// Each key with its end and its value. Times are milliseconds since 1970.
const KEYS: TableDefinition<&str, (u64, &str)> = TableDefinition::new("keys");
const BY_END: TableDefinition<(u64, &str), ()> = TableDefinition::new("by end");
/// The replicated time, so that a read transaction has it.
const TIME: TableDefinition<(), u64> = TableDefinition::new("time");
const NOTES: TableDefinition<u64, &[u8]> = TableDefinition::new("notes");
const MAX_SWEPT: usize = 1_000;

/// A setting that `main` passes to the state.
pub struct CacheBytes(pub usize);

pub struct Store {
    open: Option<WriteTransaction>,
    database: Database,
}

#[derive(Deserialize, Serialize)]
pub enum Command {
    Put {
        change: Change,
        ttl_ms: Option<u32>,
    },
    /// Deletes keys that have expired.
    Sweep,
}

/// A key and its new value, or `None` for a deletion.
pub type Change = (String, Option<String>);

impl App for Store {
    type Command = Command;
    type Response = Vec<Change>;

    fn apply_in(&mut self, command: Command, context: &Context) -> Result<Vec<Change>, StoreError> {
        let now = millis(context.time());
        let open = self.transaction()?;
        open.open_table(TIME)?.insert((), now)?;
        let mut keys = open.open_table(KEYS)?;
        let mut by_end = open.open_table(BY_END)?;
        let mut changes = Vec::new();
        let mut end = u64::MAX;
        match command {
            Command::Put { change, ttl_ms } => {
                end = ttl_ms.map_or(end, |ttl| now + u64::from(ttl));
                changes.push(change);
            }
            Command::Sweep => {
                for row in by_end.range(..(now + 1, ""))?.take(MAX_SWEPT) {
                    changes.push((row?.0.value().1.to_owned(), None));
                }
            }
        }
        for (key, value) in &changes {
            if let Some(old) = keys.remove(&**key)? {
                by_end.remove((old.value().0, &**key))?;
            }
            if let Some(value) = value {
                keys.insert(&**key, (end, &**value))?;
                by_end.insert((end, &**key), ())?;
            }
        }
        Ok(changes)
    }
}

impl Stored for Store {
    fn open_with(directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        let CacheBytes(cache_bytes) = handles.get()?;
        let database = open_database(directory, *cache_bytes)?;
        Ok(Self {
            open: None,
            database,
        })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        let notes = self.database.begin_read()?.open_table(NOTES)?;
        let rows = notes.iter()?;
        rows.map(|row| Ok(row?.1.value().to_vec())).collect()
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        let open = self.transaction()?;
        if note.number == 0 {
            open.delete_table(NOTES)?;
        }
        open.open_table(NOTES)?.insert(note.number, note.bytes)?;
        if !note.must_sync {
            open.set_durability(redb::Durability::None)?;
        }
        Ok(self.open.take().map_or(Ok(()), WriteTransaction::commit)?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let View(from) = self.view()?;
        let copy = open_database(directory, 16 << 20)?;
        Ok(Rest::new(move |pace| {
            let to = copy.begin_write()?;
            let wrote = |bytes| Ok(pace.wrote(bytes)?);
            copy_table(KEYS, &from, &to, wrote)?;
            copy_table(BY_END, &from, &to, wrote)?;
            copy_table(TIME, &from, &to, wrote)?;
            copy_table(NOTES, &from, &to, wrote)?;
            Ok(to.commit()?)
        }))
    }
}

impl Store {
    /// Takes microseconds, so commands hardly wait for it.
    pub fn view(&self) -> Result<View, StoreError> {
        Ok(View(self.database.begin_read()?))
    }

    fn transaction(&mut self) -> Result<&mut WriteTransaction, StoreError> {
        let open = self.open.take();
        let open = open.map_or_else(|| self.database.begin_write(), Ok)?;
        Ok(self.open.insert(open))
    }
}

/// The state at one entry of the log. Any thread can query it, while commands go on.
pub struct View(ReadTransaction);

impl View {
    /// Hides the keys that have expired, but are not swept yet.
    pub fn list(&self, prefix: &str) -> Result<Vec<Change>, StoreError> {
        let now = self.0.open_table(TIME)?.get(())?.map_or(0, |it| it.value());
        let mut found = Vec::new();
        for row in self.0.open_table(KEYS)?.range(prefix..)? {
            let (key, stored) = row?;
            let (end, value) = stored.value();
            if !key.value().starts_with(prefix) {
                break;
            } else if end > now {
                found.push((key.value().to_owned(), Some(value.to_owned())));
            }
        }
        Ok(found)
    }

    /// Whether a key has expired by the clock of this machine. A command must not ask that.
    pub fn needs_sweep(&self) -> Result<bool, StoreError> {
        let by_end = self.0.open_table(BY_END)?;
        let first = by_end.first()?.map(|(row, _)| row.value().0);
        Ok(first.is_some_and(|end| end <= millis(SystemTime::now())))
    }
}

fn open_database(directory: &Path, cache_bytes: usize) -> Result<Database, StoreError> {
    let path = directory.join("metadata.redb");
    if !path.exists() {
        // redb cannot open a half-created file, so the file gets its name when it is complete.
        let new = directory.join("new");
        fs::File::create(&new)?;
        Database::create(&new)?;
        fs::rename(&new, &path)?;
    }
    let mut builder = Database::builder();
    builder.set_cache_size(cache_bytes);
    let database = builder.set_check_integrity_on_open(true).open(path)?;
    let open = database.begin_write()?;
    open.open_table(KEYS)?;
    open.open_table(BY_END)?;
    open.open_table(TIME)?;
    open.open_table(NOTES)?;
    open.commit()?;
    Ok(database)
}

fn copy_table<K: Key, V: Value>(
    table: TableDefinition<'_, K, V>,
    from: &ReadTransaction,
    to: &WriteTransaction,
    wrote: impl Fn(u64) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut to = to.open_table(table)?;
    for row in from.open_table(table)?.iter()? {
        let (key, value) = row?;
        to.insert(key.value(), value.value())?;
        wrote(V::as_bytes(&value.value()).as_ref().len() as u64 + 64)?;
    }
    Ok(())
}

fn millis(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_millis() as u64
}
