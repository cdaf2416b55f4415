//! The redb database of a node. `tables` has its format, and `identity` the files beside it.
//!
//! Times count for how long nodes have had the file open, in nanoseconds. After a restart, they
//! continue from the newest write. So they are never ahead of the time that has really passed,
//! whatever the wall clock shows.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_cells::WriteId;
use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_paxos::{DiskRecord, KnownDisk, Record, RecordKey, Recovered};
use quorate_raft_log::files::{Mode, OpenFile};
use quorate_raft_node::env::Env;
use redb::{Database, Error, ReadableDatabase, ReadableTable, StorageBackend, WriteTransaction};

use crate::directory::{self, Backend, FILE};
use crate::identity::{COMMITS, Commits, DISK, Identity};
use crate::tables::{ABOUT, DISKS, NEWEST_FORMAT, RECORDS, checksum};
use crate::{OpenError, cells, start};

const HELD: u8 = 0;
const FLOOR: u8 = 1;
const MEMBERS: u8 = 2;

/// The records of a node, in a file that this process has locked.
pub(crate) struct Store {
    database: Database,
    /// A second handle of the database's file, to check its name. Dropped after the database,
    /// because closing a handle can release the locks of the others.
    file: Box<dyn OpenFile>,
    commits: Commits,
    /// Absolute, because the working directory may change.
    directory: PathBuf,
    /// Dropped after the database, so that the next owner of the directory finds the file closed.
    _lock: Box<dyn Debug + Send + Sync>,
    env: Arc<dyn Env>,
    /// When this process opened the file, by the clock of `env`.
    opened: Instant,
    /// The time of the records at that moment.
    resumed: Instant,
}

/// What a node finds at its start.
pub(crate) struct Opened {
    pub(crate) store: Store,
    pub(crate) recovered: Recovered,
    pub(crate) incarnation: Incarnation,
    /// It has the new incarnation, and is durable.
    pub(crate) disks: DiskRecord,
}

impl Store {
    /// Opens the file of node `id`, and begins a new incarnation of the node. Returns `None` if the
    /// database has gone back.
    pub(crate) fn open(
        env: &Arc<dyn Env>,
        backend: Backend<impl StorageBackend>,
        directory: &Path,
        id: NodeId,
        must_exist: bool,
    ) -> Result<Option<Opened>, OpenError> {
        let path = directory.join(FILE);
        let failed = |source| OpenError::File {
            path: path.clone(),
            source,
        };
        let files = &**env.files();
        if must_exist
            && files
                .kind(&path)
                .map_err(|error| failed(error.into()))?
                .is_none()
        {
            return Err(OpenError::Missing { path });
        }
        let lock = directory::lock(files, directory).map_err(|source| OpenError::Directory {
            path: directory.into(),
            source,
        })?;
        let is_ours = |name: &str| [FILE, DISK, COMMITS, "lock", "unfinished"].contains(&name);
        files.make_private(directory, &is_ours);
        let database = directory::open(files, backend, directory).map_err(failed)?;
        let file = files.open(&path, Mode::Read);
        let file = file.map_err(|error| failed(error.into()))?;
        let Some((identity, commits)) = start::begin(&**env, &database, directory, id)? else {
            return Ok(None);
        };
        let incarnation = identity.incarnation();
        let disks = recover_disks(&database, identity).map_err(failed)?;
        let (recovered, resumed) = recover(&database).map_err(failed)?;
        let store = Self {
            database,
            file,
            commits,
            directory: absolute(directory).map_err(|error| failed(error.into()))?,
            _lock: lock,
            env: Arc::clone(env),
            opened: env.now(),
            resumed,
        };
        Ok(Some(Opened {
            store,
            recovered,
            incarnation,
            disks,
        }))
    }

    fn now(&self) -> Instant {
        self.resumed + self.env.now().since(self.opened)
    }

