//! The file `disk`, which identifies the disk of a member, so that the other members notice when it
//! was lost.
//!
//! It contains a [`DiskRecord`]. **Leave it out of backups**: an old copy of a directory has
//! forgotten votes and acknowledged entries, and the members recognise only some copies. Without
//! this file, it counts as a lost disk.
//!
//! A record is written in the oldest version that can contain it. Version 2 adds the id of the
//! cluster. Version 3 adds the position of a loss, and the charter of the cluster. A cluster that
//! was bootstrapped before version 3 has no charter.

use quorate_raft_core::{DiskRecord, Position};

use crate::disk::LockedDirectory;
use crate::error::is_full;
use crate::identity::{Identity, new_disk, version_for};
use crate::owner::Owner;
use crate::small_file::{BadFile, SmallFile};
use crate::{Log, WriteError};

pub(crate) const FILE: SmallFile = SmallFile {
    name: "disk",
    magic: *b"QRTDISK\n",
    version: 3,
};

pub(crate) fn read(disk: &LockedDirectory) -> Result<DiskRecord, BadFile> {
    let (_, mut content) = FILE.read(disk)?;
    let record =
        DiskRecord::decode(&mut content).map_err(|error| BadFile::Damaged(error.to_string()))?;
    if content.is_empty() {
        Ok(record)
    } else {
        Err(BadFile::Damaged("bytes follow the record".to_owned()))
    }
}

pub(crate) fn write(disk: &LockedDirectory, record: &DiskRecord) -> std::io::Result<()> {
    let version = version_for(Some(record)).into();
    SmallFile { version, ..FILE }.write(disk, |out| record.encode(out))
}

/// # The record of the disk
impl Log {
    /// Returns the record of this disk, for [`Raft::start`](quorate_raft_core::Raft::start).
    /// The first call on a directory makes a random [`DiskId`](quorate_raft_core::DiskId) and saves
    /// it. Call it before [`claim`](Self::claim).
    ///
    /// A directory of a version without records belongs to a member, so its disk is admitted. A
    /// directory that had a record and lacks it was restored from a backup, so its disk counts as
    /// new.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn disk_record(&mut self) -> Result<DiskRecord, WriteError> {
        let record = self.known_disk();
        let record = record.unwrap_or_else(|| DiskRecord::new(new_disk(|| self.disk.random())));
        self.save_identity_files(Identity {
            owner: self.owner.clone().map(Owner::with_disk_record),
            disk: Some(record.clone()),
        })?;
        Ok(record)
    }

    /// Saves the record of a [`Save::Record`](quorate_raft_core::Save::Record). It is durable
    /// when the call returns.
    ///
    /// # Errors
    ///
    /// If the disk fails. If it only has no room for the new file, the log stays usable, and the
    /// call can be repeated.
    pub fn remember(&mut self, record: &DiskRecord) -> Result<(), WriteError> {
        self.check_health()?;
        let written = write(&self.disk, record);
        match written {
            // While the old file is in place, the content of the directory is known.
            Err(source) if is_full(&source) && read(&self.disk).ok() == self.disk_record => {
                return Err(WriteError::Io {
                    doing: "write",
                    path: self.disk.path(FILE.name),
                    source,
                });
            }
            written => self.done("write", FILE.name, written)?,
        }
        self.disk_record = Some(record.clone());
        Ok(())
    }

    pub(crate) fn identity_of_files(&self) -> Identity {
        Identity {
            owner: self.owner.clone(),
            disk: self.known_disk(),
        }
    }

    /// Writes the files that differ. The file `disk` comes first, because the file `owner` says
    /// that it exists.
    pub(crate) fn save_identity_files(&mut self, identity: Identity) -> Result<(), WriteError> {
        if let Some(record) = identity.disk
            && self.disk_record.as_ref() != Some(&record)
        {
            self.remember(&record)?;
        }
        if let Some(owner) = identity.owner
            && self.owner.as_ref() != Some(&owner)
        {
            self.save_owner(owner)?;
        }
        Ok(())
    }

    /// The saved record, or a new one for a used directory of a version without records. `None` for
    /// a new disk.
    fn known_disk(&self) -> Option<DiskRecord> {
        let of_member = || DiskRecord::of_member(new_disk(|| self.disk.random()));
        let record = self.disk_record.clone();
        record.or_else(|| self.is_of_member().then(of_member))
    }

    /// Whether a member has taken part with this directory before it had a record.
    fn is_of_member(&self) -> bool {
        match &self.owner {
            Some(owner) => !owner.has_disk_record,
            None => self.last() != Position::ZERO || self.hard_state().vote.is_some(),
        }
    }
}
