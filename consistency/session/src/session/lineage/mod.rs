//! The history of a shard's log.

// First, because rustdoc lists the methods of `Lineage` in the order of the modules.
mod epochs;

mod bytes;

pub use bytes::LineageBytesError;

use alloc::collections::BTreeMap;

use thiserror::Error;

/// The history of a shard's log: how its earlier epochs ended, and what it took over from shards
/// that were split or merged.
///
/// Suppose a session has seen index 17 of epoch 0, and then a lagging replica took over in epoch 1.
/// Two numbers cannot tell whether index 17 survived. It did if epoch 1 began after it, and was
/// lost if epoch 1 began before it. PostgreSQL stores this in a timeline history file, Kafka in a
/// leader epoch cache. A replica stores a lineage with its log, [as bytes](Self::to_bytes), and
/// [admits](super::Session::admit_by) sessions by it. What the lineage does not know is reported as
/// unknown, and never as present.
///
/// | Event | Call | Indexes |
/// |---|---|---|
/// | a replica took over, and the log continues | [`failover`](Self::failover) | [continue](Indexes::Continue) |
/// | the log was replaced, for example by a backup | [`failover`](Self::failover) on the backup's lineage | [start over](Indexes::StartOver) |
/// | the shard was split | [`heir`](Self::heir) of one parent, for each child | start over |
/// | shards were merged | [`heir`](Self::heir) of all parents | start over |
///
/// ```
/// use quorate_session::session::{Indexes, Lineage, Placed, Position};
///
/// // A replica that had applied index 15 of epoch 0 became the leader in epoch 1.
/// let mut shard = Lineage::new(0, 0);
/// shard.failover(1, 15, Indexes::Continue)?;
/// assert_eq!(shard.place(0, Position::new(0, 12)), Placed::At { index: 12 });
/// assert_eq!(shard.place(0, Position::new(0, 17)), Placed::Lost { kept: 15 });
/// assert_eq!(shard.place(0, Position::new(7, 1)), Placed::Unknown);
///
/// // The shard was split at index 40 of epoch 1. Both children begin with everything up to there.
/// let child = Lineage::heir(1, 2, &[(&shard, 40)])?;
/// assert_eq!(child.place(0, Position::new(1, 33)), Placed::At { index: 0 });
/// assert_eq!(child.place(0, Position::new(0, 17)), Placed::Lost { kept: 15 });
/// // Later entries of the parent do not belong to the child.
/// assert_eq!(child.place(0, Position::new(2, 8)), Placed::Apart);
/// # Ok::<(), quorate_session::session::LineageError>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Lineage {
    shard: u64,
    epoch: u64,
    /// For each earlier log, by shard and epoch, how much of it this log has.
    origins: BTreeMap<(u64, u64), Kept>,
    /// The other shards that this log comes from, each with the first epoch of which this log has
    /// no entries.
    ancestors: BTreeMap<u64, u64>,
}

/// How the indexes of a new epoch relate to those of the previous one.
///
/// ```
/// use quorate_session::session::{Indexes, Lineage, Placed, Position};
///
/// let mut restored = Lineage::new(0, 0);
/// restored.failover(1, 500, Indexes::StartOver)?;
/// // Index 0 of the new epoch already has everything that was kept.
/// assert_eq!(restored.place(0, Position::new(0, 499)), Placed::At { index: 0 });
/// # Ok::<(), quorate_session::session::LineageError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Indexes {
    /// Both epochs have the same entries at the same indexes, up to the last kept one.
    Continue,
    /// The new epoch starts at index 0, and that state has everything that was kept.
    StartOver,
}

/// Where a position of another epoch or shard is in a log. Returned by [`Lineage::place`].
///
/// ```
/// use quorate_session::session::{Lineage, Placed, Position};
///
/// let shard = Lineage::new(3, 0);
/// assert_eq!(shard.place(3, Position::new(0, 9)), Placed::At { index: 9 });
/// assert_eq!(shard.place(3, Position::new(1, 2)), Placed::Unknown);
/// assert_eq!(shard.place(4, Position::new(0, 9)), Placed::Apart);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Placed {
    /// The log has it.
    At {
        /// The lowest index, in the log's current epoch, at which it is included.
        index: u64,
    },
    /// The log does not have it and never will: the earlier log ended before it.
    Lost {
        /// The last index of the earlier log that was kept.
        kept: u64,
    },
    /// The position belongs to a log that this one took nothing from. So nothing of it is missing
    /// here.
    Apart,
    /// The lineage should know the position, but was never told or has forgotten.
    Unknown,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Kept {
    up_to: u64,
    indexes: Indexes,
}

impl Kept {
    /// How much is left of this origin when the current log ends at `kept`.
    fn cut(self, kept: u64, indexes: Indexes) -> Self {
        match self.indexes {
            // The current epoch began with all of this origin, so it cannot lose any of it.
            Indexes::StartOver => self,
            Indexes::Continue => Self {
                up_to: self.up_to.min(kept),
                indexes,
            },
        }
    }
}

/// Why a lineage could not be created or continued.
///
/// ```
/// use quorate_session::session::{Indexes, Lineage};
///
/// let error = Lineage::new(0, 3).failover(3, 10, Indexes::Continue).unwrap_err();
/// assert_eq!(
///     error.to_string(),
///     "epoch 3 cannot follow epoch 3. Use an epoch above those of all earlier logs"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[non_exhaustive]
pub enum LineageError {
    /// The new epoch is not above an earlier one.
    #[error(
        "epoch {epoch} cannot follow epoch {last}. Use an epoch above those of all earlier logs"
    )]
    EpochNotAbove {
        /// The new epoch.
        epoch: u64,
        /// The earlier epoch.
        last: u64,
    },
    /// The heir would reuse the number of an ancestor that has ended.
    #[error("cannot reuse the number of shard {shard}, which has ended. Choose a new number")]
    ShardEnded {
        /// The number.
        shard: u64,
    },
    /// More than [`Lineage::MAX_ORIGINS`].
    #[error(
        "the lineage has more than {} earlier logs or shards. Call Lineage::forget or \
         Lineage::disown for those to which no session token refers",
        Lineage::MAX_ORIGINS
    )]
    TooManyOrigins,
}
