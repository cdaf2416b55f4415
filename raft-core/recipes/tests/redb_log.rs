//! The log keeps the rules of a store: on a disk that loses its power or fails, and when its
//! process is killed.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_raft_core::{Entry, Index, Payload, Persist, Position, Term};
use quorate_raft_log::{LogStore, StoreError, contract};
use quorate_raft_recipes::redb_log::RedbLog;
use redb::{BackendError, Builder, StorageBackend};

#[test]
fn kills_do_not_harm_the_log() {
    contract::check_kills(1, "redb_log::kills_do_not_harm_the_log", |directory| {
        RedbLog::open(&directory.join("log.redb"))
    })
    .unwrap();
}

#[test]
fn an_interrupted_creation_is_repeated() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log.redb");
    // redb reserves space before it writes the header.
    fs::write(path.with_extension("new"), [0; 4_096]).unwrap();
    drop(RedbLog::open(&path).unwrap());
    RedbLog::open(&path).unwrap();
}

/// A file in memory. Clones are the same file.
#[derive(Clone, Debug, Default)]
struct Disk(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    bytes: Vec<u8>,
    synced: Vec<u8>,
    fails: bool,
}

impl Disk {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Opens the log after a power failure.
    fn open(&self) -> Result<RedbLog, StoreError> {
        let mut state = self.state();
        state.bytes = state.synced.clone();
        drop(state);
        let database = Builder::new().create_with_backend(self.clone())?;
        RedbLog::new(database, Path::new("a simulated disk"))
    }

    fn change(&self, change: impl FnOnce(&mut State)) -> Result<(), BackendError> {
        let mut state = self.state();
        if state.fails {
            return Err(io::Error::other("the disk has failed").into());
        }
        change(&mut state);
        Ok(())
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.state().bytes.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let offset = usize::try_from(offset).unwrap();
        out.copy_from_slice(&self.state().bytes[offset..offset + out.len()]);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let len = usize::try_from(len).unwrap();
        self.change(|state| state.bytes.resize(len, 0))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.change(|state| state.synced = state.bytes.clone())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let offset = usize::try_from(offset).unwrap();
        self.change(|state| state.bytes[offset..offset + data.len()].copy_from_slice(data))
    }
}

#[test]
fn a_power_failure_loses_nothing_that_was_synced() {
    for seed in 0..2 {
        let disk = Disk::default();
        contract::check(seed, || disk.open()).unwrap();
    }
}

#[test]
fn no_sync_succeeds_after_a_failure() {
    for seed in 0..2 {
        let disk = Disk::default();
        let fail = |fails| disk.state().fails = fails;
        contract::check_failures(seed, || disk.open(), fail).unwrap();
    }
}

#[test]
fn a_damaged_entry_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("log.redb");
    let mut log = RedbLog::open(&path).unwrap();
    let position = Position {
        term: Term(1),
        index: Index(1),
    };
    let payload = Payload::Command("pay Alice 100".into());
    log.write(&Persist {
        entries: vec![Entry { position, payload }].into(),
        ..Persist::default()
    })
    .unwrap();
    log.sync().unwrap();
    drop(log);

    let mut bytes = fs::read(&path).unwrap();
    let mut windows = bytes.windows(5);
    let alice = windows.position(|text| text == b"Alice").unwrap();
    bytes[alice..alice + 5].copy_from_slice(b"Clive");
    fs::write(&path, bytes).unwrap();
    assert!(RedbLog::open(&path).is_err());
}

#[cfg(unix)]
#[test]
fn a_new_database_is_private() {
    let directory = tempfile::tempdir().unwrap();
    quorate_test_kit::share(directory.path());
    RedbLog::open(&directory.path().join("log.redb")).unwrap();
    assert_eq!(quorate_test_kit::shared_in(directory.path()), [""; 0]);
}
