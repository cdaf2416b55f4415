//! Damaged files move to a new folder `damaged-<number>`, and are [kept](crate::kept) there.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_raft_core::Membership;

use crate::directories::{LOCK, failed};
use crate::disk::LockedDirectory;
use crate::end::End;
use crate::files::{FileSystem, Kind};
use crate::format::segment_number;
use crate::kept::Loss;
use crate::salvage::Wreck;
use crate::{OpenError, own_disk};

const PREFIX: &str = "damaged-";

/// The folder while all files of a directory move there. The remaining ones must not pass for a
/// log.
pub(crate) const UNFINISHED: &str = "damaged-unfinished";

/// Where a node keeps the states with commands that a recovery has dropped.
const DROPPED_STATES: &str = "set-aside";

pub(crate) fn folder_number(name: &str) -> Option<u32> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

/// Empties the directory of a log, so that its member can start on a new disk. Returns the folder
/// that has its content.
#[doc(hidden)]
pub fn set_aside(files: Arc<dyn FileSystem>, directory: &Path) -> Result<PathBuf, OpenError> {
    let disk = LockedDirectory::lock(files, directory)?;
    let move_all = || {
        let mut names = disk.names()?;
        let loss = disk.whole_loss(&names);
        // `lost+found` belongs to the file system.
        names.retain(|it| it != LOCK && it != "lost+found" && !it.starts_with(PREFIX));
        disk.move_into(UNFINISHED, &names)?;
        let folder = disk.unused_folder()?;
        disk.rename(UNFINISHED, &folder)?;
        disk.sync_names()?;
        if let Some(loss) = loss {
            loss.note_in(&disk, &disk.path(&folder));
        }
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
    newest_members(files, vec![log.to_owned()])
}

/// Like [`last_members`], but reads only the folders, so the log itself may be open.
#[doc(hidden)]
pub fn members_set_aside(files: &Arc<dyn FileSystem>, log: &Path) -> Result<Membership, OpenError> {
    let names = files.list(log).map_err(failed("list", log))?;
    let names = Vec::from_iter(names.into_iter().filter_map(|name| name.into_string().ok()));
    newest_members(files, damaged_folders(&**files, log, &names))
}

fn damaged_folders(files: &dyn FileSystem, log: &Path, names: &[String]) -> Vec<PathBuf> {
    let kept = names.iter().filter(|name| name.starts_with(PREFIX));
    let is_folder = |path: &PathBuf| !matches!(files.kind(path), Ok(Some(Kind::File)));
    kept.map(|name| log.join(name)).filter(is_folder).collect()
}

fn newest_members(
    files: &Arc<dyn FileSystem>,
    mut folders: Vec<PathBuf>,
) -> Result<Membership, OpenError> {
    let mut found = Vec::new();
    while let Some(folder) = folders.pop() {
        let disk = &LockedDirectory::lock(files.clone(), &folder)?;
        let names = disk.names().map_err(failed("list", &folder))?;
        folders.extend(damaged_folders(&**files, &folder, &names));
        let numbers = names.iter().filter_map(|it| segment_number(it)).collect();
        let members = Wreck { disk, numbers }.members(&names);
        found.extend(members.map_err(failed("read", &folder))?);
    }
    let newest = found.into_iter().max_by_key(|(position, _)| *position);
    let (_, members) = newest.unwrap_or_default();
    Ok(members)
}

impl LockedDirectory {
    /// What a member loses with all files of its log. `None` if they do not name their cluster, or
    /// if the cluster may never have had all of it.
    fn whole_loss(&self, names: &[String]) -> Option<Loss> {
        if names.iter().any(|name| name == DROPPED_STATES) {
            return None;
        }
        let numbers = names.iter().filter_map(|it| segment_number(it)).collect();
        let wreck = Wreck {
            disk: self,
            numbers,
        };
        let cluster = match own_disk::read(self) {
            Ok(record) => record.cluster()?,
            Err(_) => {
                let (_, members) = wreck.members(names).ok()??;
                members.cluster()?
            }
        };
        let mut end = End::read(self).unwrap_or_default();
        wreck.extend(&mut end).ok()?;
        Some(Loss {
            cluster,
            index: end.last.index,
            group: None,
        })
    }

    /// Moves files to a new folder, in their order, and returns that folder.
    pub(crate) fn keep(&self, names: &[String]) -> io::Result<PathBuf> {
        let folder = self.unused_folder()?;
        self.move_into(&folder, names)?;
        Ok(self.path(&folder))
    }

    fn unused_folder(&self) -> io::Result<String> {
        let names = self.names()?.into_iter();
        let numbers = names.filter_map(|name| folder_number(&name));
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
