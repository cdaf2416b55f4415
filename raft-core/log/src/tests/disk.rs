//! The directory of a log on a simulated disk, with counters and a point from which changes fail.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::directories::LOCK;
use crate::files::{Fate, FileSystem, Operation, Simulated};
use crate::format::segment_number;

pub(crate) const DIRECTORY: &str = "/simulated";

#[derive(Debug)]
pub(crate) struct TestDisk {
    disk: Simulated,
    counts: Arc<Mutex<Counts>>,
    /// The newest process.
    process: Mutex<Option<Arc<dyn FileSystem>>>,
}

#[derive(Debug, Default)]
struct Counts {
    /// The number of operations that change the disk.
    operations: u64,
    /// Operations after this number fail.
    fails_at: Option<u64>,
    writes: u64,
    syncs: u64,
    /// The number of the segment of each read.
    read_segments: Vec<u64>,
}

impl Counts {
    fn judge(&mut self, operation: Operation, path: &Path) -> Fate {
        if operation == Operation::Read {
            let name = path.file_name().and_then(|name| name.to_str());
            self.read_segments.extend(name.and_then(segment_number));
        }
        if matches!(
            operation,
            Operation::Open | Operation::Look | Operation::Read
        ) {
            return Fate::Succeeds;
        }
        self.operations += 1;
        if self.fails_at.is_some_and(|at| self.operations > at) {
            return Fate::Fails;
        }
        self.writes += u64::from(operation == Operation::Write);
        self.syncs += u64::from(operation == Operation::Sync);
        Fate::Succeeds
    }
}

impl Default for TestDisk {
    fn default() -> Self {
        Self::new(0)
    }
}

fn path(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(name)
}

impl TestDisk {
    pub(crate) fn new(seed: u64) -> Self {
        Self::on(Simulated::new(seed))
    }

    fn on(disk: Simulated) -> Self {
        Self {
            disk,
            counts: Arc::default(),
            process: Mutex::default(),
        }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap()
    }

    /// Kills the current process, and starts the next one.
    pub(crate) fn start(&self) -> Arc<dyn FileSystem> {
        let counts = Arc::clone(&self.counts);
        let judge = move |operation, path: &Path| counts.lock().unwrap().judge(operation, path);
        let process = self.disk.start(judge);
        *self.process.lock().unwrap() = Some(Arc::clone(&process));
        process
    }

    /// Lets the next `operations` changes succeed, and all later ones fail.
    pub(crate) fn fail_after(&self, operations: u64) {
        let mut counts = self.counts();
        counts.fails_at = Some(counts.operations + operations);
    }

    /// Lets all operations succeed again.
    pub(crate) fn heal(&self) {
        self.counts().fails_at = None;
    }

    pub(crate) fn operations(&self) -> u64 {
        self.counts().operations
    }

    /// The number of writes to files, and of syncs of files.
    pub(crate) fn writes_and_syncs(&self) -> (u64, u64) {
        let counts = self.counts();
        (counts.writes, counts.syncs)
    }

    pub(crate) fn read_bytes(&self) -> u64 {
        self.disk.read_bytes()
    }

    /// The segment of each read since the last call.
    pub(crate) fn take_read_segments(&self) -> Vec<u64> {
        std::mem::take(&mut self.counts().read_segments)
    }

    /// A copy of the disk after a power failure.
    pub(crate) fn crash(&self, seed: u64) -> Self {
        let crashed = self.fork(seed);
        crashed.disk.lose_power();
        crashed
    }

    /// A copy of the disk with its cache. The seed decides the effects of failures.
    pub(crate) fn fork(&self, seed: u64) -> Self {
        Self::on(self.disk.fork(seed))
    }

    pub(crate) fn copy(&self) -> Self {
        self.fork(0)
    }

    pub(crate) fn damage(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        self.disk.damage(&path(name), change);
    }

    pub(crate) fn spoil(&self, name: &str, bytes: std::ops::Range<usize>) {
        self.disk.spoil(&path(name), bytes);
    }

    /// Syncs the log, and leaves the file `end` as if the power had failed during that sync.
    pub(crate) fn sync_unconfirmed(&self, log: &mut crate::Log) {
        let end = self.bytes("end");
        log.sync().unwrap();
        self.damage("end", |bytes| *bytes = end);
    }

    pub(crate) fn fill(&self) {
        self.disk.set_capacity(self.disk.used_bytes());
    }

    pub(crate) fn enlarge(&self) {
        self.disk.set_capacity(u64::MAX);
    }

    /// Removes a file behind the back of the log.
    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        let process = self.process.lock().unwrap().clone();
        process.unwrap_or_else(|| self.start()).remove(&path(name))
    }

    /// Gives the name of a file to another file, behind the back of the log.
    pub(crate) fn replace_file(&self, name: &str, content: &[u8]) {
        let process = self.process.lock().unwrap().clone().unwrap();
        let replaced = process.replace(DIRECTORY.as_ref(), "other", name, content);
        replaced.unwrap();
    }

    pub(crate) fn bytes(&self, name: &str) -> Vec<u8> {
        self.disk.bytes(&path(name))
    }

    /// All files but the lock. Their names have `/` as the separator, on Windows too.
    pub(crate) fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let files = self.disk.sizes().into_iter();
        files
            .filter(|(path, size)| size.is_some() && !path.ends_with(LOCK))
            .map(|(path, _)| {
                let name = path.strip_prefix(DIRECTORY).unwrap();
                let name = name.display().to_string().replace('\\', "/");
                (name, self.disk.bytes(&path))
            })
            .collect()
    }
}
