//! Records how one epoch followed another, and places earlier positions.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;

use super::{Indexes, Kept, Lineage, LineageError, Placed};
use crate::session::Position;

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
    pub(super) fn concerns(&self, shard: u64, epoch: u64) -> bool {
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