    /// Makes all records and `disks` durable together. The id of the disk and its incarnations do
    /// not change after the start.
    pub(crate) fn write<'r>(
        &mut self,
        records: impl Iterator<Item = &'r Record>,
        disks: Option<&DiskRecord>,
    ) -> Result<(), Error> {
        let transaction = self.database.begin_write()?;
        let mut table = transaction.open_table(RECORDS)?;
        let now = self.now().as_nanos().to_le_bytes();
        let mut value = BytesMut::new();
        let mut about = transaction.open_table(ABOUT)?;
        let mut sum = about.get("sum")?.map_or(0, |sum| sum.value());
        for record in records {
            if matches!(record, Record::Members(members) if members.cluster().is_some()) {
                about.insert("format", NEWEST_FORMAT)?;
            }
            let key = table_key(record.key());
            let old = if let Record::Removed(_) = record {
                table.remove(&key[..])?
            } else {
                value.clear();
                value.extend(now);
                record.encode(&mut value);
                sum = sum.wrapping_add(checksum(&key, &value));
                table.insert(&key[..], &value[..])?
            };
            sum = sum.wrapping_sub(old.map_or(0, |old| checksum(&key, old.value())));
        }
        about.insert("sum", sum)?;

        let count = about.get("commits")?.map_or(0, |count| count.value()) + 1;
        about.insert("commits", count)?;
        if let Some(disks) = disks {
            let mut table = transaction.open_table(DISKS)?;
            for known in disks.known.values() {
                table.insert(known.node.0, (known.joined, known.disk, known.life.0))?;
            }
            if let Some((founder, disk)) = disks.backs {
                about.insert("backs", founder.0)?;
                about.insert("backs_disk", disk)?;
            }
            if !disks.is_new {
                about.remove("new")?;
            }
        }
        drop((table, about));
        transaction.commit()?;
        // After the commit, so that the node answers only for records that its next start finds.
        self.check_name()?;
        Ok(self.commits.write(count)?)
    }

    /// Syncs the file `commits`, and checks that all files have their names.
    pub(crate) fn check(&mut self) -> io::Result<()> {
        self.check_name()?;
        for path in [DISK, COMMITS].map(|name| self.directory.join(name)) {
            if self.env.files().kind(&path)?.is_none() {
                return Err(gone(&path));
            }
        }
        self.commits.sync()
    }

    /// Writes to a deleted or replaced file succeed, and are lost when it is closed.
    fn check_name(&self) -> io::Result<()> {
        let path = self.directory.join(FILE);
        if self.file.is_at(&path)? {
            Ok(())
        } else {
            Err(gone(&path))
        }
    }
}

fn gone(path: &Path) -> io::Error {
    let path = path.display();
    let what = format!("{path} was deleted or moved, or another file has replaced it");
    io::Error::new(io::ErrorKind::NotFound, what)
}

/// One step of a search for expired cells.
#[derive(Default)]
pub(crate) struct Found {
    /// This node has accepted these writes, which does not mean that they were chosen.
    pub(crate) expired: Vec<(Bytes, WriteId)>,
    /// Where the next step begins, unless this one has reached the last cell.
    pub(crate) next: Option<Bytes>,
}

impl Store {
    /// Searches at most `max_queued` keys from `from` on, so that their deletions fit into the
    /// node's queue. Writes wait meanwhile.
    pub(crate) fn find_expired(&self, from: &Bytes) -> Result<Found, Error> {
        let table = self.database.begin_read()?.open_table(RECORDS)?;
        let now = self.now();
        let mut found = Found::default();
        let from = table_key(RecordKey::Held(from));
        for (searched, entry) in table.range(&from[..]..&[FLOOR][..])?.enumerate() {
            let (written, record) = parse(entry?.1.value())?;
            let Record::Held { key, change, .. } = record else {
                continue;
            };
            if !key.starts_with(cells::PREFIX) {
                break;
            }
            if searched == self.env.limits().max_queued {
                found.next = Some(key);
                break;
            }
            if let Some((write, keep)) = change.value.as_ref().and_then(cells::expiry_of)
                && written + keep <= now
            {
                found.expired.push((key, write));
            }
        }
        Ok(found)
    }
}

fn recover_disks(database: &Database, identity: Identity) -> Result<DiskRecord, Error> {
    let transaction = database.begin_read()?;
    let about = transaction.open_table(ABOUT)?;
    let backs = about.get("backs")?.zip(about.get("backs_disk")?);
    let mut disks = DiskRecord {
        disk: identity.disk,
        lives: identity.incarnations,
        is_new: about.get("new")?.is_some(),
        backs: backs.map(|(founder, disk)| (NodeId(founder.value()), disk.value())),
        known: BTreeMap::new(),
    };
    for entry in transaction.open_table(DISKS)?.iter()? {
        let (node, known) = entry?;
        let node = NodeId(node.value());
        let (joined, disk, incarnation) = known.value();
        let known = KnownDisk::new(node, joined, disk, Incarnation(incarnation));
        disks.known.insert(node, known);
    }
    Ok(disks)
}

pub(crate) fn is_sole_voter(transaction: &WriteTransaction, id: NodeId) -> Result<bool, Error> {
    let table = transaction.open_table(RECORDS)?;
    let found = table.get(&[MEMBERS][..])?.map(|value| parse(value.value()));
    Ok(matches!(found.transpose()?, Some((_, Record::Members(members))) if members.all() == [id]))
}

/// Reads all records, and the time of the newest.
fn recover(database: &Database) -> Result<(Recovered, Instant), Error> {
    let mut recovered = Recovered::default();
    let mut newest = Instant::ORIGIN;
    for entry in database.begin_read()?.open_table(RECORDS)?.iter()? {
        let (written, record) = parse(entry?.1.value())?;
        newest = newest.max(written);
        recovered.apply(record);
    }
    Ok((recovered, newest))
}

