//! A disk in memory, whose operations can fail, and which can lose power. The seed decides what is
//! lost.

mod content;
mod names;
mod process;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_clocks::SplitMix64;
use quorate_clocks::internal::lock;

use super::FileSystem;
use content::Content;
use names::{Names, Node, Place};
use process::Process;

/// A simulated disk with the root directory `/`. All paths are absolute. Clones are the same disk.
///
/// * A write becomes durable when its file is synced.
/// * A creation or a removal becomes durable when its directory is synced, and a rename when the
///   directory of its target is.
/// * The changes of one name reach the disk in their order. All other changes reach it in any
///   order.
#[derive(Clone)]
pub struct Simulated(Arc<Disk>);

/// The kind of an operation, for the judge of [`Simulated::start`].
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[allow(missing_docs)]
pub enum Operation {
    /// Opens a file in a mode that cannot create it.
    Open,
    /// `list`, `kind`, `size` or `free_bytes`.
    Look,
    Read,
    /// `create_directory`, `lock`, or `open` in a mode that can create the file.
    Create,
    /// `write_all_at` or `set_size`.
    Write,
    Sync,
    Rename,
    Remove,
    SyncDirectory,
}

/// How an operation ends.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Fate {
    /// The operation runs. It still fails if its file is missing, for example, or if the disk is
    /// full.
    Succeeds,
    /// The operation returns an I/O error. A failed write can change some of the bytes. A failed
    /// sync can mark the unsynced bytes as written, as Linux does: they can be read until the power
    /// fails, but no later sync makes them durable.
    Fails,
    /// The process is killed in this operation, which returns an error. The operation has no
    /// effect, a part of it, or all of it.
    Dies,
}

struct Disk {
    /// The number of the process that is alive, or `NOBODY`. It changes only while `state` is
    /// locked.
    living: AtomicU64,
    state: Mutex<State>,
}

const NOBODY: u64 = 0;

#[derive(Clone)]
struct State {
    names: Names<File>,
    /// Decides the effects of faults.
    random: SplitMix64,
    /// For `FileSystem::random`.
    numbers: SplitMix64,
    started_processes: u64,
    error_kind: ErrorKind,
    capacity: u64,
    most_free_bytes: u64,
    lacks_inodes: bool,
    /// The size of all files with a name.
    used_bytes: u64,
    read_bytes: u64,
}

/// Lock it after [`Disk::state`].
type File = Arc<Mutex<Inode>>;

#[derive(Clone, Debug, Default)]
struct Inode {
    content: Content,
    /// The file counts in [`State::used_bytes`].
    has_name: bool,
    /// The process that has locked the file, or `NOBODY`. The lock of a dead process is free.
    locked_by: u64,
    /// Reads of these bytes fail, until a write replaces some of them.
    unreadable: Range<usize>,
}

/// How many quarters of the unsynced changes survive a power failure.
#[derive(Clone, Copy, Debug)]
struct Survival(u64);

impl Survival {
    fn keeps(self, random: &mut SplitMix64) -> bool {
        random.below(4) < self.0
    }
}

impl Simulated {
    /// An empty disk of 1 TiB, without a process.
    pub fn new(seed: u64) -> Self {
        let mut random = SplitMix64::new(seed);
        Self::with(State {
            names: Names::new(),
            numbers: SplitMix64::new(random.next_u64()),
            random,
            started_processes: 0,
            error_kind: ErrorKind::Other,
            capacity: 1 << 40,
            most_free_bytes: u64::MAX,
            lacks_inodes: false,
            used_bytes: 0,
            read_bytes: 0,
        })
    }

    fn with(state: State) -> Self {
        Self(Arc::new(Disk {
            living: AtomicU64::new(NOBODY),
            state: Mutex::new(state),
        }))
    }

    /// Kills the current process, and returns the files as a new process sees them.
    ///
    /// While the process lives, `judge` decides the fate of each of its operations. The path is the
    /// target of a rename, and for an open file the path under which it was opened. The judge may
    /// call the methods of `Simulated`, but not those of the process.
    pub fn start(
        &self,
        judge: impl FnMut(Operation, &Path) -> Fate + Send + 'static,
    ) -> Arc<dyn FileSystem> {
        let mut state = self.state();
        state.started_processes += 1;
        let number = state.started_processes;
        self.0.living.store(number, Ordering::Relaxed);
        Arc::new(Process::new(self.clone(), number, Box::new(judge)))
    }

    /// Kills the current process, and releases its locks. Its later operations fail without an
    /// effect. Its unsynced changes stay in the cache.
    pub fn kill(&self) {
        drop(self.killed());
    }

    /// Whether no process is alive.
    pub fn is_dead(&self) -> bool {
        self.living() == NOBODY
    }

    /// Kills the current process, and keeps a random part of the unsynced sectors, sizes and
    /// changes of names.
    pub fn lose_power(&self) {
        let survival = Survival(self.state().random.below(5));
        self.settle(survival);
    }

    /// Kills the current process, and makes its unsynced changes durable.
    pub fn write_back(&self) {
        self.settle(Survival(4));
    }

    fn settle(&self, survival: Survival) {
        let state = &mut *self.killed();
        state.names.lose_power(|| survival.keeps(&mut state.random));
        state.used_bytes = 0;
        for (_, node) in state.names.all() {
            if let Node::File(file) = node {
                let mut inode = lock(file);
                inode.content.lose_power(survival, &mut state.random);
                inode.has_name = true;
                state.used_bytes += inode.size();
            }
        }
    }

