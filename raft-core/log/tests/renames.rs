//! The log closes each file before it renames the file.
//!
//! In a Windows folder under WSL 2 or Docker Desktop, `fstat` fails on a file that was renamed
//! while it was open (microsoft/WSL#8443). Windows refuses to rename a folder with an open file.

use std::ffi::OsString;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::{fs, io};

use bytes::Bytes;
use quorate_raft_core::{Index, Membership, Snapshot};
use quorate_raft_log::files::{FileSystem, Kind, Mode, OpenFile, System};
use quorate_raft_log::{Log, LogOptions};

use crate::files::entries;

/// The real file system, but it refuses to rename an open file, or a folder with an open file.
#[derive(Debug, Default)]
struct Strict {
    /// The path of each file that was opened. It can be upgraded until the file is closed.
    opened: Mutex<Vec<Weak<PathBuf>>>,
}

#[derive(Debug)]
struct TrackedFile {
    file: Box<dyn OpenFile>,
    _path: Arc<PathBuf>,
}

impl FileSystem for Strict {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Box<dyn OpenFile>> {
        let file = System.open(path, mode)?;
        let path = Arc::new(path.to_owned());
        self.opened.lock().unwrap().push(Arc::downgrade(&path));
        Ok(Box::new(TrackedFile { file, _path: path }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let opened = self.opened.lock().unwrap();
        let mut open = opened.iter().filter_map(Weak::upgrade);
        if let Some(path) = open.find(|path| path.starts_with(from)) {
            let what = format!("{} is renamed while it is open", path.display());
            return Err(io::Error::other(what));
        }
        System.rename(from, to)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        System.list(path)
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        System.kind(path)
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        System.create_directory(path)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        System.remove(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        System.sync_directory(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Debug + Send + Sync>> {
        System.lock(path)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        System.free_bytes(path)
    }

    fn random(&self) -> u64 {
        System.random()
    }
}

impl OpenFile for TrackedFile {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn set_size(&self, bytes: u64) -> io::Result<()> {
        self.file.set_size(bytes)
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(bytes, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn is_at(&self, path: &Path) -> io::Result<bool> {
        self.file.is_at(path)
    }
}

fn options() -> LogOptions {
    LogOptions {
        segment_bytes: 4096,
        ..LogOptions::default()
    }
}

/// Writes four batches, each larger than a segment.
fn fill(log: &mut Log) {
    for _ in 0..4 {
        let next = log.last().index.0 + 1;
        log.write(&entries(next..=next + 4)).unwrap();
        log.sync().unwrap();
    }
    log.tend().unwrap();
}

fn save_snapshot(log: &mut Log) {
    let snapshot = Snapshot {
        position: log.last(),
        membership: Membership::default(),
        data: Bytes::from_static(b"state"),
    };
    log.save_snapshot(&snapshot).unwrap();
}

#[test]
fn segments_spares_and_snapshots_are_closed_before_their_renames() {
    let directory = tempfile::tempdir().unwrap();
    let open = || Log::open_in(Arc::new(Strict::default()), directory.path(), options());
    let (mut log, _) = open().unwrap();
    fill(&mut log);
    save_snapshot(&mut log);
    log.purge(log.last().index).unwrap();
    let spare = directory.path().join(format!("spare-{:020}.log", 2));
    assert!(spare.exists());
    fill(&mut log);
    assert!(!spare.exists());
    drop(log);
    assert_eq!(open().unwrap().0.last().index, Index(40));
}

#[test]
fn damaged_files_are_closed_before_a_repair_moves_them() {
    let directory = tempfile::tempdir().unwrap();
    let (mut log, _) = Log::open(directory.path(), options()).unwrap();
    fill(&mut log);
    save_snapshot(&mut log);
    fill(&mut log);
    drop(log);
    let segment = directory.path().join(format!("segment-{:020}.log", 7));
    let mut bytes = fs::read(&segment).unwrap();
    bytes[1000] ^= 1;
    fs::write(&segment, bytes).unwrap();

    let files = Arc::new(Strict::default());
    let (mut log, _) = Log::salvage_in(files, directory.path(), options()).unwrap();
    assert!(log.last().index < Index(40));
    fill(&mut log);
}
