//! The state of the second floor: the map of the libraries, and its snapshots.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::thread;

use imbl::OrdMap;
use quorate_compare_floor::State;
use quorate_compare_system::harness::{SMALL, WRITES_PER_SNAPSHOT};
use quorate_compare_system::{Bytes, Result};

/// Syncing a whole snapshot at once would stall the syncs of the log.
const SYNC_BYTES: usize = 1 << 20;

pub struct Snapshotting {
    map: OrdMap<u64, Bytes>,
    file: PathBuf,
    bytes_since_snapshot: usize,
}

impl Snapshotting {
    pub fn new(folder: &Path) -> Self {
        Self {
            map: OrdMap::new(),
            file: folder.join("snapshot"),
            bytes_since_snapshot: 0,
        }
    }
}

impl State for Snapshotting {
    fn put(&mut self, key: u64, value: Bytes) {
        self.bytes_since_snapshot += value.len();
        self.map.insert(key, value);
        if self.bytes_since_snapshot >= WRITES_PER_SNAPSHOT as usize * SMALL {
            self.bytes_since_snapshot = 0;
            let map = self.map.clone();
            let file = self.file.clone();
            thread::spawn(move || save(&map, &file).expect("cannot save a snapshot"));
        }
    }

    fn get(&self, key: u64) -> Option<Bytes> {
        self.map.get(&key).cloned()
    }
}

fn save(map: &OrdMap<u64, Bytes>, path: &Path) -> Result<()> {
    let mut options = File::options();
    let mut file = options.write(true).create(true).open(path)?;
    let mut part = Vec::new();
    for (count, pair) in (1..).zip(map) {
        rmp_serde::encode::write(&mut part, &pair)?;
        if part.len() >= SYNC_BYTES || count == map.len() {
            file.write_all(&part)?;
            file.sync_data()?;
            part.clear();
        }
    }
    Ok(())
}
