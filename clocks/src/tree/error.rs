//! Errors of stamps that count events or learn what others know.

use super::TreeEvent;
use super::id::Id;
use super::step::{Leaf, width};

/// Somebody knows events of our id that we do not know. Nothing was changed.
///
/// Only the owner of an id counts events in it. So either our stamp is **older than what we have
/// sent**, for example after a restart from a backup, or the id has a second owner, or the event is
/// forged. If we continued with this stamp, others would ignore our new events as known ones. Drop
/// the stamp, and ask a member for a [new id](crate::TreeStamp::fork).
///
/// ```
/// use quorate_clocks::{TreeReceiveError, TreeStamp};
///
/// let (mut ann, mut bob) = TreeStamp::seed().fork()?;
/// let backup = ann.to_bytes();
/// bob.receive(&ann.send()?)?;
///
/// // The disk is lost, and the backup is older than what Bob received.
/// let mut ann = TreeStamp::from_bytes(&backup)?;
/// let refused = ann.receive(&bob.send()?).unwrap_err();
/// let TreeReceiveError::Amnesia(amnesia) = refused else { panic!("{refused}") };
/// assert_eq!((amnesia.ours, amnesia.theirs), (0, 1));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "this stamp has counted to {ours} within its id, but others know of a count of {theirs}: the \
     stamp is older than what it has sent, or its id has a second owner; drop it and fork the \
     stamp of another member"
)]
#[non_exhaustive]
pub struct TreeAmnesia {
    /// Our count, in the first part of the id where others know more.
    pub ours: u64,
    /// Their count for that part.
    pub theirs: u64,
}

impl TreeAmnesia {
    pub(super) fn check(id: &Id, ours: &TreeEvent, theirs: &TreeEvent) -> Result<(), Self> {
        let mut end = 0;
        for part in ours.overlaps(theirs) {
            let ours = part.left;
            let theirs = part.right;
            let start = end;
            end += width(part.depth);
            if theirs > ours && id.owns_some_of(start, end) {
                return Err(Self { ours, theirs });
            }
        }
        Ok(())
    }
}

/// A stamp cannot receive a message. Nothing was changed, and nothing was learned from the message.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum TreeReceiveError {
    /// The sender knows more of our events than we do.
    #[error("{0}")]
    Amnesia(#[from] TreeAmnesia),
    /// The count is at its maximum.
    #[error("{0}")]
    Exhausted(#[from] TreeExhausted),
}

/// The count of a stamp is at its maximum. The stamp is unchanged.
///
/// At one event per microsecond, counting that far takes four thousand years. So the stamp, or one
/// that was joined with it, was decoded from forged bytes.
///
/// ```
/// use quorate_clocks::TreeStamp;
///
/// let forged = [&[0b0100_0000, 0][..], &[0xFF; 8], &[0x01]].concat();
/// let mut stamp = TreeStamp::from_bytes(&forged)?;
/// assert_eq!(stamp.event().unwrap_err().limit, (1 << 57) - 1);
/// assert_eq!(stamp.to_bytes(), forged);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "an interval tree clock cannot count past {limit}: the stamp was decoded from invalid bytes; \
     drop it and fork the stamp of another member"
)]
#[non_exhaustive]
pub struct TreeExhausted {
    /// The maximum count.
    pub limit: u64,
}

impl TreeExhausted {
    pub(super) const fn new() -> Self {
        Self {
            limit: Leaf::MAX_HEIGHT,
        }
    }
}
