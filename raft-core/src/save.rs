//! What the core asks its driver to make durable.

use alloc::boxed::Box;

use crate::{DiskRecord, Entries, HardState, Snapshot};

/// Something to make durable, from [`Raft::poll_write`](crate::Raft::poll_write).
///
/// Make each one durable atomically, and in their order: after a crash, the disk must not have a
/// write without all earlier ones. [`wire`](crate::wire) and [`DiskRecord::encode`] turn the parts
/// into bytes.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Save {
    /// A change of the term, the vote or the entries.
    Log(Persist),
    /// The record of this disk. Save it in place of the one before, and pass it to the next
    /// [start](crate::Raft::start). The members notice a lost disk by it.
    ///
    /// **Leave it out of backups.** A restored log has forgotten votes and entries, so it must
    /// count as a new disk.
    Record(Box<DiskRecord>),
    /// The snapshot from [`Raft::save_snapshot`](crate::Raft::save_snapshot). Save it in place of
    /// the one before. Then you may delete the entries that it includes. Keep the later entries.
    Snapshot(Box<Snapshot>),
}

crate::saved::saved!(enum Save {
    0 => Log(persist),
    1 => Record(record),
    2 => Snapshot(snapshot),
});

/// A borrowed [`Save`], from [`Raft::poll_write_ref`](crate::Raft::poll_write_ref).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename = "Save"))]
#[allow(missing_docs)]
pub enum SaveRef<'a> {
    Log(PersistRef<'a>),
    Record(&'a DiskRecord),
    Snapshot(&'a Snapshot),
}

impl SaveRef<'_> {
    /// An owned copy. It shares the entries.
    pub fn to_owned(self) -> Save {
        match self {
            Self::Log(persist) => Save::Log(persist.to_owned()),
            Self::Record(record) => Save::Record(record.clone().into()),
            Self::Snapshot(snapshot) => Save::Snapshot(snapshot.clone().into()),
        }
    }
}

impl<'a> From<&'a Save> for SaveRef<'a> {
    fn from(save: &'a Save) -> Self {
        match save {
            Save::Log(persist) => Self::Log(persist.into()),
            Save::Record(record) => Self::Record(record),
            Save::Snapshot(snapshot) => Self::Snapshot(snapshot),
        }
    }
}

/// A change of the log. Make it durable atomically: after a crash the disk has all of it or none.
///
/// Apply the fields in their order. To make that atomic, write each `Persist` as one checksummed
/// record. [`wire`](crate::wire) encodes each field.
///
/// ```
/// use quorate_raft_core::{HardState, Persist, Term};
///
/// let hard_state = Some(HardState { term: Term(1), vote: None });
/// let persist = Persist { hard_state, ..Persist::default() };
/// assert!(persist.entries.is_empty() && persist.snapshot.is_none());
/// ```
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(deny_unknown_fields)
)]
pub struct Persist {
    /// The new term and vote. `None` if they did not change.
    pub hard_state: Option<HardState>,
    /// A snapshot from another member, which replaces the whole log.
    pub snapshot: Option<Snapshot>,
    /// Consecutive entries to append. First remove every entry of the log from the first one's
    /// index on.
    pub entries: Entries,
}

crate::saved::saved!(struct Persist {
    hard_state, snapshot, entries
});

impl Persist {
    /// Whether there is nothing to make durable.
    pub const fn is_empty(&self) -> bool {
        self.hard_state.is_none() && self.snapshot.is_none() && self.entries.is_empty()
    }
}

/// A borrowed [`Persist`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename = "Persist"))]
#[allow(missing_docs)]
pub struct PersistRef<'a> {
    pub hard_state: Option<HardState>,
    pub snapshot: Option<&'a Snapshot>,
    pub entries: &'a Entries,
}

impl PersistRef<'_> {
    /// An owned copy. It shares the entries.
    pub fn to_owned(self) -> Persist {
        Persist {
            hard_state: self.hard_state,
            snapshot: self.snapshot.cloned(),
            entries: self.entries.clone(),
        }
    }
}

impl<'a> From<&'a Persist> for PersistRef<'a> {
    fn from(persist: &'a Persist) -> Self {
        Self {
            hard_state: persist.hard_state,
            snapshot: persist.snapshot.as_ref(),
            entries: &persist.entries,
        }
    }
}
