//! Which member a log belongs to. Every [`LogStore`] keeps it as a few bytes:
//!
//! | field | bytes |
//! |---|---|
//! | version: that of the file [`disk`](crate::own_disk) with this record, or 1 without one | 1 |
//! | flags: 1 if a member has claimed the log, 2 if its disk is known | 1 |
//! | flag 1: the member's id | 8 |
//! | flag 1: the initial members, as on the wire | variable |
//! | flag 2: the [`DiskRecord`] | variable |
//!
//! [`Log`](crate::Log) has the files [`owner`](crate::owner) and [`disk`](crate::own_disk) instead.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_raft_core::wire::{decode_membership, encode_membership};
use quorate_raft_core::{DiskId, DiskRecord, Membership};

use crate::owner::{Owner, founders};
use crate::{ClaimError, LogStore, StoreError};

const VERSION: u8 = 3;
const OWNER: u8 = 1;
const DISK: u8 = 2;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Identity {
    pub(crate) owner: Option<Owner>,
    pub(crate) disk: Option<DiskRecord>,
}

impl Identity {
    /// Returns no bytes for a log that nobody has claimed.
    pub(crate) fn encode(&self) -> Bytes {
        if *self == Self::default() {
            return Bytes::new();
        }
        let flag = |there: bool, flag: u8| if there { flag } else { 0 };
        let mut out = BytesMut::new();
        out.put_u8(version_for(self.disk.as_ref()));
        out.put_u8(flag(self.owner.is_some(), OWNER) | flag(self.disk.is_some(), DISK));
        if let Some(owner) = &self.owner {
            out.put_u64_le(owner.id.0);
            encode_membership(&owner.founders, &mut out);
        }
        if let Some(disk) = &self.disk {
            disk.encode(&mut out);
        }
        out.freeze()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, StoreError> {
        let mut bytes = bytes.clone();
        let mut identity = Self::default();
        if bytes.is_empty() {
            return Ok(identity);
        }
        let version = bytes.try_get_u8()?;
        if !(1..=VERSION).contains(&version) {
            return Err(format!(
                "the identity of the log has version {version}, and this program reads up to \
                 version {VERSION}. Start the newer program that wrote it, or check the disk"
            )
            .into());
        }
        let flags = bytes.try_get_u8()?;
        if flags & OWNER != 0 {
            let id = NodeId(bytes.try_get_u64_le()?);
            identity.owner = Some(Owner::new(id, decode_membership(&mut bytes)?));
        }
        if flags & DISK != 0 {
            identity.disk = Some(DiskRecord::decode(&mut bytes)?);
        }
        match bytes.len() {
            0 => Ok(identity),
            left => Err(format!("the identity of the log has {left} bytes after its end").into()),
        }
    }
}

/// The oldest version of an [`Identity`], and of the file `disk`, that can contain the record.
pub(crate) fn version_for(record: Option<&DiskRecord>) -> u8 {
    match record {
        Some(record) if record.lost().is_some() => 3,
        // A program that reads only version 2 would drop the seats of the charter.
        Some(record) if record.founders.cluster().is_some() => 3,
        Some(record) if record.cluster().is_some() => 2,
        _ => 1,
    }
}

/// A random id.
pub(crate) fn new_disk(random: impl Fn() -> u64) -> DiskId {
    DiskId(u128::from(random()) << 64 | u128::from(random()))
}

/// The member of a log. The same rules hold for every store.
impl dyn LogStore {
    /// Like [`Log::founders`](crate::Log::founders).
    ///
    /// # Errors
    ///
    /// If the log belongs to another member, or if the cluster has other initial members.
    pub fn founders(&mut self, id: NodeId, asked: &Membership) -> Result<Membership, ClaimError> {
        let identity = Identity::decode(&self.identity()?)?;
        let record = identity.disk.as_ref();
        founders(identity.owner.as_ref(), record, id, asked, || {
            self.location()
        })
    }

    /// Like [`Log::claim`](crate::Log::claim), and returns the record of the disk, for
    /// [`Raft::start`](quorate_raft_core::Raft::start). Syncs all earlier writes.
    ///
    /// # Errors
    ///
    /// If the log belongs to another member, if the cluster has other initial members, or if the
    /// store fails.
    pub fn claim(&mut self, id: NodeId, asked: &Membership) -> Result<DiskRecord, ClaimError> {
        let disk = self.write_claim(id, asked)?;
        self.sync()?;
        Ok(disk)
    }

    /// Like `claim`, but durable only after the next [`sync`](LogStore::sync).
    ///
    /// # Errors
    ///
    /// Those of `claim`.
    pub fn write_claim(
        &mut self,
        id: NodeId,
        asked: &Membership,
    ) -> Result<DiskRecord, ClaimError> {
        let founders = self.founders(id, asked)?;
        let mut identity = Identity::decode(&self.identity()?)?;
        identity.owner = Some(Owner::new(id, founders));
        let disk = identity
            .disk
            .get_or_insert_with(|| DiskRecord::new(new_disk(|| self.random_for_disk_id())));
        let disk = disk.clone();
        self.save_identity(&identity.encode())?;
        Ok(disk)
    }

    /// Like [`Log::remember`](crate::Log::remember). Syncs all earlier writes.
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn remember(&mut self, record: &DiskRecord) -> Result<(), StoreError> {
        self.write_record(record)?;
        self.sync()
    }

    /// Whether the member has ever been allowed to vote on this disk.
    #[doc(hidden)]
    pub fn was_admitted(&mut self) -> Result<bool, StoreError> {
        let disk = Identity::decode(&self.identity()?)?.disk;
        Ok(disk.is_some_and(|record| record.state != quorate_raft_core::DiskState::New))
    }

    /// See [`DiskRecord::lost`].
    #[doc(hidden)]
    pub fn lost(&mut self) -> Result<Option<quorate_raft_core::Position>, StoreError> {
        Ok(Identity::decode(&self.identity()?)?
            .disk
            .and_then(|record| record.lost()))
    }

    /// Like `remember`, but durable only after the next [`sync`](LogStore::sync).
    ///
    /// # Errors
    ///
    /// If the store fails.
    pub fn write_record(&mut self, record: &DiskRecord) -> Result<(), StoreError> {
        let mut identity = Identity::decode(&self.identity()?)?;
        identity.disk = Some(record.clone());
        self.save_identity(&identity.encode())
    }

    /// Like `write_record`, but returns false and keeps the old record if the disk is full and the
    /// new one only counts starts, or has another length of promises. The member works without such
    /// a record, but not without others.
    #[doc(hidden)]
    pub fn try_write_record(&mut self, record: &DiskRecord) -> Result<bool, StoreError> {
        let mut identity = Identity::decode(&self.identity()?)?;
        let saved = identity.disk.replace(record.clone());
        let may_wait = saved.is_some_and(|saved| record.is_optional_change_of(&saved));
        let encoded = identity.encode();
        if may_wait && self.lacks_room_for_identity(encoded.len()) {
            return Ok(false);
        }
        match self.save_identity(&encoded) {
            // By rule 5, the sync fails if the error has also hit entries.
            Err(error) if may_wait && error.is_full() && self.sync().is_ok() => Ok(false),
            written => written.map(|()| true),
        }
    }
}
