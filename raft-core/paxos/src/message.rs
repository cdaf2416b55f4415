//! Messages between nodes.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::{Ballot, Cell, Introduction, Members, Tag, Version};

/// A message about one key. An answer has the ballot of its question.
///
/// A message also names the disk of its sender. To send it, encode all of it: with
/// [`Wire`](quorate_transport::Wire), or with the feature `serde`.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct Message {
    pub key: Bytes,
    pub ballot: Ballot,
    pub body: Body,
    /// `None` until the message leaves its node, and from a machine of 0.1.4.
    pub(crate) tag: Option<Tag>,
}

/// For tests that forge or inspect messages.
#[doc(hidden)]
impl Message {
    pub const fn new(key: Bytes, ballot: Ballot, body: Body) -> Self {
        Self {
            key,
            ballot,
            body,
            tag: None,
        }
    }

    #[must_use]
    pub fn tagged(self, tag: Tag) -> Self {
        let tag = Some(tag);
        Self { tag, ..self }
    }

    pub fn untagged(mut self) -> (Option<Tag>, Self) {
        (self.tag.take(), self)
    }
}

/// What a message says.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Body {
    /// Asks the receiver to accept nothing below the ballot.
    Prepare,
    /// Answers [`Body::Prepare`] with what the sender has accepted.
    Promise(Change),
    /// Proposes a change.
    Accept {
        /// The receiver takes `change.accepted` from the ballot.
        change: Change,
        /// Whether to promise the proposer's next ballot at the same time, so that its next change
        /// takes one round.
        and_next: bool,
    },
    /// Answers [`Body::Accept`].
    Accepted,
    /// Asks what the receiver has accepted. The ballot only names the question.
    Query,
    /// Answers [`Body::Query`].
    Answer(Change),
    /// The ballot is too low, because the sender has promised this one.
    Refused(Ballot),
    /// Asks the receiver to remove the key, if the ballot is that of its deletion.
    Forget,
    /// Answers [`Body::Forget`].
    Forgotten,
    /// The sender does not know the members of the ballot's epoch.
    Behind,
    /// Tells the newest members. Answers a ballot of an older epoch, and [`Body::Behind`].
    Members(Box<Members>),
    /// Asks for the keys after this one, in order.
    List(Bytes),
    /// Answers [`Body::List`].
    Listed(Box<Listed>),
    /// Tells the receiver about the sender's disk, and about the disks that the sender knows.
    Introduction(Box<Introduction>),
}

/// Some keys that a member holds.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct Listed {
    /// In order.
    pub keys: Vec<Bytes>,
    /// Whether there are more keys after these.
    pub has_more: bool,
    /// The highest round of all keys that the member has removed.
    pub floor: u64,
}

impl Listed {
    /// Adds the page of another member. The result ends where the shortest incomplete page ends,
    /// because that member's later keys are still unknown.
    pub(crate) fn merge(&mut self, other: Self) {
        let end = |listed: &Self| listed.keys.last().filter(|_| listed.has_more).cloned();
        let end = match (end(self), end(&other)) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        };
        self.floor = self.floor.max(other.floor);
        self.keys.extend(other.keys);
        self.keys.sort_unstable();
        self.keys.dedup();
        if let Some(end) = end {
            self.keys.retain(|key| *key <= end);
            self.has_more = true;
        }
    }
}

/// A change of a key, as a member has accepted it.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct Change {
    /// The ballot in which the member has accepted the change. [`Ballot::ZERO`] if it has accepted
    /// none.
    pub accepted: Ballot,
    /// The ballot in which the change was first proposed. Others may propose it again to finish it.
    /// Without a change, the key may have been written and deleted up to this round.
    pub origin: Ballot,
    /// `None` if the change deletes the key.
    pub value: Option<Bytes>,
}

impl Change {
    pub(crate) const fn new(origin: Ballot, value: Option<Bytes>) -> Self {
        Self {
            accepted: origin,
            origin,
            value,
        }
    }

    /// The version that the change gives to the key.
    pub const fn version(&self) -> Version {
        Version(self.origin.round)
    }

    /// The key's value and version after the change.
    pub fn cell(&self) -> Option<Cell> {
        let value = self.value.clone()?;
        Some(Cell {
            version: self.version(),
            value,
        })
    }
}
