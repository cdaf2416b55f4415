//! The file `owner`, which says which member the log belongs to. It is written before the member
//! votes for the first time.
//!
//! | field | bytes |
//! |---|---|
//! | the member's id | 8 |
//! | the initial members, as on the wire | variable |
//!
//! Version 2 has the same fields, and says that the directory has a file [`disk`](crate::own_disk),
//! too.

use std::io;
use std::path::PathBuf;

use bytes::{Buf, BufMut};
use quorate_clocks::NodeId;
use quorate_raft_core::wire::{decode_membership, encode_membership};
use quorate_raft_core::{DiskRecord, Membership};
use thiserror::Error;

use crate::disk::LockedDirectory;
use crate::small_file::{BadFile, SmallFile};
use crate::{Log, StoreError, WriteError};

pub(crate) const FILE: SmallFile = SmallFile {
    name: "owner",
    magic: *b"QRTOWNER",
    version: WITH_DISK_RECORD,
};

const WITH_DISK_RECORD: u32 = 2;

/// The owner of every shared log, so that no single member starts on one.
pub(crate) const SHARED_LOG: NodeId = NodeId(u64::MAX);

/// The member that a log belongs to, and the initial members of its cluster.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Owner {
    pub(crate) id: NodeId,
    pub(crate) founders: Membership,
    /// Whether the directory must have a record of its disk. If it has none, it was restored from a
    /// backup.
    pub(crate) has_disk_record: bool,
}

/// An error of [`Log::claim`]. It leaves the files unchanged.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::Membership;
/// use quorate_raft_log::{ClaimError, Log, LogOptions};
///
/// let directory = tempfile::tempdir()?;
/// let founders = Membership::of_voters([1, 2, 3].map(NodeId))?;
/// let (mut log, _) = Log::open(directory.path(), LogOptions::default())?;
/// log.claim(NodeId(1), &founders)?;
///
/// let grown = Membership::of_voters([1, 2, 3, 4, 5].map(NodeId))?;
/// assert!(matches!(log.claim(NodeId(1), &grown), Err(ClaimError::OtherFounders { .. })));
/// assert!(matches!(log.claim(NodeId(2), &founders), Err(ClaimError::OtherMember { .. })));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ClaimError {
    /// The log belongs to another member. This member would break the promises of the other.
    #[error(
        "{} belongs to {}, but {asked} was started on it. Nothing was changed. Give each member \
         its own directory, and check that two were not swapped",
        directory.display(),
        owner_name(*found)
    )]
    OtherMember {
        /// The log's directory.
        directory: PathBuf,
        /// The member that the log belongs to.
        found: NodeId,
        /// The member that was started.
        asked: NodeId,
    },
    /// The cluster has other initial members. Members with different initial members can elect two
    /// leaders.
    #[error(
        "{id} was started with other initial members ({}) than its cluster in {} has ({}). Nothing \
         was changed. Use the original list, even if the members have changed since",
        named(asked),
        directory.display(),
        named(found)
    )]
    OtherFounders {
        /// The log's directory.
        directory: PathBuf,
        /// The member.
        id: NodeId,
        /// The initial members in the log. Empty for a member that joined later.
        found: Membership,
        /// The initial members of this start.
        asked: Membership,
    },
    /// No member can start with these settings, so the directory stays unclaimed.
    #[error(transparent)]
    Settings(#[from] quorate_raft_core::StartError),
    /// The file `owner` could not be written.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// Another [`LogStore`](crate::LogStore) than [`Log`] has failed.
    #[error("{0}")]
    Store(StoreError),
}

impl From<StoreError> for ClaimError {
    fn from(error: StoreError) -> Self {
        match error.into_inner().downcast() {
            Ok(error) => Self::Write(*error),
            Err(other) => Self::Store(other.into()),
        }
    }
}

