//! The stamp of a member: its id, and what it knows.

use alloc::boxed::Box;
use core::fmt;

use super::id::Id;
use super::step::MAX_DEPTH;
use super::tick::tick;
use super::{TreeAmnesia, TreeEvent, TreeExhausted, TreeReceiveError};

/// A clock for systems whose members come and go, without names for them.
///
/// For a version vector, somebody must give each node an identity, and the entry stays forever.
/// Here, a new member asks any existing one, which **forks** its stamp and gives half of its id
/// away. Before a member leaves, another one **joins** its stamp and takes over its id. The clock
/// is as exact as a version vector: for any two events, it is certain whether one happened before
/// the other (Almeida, Baquero, Fonte, "Interval Tree Clocks", OPODIS 2008, section 4).
///
/// Each id must have **one owner**. If two nodes count with the same id, their events look the same
/// and updates are lost. So a stamp can be moved but not copied, and `fork` and `join` consume it.
/// To send or store what a stamp knows, use a [`TreeEvent`], which has no id.
///
/// ```
/// use quorate_clocks::{Relation, TreeStamp};
///
/// let (mut ann, mut bob) = TreeStamp::seed().fork()?;
/// ann.event()?; // Ann writes a value.
/// let write = ann.peek(); // The tag of that value.
/// bob.receive(&write)?; // Bob receives it, which is an event too.
/// assert_eq!(bob.history().relation(&write), Relation::After);
///
/// // Cid asks Bob for an id. Then Bob leaves, and Ann takes over his id.
/// let (bob, mut cid) = bob.fork()?;
/// let mut ann = ann.join(bob)?;
/// ann.event()?;
/// cid.event()?;
/// assert_eq!(ann.history().relation(cid.history()), Relation::Concurrent);
///
/// // When only one member is left, its id is the whole interval again.
/// let last = ann.join(cid)?;
/// assert_eq!(last.to_string(), "(1,(1,1,(0,0,1)))");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// A stamp cannot be copied, and forking consumes it:
///
/// ```compile_fail,E0599
/// let stamp = quorate_clocks::TreeStamp::seed();
/// let copy = stamp.clone();
/// ```
///
/// ```compile_fail,E0382
/// let mut stamp = quorate_clocks::TreeStamp::seed();
/// let (left, right) = stamp.fork().unwrap();
/// stamp.event();
/// ```
///
/// # Depth
///
/// Forking a stamp with one part halves that part, at most [`MAX_DEPTH`](Self::MAX_DEPTH) times. So
/// ask different members for new ids, best those with the smallest [`depth`](Self::depth). If all
/// members fork, a thousand of them are ten levels deep; if one member makes all ids, it fails
/// after 127. Join the stamps of members that leave, because a lost id stays in the events of all
/// members forever.
///
/// # Bytes
///
/// First the id, then the event, encoded like a [`TreeEvent`]. The id is its tree in preorder: 1
/// for an inner node, 00 for a part that is not owned, 01 for one that is. The highest bit of a
/// byte comes first, and the last byte is filled with zeros. Each value has one encoding.
///
/// Encoding copies the id, so decode the bytes only once: after a restart, or to hand the id over
/// to another node. Save the stamp before you send an event, and save your half of a fork before
/// you send the other half. Delete the saved stamp before you hand over the whole id.
///
/// A stamp from older bytes reuses counts, or owns an id that it has given away, so updates are
/// lost. It reports [`TreeAmnesia`] only while others know a higher count than it has reached.
/// After restoring a backup, ask a member for a new id.
///
/// # Trust
///
/// Members must be trusted. A malicious one can count events for others, which then
/// [believe](TreeAmnesia) that they lost their state. It can send large events, so limit the length
/// of what you decode. To use up the counts of others it needs tens of millions of messages, unless
/// they join an id for which it has counted.
#[derive(Eq, Hash, PartialEq)]
pub struct TreeStamp {
    id: Id,
    event: TreeEvent,
}

/// # Creating, forking and joining
impl TreeStamp {
    /// How often the interval can be halved. Decoding refuses deeper trees.
    pub const MAX_DEPTH: u32 = MAX_DEPTH;

    /// Creates the first stamp of a system. It owns everything and knows no events. All other
    /// stamps must be forked from it: a second seed would be a second owner.
    pub fn seed() -> Self {
        Self::new(Id::whole(), TreeEvent::new())
    }

    pub(super) const fn new(id: Id, event: TreeEvent) -> Self {
        Self { id, event }
    }

    pub(super) const fn id(&self) -> &Id {
        &self.id
    }

    /// Splits this stamp in two. Both know the same events, and each has half of the id.
    ///
    /// # Errors
    ///
    /// [`TreeForkError`], which returns the stamp, if its only part was halved
    /// [`MAX_DEPTH`](Self::MAX_DEPTH) times.
    pub fn fork(self) -> Result<(Self, Self), TreeForkError> {
        match self.id.split() {
            Some((left, right)) => {
                let event = self.event.clone();
                Ok((Self::new(left, event), Self::new(right, self.event)))
            }
            None => Err(TreeForkError::TooDeep {
                stamp: Box::new(self),
            }),
        }
    }

