//! A position in a shard's log.

use core::cmp::Ordering;
use core::fmt;

/// A position in a shard's log. It stands for the state of a replica that has applied the log up to
/// there.
///
/// A **shard** is anything with one log of growing indexes: a Raft group, a partition, or a primary
/// with its standbys. Stores with a single log use shard 0.
///
/// An **epoch** identifies one log of the shard. A store must begin a new epoch whenever the end of
/// the log may have been lost: when a lagging replica took over, when a backup was restored, when a
/// shard was split or merged. Two logs of a shard never have the same epoch. PostgreSQL calls this
/// a timeline, Kafka a leader epoch. A Raft group never loses acknowledged entries, so it stays in
/// epoch 0 through all its terms. A bare index means epoch 0.
///
/// Positions of different epochs do not compare: index 9 of one log says nothing about index 8 of
/// another. A [`Lineage`](super::Lineage) knows how one epoch followed another.
///
/// ```
/// use quorate_session::session::Position;
///
/// let (before, after) = (Position::new(0, 500), Position::new(0, 620));
/// assert!(before < after);
/// assert_eq!(before, 500.into());
/// let restored = Position::new(1, 10);
/// assert_eq!(restored.partial_cmp(&before), None);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct Position {
    pub epoch: u64,
    /// 0 is the state in which the epoch began.
    pub index: u64,
}

impl Position {
    /// A position by its epoch and index.
    pub const fn new(epoch: u64, index: u64) -> Self {
        Self { epoch, index }
    }

    /// Whether this is where every original shard begins. A session that has seen only this has
    /// seen nothing.
    pub(super) fn is_beginning(self) -> bool {
        self.index == 0 && self.epoch == 0
    }
}

/// An index of epoch 0.
impl From<u64> for Position {
    fn from(index: u64) -> Self {
        Self { epoch: 0, index }
    }
}

/// Positions of different epochs have no order.
impl PartialOrd for Position {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self.epoch == other.epoch).then(|| self.index.cmp(&other.index))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "index {} of epoch {}", self.index, self.epoch)
    }
}
