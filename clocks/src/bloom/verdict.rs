//! The result of comparing two Bloom stamps.

use crate::Relation;

/// The relation of two events according to their Bloom stamps.
///
/// ```
/// use quorate_clocks::{BloomVerdict, Relation};
///
/// let verdict = BloomVerdict::Ordered { relation: Relation::Before, chance: 0.004 };
/// assert_eq!(verdict.within(0.01), Some(Relation::Before));
/// assert_eq!(verdict.within(0.001), None);
/// // Certain answers do not depend on the limit.
/// let certain = BloomVerdict::Certain(Relation::Concurrent);
/// assert_eq!(certain.within(0.0), Some(Relation::Concurrent));
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum BloomVerdict {
    /// The relation is certain.
    Certain(Relation),
    /// The events are in this order, or concurrent. They are certainly not in the opposite order,
    /// and not the same event.
    Ordered {
        /// `Before` or `After`.
        relation: Relation,
        /// The chance that two concurrent events look like this: above 0, at most 1.
        ///
        /// Of all concurrent pairs, at most a fraction `c` gets a chance of `c` or less, whatever
        /// the history. This is not the fraction of wrong verdicts: if a thousand pairs are
        /// concurrent for each ordered one, most verdicts with a chance of 0.01 are wrong.
        ///
        /// The relative rounding error is below 3 × 10⁻¹⁶ for each row.
        chance: f64,
    },
    /// The stamps are impossible: they have the same actor, but neither includes the other. Another
    /// process uses the same identity, the actor lost its state, or a stamp is forged.
    Contradiction,
}

impl BloomVerdict {
    /// The relation if it is certain, or if concurrent events look like this with a chance of at
    /// most `limit`.
    #[must_use]
    pub fn within(self, limit: f64) -> Option<Relation> {
        match self {
            Self::Certain(relation) => Some(relation),
            Self::Ordered { relation, chance } if chance <= limit => Some(relation),
            Self::Ordered { .. } | Self::Contradiction => None,
        }
    }

    /// The verdict with the two stamps exchanged.
    #[must_use]
    pub const fn reverse(self) -> Self {
        match self {
            Self::Certain(relation) => Self::Certain(relation.reverse()),
            Self::Ordered { relation, chance } => Self::Ordered {
                relation: relation.reverse(),
                chance,
            },
            Self::Contradiction => Self::Contradiction,
        }
    }
}
