//! What a session has seen of the shards of one service.

use alloc::collections::BTreeMap;

use super::watermarks::{SeenByEpoch, Watermarks};
use crate::session::Guarantees;

/// What a session has seen of the shards that have no entry of their own.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Unlisted {
    /// At most this of each of them. Mostly nothing.
    AtMost(SeenByEpoch),
    /// The token no longer knows: the session may have seen anything.
    Unknown,
}

impl Unlisted {
    pub(super) fn is(&self, seen: &SeenByEpoch) -> bool {
        matches!(self, Self::AtMost(bound) if bound == seen)
    }
}

impl Default for Unlisted {
    fn default() -> Self {
        Self::AtMost(SeenByEpoch::default())
    }
}

/// What a session has seen of one service: a value for every possible shard. Only the shards that
/// differ from `unlisted` are stored.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Service {
    pub(super) unlisted: Unlisted,
    pub(super) shards: BTreeMap<u64, SeenByEpoch>,
}

impl Service {
    /// The session may have seen anything of every shard.
    pub(super) const UNKNOWN: Self = Self {
        unlisted: Unlisted::Unknown,
        shards: BTreeMap::new(),
    };

    /// What was seen of a shard, or `None` if the token no longer knows.
    pub(super) fn seen(&self, shard: u64) -> Option<&SeenByEpoch> {
        match (self.shards.get(&shard), &self.unlisted) {
            (Some(seen), _) | (None, Unlisted::AtMost(seen)) => Some(seen),
            (None, Unlisted::Unknown) => None,
        }
    }

    pub(super) fn set(&mut self, shard: u64, seen: SeenByEpoch) {
        if self.unlisted.is(&seen) {
            self.shards.remove(&shard);
        } else {
            self.shards.insert(shard, seen);
        }
    }

    /// Returns whether this may have added an entry.
    pub(super) fn observe(&mut self, shard: u64, epoch: u64, seen: Watermarks) -> bool {
        let is_listed = self.shards.contains_key(&shard);
        let of_shard = match (self.shards.get_mut(&shard), &self.unlisted) {
            (Some(of_shard), _) => of_shard,
            (None, Unlisted::AtMost(bound)) => {
                self.shards.entry(shard).or_insert_with(|| bound.clone())
            }
            (None, Unlisted::Unknown) => return false,
        };
        let before = of_shard.len();
        of_shard.observe(epoch, seen);
        let has_more = !is_listed || of_shard.len() > before;
        if self.unlisted.is(of_shard) {
            self.shards.remove(&shard);
        }
        has_more
    }

    /// Adds, shard by shard, what another token has seen of this service.
    pub(super) fn join(&mut self, other: &Self) {
        match &other.unlisted {
            Unlisted::AtMost(bound) => {
                for (shard, ours) in &mut self.shards {
                    if !bound.is_empty() && !other.shards.contains_key(shard) {
                        ours.join(bound);
                    }
                }
            }
            Unlisted::Unknown => self
                .shards
                .retain(|shard, _| other.shards.contains_key(shard)),
        }
        for (&shard, theirs) in &other.shards {
            let ours = match (self.shards.get_mut(&shard), &self.unlisted) {
                (Some(ours), _) => ours,
                (None, Unlisted::AtMost(bound)) => {
                    self.shards.entry(shard).or_insert_with(|| bound.clone())
                }
                (None, Unlisted::Unknown) => continue,
            };
            ours.join(theirs);
        }
        match (&mut self.unlisted, &other.unlisted) {
            (Unlisted::AtMost(ours), Unlisted::AtMost(theirs)) => ours.join(theirs),
            (unlisted, _) => *unlisted = Unlisted::Unknown,
        }
        self.drop_redundant();
    }

    /// Removes the entry of a shard, and raises the upper bound of the unlisted shards to cover it.
    pub(super) fn unlist(&mut self, shard: u64) {
        if let Some(seen) = self.shards.remove(&shard)
            && let Unlisted::AtMost(bound) = &mut self.unlisted
        {
            bound.join(&seen);
        }
    }

    /// Removes entries that say the same as `unlisted`, so that equal tokens have equal bytes.
    pub(super) fn drop_redundant(&mut self) {
        let unlisted = &self.unlisted;
        self.shards.retain(|_, seen| !unlisted.is(seen));
    }

    pub(super) fn prerequisites(&self, guarantees: Guarantees) -> Self {
        let shards = self.shards.iter();
        let mut prerequisites = Self {
            unlisted: match &self.unlisted {
                Unlisted::AtMost(bound) => Unlisted::AtMost(bound.prerequisites(guarantees)),
                Unlisted::Unknown => Unlisted::Unknown,
            },
            shards: shards
                .map(|(&shard, seen)| (shard, seen.prerequisites(guarantees)))
                .collect(),
        };
        prerequisites.drop_redundant();
        prerequisites
    }

    /// The number of entries that count towards [`Token::MAX_ENTRIES`](super::Token::MAX_ENTRIES).
    pub(super) fn entries(&self) -> usize {
        let unlisted = match &self.unlisted {
            Unlisted::AtMost(bound) => bound.len(),
            Unlisted::Unknown => 0,
        };
        let shards = self.shards.values().map(|seen| seen.len().max(1));
        shards.fold(unlisted.saturating_add(1), usize::saturating_add)
    }
}
