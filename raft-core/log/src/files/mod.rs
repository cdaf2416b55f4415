//! The seam between the drivers and their files: the real [`System`], or a simulated disk that
//! loses power.

#[cfg(unix)]
mod private;
mod sectors;
mod simulated;
mod system;

use std::ffi::OsString;
use std::fmt::Debug;
use std::io;
use std::path::Path;

pub use simulated::{Fate, Operation, Simulated};
pub use system::{System, create_directory, read_exact_at, sync_directory, write_all_at};

/// Files and directories. A change of a name is durable only after
/// [`sync_directory`](Self::sync_directory).
pub trait FileSystem: Debug + Send + Sync {
    /// Opens a file. On Unix, a new file has mode 0600.
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Box<dyn OpenFile>>;
    /// Takes all permissions from the group and from others, for each entry of `directory` that
    /// `is_ours` and for everything below it. `NAME.tmp` and `NAME.new` count as `NAME`.
    ///
    /// Leaves `directory` itself, symbolic links and the files of other users as they are. Ignores
    /// errors, because a node also works on a file system without modes.
    fn make_private(&self, _directory: &Path, _is_ours: &dyn Fn(&str) -> bool) {}
    /// The names in a directory, sorted.
    fn list(&self, path: &Path) -> io::Result<Vec<OsString>>;
    /// `None` if nothing has this path.
    fn kind(&self, path: &Path) -> io::Result<Option<Kind>>;
    /// Whether the last part of this path is a symbolic link. The other methods follow links.
    fn is_symlink(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }
    /// The length of a file. The real system does not open the file, because closing it would
    /// release the locks of a database in this process.
    fn size(&self, path: &Path) -> io::Result<u64> {
        self.open(path, Mode::Read)?.size()
    }
    /// Creates a directory in an existing one. On Unix, it has mode 0700.
    fn create_directory(&self, path: &Path) -> io::Result<()>;
    /// Moves a file or a directory. Replaces a file.
    ///
    /// Close the moved files first. Under WSL 2, their descriptors can stop working, and Windows
    /// refuses to move a directory with an open file.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file, or a directory with its content. A crash can leave a part of the content.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in a directory durable.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;
    /// Creates a file if it does not exist, and locks it until the result is dropped. Fails with
    /// [`io::ErrorKind::WouldBlock`] if it is locked.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Debug + Send + Sync>>;
    /// The free space of the disk that has this path.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;
    /// How many more files the disk with this path can hold. `None` if it has no such limit, as
    /// with btrfs, or does not tell.
    fn free_inodes(&self, _path: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }
    /// A number that differs in each call, and between starts.
    fn random(&self) -> u64;
}

impl dyn FileSystem + '_ {
    /// Replaces the file `name` in `directory` durably, through the file `temporary` beside it. A
    /// crash or an error leaves the old or the new content.
    pub fn replace(
        &self,
        directory: &Path,
        temporary: &str,
        name: &str,
        content: &[u8],
    ) -> io::Result<()> {
        let temporary = directory.join(temporary);
        let file = self.open(&temporary, Mode::Create)?;
        file.write_all_at(content, 0)?;
        // The rename can reach the disk before unsynced content does. A crash would then leave a
        // torn file under the final name (Pillai and others, OSDI 2014).
        file.sync()?;
        drop(file);
        self.rename(&temporary, &directory.join(name))?;
        // Until this sync, a crash can bring the old file back.
        self.sync_directory(directory)
    }

    /// Fails unless a backup that begins with `magic` may replace `path`: the file is missing, is
    /// empty, or begins like such a backup. Any other file could belong to a node.
    pub fn check_backup_target(&self, path: &Path, magic: &[u8]) -> io::Result<()> {
        let refuse = |what: &str| Err(io::Error::other(format!("{what}. Name another file")));
        match self.kind(path)? {
            None => return Ok(()),
            Some(Kind::File) => {}
            Some(Kind::Directory | Kind::Other) => return refuse("it is no regular file"),
        }
        let file = self.open(path, Mode::Read)?;
        let mut beginning = vec![0; file.size()?.min(magic.len() as u64) as usize];
        file.read_exact_at(&mut beginning, 0)?;
        if !magic.starts_with(&beginning) {
            return refuse("it exists, and is not a backup of this kind");
        }
        // The lock file of a node is empty. Without it, a second process could open the directory.
        let is_locked = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
        if beginning.is_empty() && self.lock(path).is_err_and(is_locked) {
            return refuse("a running program has locked it");
        }
        Ok(())
    }
}

/// An open file. A change is durable only after [`sync`](Self::sync).
#[allow(missing_docs)]
pub trait OpenFile: Debug + Send + Sync {
    fn size(&self) -> io::Result<u64>;
    /// Cuts the file, or adds zeros.
    fn set_size(&self, bytes: u64) -> io::Result<()>;
    /// Fails if the file is too short.
    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes the content and the size durable, but not the name.
    fn sync(&self) -> io::Result<()>;
    /// Whether `path` leads to this file. Writes to a deleted or replaced file succeed, and are
    /// lost when it is closed. Windows only tells whether the path exists.
    fn is_at(&self, _path: &Path) -> io::Result<bool> {
        Ok(true)
    }
    /// Whether the file has a second hard link, as after `cp -al`. Reusing it would overwrite that
    /// copy. Only Unix tells.
    fn has_other_link(&self) -> io::Result<bool> {
        Ok(false)
    }
}

impl dyn OpenFile + '_ {
    /// Frees the last MiB of a file whose content is not needed. Returns false and does nothing if
    /// removing the file frees no more than that, as when it has another link.
    ///
    /// While a file system frees many blocks, the syncs of the log wait. All members become quiet
    /// in the same second, so no majority would be free to commit.
    #[doc(hidden)]
    pub fn shrink(&self) -> io::Result<bool> {
        const STEP_BYTES: u64 = 1 << 20;
        let size = self.size()?;
        if size <= STEP_BYTES || self.has_other_link()? {
            return Ok(false);
        }
        self.set_size(size - STEP_BYTES).map(|()| true)
    }
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mode {
    /// An existing file, to read or sync it.
    Read,
    /// An existing file.
    Write,
    /// Creates the file if it does not exist, and keeps its content.
    Continue,
    /// Creates the file, or empties it.
    Create,
    /// Creates the file. Fails if the path exists, also as a symbolic link.
    New,
}

/// What a path names.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub enum Kind {
    File,
    Directory,
    /// A pipe, a socket or a device.
    Other,
}
