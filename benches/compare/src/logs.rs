//! How fast logs append entries and sync them: Quorate's log, raft-engine and redb.

use std::cell::RefCell;
use std::ops::Bound;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_core::{Entry, Index, Membership, Payload, Persist, Position, Snapshot, Term};
use quorate_raft_log::{Log, LogOptions};
use raft::eraftpb;
use raft_engine::{Engine, LogBatch, MessageExt, ReadableSize};
use redb::{Database, TableDefinition};
use tempfile::TempDir;

use crate::measure::System;
use crate::table::{self, Table};

const PAYLOAD: usize = 256;
/// Logs drop their entries after this many, which fill a file of 8 MiB.
const COMPACT_EVERY: u64 = 32 << 10;
/// Entries before the measurement. After them, all logs reuse their files.
const WARM_UP: u64 = 6 * COMPACT_EVERY;

pub(crate) fn report(arguments: &table::Arguments) {
    let what = format!(
        "Microseconds per entry of {PAYLOAD} bytes. Each batch is synced. The logs are in {}.",
        std::env::temp_dir().display()
    );
    let ours = Writer::<Log>::warm();
    let raft_engine = Writer::<RaftEngine>::warm();
    let redb = Writer::<Database>::warm();
    let tables = [1, 64, 1_024].map(|batch| Table {
        title: format!("batches of {batch}"),
        systems: vec![
            system("quorate", &ours, batch),
            system("raft-engine", &raft_engine, batch),
            system("redb", &redb, batch),
        ],
    });
    table::report_micros(&what, tables.into(), arguments);
}

fn system<S: Store>(name: &str, writer: &Rc<RefCell<Writer<S>>>, batch: u64) -> System<'static> {
    let writer = Rc::clone(writer);
    System::new(name, move || {
        let writer = Rc::clone(&writer);
        move || {
            writer.borrow_mut().append(batch);
            batch
        }
    })
}

trait Store: 'static {
    fn create(folder: &Path) -> Self;

    /// Appends `count` entries from the index `first` on, and syncs them.
    fn append(&mut self, first: u64, count: u64, payload: &Bytes);

    /// Drops the entries before `last`.
    fn compact(&mut self, last: u64);
}

/// Appends to a store, and compacts it.
struct Writer<S> {
    store: S,
    last: u64,
    compacted: u64,
    /// Random bytes, which no store can compress.
    payload: Bytes,
    /// Deletes the files after the store is dropped.
    _folder: TempDir,
}

impl<S: Store> Writer<S> {
    fn warm() -> Rc<RefCell<Self>> {
        let folder = TempDir::with_prefix("quorate-compare-").expect("a folder for the log");
        let mut random = SplitMix64::new(1);
        let mut writer = Self {
            store: S::create(folder.path()),
            last: 0,
            compacted: 0,
            payload: (0..PAYLOAD).map(|_| random.below(256) as u8).collect(),
            _folder: folder,
        };
        while writer.last < WARM_UP {
            writer.append(1_024);
        }
        Rc::new(RefCell::new(writer))
    }

    fn append(&mut self, count: u64) {
        self.store.append(self.last + 1, count, &self.payload);
        self.last += count;
        if self.last - self.compacted >= COMPACT_EVERY {
            self.store.compact(self.last);
            self.compacted = self.last;
        }
    }
}

fn position(index: u64) -> Position {
    Position {
        term: Term(1),
        index: Index(index),
    }
}

impl Store for Log {
    fn create(folder: &Path) -> Self {
        let opened = Self::open(folder, LogOptions::default());
        opened.expect("a new log opens").0
    }

    fn append(&mut self, first: u64, count: u64, payload: &Bytes) {
        let entries = (first..first + count).map(|index| Entry {
            position: position(index),
            payload: Payload::Command(payload.clone()),
        });
        let persist = Persist {
            entries: entries.collect::<Vec<_>>().into(),
            ..Persist::default()
        };
        self.write(&persist).expect("the disk works");
        self.sync().expect("the disk works");
    }

    /// This log only drops entries that a snapshot contains, so it also writes an empty one.
    fn compact(&mut self, last: u64) {
        let snapshot = Snapshot {
            position: position(last),
            membership: Membership::of_voters([NodeId(1)]).expect("one voter"),
            data: Bytes::new(),
        };
        self.save_snapshot(&snapshot).expect("the disk works");
        self.purge(Index(last - 1)).expect("the disk works");
    }
}

/// The only Raft group in raft-engine.
const GROUP: u64 = 1;

/// Tells raft-engine that its entries are those of raft-rs.
struct RaftRsEntries;

impl MessageExt for RaftRsEntries {
    type Entry = eraftpb::Entry;

    fn index(entry: &Self::Entry) -> u64 {
        entry.index
    }
}

struct RaftEngine {
    engine: Engine,
    /// A write empties the batch, and keeps its buffers for the next one.
    batch: LogBatch,
}

impl Store for RaftEngine {
    fn create(folder: &Path) -> Self {
        let config = raft_engine::Config {
            dir: folder.display().to_string(),
            // Zero disables compression.
            batch_compression_threshold: ReadableSize(0),
            // A sync of a reused file writes no metadata. With the default limits, files are reused
            // only after 10 GB.
            enable_log_recycle: true,
            target_file_size: ReadableSize::mb(8),
            purge_threshold: ReadableSize::mb(16),
            ..raft_engine::Config::default()
        };
        Self {
            engine: Engine::open(config).expect("a new log opens"),
            batch: LogBatch::default(),
        }
    }

    fn append(&mut self, first: u64, count: u64, payload: &Bytes) {
        let entries = (first..first + count).map(|index| eraftpb::Entry {
            term: 1,
            index,
            data: payload.clone(),
            ..eraftpb::Entry::default()
        });
        let Self { engine, batch } = self;
        let added = batch.add_entries::<RaftRsEntries>(GROUP, &entries.collect::<Vec<_>>());
        added.expect("the batch is small");
        engine.write(batch, true).expect("the disk works");
    }

    fn compact(&mut self, last: u64) {
        self.engine.compact_to(GROUP, last);
        self.engine.purge_expired_files().expect("the disk works");
    }
}

/// The term and the payload of each entry, by its index.
const ENTRIES: TableDefinition<u64, (u64, &[u8])> = TableDefinition::new("entries");

impl Store for Database {
    fn create(folder: &Path) -> Self {
        Self::create(folder.join("log.redb")).expect("a new database opens")
    }

    fn append(&mut self, first: u64, count: u64, payload: &Bytes) {
        let transaction = self.begin_write().expect("the disk works");
        let mut table = transaction.open_table(ENTRIES).expect("the disk works");
        // A cursor inserts ascending keys without a search for each.
        let end = table.upper_bound_mut(Bound::<u64>::Unbounded);
        let mut end = end.expect("the disk works");
        for index in first..first + count {
            let inserted = end.insert_before(index, (1, &payload[..]));
            inserted.expect("the disk works");
        }
        end.close().expect("the disk works");
        drop(table);
        transaction.commit().expect("the disk works");
    }

    fn compact(&mut self, last: u64) {
        let transaction = self.begin_write().expect("the disk works");
        let mut table = transaction.open_table(ENTRIES).expect("the disk works");
        let removed = table.retain_in(..last, |_, _| false);
        removed.expect("the disk works");
        drop(table);
        transaction.commit().expect("the disk works");
    }
}
