//! What callers ask for, and what they are told.

use bytes::Bytes;

use crate::{Conflict, Members, Rejection, Version};

/// Names an operation until its [`Event::Done`].
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Ticket(pub u64);

/// A value and its version.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct Cell {
    pub version: Version,
    pub value: Bytes,
}

/// The condition for a change of a key.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Expected {
    /// The key has no value.
    Missing,
    /// The key has a value with this version.
    Version(Version),
    /// No condition.
    Any,
}

impl Expected {
    /// The key is as it was found by an earlier operation.
    ///
    /// ```
    /// use quorate_paxos::{Cell, Expected, Version};
    ///
    /// let found = Some(Cell { version: Version(7), value: "ann".into() });
    /// assert_eq!(Expected::same_as(&found), Expected::Version(Version(7)));
    /// assert_eq!(Expected::same_as(&None), Expected::Missing);
    /// ```
    pub fn same_as(found: &Option<Cell>) -> Self {
        found
            .as_ref()
            .map_or(Self::Missing, |cell| Self::Version(cell.version))
    }

    /// Whether a key with this version, or without a value, can be changed.
    pub fn fits(self, found: Option<Version>) -> bool {
        match self {
            Self::Missing => found.is_none(),
            Self::Version(version) => found == Some(version),
            Self::Any => true,
        }
    }
}

/// How to read a key.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum Read {
    /// Returns the newest value. It takes one round without a write, unless the members hold
    /// different values.
    #[default]
    Newest,
    /// Also ends all unfinished changes: each has happened before this read, or never will.
    ///
    /// It does not tell which of the two, because another node may have overwritten the change. See
    /// [`Outcome::Unknown`]. It always writes.
    Settled,
}

/// The result of an operation.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub enum Outcome {
    /// The value that was read, or `None` if the key has no value.
    Found(Option<Cell>),
    /// The key was changed, and now has this version.
    Applied(Version),
    /// The key was not changed, because it did not have the expected version.
    Differs(Option<Cell>),
    /// The key may have been changed. Somebody else has changed it since, or the change is still
    /// under way.
    ///
    /// No failure is needed for this: it is common when several nodes write one key at the same
    /// time. A read with [`Read::Settled`] ends the change, but returns only the newest value. So
    /// to learn whether a change has happened, keep a number for each writer in the value, which
    /// the other writers leave as it is: see [the recipe](crate#changes-with-an-unknown-outcome).
    Unknown,
}

/// What is known of an operation that was abandoned.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Abandoned {
    /// The operation has changed nothing, and will not.
    NotDone,
    /// The operation may have changed the key, or may still change it.
    Unknown,
}

/// Something that the application should know.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Event {
    /// An operation has ended.
    Done { ticket: Ticket, outcome: Outcome },
    /// The members have changed. Connect to all of [`Members::all`].
    Members(Members),
    /// This node has lost its disk. Stop it: it sends and answers nothing any more, and its
    /// operations do not end.
    Rejected(Rejection),
    /// This node does not work with a peer, or does not vote. Alert an operator.
    Conflict(Conflict),
}
