//! The possible revisions of a key, or the possible tokens of a grant.

use alloc::sync::Arc;
use alloc::vec::Vec;

/// The maximum number of excluded revisions in a state. Only a store that refuses many conditions
/// without returning a revision reaches it.
const MAX_EXCLUDED: usize = 16;

/// The possible revisions of the last write to a key.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Revision {
    Exactly(u64),
    AtLeast(u64),
    /// Like `AtLeast`, with exceptions.
    Except(Arc<Except>),
}

#[derive(Debug, Eq, Hash, PartialEq)]
pub(super) struct Except {
    /// This revision is possible.
    least: u64,
    /// Sorted, without duplicates, all higher than `least`.
    excluded: Vec<u64>,
}

impl Revision {
    pub(super) fn least(&self) -> u64 {
        match self {
            Self::Exactly(least) | Self::AtLeast(least) => *least,
            Self::Except(known) => known.least,
        }
    }

    pub(super) fn may_be(&self, revision: u64) -> bool {
        match self {
            Self::Exactly(known) => revision == *known,
            Self::AtLeast(least) => revision >= *least,
            Self::Except(known) => {
                revision >= known.least && known.excluded.binary_search(&revision).is_err()
            }
        }
    }

    /// After a write that returned `told`, or `None` if that is impossible.
    pub(super) fn after_write(&self, told: Option<u64>) -> Option<Self> {
        let least = self.least();
        match told {
            Some(told) => (told > least).then_some(Self::Exactly(told)),
            // If this saturates, the range is still right.
            None => Some(Self::AtLeast(least.saturating_add(1))),
        }
    }

    /// After a delete of a key without a value. Some stores count it as a write, others do not.
    pub(super) fn after_idle_delete(&self, told: Option<u64>) -> Option<Self> {
        let least = self.least();
        match told {
            // The store did not count it as a write.
            Some(0) => Some(self.clone()),
            Some(told) => (told >= least).then_some(Self::Exactly(told)),
            None => Some(Self::AtLeast(least)),
        }
    }

    /// After a read that returned `told`, or `None` if that is impossible.
    pub(super) fn after_read(&self, told: Option<u64>) -> Option<Self> {
        match told {
            Some(told) => self.may_be(told).then_some(Self::Exactly(told)),
            None => Some(self.clone()),
        }
    }

    /// After it is known that the revision is not this one, or `None` if it must be.
    pub(super) fn other_than(&self, revision: u64) -> Option<Self> {
        if !self.may_be(revision) {
            return Some(self.clone());
        }
        let (mut least, mut excluded) = match self {
            Self::Exactly(_) => return None,
            Self::AtLeast(least) => (*least, Vec::new()),
            Self::Except(known) => (known.least, known.excluded.clone()),
        };
        if let Err(place) = excluded.binary_search(&revision) {
            excluded.insert(place, revision);
        }
        // Equal sets must have one representation.
        while excluded.first() == Some(&least) {
            excluded.remove(0);
            least = least.checked_add(1)?;
        }
        // Forgetting the highest exceptions widens the range, which is still right.
        excluded.truncate(MAX_EXCLUDED);
        Some(if excluded.is_empty() {
            Self::AtLeast(least)
        } else {
            Self::Except(Arc::new(Except { least, excluded }))
        })
    }

    /// After it is known that the revision is not below `bound`, or `None` if it must be.
    pub(super) fn at_least(&self, bound: u64) -> Option<Self> {
        match self {
            _ if bound <= self.least() => Some(self.clone()),
            Self::Exactly(_) => None,
            Self::AtLeast(_) => Some(Self::AtLeast(bound)),
            Self::Except(known) => (known.excluded.iter())
                .try_fold(Self::AtLeast(bound), |rest, &one| rest.other_than(one)),
        }
    }

    /// Returns the revision if only one is possible.
    pub(super) const fn known(&self) -> Option<u64> {
        match self {
            Self::Exactly(revision) => Some(*revision),
            Self::AtLeast(_) | Self::Except(_) => None,
        }
    }

    pub(super) fn owned_bytes(&self) -> usize {
        match self {
            Self::Exactly(_) | Self::AtLeast(_) => 0,
            Self::Except(known) => {
                size_of::<Except>() + known.excluded.capacity() * size_of::<u64>()
            }
        }
    }
}