/// Reads a value of the table `records`.
fn parse(value: &[u8]) -> Result<(Instant, Record), Error> {
    let damaged = |what: String| Error::Corrupted(format!("a record is damaged: {what}"));
    let (written, record) = value
        .split_first_chunk()
        .ok_or_else(|| damaged("it is too short".into()))?;
    let record = Record::decode(Bytes::copy_from_slice(record));
    let record = record.map_err(|error| damaged(error.to_string()))?;
    Ok((Instant::from_nanos(u64::from_le_bytes(*written)), record))
}

fn table_key(key: RecordKey<'_>) -> Vec<u8> {
    match key {
        RecordKey::Held(key) => [&[HELD], &key[..]].concat(),
        RecordKey::Floor => vec![FLOOR],
        RecordKey::Members => vec![MEMBERS],
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "damages real files")]
mod tests {
    use std::fs;
    use std::time::Duration;

    use quorate_cells::Swap;
    use quorate_clocks::SystemClock;
    use quorate_paxos::{Ballot, Change};
    use quorate_raft_node::env::{Limits, System};

    use super::*;
    use crate::directory::system_backend;

    type Opened = Result<(Store, Recovered, Incarnation), OpenError>;

    fn start(directory: &Path, id: u64, must_exist: bool) -> Opened {
        let env = System::without_runtime();
        let opened = Store::open(&env, system_backend, directory, NodeId(id), must_exist)?;
        let opened = opened.expect("the database has not gone back");
        Ok((opened.store, opened.recovered, opened.incarnation))
    }

    fn open(directory: &Path, id: u64) -> Opened {
        start(directory, id, false)
    }

    fn error(opened: Opened) -> String {
        opened.map(drop).unwrap_err().to_string()
    }

    fn held(key: impl Into<Bytes>, round: u64, value: Option<Bytes>) -> Record {
        let promised = Ballot {
            round,
            ..Ballot::ZERO
        };
        Record::Held {
            key: key.into(),
            promised,
            change: Change {
                value,
                ..Change::default()
            },
        }
    }

    fn cell(key: impl Into<Bytes>, keep: Option<Duration>) -> Record {
        let mut swap = Swap::new("", None, "value");
        swap.keep = keep;
        held(key, 1, Some(cells::value_of(&swap)))
    }

    #[test]
    fn the_newest_records_are_there_in_the_next_incarnation() {
        let directory = tempfile::tempdir().unwrap();
        let (mut store, recovered, first) = open(directory.path(), 1).unwrap();
        assert_eq!(recovered, Recovered::default());
        let records = [
            held("a", 1, None),
            held("b", 1, None),
            held("a", 2, None),
            Record::Removed("b".into()),
        ];
        store.write(records.iter(), None).unwrap();
        drop(store);
        let (_store, recovered, incarnation) = open(directory.path(), 1).unwrap();
        let mut expected = Recovered::default();
        expected.apply(held("a", 2, None));
        assert_eq!(recovered, expected);
        assert!(incarnation > first);
    }

    #[cfg(unix)]
    #[test]
    fn a_write_and_a_check_fail_if_another_file_has_replaced_the_database() {
        let directory = tempfile::tempdir().unwrap();
        let (mut store, ..) = open(directory.path(), 1).unwrap();
        let [path, copy] = [FILE, "copy"].map(|name| directory.path().join(name));
        fs::copy(&path, &copy).unwrap();
        fs::rename(&copy, &path).unwrap();
        let refused = store.write([held("a", 1, None)].iter(), None).unwrap_err();
        assert!(refused.to_string().contains("replaced"), "{refused}");
        store.check().unwrap_err();
    }

    fn expired(store: &Store) -> Vec<Bytes> {
        let found = store.find_expired(&Bytes::from_static(cells::PREFIX));
        let expired = found.unwrap().expired.into_iter();
        expired.map(|(key, _)| key).collect()
    }

    #[test]
    fn cells_expire_by_the_time_for_which_nodes_have_had_the_file_open() {
        let directory = tempfile::tempdir().unwrap();
        let (mut store, ..) = open(directory.path(), 1).unwrap();
        let records = [
            cell("cells/a", Some(Duration::ZERO)),
            cell("cells/b", Some(Duration::from_secs(3_600))),
            cell("cells/c", None),
            cell("other", Some(Duration::ZERO)),
        ];
        store.write(records.iter(), None).unwrap();
        let written = store.now();
        assert_eq!(expired(&store), ["cells/a"]);
        drop(store);
        let (mut store, ..) = open(directory.path(), 1).unwrap();
        assert!(store.now() + Duration::from_secs(60) > written);
        store.resumed = store.resumed + Duration::from_secs(3_600);
        assert_eq!(expired(&store), ["cells/a", "cells/b"]);
    }

