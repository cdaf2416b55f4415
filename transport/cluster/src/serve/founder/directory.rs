//! Reserves a data directory while a restore writes it.
//!
//! The directory may be a link or a mount point, and its parent may be read-only. So the log is
//! written in its final place. Meanwhile, the identity file has only a mark. No node starts on a
//! directory with the mark, and the next restore may remove its log.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use quorate_raft_log::files::{FileSystem, System, sync_directory};

use crate::serve::identity::{FILE, LOG_DIRECTORY, UNFINISHED_RESTORE};

const FILES: &dyn FileSystem = &System;

/// A drop before [`keep`](Self::keep) removes what was written.
pub(super) struct Directory {
    path: PathBuf,
    /// The directories that the reservation has created, the innermost first.
    created: Vec<PathBuf>,
    /// The file of the mark. Somebody may clear the directory and use it again while a restore
    /// waits for its input.
    mark: same_file::Handle,
    is_kept: bool,
    /// Keeps other restores out.
    _lock: Box<dyn Debug + Send + Sync>,
}

impl Directory {
    /// Ignores files that a node ignores, such as `lost+found`.
    pub(super) fn reserve(path: &Path) -> io::Result<Self> {
        let log = path.join(LOG_DIRECTORY);
        let is_missing = |path: &&Path| *path != Path::new("") && path.symlink_metadata().is_err();
        let created = log.ancestors().take_while(is_missing);
        let created: Vec<_> = created.map(Path::to_owned).collect();
        if ["lock", "owner"]
            .iter()
            .all(|file| path.join(file).exists())
        {
            return Err(io::Error::other(
                "it is the log of a node. Use an empty directory",
            ));
        }
        check_unused(path)?;
        FILES.establish(path)?;
        let mark = path.join(FILE);
        let lock = FILES.lock(&mark).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => io::Error::other("another restore is writing it"),
            _ => error,
        })?;
        // Another restore may have finished since the first check.
        check_unused(path)?;
        let directory = Self {
            path: path.to_owned(),
            created,
            mark: same_file::Handle::from_path(&mark)?,
            is_kept: false,
            _lock: lock,
        };
        give_to_owner_of(path, &mark)?;
        let mut file = File::options().write(true).open(&mark)?;
        file.write_all(UNFINISHED_RESTORE.as_bytes())?;
        file.sync_all()?;
        // The mark must be durable before the first file of the log.
        sync_directory(path)?;
        directory.empty_log()?;
        if directory.created.contains(&log) {
            FILES.establish(&log)?;
            give_to_owner_of(path, &log)?;
        }
        Ok(directory)
    }

    /// Fails if the mark of this reservation is gone.
    pub(super) fn check(&self) -> io::Result<()> {
        if same_file::Handle::from_path(self.path.join(FILE)).is_ok_and(|mark| mark == self.mark) {
            return Ok(());
        }
        Err(io::Error::other(
            "another program has changed it during the restore",
        ))
    }

    pub(super) fn log(&self) -> PathBuf {
        self.path.join(LOG_DIRECTORY)
    }

    pub(super) fn give_log_to_owner(&self) -> io::Result<()> {
        let log = self.log();
        let files = files_in(&log)?;
        files
            .iter()
            .try_for_each(|file| give_to_owner_of(&log, file))
    }

    /// Call this when the identity file has replaced the mark.
    pub(super) fn keep(&mut self) -> io::Result<()> {
        give_to_owner_of(&self.path, &self.path.join(FILE))?;
        self.is_kept = true;
        Ok(())
    }

    fn empty_log(&self) -> io::Result<()> {
        let files = files_in(&self.log())?;
        for file in &files {
            FILES.remove(file)?;
        }
        if files.is_empty() {
            return Ok(());
        }
        sync_directory(&self.log())
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // The mark goes last, so that no node starts on a part of the log.
        if self.is_kept || self.check().is_err() || self.empty_log().is_err() {
            return;
        }
        let _ = fs::remove_file(self.path.join(FILE));
        for directory in &self.created {
            let _ = fs::remove_dir(directory);
        }
    }
}

fn check_unused(path: &Path) -> io::Result<()> {
    let identity = match fs::read(path.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    let log = path.join(LOG_DIRECTORY);
    let has_log = !files_in(&log)?.is_empty();
    let is_unused = if identity == UNFINISHED_RESTORE.as_bytes() {
        // The mark says nothing about the files behind a link.
        !(has_log && log.is_symlink())
    } else {
        // A crash may have left the file of the mark empty.
        identity.is_empty() && !has_log
    };
    if is_unused {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} is not empty: it has the {FILE} or the {LOG_DIRECTORY} of a node. Nothing was \
         changed. Move them away, or use another directory",
        path.display()
    )))
}

/// The paths in a directory, except for the one that belongs to its file system. A missing
/// directory has none.
fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let names = match FILES.list(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        listed => listed?,
    };
    let names = names.into_iter().filter(|name| name != "lost+found");
    Ok(names.map(|name| directory.join(name)).collect())
}

/// If root restores for another user, gives `path` and all below it to the owner of `directory`.
/// Follows no link at `path` or below.
fn give_to_owner_of(directory: &Path, path: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, lchown};

    let owner = directory.metadata()?;
    let found = path.symlink_metadata()?;
    if !rustix::process::geteuid().is_root() || owner.uid() == found.uid() {
        return Ok(());
    }
    if found.is_dir() {
        for file in files_in(path)? {
            give_to_owner_of(directory, &file)?;
        }
    }
    match lchown(path, Some(owner.uid()), Some(owner.gid())) {
        // Root lacks this right on many network file systems and in containers. A node of the same
        // user can still use the files.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            tracing::warn!(
                file = %path.display(),
                %error,
                "cannot give the file to the owner of its directory"
            );
            Ok(())
        }
        changed => changed,
    }
}
