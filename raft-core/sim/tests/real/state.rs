//! A hash of all commands as a state machine: in memory, and in a storage engine of three files.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut};
use quorate_clocks::SplitMix64;
use quorate_raft_log::files::{FileSystem, Mode, OpenFile};
use quorate_raft_node::{
    Batch, Bytes, Durable, DurableStateMachine, Index, Position, Replicated, Rest, RestoreError,
    StateMachine, StoreError, Term,
};

use super::book::Seat;

/// One of the two kinds of state.
pub(super) trait State: Replicated<Response = u64> {
    fn new(seat: &Seat) -> Self;
    fn hash(view: &Self::View) -> u64;
}

fn mix(one: u64, other: u64) -> u64 {
    SplitMix64::new(one.rotate_left(17) ^ other).next_u64()
}

/// Returns the hash after a command, which begins with its number.
fn apply(seat: &Seat, hash: u64, index: Index, command: &Bytes) -> u64 {
    let number = command.clone().get_u64_le();
    let hash = mix(mix(hash, index.0), number);
    seat.check(|book| book.apply(index, number, hash));
    hash
}

fn filler(seed: u64, bytes: usize) -> Vec<u8> {
    seed.to_le_bytes().repeat(bytes / 8)
}

pub(super) struct InMemory {
    seat: Seat,
    hash: u64,
}

impl State for InMemory {
    fn new(seat: &Seat) -> Self {
        let seat = seat.clone();
        Self { seat, hash: 0 }
    }

    fn hash(view: &Self) -> u64 {
        view.hash
    }
}

impl StateMachine for InMemory {
    type Response = u64;

    fn apply(&mut self, index: Index, command: &Bytes) -> u64 {
        self.hash = apply(&self.seat, self.hash, index, command);
        self.hash
    }

    /// Two snapshots of the same state have different bytes, as those of a hash map do.
    fn snapshot(&self) -> Bytes {
        let salt = self.seat.computer.below(u64::MAX);
        let mut bytes = [self.hash, salt].map(u64::to_le_bytes).concat();
        bytes.extend(filler(
            mix(self.hash, salt),
            self.seat.settings.filler_bytes,
        ));
        bytes.into()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let mut data = data.clone();
        let (Ok(hash), Ok(salt)) = (data.try_get_u64_le(), data.try_get_u64_le()) else {
            return Err(RestoreError::new("the snapshot is too short"));
        };
        if data != filler(mix(hash, salt), self.seat.settings.filler_bytes) {
            return Err(RestoreError::new("the snapshot has wrong bytes"));
        }
        self.hash = hash;
        Ok(())
    }

    fn restore_from(&mut self, source: &mut dyn Read) -> Result<(), RestoreError> {
        self.seat.computer.count("a state is restored from a file");
        let mut data = Vec::new();
        source.read_to_end(&mut data)?;
        self.restore(&data.into())
    }

    fn digest(&self) -> Option<u64> {
        Some(self.hash)
    }
}

/// The file `records` gets a record for each batch. A state that began as a copy also has two files
/// that depend on its first record.
pub(super) struct Engine {
    seat: Seat,
    directory: PathBuf,
    records: Box<dyn OpenFile>,
    end: u64,
    newest: Record,
}

const RECORDS: &str = "records";
/// The other files, and by what the filler is divided in each.
const TABLES: [(&str, usize); 2] = [("large", 1), ("small", 2)];
const RECORD_BYTES: usize = 32;

#[derive(Clone, Copy, Default)]
struct Record {
    position: Position,
    hash: u64,
}

impl Record {
    fn encode(self) -> Vec<u8> {
        let term = self.position.term.0;
        let index = self.position.index.0;
        let mut bytes = Vec::new();
        for field in [term, index, self.hash, mix(mix(term, index), self.hash)] {
            bytes.put_u64_le(field);
        }
        bytes
    }

    /// `None` if it is torn.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = bytes;
        let term = Term(fields.get_u64_le());
        let index = Index(fields.get_u64_le());
        let record = Self {
            position: Position { term, index },
            hash: fields.get_u64_le(),
        };
        (record.encode() == bytes).then_some(record)
    }
}

