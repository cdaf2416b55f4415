//! Backups: a [`source`] makes the chunks of a [file](mod@format), [`save()`] writes them, and
//! [`restore`] reads them.

mod files;
mod format;
pub(crate) mod restore;
mod save;
mod source;

use std::path::Path;

use quorate_raft_node::Index;
use serde::{Deserialize, Serialize};

pub(crate) use self::files::Scratch;
pub use self::files::blocking;
pub use self::format::BackupCheck;
pub use self::restore::continue_after;
pub(crate) use self::save::{Chunks, save};
use crate::audience::Audience;
use crate::{Error, Member, Stored};

/// Describes a backup.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub struct Backup {
    /// The name of the cluster.
    pub cluster: String,
    /// The backup has every command up to this [index](crate::Context::index).
    pub index: Index,
    /// The [`App::VERSION`](crate::App::VERSION) that the cluster had reached.
    pub version: u32,
    /// Whether the backup has every write that had returned before it began.
    pub is_current: bool,
    /// The number of later entries in the member's log. 0 for a current backup.
    pub unapplied: u64,
}

impl<A: Stored> Member<A> {
    /// Saves the state and the writers' [numbers](crate::App::number) in one file, for
    /// [`Init::from`](crate::Init::from). Works on every member that is not [marked as
    /// diverged](Self::verify), and needs a majority.
    ///
    /// The file has every write that has returned before the call, and a checksum. Only its owner
    /// can read it. It replaces `path` when it is complete and durable, so a failure keeps an older
    /// backup. A crash can leave `<path>.unfinished-<number>` behind. If `path` has a later
    /// index, that backup is kept as `<path>.index-<number>`. The call fails if `path` exists, and
    /// is neither empty nor the beginning of a backup.
    ///
    /// Commands wait as for a snapshot. A state on disk is first [copied](crate::Stored::copy)
    /// within the member's directory, which needs room for that. That copy can overlap with others.
    /// A state in memory needs the memory of a snapshot, and also that of the whole file.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<Backup, Error> {
        let source = self
            .local()
            .begin_backup(Audience::User, true, self.timeout())
            .await?;
        save(&self.local().link.env, path.as_ref(), source).await
    }

    /// Like [`backup`](Self::backup), but saves this member's state **without a majority**. The
    /// file can lack writes that have returned, so it never replaces a newer backup of its cluster.
    ///
    /// A member that has had no leader since its start has only the state of its last snapshot or
    /// sync: see [`Backup::unapplied`]. [`recover`](crate::Roster::recover) keeps its whole log.
    pub async fn backup_stale(&self, path: impl AsRef<Path>) -> Result<Backup, Error> {
        let source = self
            .local()
            .begin_backup(Audience::User, false, self.timeout())
            .await?;
        save(&self.local().link.env, path.as_ref(), source).await
    }
}
