//! How far a session has read and written in one shard.

use alloc::vec::Vec;

use crate::session::{Guarantees, Op, Position};

/// The highest index that a session has read and written in one epoch of a shard.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Watermarks {
    pub(super) read: Option<u64>,
    pub(super) written: Option<u64>,
}

impl Watermarks {
    pub(super) const NOTHING: Self = Self {
        read: None,
        written: None,
    };

    pub(super) const fn read(index: u64) -> Self {
        Self {
            read: Some(index),
            written: None,
        }
    }

    pub(super) const fn written(index: u64) -> Self {
        Self {
            read: None,
            written: Some(index),
        }
    }

    pub(super) fn join(self, other: Self) -> Self {
        Self {
            read: self.read.max(other.read),
            written: self.written.max(other.written),
        }
    }

    fn only_above(self, index: u64) -> Self {
        Self {
            read: self.read.filter(|&read| read > index),
            written: self.written.filter(|&written| written > index),
        }
    }

    /// The index that a replica must have applied before `op`: Terry et al. 1994, table 2.
    fn required(self, op: Op, guarantees: Guarantees) -> Option<u64> {
        let (by_reads, by_writes) = op.guarantees();
        let read = self.read.filter(|_| guarantees.contains(by_reads));
        let written = self.written.filter(|_| guarantees.contains(by_writes));
        read.max(written)
    }
}

/// What a session has seen of one shard. Positions of different epochs do not compare, so each
/// epoch has its own entry.
///
/// Most shards have one epoch, which needs no allocation.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(in crate::session) struct SeenByEpoch {
    first: Option<(u64, Watermarks)>,
    /// The epochs above `first`, ascending.
    more: Vec<(u64, Watermarks)>,
}

impl SeenByEpoch {
    pub(super) fn observe(&mut self, epoch: u64, seen: Watermarks) {
        match &mut self.first {
            None => self.first = Some((epoch, seen)),
            Some((first, of_first)) if *first == epoch => *of_first = of_first.join(seen),
            Some(first) if epoch < first.0 => {
                self.more.insert(0, *first);
                *first = (epoch, seen);
            }
            Some(_) => match self.more.binary_search_by_key(&epoch, |&(epoch, _)| epoch) {
                Ok(at) => {
                    if let Some((_, old)) = self.more.get_mut(at) {
                        *old = old.join(seen);
                    }
                }
                Err(at) => self.more.insert(at, (epoch, seen)),
            },
        }
    }

    pub(super) fn join(&mut self, other: &Self) {
        for (epoch, seen) in other.iter() {
            self.observe(epoch, seen);
        }
    }

    /// Drops everything up to a position that every replica has applied.
    pub(super) fn drop_stable(&mut self, stable: Position) {
        self.update(|epoch, seen| {
            if epoch == stable.epoch {
                seen.only_above(stable.index)
            } else {
                seen
            }
        });
    }

    /// Replaces the entry of each epoch, and removes those that become empty.
    pub(super) fn update(&mut self, mut update: impl FnMut(u64, Watermarks) -> Watermarks) {
        let mut updated = Self::default();
        for (epoch, seen) in self.iter() {
            let seen = update(epoch, seen);
            if seen != Watermarks::NOTHING {
                updated.observe(epoch, seen);
            }
        }
        *self = updated;
    }

    /// The positions that a replica must have applied before `op`.
    pub(super) fn required(
        &self,
        op: Op,
        guarantees: Guarantees,
    ) -> impl Iterator<Item = Position> + '_ {
        self.iter().filter_map(move |(epoch, seen)| {
            let index = seen.required(op, guarantees)?;
            Some(Position { epoch, index })
        })
    }

    /// The positions that must come before a write, recorded as reads.
    pub(super) fn prerequisites(&self, guarantees: Guarantees) -> Self {
        let mut prerequisites = Self::default();
        for position in self.required(Op::Write, guarantees) {
            prerequisites.observe(position.epoch, Watermarks::read(position.index));
        }
        prerequisites
    }

    /// The epochs, ascending.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, Watermarks)> + '_ {
        self.first.iter().chain(&self.more).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    /// The number of epochs.
    pub(super) fn len(&self) -> usize {
        usize::from(self.first.is_some()).saturating_add(self.more.len())
    }

    /// The last epoch and the highest index in it. The shard with the lowest is the first to lose
    /// its own entry.
    pub(super) fn last(&self) -> (u64, Option<u64>) {
        let last = self.more.last().or(self.first.as_ref());
        last.map_or((0, None), |(epoch, seen)| {
            (*epoch, seen.read.max(seen.written))
        })
    }
}
