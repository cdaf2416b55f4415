//! The opening of a file on a disk whose sync fails, that is full, or that changes bits.

use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_cells_redb::checked;
use quorate_test_kit::bound;
use redb::{BackendError, Database, Error, ReadableDatabase, StorageBackend, TableDefinition};

const PAGE: usize = 4_096;

#[derive(Clone, Debug, Default)]
struct Disk(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    cache: Vec<u8>,
    durable: Vec<u8>,
    dirty: Vec<usize>,
    /// The pages that are no holes.
    allocated: Vec<usize>,
    fails_sync: bool,
    is_full: bool,
}

impl Disk {
    fn create() -> (Self, Database) {
        let disk = Self::default();
        let database = Database::builder()
            .create_with_backend(disk.clone())
            .unwrap();
        write(&database, "first").unwrap();
        (disk, database)
    }

    fn with(bytes: &[u8]) -> Self {
        let disk = Self::default();
        disk.state().cache = bytes.to_vec();
        disk.state().durable = bytes.to_vec();
        disk
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn open(&self) -> Result<Database, Error> {
        checked::open(|| Ok(self.clone()), "Replace it")
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.state().cache.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let state = self.state();
        let mut rest = state.cache.get(offset as usize..).unwrap_or_default();
        Ok(io::Read::read_exact(&mut rest, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.state().cache.resize(len as usize, 0);
        self.state().durable.resize(len as usize, 0);
        Ok(())
    }

    /// Like Linux, a failed sync marks the pages as clean.
    fn sync_data(&self) -> Result<(), BackendError> {
        let state = &mut *self.state();
        let dirty = std::mem::take(&mut state.dirty);
        if std::mem::take(&mut state.fails_sync) {
            return Err(io::Error::other("the sync fails").into());
        }
        let pages = state.durable.chunks_mut(PAGE).zip(state.cache.chunks(PAGE));
        for (_, (durable, cached)) in pages.enumerate().filter(|(page, _)| dirty.contains(page)) {
            durable.copy_from_slice(cached);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut state = self.state();
        let start = offset as usize;
        let pages = start / PAGE..(start + data.len()).div_ceil(PAGE);
        if state.is_full && pages.clone().any(|page| !state.allocated.contains(&page)) {
            return Err(io::Error::from(ErrorKind::StorageFull).into());
        }
        state.cache[start..][..data.len()].copy_from_slice(data);
        state.dirty.extend(pages.clone());
        state.allocated.extend(pages);
        Ok(())
    }
}

fn write(database: &Database, table: &str) -> Result<(), Error> {
    let transaction = database.begin_write()?;
    transaction
        .open_table(TableDefinition::<u8, u8>::new(table))?
        .insert(1, 2)?;
    Ok(transaction.commit()?)
}

fn tables(database: &Database) -> usize {
    database
        .begin_read()
        .unwrap()
        .list_tables()
        .unwrap()
        .count()
}

#[cfg(unix)]
#[test]
fn a_write_after_a_failed_sync_survives_a_power_cut() {
    for is_full in [false, true] {
        let (disk, database) = Disk::create();
        disk.state().fails_sync = true;
        write(&database, "second").unwrap_err();
        drop(database);
        disk.state().is_full = is_full;
        let database = disk.open().unwrap();
        disk.state().is_full = false;
        write(&database, "third").unwrap();
        let restarted = Disk::with(&disk.state().durable);
        assert_eq!(tables(&restarted.open().unwrap()), 3);
    }
}

/// Parts of the header have no checksum.
#[test]
fn a_changed_header_and_a_cut_file_are_refused_or_harmless() {
    let (disk, database) = Disk::create();
    drop(database);
    let good = disk.state().durable.clone();
    let flipped = (0..72 * 8).step_by(bound(8, 1)).map(|bit| {
        let mut bytes = good.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        bytes
    });
    let cut = [0, 9, 10, 100, PAGE, good.len() - PAGE].map(|size| good[..size].to_vec());
    for (case, bytes) in flipped.chain(cut).enumerate() {
        match Disk::with(&bytes).open() {
            Ok(database) => assert_eq!(tables(&database), 1, "{case}"),
            Err(error) => assert!(error.to_string().ends_with("Replace it"), "{case}: {error}"),
        }
    }
}
