//! The real files, with the same random numbers in each run. Valgrind does not count the kernel,
//! but it would count a simulated disk.

use std::ffi::OsString;
use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_clocks::SplitMix64;
use quorate_raft_log::files::{FileSystem, Kind, Mode, OpenFile, System};

#[derive(Debug, Default)]
pub(crate) struct Files {
    drawn: AtomicU64,
}

impl FileSystem for Files {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Box<dyn OpenFile>> {
        System.open(path, mode)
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

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        System.rename(from, to)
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
        SplitMix64::new(self.drawn.fetch_add(1, Ordering::Relaxed)).next_u64()
    }
}
