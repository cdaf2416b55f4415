//! The history of a shard's log.

mod bytes;

pub use bytes::LineageBytesError;

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;

use thiserror::Error;

use super::Position;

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

/// # Recording and looking up epochs
impl Lineage {
    /// The maximum number of earlier logs, and of other shards, that a lineage remembers. A shard
    /// that fails over more often must [`forget`](Self::forget) the oldest.
    pub const MAX_ORIGINS: usize = 256;

    /// A log without a history.
    pub const fn new(shard: u64, epoch: u64) -> Self {
        Self {
            shard,
            epoch,
            origins: BTreeMap::new(),
            ancestors: BTreeMap::new(),
        }
    }

    /// Begins a new epoch with everything up to index `kept`, and nothing after it.
    ///
    /// **No other node** may ever have led the shard in this epoch, not even for a moment. Use a
    /// number from whoever elects the leader, such as the term of an election or the fencing token
    /// of a lease.
    ///
    /// # Errors
    ///
    /// Fails if `epoch` is not above the current one, or if there are already
    /// [`MAX_ORIGINS`](Self::MAX_ORIGINS) origins. The lineage is then unchanged.
    pub fn failover(
        &mut self,
        epoch: u64,
        kept: u64,
        indexes: Indexes,
    ) -> Result<(), LineageError> {
        if epoch <= self.epoch {
            return Err(LineageError::EpochNotAbove {
                epoch,
                last: self.epoch,
            });
        }
        if self.origins.len() >= Self::MAX_ORIGINS {
            return Err(LineageError::TooManyOrigins);
        }
        for origin in self.origins.values_mut() {
            *origin = origin.cut(kept, indexes);
        }
        let last = (self.shard, self.epoch);
        self.origins.insert(
            last,
            Kept {
                up_to: kept,
                indexes,
            },
        );
        self.epoch = epoch;
        Ok(())
    }

    /// The log of a shard that begins with the data of its parents, each up to an index. A split
    /// gives one parent several heirs. A merge gives several parents one heir.
    ///
    /// The heir can have a new shard number or that of a parent. Give all heirs of a split the same
    /// epoch. It must be above every epoch in which a parent ever had a leader.
    ///
    /// # Errors
    ///
    /// Fails if `epoch` is not above those of all parents, if `shard` is the number of a shard that
    /// ended before them, or if there would be more than [`MAX_ORIGINS`](Self::MAX_ORIGINS)
    /// origins.
    pub fn heir(shard: u64, epoch: u64, parents: &[(&Self, u64)]) -> Result<Self, LineageError> {
        let mut heir = Self::new(shard, epoch);
        for &(parent, kept) in parents {
            if epoch <= parent.epoch {
                return Err(LineageError::EpochNotAbove {
                    epoch,
                    last: parent.epoch,
                });
            }
            for (origin, of_parent) in parent.up_to(kept) {
                match heir.origins.entry(origin) {
                    Entry::Vacant(place) => {
                        place.insert(of_parent);
                    }
                    // The parents have a common ancestor. The heir only has what both of them kept.
                    Entry::Occupied(mut place) => {
                        let up_to = &mut place.get_mut().up_to;
                        *up_to = of_parent.up_to.min(*up_to);
                    }
                }
            }
            let grandparents = parent.ancestors.iter().map(|(&shard, &end)| (shard, end));
            for (ancestor, end) in grandparents.chain([(parent.shard, epoch)]) {
                let last = heir.ancestors.entry(ancestor).or_default();
                *last = end.max(*last);
            }
        }
        let goes_on = parents.iter().any(|(parent, _)| parent.shard == shard);
        if heir.ancestors.remove(&shard).is_some() && !goes_on {
            return Err(LineageError::ShardEnded { shard });
        }
        // If a parent has forgotten a common ancestor, nobody knows how much of it the heir has.
        heir.origins.retain(|&(shard, epoch), _| {
            let mut parents = parents.iter();
            parents.all(|(parent, _)| parent.knows(shard, epoch) || !parent.concerns(shard, epoch))
        });
        if heir.origins.len().max(heir.ancestors.len()) > Self::MAX_ORIGINS {
            return Err(LineageError::TooManyOrigins);
        }
        Ok(heir)
    }

    /// Where in this log a position of this shard or of an ancestor is.
    pub fn place(&self, shard: u64, position: Position) -> Placed {
        if (shard, position.epoch) == (self.shard, self.epoch) {
            return Placed::At {
                index: position.index,
            };
        }
        if !self.concerns(shard, position.epoch) {
            return Placed::Apart;
        }
        match self.origins.get(&(shard, position.epoch)) {
            None => Placed::Unknown,
            Some(kept) if position.index > kept.up_to => Placed::Lost { kept: kept.up_to },
            Some(kept) => Placed::At {
                index: match kept.indexes {
                    Indexes::StartOver => 0,
                    Indexes::Continue => position.index,
                },
            },
        }
    }

    /// Forgets how an earlier epoch ended, to make room. Its positions then become
    /// [`Placed::Unknown`].
    pub fn forget(&mut self, shard: u64, epoch: u64) {
        self.origins.remove(&(shard, epoch));
    }

    /// Forgets an ancestor, to make room. Positions of that shard then become [`Placed::Apart`], so
    /// they are no longer required.
    ///
    /// Call this only after all tokens have expired that were issued before the split or merge.
    pub fn disown(&mut self, shard: u64) {
        self.origins.retain(|&(other, _), _| other != shard);
        self.ancestors.remove(&shard);
    }

    /// The shard to which the log belongs.
    pub const fn shard(&self) -> u64 {
        self.shard
    }

    /// The current epoch.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The other shards that this log comes from, each with the first epoch of which this log has
    /// no entries: the epoch in which an heir of that shard began.
    pub fn ancestors(&self) -> impl Iterator<Item = (u64, u64)> {
        self.ancestors.iter().map(|(&shard, &end)| (shard, end))
    }

    /// Whether this log should contain the entries of that log, or know that they were lost.
    fn concerns(&self, shard: u64, epoch: u64) -> bool {
        let end = self.ancestors.get(&shard);
        shard == self.shard || end.is_some_and(|&end| epoch < end)
    }

    fn knows(&self, shard: u64, epoch: u64) -> bool {
        (shard, epoch) == (self.shard, self.epoch) || self.origins.contains_key(&(shard, epoch))
    }

    /// What an heir takes over if this log ends at `kept`.
    fn up_to(&self, kept: u64) -> impl Iterator<Item = ((u64, u64), Kept)> {
        let indexes = Indexes::StartOver;
        let own = Kept {
            up_to: kept,
            indexes,
        };
        let origins = self.origins.iter();
        let older = origins.map(move |(&origin, of)| (origin, of.cut(kept, indexes)));
        older.chain(core::iter::once(((self.shard, self.epoch), own)))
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