    #[test]
    fn a_search_has_steps() {
        let directory = tempfile::tempdir().unwrap();
        let (mut store, ..) = open(directory.path(), 1).unwrap();
        let step = Limits::REAL.max_queued;
        let cell = |number| cell(format!("cells/{number:04}"), Some(Duration::ZERO));
        let records: Vec<_> = (0..=step).map(cell).collect();
        store.write(records.iter(), None).unwrap();
        let first = store
            .find_expired(&Bytes::from_static(cells::PREFIX))
            .unwrap();
        assert_eq!(first.expired.len(), step);
        let rest = store.find_expired(&first.next.expect("one more")).unwrap();
        assert_eq!((rest.expired.len(), rest.next), (1, None));
    }

    #[test]
    fn a_directory_has_one_owner_and_one_process() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let missing = error(start(path, 1, true));
        assert!(
            missing.ends_with("does not exist; check that its volume is mounted"),
            "{missing}"
        );
        let first = open(path, 1).unwrap();
        let locked = error(open(path, 1));
        assert!(locked.ends_with("another process has it open"), "{locked}");
        drop(first);
        let other = error(open(path, 2));
        assert!(
            other.contains("belongs to n1, and this node is n2"),
            "{other}"
        );
        assert!(open(path, 1).is_ok());
    }

    #[test]
    fn an_incarnation_after_a_lost_disk_is_new() {
        let [lost, new] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (_, _, first) = open(lost.path(), 1).unwrap();
        while SystemClock::wall().as_millis() < first.0 {}
        let (_, _, second) = open(new.path(), 1).unwrap();
        assert!(first < second);
    }

    #[test]
    fn a_changed_bit_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (mut store, ..) = open(directory.path(), 1).unwrap();
        let record = held("key", 1, Some("a chosen value".into()));
        store.write([record].iter(), None).unwrap();
        drop(store);
        let path = directory.path().join(FILE);
        let mut bytes = fs::read(&path).unwrap();
        let at = bytes.windows(6).position(|found| found == b"chosen");
        bytes[at.unwrap()] ^= 1;
        fs::write(&path, bytes).unwrap();
        let damaged = error(open(directory.path(), 1));
        assert!(damaged.ends_with("a new one with another id"), "{damaged}");
    }

    #[test]
    fn a_changed_bit_in_the_file_disk_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        open(directory.path(), 1).unwrap();
        let path = directory.path().join("disk");
        let mut bytes = fs::read(&path).unwrap();
        bytes[8] ^= 1;
        fs::write(&path, bytes).unwrap();
        let damaged = error(open(directory.path(), 1));
        assert!(damaged.ends_with("a new one with another id"), "{damaged}");
    }

    #[test]
    fn a_start_of_an_earlier_version_may_leave_another_sum_and_no_commits() {
        let directory = tempfile::tempdir().unwrap();
        let (mut store, _, life) = open(directory.path(), 1).unwrap();
        store.write([held("a", 1, None)].iter(), None).unwrap();
        let transaction = store.database.begin_write().unwrap();
        transaction.delete_table(RECORDS).unwrap();
        let mut about = transaction.open_table(ABOUT).unwrap();
        about.insert("life", life.0 + 1).unwrap();
        drop(about);
        transaction.commit().unwrap();
        drop(store);
        fs::write(directory.path().join(COMMITS), "").unwrap();
        for _ in 0..2 {
            open(directory.path(), 1).unwrap();
        }
    }

    #[test]
    fn the_database_of_another_program_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(FILE);
        let database = Database::create(&path).unwrap();
        let transaction = database.begin_write().unwrap();
        let orders = redb::TableDefinition::<u64, u64>::new("orders");
        transaction.open_table(orders).unwrap();
        transaction.commit().unwrap();
        drop(database);
        let foreign = error(open(directory.path(), 1));
        assert!(foreign.contains("of another program"), "{foreign}");
        let database = Database::open(&path).unwrap();
        let transaction = database.begin_read().unwrap();
        assert_eq!(transaction.list_tables().unwrap().count(), 1);
    }

    #[test]
    fn an_emptied_file_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(FILE), "").unwrap();
        let empty = error(open(directory.path(), 1));
        assert!(empty.ends_with("a new one with another id"), "{empty}");
    }

    #[test]
    fn no_other_program_can_open_the_file_of_a_running_node() {
        let directory = tempfile::tempdir().unwrap();
        let _store = open(directory.path(), 1).unwrap();
        let second = Database::open(directory.path().join(FILE));
        assert!(matches!(
            second,
            Err(redb::DatabaseError::DatabaseAlreadyOpen)
        ));
    }

    #[test]
    fn an_interrupted_creation_starts_over() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("unfinished"), "half a file").unwrap();
        assert!(open(directory.path(), 1).is_ok());
    }
}