/// Checks that a log with this owner belongs to `id`, and that `asked` are the initial members of
/// its cluster. Returns the initial members.
///
/// If the owner is lost, the `record` of the disk has the initial members. The command line must
/// not decide: a member that has joined may run with settings that would bootstrap a new cluster.
pub(crate) fn founders(
    owner: Option<&Owner>,
    record: Option<&DiskRecord>,
    id: NodeId,
    asked: &Membership,
    directory: impl FnOnce() -> PathBuf,
) -> Result<Membership, ClaimError> {
    if let Some(owner) = owner.filter(|owner| owner.id != id) {
        return Err(ClaimError::OtherMember {
            directory: directory(),
            found: owner.id,
            asked: id,
        });
    }
    let saved = owner.map(|owner| owner.founders.clone());
    let Some(found) = saved.or_else(|| record?.first_founders(id, asked)) else {
        return Ok(asked.clone());
    };
    if !asked.members().is_empty() && *asked != found {
        return Err(ClaimError::OtherFounders {
            directory: directory(),
            id,
            found,
            asked: asked.clone(),
        });
    }
    Ok(found)
}

fn owner_name(id: NodeId) -> String {
    if id == SHARED_LOG {
        "the shared log of many groups".to_owned()
    } else {
        id.to_string()
    }
}

fn named(founders: &Membership) -> String {
    match founders.members() {
        [] => "none".to_owned(),
        _ => founders.to_string(),
    }
}

/// # The owner of the directory
impl Log {
    /// Checks that the log belongs to `id` and that `asked` are the initial members of its cluster,
    /// and returns the initial members.
    ///
    /// An empty `asked` always matches: a member that has run before need not name its initial
    /// members, and a member that joined later has none.
    ///
    /// # Errors
    ///
    /// Fails if the log belongs to another member, or if the cluster has other initial members.
    pub fn founders(&self, id: NodeId, asked: &Membership) -> Result<Membership, ClaimError> {
        let record = self.disk_record.as_ref();
        founders(self.owner.as_ref(), record, id, asked, || self.directory())
    }

    /// Like [`founders`](Self::founders), and durably writes the owner and the initial members at
    /// the first start. Call it before the member votes or acknowledges anything, and after its
    /// settings are checked: the owner cannot be changed.
    ///
    /// # Errors
    ///
    /// Fails like [`founders`](Self::founders), or if the disk fails.
    pub fn claim(&mut self, id: NodeId, asked: &Membership) -> Result<Membership, ClaimError> {
        let founders = self.founders(id, asked)?;
        if self.owner.is_none() {
            self.save_owner(Owner::new(id, founders.clone()))?;
        }
        Ok(founders)
    }

    pub(crate) fn save_owner(&mut self, owner: Owner) -> Result<(), WriteError> {
        self.check_health()?;
        let written = owner.write(&self.disk);
        self.done("write", FILE.name, written)?;
        self.owner = Some(owner);
        Ok(())
    }
}

impl Owner {
    /// The disk must have a record before the owner is saved.
    pub(crate) const fn new(id: NodeId, founders: Membership) -> Self {
        Self {
            id,
            founders,
            has_disk_record: true,
        }
    }

    pub(crate) fn with_disk_record(self) -> Self {
        Self::new(self.id, self.founders)
    }

    fn write(&self, disk: &LockedDirectory) -> io::Result<()> {
        FILE.write(disk, |out| {
            out.put_u64_le(self.id.0);
            encode_membership(&self.founders, out);
        })
    }

    pub(crate) fn read(disk: &LockedDirectory) -> Result<Self, BadFile> {
        let (version, mut fields) = FILE.read(disk)?;
        let damaged = |what: &str| BadFile::Damaged(what.to_owned());
        if fields.len() < 8 {
            return Err(damaged("it ends early"));
        }
        let id = NodeId(fields.get_u64_le());
        let founders =
            decode_membership(&mut fields).map_err(|error| BadFile::Damaged(error.to_string()))?;
        if !fields.is_empty() {
            return Err(damaged("bytes follow the founders"));
        }
        Ok(Self {
            id,
            founders,
            has_disk_record: version >= WITH_DISK_RECORD,
        })
    }
}