    /// An independent disk without a process, with the same synced and unsynced changes. `seed`
    /// decides the effects of its faults.
    pub fn fork(&self, seed: u64) -> Self {
        let original = self.state();
        let mut state = original.clone();
        state.random = SplitMix64::new(seed);
        let mut copies = BTreeMap::new();
        for file in state.names.files_mut() {
            let copy = || Arc::new(Mutex::new(lock(file).clone()));
            *file = Arc::clone(copies.entry(Arc::as_ptr(file)).or_insert_with(copy));
        }
        Self::with(state)
    }

    /// Limits [`used_bytes`](Self::used_bytes). A write beyond the limit writes what fits, and
    /// fails with [`ErrorKind::StorageFull`].
    pub fn set_capacity(&self, bytes: u64) {
        self.state().capacity = bytes;
    }

    /// Lets other programs take all free space beyond `bytes`, also what a process frees.
    pub fn set_most_free_bytes(&self, bytes: u64) {
        self.state().most_free_bytes = bytes;
    }

    /// Lets other programs take all inodes, or give them back. Without inodes, creating a file or a
    /// directory fails with [`ErrorKind::StorageFull`].
    pub fn set_lacks_inodes(&self, lacks_inodes: bool) {
        self.state().lacks_inodes = lacks_inodes;
    }

    /// Sets the kind of the errors of [`Fate::Fails`]. The default is [`ErrorKind::Other`].
    #[cfg(test)]
    pub(crate) fn set_error_kind(&self, kind: ErrorKind) {
        self.state().error_kind = kind;
    }

    /// The size of all files that have a name.
    pub fn used_bytes(&self) -> u64 {
        self.state().used_bytes
    }

    /// The number of bytes that all processes have read.
    pub fn read_bytes(&self) -> u64 {
        self.state().read_bytes
    }

    /// All paths below the root, with the size of a file, and `None` for a directory.
    pub fn sizes(&self) -> BTreeMap<PathBuf, Option<u64>> {
        let state = self.state();
        let all = state.names.all().into_iter();
        all.map(|(path, node)| match node {
            Node::File(file) => (path, Some(lock(file).size())),
            Node::Directory(_) => (path, None),
        })
        .collect()
    }

    /// The content of a file in the cache. Panics if there is no such file.
    pub fn bytes(&self, path: &Path) -> Vec<u8> {
        let file = self.state().existing(path);
        lock(&file).content.bytes().to_vec()
    }

    /// Changes a file in the cache and on the disk, which makes all its bytes durable. Panics if
    /// there is no such file.
    pub fn damage(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let mut state = self.state();
        let file = state.existing(path);
        state.edit(&file, |content| content.damage(change));
    }

    /// Loses these bytes of a file like a bad sector: their reads fail. Panics if there is no such
    /// file.
    pub fn spoil(&self, path: &Path, bytes: Range<usize>) {
        self.damage(path, |content| content[bytes.clone()].fill(0));
        lock(&self.state().existing(path)).unreadable = bytes;
    }

    fn living(&self) -> u64 {
        self.0.living.load(Ordering::Relaxed)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0.state)
    }

    fn killed(&self) -> MutexGuard<'_, State> {
        let state = self.state();
        self.0.living.store(NOBODY, Ordering::Relaxed);
        state
    }
}

impl fmt::Debug for Simulated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulated")
            .field("is_dead", &self.is_dead())
            .finish_non_exhaustive()
    }
}

impl State {
    fn file(&self, path: &Path) -> io::Result<File> {
        match self.names.find(path)? {
            Node::File(file) => Ok(Arc::clone(file)),
            Node::Directory(_) => Err(ErrorKind::IsADirectory.into()),
        }
    }

    fn existing(&self, path: &Path) -> File {
        let found = self.file(path);
        found.unwrap_or_else(|error| panic!("cannot find the file {}: {error}", path.display()))
    }

    fn free_bytes(&self) -> u64 {
        (self.capacity.saturating_sub(self.used_bytes)).min(self.most_free_bytes)
    }

    /// The place for a new file or directory.
    fn place_for_new(&self, path: &Path) -> io::Result<Place> {
        let place = self.names.place(path)?;
        if self.lacks_inodes {
            return Err(ErrorKind::StorageFull.into());
        }
        Ok(place)
    }

    /// Changes the content of a file, and keeps `used_bytes` right.
    fn edit(&mut self, file: &File, change: impl FnOnce(&mut Content)) {
        let mut inode = lock(file);
        let before = inode.size();
        change(&mut inode.content);
        if inode.has_name {
            self.used_bytes = self.used_bytes - before + inode.size();
        }
    }

    /// Creates, renames or removes a node, and keeps `used_bytes` right.
    fn change_name(&mut self, node: Node<File>, from: Option<Place>, to: Option<Place>) {
        if let Some(Node::File(unnamed)) = self.names.change(node, from, to) {
            let mut inode = lock(&unnamed);
            inode.has_name = false;
            self.used_bytes -= inode.size();
        }
    }
}

impl Inode {
    fn has_bad_sector_in(&self, at: usize, count: usize) -> bool {
        at.max(self.unreadable.start) < at.saturating_add(count).min(self.unreadable.end)
    }

    fn size(&self) -> u64 {
        self.content.bytes().len() as u64
    }
}
