//! File operations behind two traits, so that tests can use a simulated disk that crashes.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::OpenError;
use crate::directories::{self, failed};
use crate::files::{FileSystem, Mode, OpenFile};

/// The directory of the log.
pub(crate) trait Disk: fmt::Debug + Send + Sync {
    /// The path of a file, for errors.
    fn path(&self, name: &str) -> PathBuf;
    fn names(&self) -> io::Result<Vec<String>>;
    /// Opens an existing file.
    fn open(&self, name: &str) -> io::Result<Box<dyn OpenFile>>;
    /// Creates a file, or truncates an existing one.
    fn create(&self, name: &str) -> io::Result<Box<dyn OpenFile>>;
    /// Renames a file, and replaces an existing one.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes creations, renames and removals durable.
    fn sync_names(&self) -> io::Result<()>;
    fn random(&self) -> u64;
}

pub(crate) const LOCK: &str = "lock";

/// A directory of the file system, locked for this process.
#[derive(Debug)]
pub(crate) struct LockedDirectory {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    _lock: Box<dyn fmt::Debug + Send + Sync>,
}

impl LockedDirectory {
    /// Creates the directory if it does not exist, and locks it.
    pub(crate) fn open(files: Arc<dyn FileSystem>, path: &Path) -> Result<Self, OpenError> {
        directories::establish(&*files, path)?;
        let lock_path = path.join(LOCK);
        match files.lock(&lock_path) {
            Ok(lock) => Ok(Self {
                files,
                path: path.to_path_buf(),
                _lock: lock,
            }),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(OpenError::Locked { path: lock_path })
            }
            Err(error) => Err(failed("lock", &lock_path)(error)),
        }
    }
}

impl Disk for LockedDirectory {
    fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let names = self.files.list(&self.path)?.into_iter();
        // The log only creates names in UTF-8.
        Ok(names.filter_map(|name| name.into_string().ok()).collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn OpenFile>> {
        self.files.open(&self.path(name), Mode::Write)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn OpenFile>> {
        self.files.open(&self.path(name), Mode::Create)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.rename(&self.path(from), &self.path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files.remove(&self.path(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        self.files.sync_directory(&self.path)
    }

    fn random(&self) -> u64 {
        self.files.random()
    }
}
