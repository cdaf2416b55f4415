//! Terms, indexes, entries and snapshots.

use core::fmt;

use bytes::Bytes;
use quorate_clocks::NodeId;

use crate::Membership;

/// A term (Raft §5.1). Zero is before the first election.
///
/// ```
/// use quorate_raft_core::Term;
///
/// assert_eq!(Term::ZERO.next(), Term(1));
/// assert_eq!(Term(3).to_string(), "t3");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Term(pub u64);

/// The index of an entry in the log. The first entry is at 1.
///
/// ```
/// use quorate_raft_core::Index;
///
/// assert_eq!(Index(1).prev(), Index::ZERO);
/// assert_eq!(Index::ZERO.prev(), Index::ZERO);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Index(pub u64);

impl Term {
    /// Before the first election.
    pub const ZERO: Self = Self(0);

    /// The next term. Saturates at `u64::MAX`.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl Index {
    /// Before the first entry.
    pub const ZERO: Self = Self(0);

    /// The next index. Saturates at `u64::MAX`.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The previous index. Saturates at zero.
    pub const fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}", self.0)
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The index and the term of an entry. Together they identify it: a leader writes each index of its
/// term only once (Raft §5.3).
///
/// Positions are ordered by term, then by index, as §5.4.1 compares logs.
///
/// ```
/// use quorate_raft_core::{Index, Position, Term};
///
/// let long = Position { term: Term(2), index: Index(100) };
/// let new = Position { term: Term(3), index: Index(5) };
/// assert!(long < new);
/// assert_eq!(new.to_string(), "5/t3");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct Position {
    pub term: Term,
    pub index: Index,
}

crate::saved::saved!(struct Position {
    term, index
});

impl Position {
    /// Before the first entry.
    pub const ZERO: Self = Self {
        term: Term::ZERO,
        index: Index::ZERO,
    };
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.term)
    }
}

/// An entry of the log.
///
/// ```
/// use quorate_raft_core::{Entry, Index, Payload, Position, Term};
///
/// let position = Position { term: Term(1), index: Index(1) };
/// let entry = Entry { position, payload: Payload::Command("x = 1".into()) };
/// assert_eq!(entry.payload.len(), 5);
/// assert!(Payload::Empty.is_empty());
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct Entry {
    pub position: Position,
    pub payload: Payload,
}

/// A borrowed entry, from [`Entries`](crate::Entries).
///
/// ```
/// use quorate_raft_core::{Entries, Entry, EntryRef, Payload, Position};
///
/// let entry = Entry { position: Position::ZERO, payload: Payload::Empty };
/// let entries = Entries::from(vec![entry.clone()]);
/// let found: EntryRef<'_> = entries.first().unwrap();
/// assert_eq!(found.to_owned(), entry);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename = "Entry"))]
#[allow(missing_docs)]
pub struct EntryRef<'a> {
    pub position: Position,
    pub payload: &'a Payload,
}

impl EntryRef<'_> {
    /// An owned entry. It shares the payload.
    pub fn to_owned(self) -> Entry {
        Entry {
            position: self.position,
            payload: self.payload.clone(),
        }
    }
}

impl<'a> From<&'a Entry> for EntryRef<'a> {
    fn from(entry: &'a Entry) -> Self {
        Self {
            position: entry.position,
            payload: &entry.payload,
        }
    }
}

/// The content of an entry.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Payload {
    /// The first entry of a new leader. It lets the leader commit the entries of earlier terms
    /// (Raft §8).
    Empty,
    /// A command of the application.
    Command(Bytes),
    /// The members of the cluster. Each member uses them as soon as its log contains this entry,
    /// even before the entry is committed (thesis §4.1).
    Membership(Membership),
}

crate::saved::saved!(enum Payload {
    0 => Empty,
    1 => Command(command),
    2 => Membership(membership),
});

impl Payload {
    /// The size in bytes.
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::Command(command) => command.len(),
            Self::Membership(membership) => crate::wire::membership_len(membership),
        }
    }

    /// Whether the size is zero.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The durable state besides the log (Raft figure 2, persistent state).
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::{HardState, Term};
///
/// let state = HardState { term: Term(4), vote: Some(NodeId(2)) };
/// assert_ne!(state, HardState::default());
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub struct HardState {
    /// The newest term that this member knows.
    pub term: Term,
    /// The candidate that this member voted for in that term.
    pub vote: Option<NodeId>,
}

crate::saved::saved!(struct HardState {
    term, vote
});

/// The application's state after an entry, and the members at that entry.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::{Index, Membership, Position, Snapshot, Term};
///
/// let position = Position { term: Term(1), index: Index(7) };
/// let membership = Membership::of_voters([1, 2, 3].map(NodeId))?;
/// let snapshot = Snapshot { position, membership, data: "x = 1".into() };
/// assert_eq!(snapshot.position.index, Index(7));
/// # Ok::<(), quorate_raft_core::MembershipError>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Snapshot {
    /// The last entry that `data` includes.
    pub position: Position,
    /// The members at that entry, from [`Raft::membership_at`](crate::Raft::membership_at).
    pub membership: Membership,
    /// The application's state, in a format of its own.
    pub data: Bytes,
}

crate::saved::saved!(struct Snapshot {
    position, membership, data
});
