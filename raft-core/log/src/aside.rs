//! Damaged files are never deleted. They move to a new folder `damaged-<number>`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_raft_core::Membership;

use crate::OpenError;
use crate::directories::{LOCK, failed};
use crate::disk::LockedDirectory;
use crate::files::{FileSystem, Kind};
use crate::format::segment_number;
use crate::salvage::Wreck;

const PREFIX: &str = "damaged-";

/// The folder while all files of a directory move there. The remaining ones must not pass for a
/// log.
pub(crate) const UNFINISHED: &str = "damaged-unfinished";

/// Empties the directory of a log, so that its member can start on a new disk. Returns the folder
/// that has its content.
#[doc(hidden)]
pub fn set_aside(files: Arc<dyn FileSystem>, directory: &Path) -> Result<PathBuf, OpenError> {
    let disk = LockedDirectory::lock(files, directory)?;
    let move_all = || {
        let mut names = disk.names()?;
        // `lost+found` belongs to the file system.
        names.retain(|it| it != LOCK && it != "lost+found" && !it.starts_with(PREFIX));
        disk.move_into(UNFINISHED, &names)?;
        let folder = disk.unused_folder()?;
        disk.rename(UNFINISHED, &folder)?;
        disk.sync_names()?;
        Ok(disk.path(&folder))
    };
    move_all().map_err(failed("set aside the files of", directory))
}

/// Whether the directory of a log has damaged files that were set aside.
#[doc(hidden)]
pub fn has_damaged_files(files: &dyn FileSystem, log: &Path) -> io::Result<bool> {
    let names = files.list(log)?;
    Ok(names
        .iter()
        .any(|it| it.to_string_lossy().starts_with(PREFIX)))
}

/// The newest members that a damaged log still names. The folders count, too, because a crash can
/// follow [`set_aside`].
#[doc(hidden)]
pub fn last_members(files: &Arc<dyn FileSystem>, log: &Path) -> Result<Membership, OpenError> {
    let (mut folders, mut found) = (vec![log.to_owned()], Vec::new());
    while let Some(folder) = folders.pop() {
        let disk = &LockedDirectory::lock(files.clone(), &folder)?;
        let names = disk.names().map_err(failed("list", &folder))?;
        let kept = names.iter().filter(|name| name.starts_with(PREFIX));
        let is_folder = |path: &PathBuf| !matches!(files.kind(path), Ok(Some(Kind::File)));
        folders.extend(kept.map(|name| folder.join(name)).filter(is_folder));
        let numbers = names.iter().filter_map(|it| segment_number(it)).collect();
        let members = Wreck { disk, numbers }.members(&names);
        found.extend(members.map_err(failed("read", &folder))?);
    }
    let newest = found.into_iter().max_by_key(|(position, _)| *position);
    Ok(newest.unwrap_or_default().1)
}

impl LockedDirectory {
    /// Moves files to a new folder, in their order, and returns that folder.
    pub(crate) fn keep(&self, names: &[String]) -> io::Result<PathBuf> {
        let folder = self.unused_folder()?;
        self.move_into(&folder, names)?;
        Ok(self.path(&folder))
    }

    fn unused_folder(&self) -> io::Result<String> {
        let names = self.names()?.into_iter();
        let numbers = names.filter_map(|name| name.strip_prefix(PREFIX)?.parse::<u32>().ok());
        Ok(format!(
            "{PREFIX}{}",
            numbers.max().map_or(0, u64::from) + 1
        ))
    }

    fn move_into(&self, folder: &str, names: &[String]) -> io::Result<()> {
        let folder = self.path(folder);
        self.files.establish(&folder)?;
        for from in names.iter().map(|name| self.path(name)) {
            let to = folder.join(from.file_name().unwrap_or_default());
            self.files.rename(&from, &to)?;
            self.files.sync_directory(&folder)?;
            self.files.sync_directory(&from.with_file_name(""))?;
        }
        Ok(())
    }
}
