//! The files that groups have beside the shared log, and the removal of a group.
//!
//! | name | content |
//! |---|---|
//! | `groups/<id>/` | the large snapshots and the durable state of a group; it exists only if there are some |
//! | `removed/<id>/` | a group that is being removed |
//! | `set-aside/<id>/` | states and snapshots that may have commands which the group lacks; nothing removes them |
//! | [`tombstones`](super::tombstones) | the ids of all removed groups |
//!
//! A group has data in the log and in its folder, and no single operation removes both. So the move
//! of its folder to `removed` commits a removal, and the remaining steps are repeated after a crash
//! or a failure. For a group without a folder, the removal from the log commits it.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_raft_core::multi::GroupId;
use quorate_raft_log::files::FileSystem;
use quorate_raft_log::{SharedLog, StoreError};

use super::tombstones::{TOMBSTONES, Tombstones};
use crate::env::Env;
use crate::snapshots::{Folder, SET_ASIDE, about};

const GROUPS: &str = "groups";
const REMOVED: &str = "removed";

pub(super) struct Folders {
    env: Arc<dyn Env>,
    directory: Arc<Path>,
    groups: PathBuf,
    removed: PathBuf,
    tombstones: Tombstones,
}

impl Folders {
    /// Completes the removals that an earlier process has begun.
    pub(super) fn open(
        env: Arc<dyn Env>,
        directory: &Path,
        log: &SharedLog,
    ) -> Result<Self, StoreError> {
        let is_ours = |name: &str| [GROUPS, REMOVED, SET_ASIDE, TOMBSTONES].contains(&name);
        env.files().make_private(directory, &is_ours);
        let mut folders = Self {
            tombstones: Tombstones::open(Arc::clone(env.files()), directory)?,
            env,
            directory: directory.into(),
            groups: directory.join(GROUPS),
            removed: directory.join(REMOVED),
        };
        folders.finish_removals(log)?;
        Ok(folders)
    }

    pub(super) fn has_tombstone(&self, group: GroupId) -> bool {
        self.tombstones.contains(group)
    }

    /// The folder of a group that starts. Fails while a removal of the group is unfinished.
    pub(super) fn of(&self, group: GroupId) -> Result<Folder, StoreError> {
        if self.exists(&place(&self.removed, group))? {
            Err(format!(
                "the removal of {group} has failed. Remove it again"
            ))?;
        }
        let folder = Folder::in_directory(Arc::clone(&self.env), &place(&self.groups, group));
        Ok(folder.on_host(Arc::clone(&self.directory)))
    }

    /// Removes a group. Each step can be repeated. It gets a tombstone only if it `has_run` here.
    pub(super) fn remove(
        &mut self,
        group: GroupId,
        has_run: bool,
        log: &SharedLog,
    ) -> Result<(), StoreError> {
        // The tombstone comes first. A host with neither the member nor its tombstone would let it
        // start as an initial member again, and it would have forgotten its votes.
        if has_run {
            self.tombstones.add(group)?;
        }
        let own = place(&self.groups, group);
        let removed = place(&self.removed, group);
        if self.exists(&own)? {
            self.files().establish(&self.removed)?;
            self.files().rename(&own, &removed).map_err(about(&own))?;
        }
        // The move must be durable before the log forgets the group. Otherwise, a crash could leave
        // the old state in `groups`, where the next member with this id would find it.
        if self.exists(&removed)? {
            self.sync(&self.removed)?;
            self.sync(&self.groups)?;
        }
        log.remove(group)?;
        // The folder goes last, because it tells the next start to finish the removal.
        if self.exists(&removed)? {
            self.files().remove(&removed).map_err(about(&removed))?;
        }
        Ok(self.forget_removals()?)
    }

    /// Makes the end of all removals durable. Otherwise, a crash would remove the next member of a
    /// group, too.
    fn forget_removals(&self) -> io::Result<()> {
        if self.exists(&self.removed)? {
            self.sync(&self.removed)?;
        }
        Ok(())
    }

    fn files(&self) -> &(dyn FileSystem + 'static) {
        &**self.env.files()
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(self.files().kind(path).map_err(about(path))?.is_some())
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        self.files().sync_directory(path).map_err(about(path))
    }

    fn finish_removals(&mut self, log: &SharedLog) -> Result<(), StoreError> {
        let names = match self.files().list(&self.removed) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            names => names.map_err(about(&self.removed))?,
        };
        for name in names {
            if let Some(id) = name.to_str().and_then(|id| id.parse().ok()) {
                self.remove(GroupId(id), true, log)?;
            }
        }
        // An earlier process may have ended before this step.
        Ok(self.forget_removals()?)
    }
}

fn place(folder: &Path, group: GroupId) -> PathBuf {
    folder.join(group.0.to_string())
}