/// Half of the copies have subfolders.
fn tables_in(copy: &Path, first: Record) -> PathBuf {
    if first.hash.is_multiple_of(2) {
        copy.to_owned()
    } else {
        copy.join("tables/0")
    }
}

fn read(file: &dyn OpenFile) -> Result<Vec<u8>, StoreError> {
    let mut bytes = vec![0; file.size()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

impl State for Durable<Engine> {
    fn new(seat: &Seat) -> Self {
        let sync_every_bytes = [0, 100, 1 << 20][seat.computer.below(3) as usize];
        let seat = seat.clone();
        Self::new(move |directory| Engine::open(&seat, directory))
            .sync_every_bytes(sync_every_bytes)
    }

    fn hash(view: &Engine) -> u64 {
        view.newest.hash
    }
}

impl Engine {
    fn open(seat: &Seat, directory: &Path) -> Result<Self, StoreError> {
        let files = files(seat);
        let records = files.open(&directory.join(RECORDS), Mode::Continue)?;
        let bytes = read(&*records)?;
        let (chunks, _) = bytes.as_chunks::<RECORD_BYTES>();
        let whole = || chunks.iter().filter_map(|it| Record::decode(it));
        let is_copy = !directory.ends_with(format!("{0:020}-{0:020}", 0));
        if is_copy {
            seat.computer.count("a copy of a durable state is opened");
            let first = whole().next().ok_or("the copy has no record")?;
            let tables = tables_in(directory, first);
            for (name, part) in TABLES {
                let found = read(&*files.open(&tables.join(name), Mode::Read)?)?;
                if found != filler(first.hash, seat.settings.filler_bytes / part) {
                    Err(format!("the file {name} has wrong bytes"))?;
                }
            }
        }
        let engine = Self {
            seat: seat.clone(),
            directory: directory.to_owned(),
            records,
            end: bytes.len().next_multiple_of(RECORD_BYTES) as u64,
            newest: whole().next_back().unwrap_or_default(),
        };
        seat.check(|book| {
            let is_first = book.open_states.insert(engine.place());
            is_first
                .then_some(())
                .ok_or_else(|| "open twice: a state".to_owned())
        });
        Ok(engine)
    }

    fn place(&self) -> (quorate_clocks::NodeId, u64, PathBuf) {
        let life = self.seat.computer.life();
        (life.id, life.incarnation.0, self.directory.clone())
    }

    fn append(&mut self) -> Result<(), StoreError> {
        self.records.write_all_at(&self.newest.encode(), self.end)?;
        self.end += RECORD_BYTES as u64;
        Ok(())
    }
}

fn files(seat: &Seat) -> Arc<dyn FileSystem> {
    Arc::clone(seat.computer.env().files())
}

impl DurableStateMachine for Engine {
    type Response = u64;

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(self.newest.position)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<u64>, StoreError> {
        let hashes = batch.commands().map(|(index, command)| {
            self.newest.hash = apply(&self.seat, self.newest.hash, index, command);
            self.newest.hash
        });
        let hashes = hashes.collect();
        self.newest.position = batch.last();
        self.append()?;
        Ok(hashes)
    }

    /// Writes the record again, because a failed sync of an earlier process may have dropped it.
    fn sync(&mut self) -> Result<(), StoreError> {
        self.append()?;
        Ok(self.records.sync()?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let files = files(&self.seat);
        let directory = directory.to_owned();
        let newest = self.newest;
        let filler_bytes = self.seat.settings.filler_bytes;
        let records = files.open(&directory.join(RECORDS), Mode::Create)?;
        records.write_all_at(&newest.encode(), 0)?;
        Ok(Rest::new(move |pace| {
            let tables = tables_in(&directory, newest);
            if tables != directory {
                files.create_directory(&directory.join("tables"))?;
                files.create_directory(&tables)?;
            }
            for (name, part) in TABLES {
                let bytes = filler(newest.hash, filler_bytes / part);
                let table = files.open(&tables.join(name), Mode::Create)?;
                table.write_all_at(&bytes, 0)?;
                pace.wrote(bytes.len() as u64)?;
            }
            Ok(())
        }))
    }

    fn digest(&self) -> Option<u64> {
        Some(self.newest.hash)
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.seat.book().open_states.remove(&self.place());
    }
}
