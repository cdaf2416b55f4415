//! What a node writes to its disk, and reads when it starts.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use bytes::Bytes;

use crate::{Ballot, Change, DiskRecord, Members};

/// Something to make durable, from [`Paxos::poll_write`](crate::Paxos::poll_write).
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(clippy::large_enum_variant, reason = "almost all writes are data")]
pub enum Save {
    /// A part of the node's data. At the next start, pass it to [`Recovered::apply`].
    Data(Record),
    /// The record of the disk, which replaces the one before. Pass it to the next start.
    Disk(Box<DiskRecord>),
}

/// A part of a node's data.
///
/// A store with keys keeps the newest record for each [`RecordKey`], and removes the one of a
/// [`Record::Removed`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub enum Record {
    /// What this node has promised and accepted for a key.
    Held {
        /// The key of the caller.
        key: Bytes,
        /// This node accepts nothing below this ballot.
        promised: Ballot,
        /// What this node has accepted.
        change: Change,
    },
    /// The key is deleted, and all members know it.
    Removed(Bytes),
    /// This node accepts no round up to this one for keys that it does not hold.
    Floor(u64),
    /// The members have changed.
    Members(Box<Members>),
}

/// What a [`Record`] is about.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[allow(missing_docs)]
pub enum RecordKey<'a> {
    Held(&'a Bytes),
    Floor,
    Members,
}

impl Record {
    /// Identifies the older records that this one replaces.
    pub const fn key(&self) -> RecordKey<'_> {
        match self {
            Self::Held { key, .. } | Self::Removed(key) => RecordKey::Held(key),
            Self::Floor(_) => RecordKey::Floor,
            Self::Members(_) => RecordKey::Members,
        }
    }
}

/// The state of a node, from the records on its disk.
///
/// Apply all records in the order in which they were written, or the newest one for each
/// [`RecordKey`] in any order.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct Recovered {
    pub(crate) held: BTreeMap<Bytes, (Ballot, Change)>,
    pub(crate) floor: u64,
    pub(crate) members: Option<Members>,
}

impl Recovered {
    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.floor == 0 && self.members.is_none()
    }

    pub(crate) fn has_cluster_id(&self) -> bool {
        self.members.as_ref().and_then(Members::cluster).is_some()
    }

    /// Adds a record.
    pub fn apply(&mut self, record: Record) {
        match record {
            Record::Held {
                key,
                promised,
                change,
            } => {
                self.held.insert(key, (promised, change));
            }
            Record::Removed(key) => {
                self.held.remove(&key);
            }
            Record::Floor(round) => self.floor = round,
            Record::Members(members) => self.members = Some(*members),
        }
    }
}
