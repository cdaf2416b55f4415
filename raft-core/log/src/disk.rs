//! The directory of a log.

use std::fmt;
use std::io;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::directories::{self, LOCK, failed};
use crate::files::{FileSystem, Mode, OpenFile};
use crate::format::{UNFINISHED_SUFFIX, is_spare, segment_number};
use crate::{OpenError, aside, discard, snapshot};

/// A directory of the file system, locked for this process.
#[derive(Debug)]
pub(crate) struct LockedDirectory {
    pub(crate) files: Arc<dyn FileSystem>,
    path: PathBuf,
    _lock: Box<dyn fmt::Debug + Send + Sync>,
}

// Like the files behind it. The public `SharedLog` has these traits through it.
impl UnwindSafe for LockedDirectory {}
impl RefUnwindSafe for LockedDirectory {}

impl LockedDirectory {
    /// Creates the directory if it does not exist, locks it, and makes the log's files private.
    pub(crate) fn lock(files: Arc<dyn FileSystem>, path: &Path) -> Result<Self, OpenError> {
        directories::establish(&*files, path)?;
        let lock_path = path.join(LOCK);
        match files.lock(&lock_path) {
            Ok(lock) => {
                files.make_private(path, &belongs_to_log);
                Ok(Self {
                    files,
                    path: path.to_path_buf(),
                    _lock: lock,
                })
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(OpenError::Locked { path: lock_path })
            }
            Err(error) => Err(failed("lock", &lock_path)(error)),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        let names = self.files.list(&self.path)?.into_iter();
        // The log only creates names in UTF-8.
        Ok(names.filter_map(|name| name.into_string().ok()).collect())
    }

    /// Opens an existing file.
    pub(crate) fn open(&self, name: &str) -> io::Result<Box<dyn OpenFile>> {
        self.files.open(&self.path(name), Mode::Write)
    }

    /// Creates a file, or empties an existing one.
    pub(crate) fn create(&self, name: &str) -> io::Result<Box<dyn OpenFile>> {
        self.files.open(&self.path(name), Mode::Create)
    }

    /// Replaces a file durably. A crash leaves the old or the new content.
    pub(crate) fn replace(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let temporary = format!("{name}{UNFINISHED_SUFFIX}");
        self.files.replace(&self.path, &temporary, name, content)
    }

    /// Overwrites `to` if it exists.
    pub(crate) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.files.rename(&self.path(from), &self.path(to))
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        self.files.remove(&self.path(name))
    }

    /// Makes creations, renames and removals durable.
    pub(crate) fn sync_names(&self) -> io::Result<()> {
        self.files.sync_directory(&self.path)
    }

    pub(crate) fn random(&self) -> u64 {
        self.files.random()
    }
}

/// The directory may also have files of the user.
fn belongs_to_log(name: &str) -> bool {
    [
        LOCK,
        "owner",
        "disk",
        "end",
        discard::MARK,
        aside::UNFINISHED,
    ]
    .contains(&name)
        || segment_number(name).is_some()
        || is_spare(name)
        || snapshot::position(name).is_some()
        || aside::folder_number(name).is_some()
}