    /// Joins two stamps into one with the ids and the knowledge of both.
    ///
    /// # Errors
    ///
    /// [`TreeJoinError`], which returns both stamps, if their ids overlap. One of them is then a
    /// copy, or was restored from bytes that are older than a fork.
    pub fn join(self, other: Self) -> Result<Self, TreeJoinError> {
        match self.id.sum(&other.id) {
            Some(id) => {
                let mut event = self.event;
                event.merge(&other.event);
                Ok(Self::new(id, event))
            }
            None => Err(TreeJoinError::Overlap {
                stamps: Box::new((self, other)),
            }),
        }
    }
}

/// # Counting events
impl TreeStamp {
    /// Counts an event, such as a write.
    ///
    /// # Errors
    ///
    /// [`TreeExhausted`] if the count is at its maximum. The stamp is unchanged.
    pub fn event(&mut self) -> Result<(), TreeExhausted> {
        tick(&self.id, &mut self.event)
    }

    /// A copy of what this stamp knows, for a message or as the tag of a value.
    pub fn peek(&self) -> TreeEvent {
        self.event.clone()
    }

    /// What this stamp knows, for comparing.
    pub const fn history(&self) -> &TreeEvent {
        &self.event
    }

    /// Counts the sending of a message as an event, and returns what to send with it.
    ///
    /// # Errors
    ///
    /// Like [`event`](Self::event).
    pub fn send(&mut self) -> Result<TreeEvent, TreeExhausted> {
        self.event()?;
        Ok(self.peek())
    }

    /// Learns what the sender of a message knew, and counts the arrival as an event.
    ///
    /// # Errors
    ///
    /// [`TreeReceiveError`] if the sender knows more of our events than we do, or the count is at
    /// its maximum. The stamp is unchanged.
    pub fn receive(&mut self, message: &TreeEvent) -> Result<(), TreeReceiveError> {
        if self.event.includes(message) {
            return Ok(self.event()?);
        }
        TreeAmnesia::check(&self.id, &self.event, message)?;
        let mut event = self.event.upper_bound(message);
        tick(&self.id, &mut event)?;
        self.event = event;
        Ok(())
    }

    /// Learns what somebody else knows, without counting an event. Returns whether anything was
    /// new. Use it for a replica that takes over a value and writes nothing.
    ///
    /// # Errors
    ///
    /// [`TreeAmnesia`] if the other knows more of our events than we do. The stamp is unchanged.
    pub fn merge(&mut self, other: &TreeEvent) -> Result<bool, TreeAmnesia> {
        TreeAmnesia::check(&self.id, &self.event, other)?;
        Ok(self.event.merge(other))
    }
}

/// # Inspecting
impl TreeStamp {
    /// How often the smallest part of the id was halved.
    pub fn depth(&self) -> u32 {
        self.id.depth()
    }

    /// The number of separate parts of the id. It is above one after joining a stamp that was not
    /// the other half.
    pub fn part_count(&self) -> usize {
        self.id.parts().len()
    }
}

/// The notation of the paper: the id and the event.
impl fmt::Display for TreeStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({},{})", self.id, self.event)
    }
}

impl fmt::Debug for TreeStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TreeStamp{self}")
    }
}

/// A stamp cannot be forked.
///
/// ```
/// use quorate_clocks::{TreeForkError, TreeStamp};
///
/// let mut stamp = TreeStamp::seed();
/// let refused = loop {
///     stamp = match stamp.fork() {
///         Ok((_, right)) => right, // Only for this example: the left stamp is lost.
///         Err(refused) => break refused,
///     };
/// };
/// let TreeForkError::TooDeep { stamp } = refused else { panic!("{refused}") };
/// assert_eq!(stamp.depth(), TreeStamp::MAX_DEPTH);
/// ```
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum TreeForkError {
    /// The only part of the id is the smallest possible one.
    #[error(
        "cannot fork: the id of this stamp was halved {} times, and the limit is {MAX_DEPTH}; \
         fork the stamp of another member, or join the stamps of members that left",
        .stamp.depth()
    )]
    TooDeep {
        /// The unchanged stamp.
        stamp: Box<TreeStamp>,
    },
}

/// Two stamps cannot be joined.
///
/// ```
/// use quorate_clocks::{TreeJoinError, TreeStamp};
///
/// // Restoring the bytes from before a fork creates a second owner.
/// let stamp = TreeStamp::seed();
/// let old = TreeStamp::from_bytes(&stamp.to_bytes())?;
/// let (left, _right) = stamp.fork()?;
/// let refused = left.join(old).unwrap_err();
/// let TreeJoinError::Overlap { stamps } = refused else { panic!("{refused}") };
/// assert_eq!(stamps.0.to_string(), "((1,0),0)");
/// assert_eq!(stamps.1.to_string(), "(1,0)");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum TreeJoinError {
    /// The ids overlap.
    #[error(
        "cannot join: the ids {} and {} overlap, so one stamp is a copy or was restored from \
         before a fork; merge what it knows, and drop it",
        .stamps.0.id, .stamps.1.id
    )]
    Overlap {
        /// Both stamps, unchanged.
        stamps: Box<(TreeStamp, TreeStamp)>,
    },
}
