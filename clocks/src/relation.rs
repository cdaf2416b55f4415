//! The relation of two events: before, after, equal or concurrent.

use core::cmp::Ordering;
use core::fmt;

/// The relation of two events in the order of cause and effect.
///
/// Happens-before (Lamport 1978) is a partial order: either one event can have influenced the
/// other, or neither can. Rust's `PartialOrd` expresses the second case as `None`, which is easy to
/// overlook and makes `<` and `sort` wrong.
///
/// ```
/// use quorate_clocks::Relation;
///
/// assert_eq!(Relation::Before.reverse(), Relation::After);
/// assert!(Relation::Concurrent.is_conflict());
/// assert!(Relation::Equal.includes() && Relation::After.includes());
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Relation {
    /// The first happened before the second, and can have influenced it.
    Before,
    /// The second happened before the first, and can have influenced it.
    After,
    /// They are the same event, or the same state of knowledge.
    Equal,
    /// Neither can have influenced the other.
    Concurrent,
}

impl Relation {
    /// The relation of the second event to the first.
    #[must_use]
    pub const fn reverse(self) -> Self {
        match self {
            Self::Before => Self::After,
            Self::After => Self::Before,
            Self::Equal | Self::Concurrent => self,
        }
    }

    /// Whether the first includes everything that the second knows: `After` or `Equal`.
    pub const fn includes(self) -> bool {
        matches!(self, Self::After | Self::Equal)
    }

    /// Whether each knows something that the other does not, so that the two must be merged.
    pub const fn is_conflict(self) -> bool {
        matches!(self, Self::Concurrent)
    }

    /// Converts to the standard library's type. [`Concurrent`](Self::Concurrent) becomes `None`.
    pub const fn to_ordering(self) -> Option<Ordering> {
        match self {
            Self::Before => Some(Ordering::Less),
            Self::Equal => Some(Ordering::Equal),
            Self::After => Some(Ordering::Greater),
            Self::Concurrent => None,
        }
    }

    /// The relation of two states, from whether each has something that the other lacks.
    pub const fn from_surplus(first: bool, second: bool) -> Self {
        match (first, second) {
            (false, false) => Self::Equal,
            (true, false) => Self::After,
            (false, true) => Self::Before,
            (true, true) => Self::Concurrent,
        }
    }
}

impl fmt::Display for Relation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Before => "before",
            Self::After => "after",
            Self::Equal => "equal",
            Self::Concurrent => "concurrent",
        })
    }
}

/// Compares stamps by cause and effect.
///
/// Clocks differ in how much their stamps reveal. Version vectors and interval trees always know
/// the relation. Lamport and hybrid stamps know it only for two stamps of one node, and for equal
/// stamps of different nodes. Time intervals know it if they do not overlap.
///
/// Every implementation must keep three laws: `a.relate(&a)` is `Equal` or `None`, `a.relate(&b)`
/// is the reverse of `b.relate(&a)`, and `Before` and `Equal` are transitive where they are known.
///
/// ```
/// use quorate_clocks::{Causality, LamportStamp, NodeId, Relation};
///
/// let stamp = |time, node| LamportStamp { time, node: NodeId(node) };
/// assert_eq!(stamp(1, 7).relate(&stamp(2, 7)), Some(Relation::Before));
/// // A smaller number of another node: the events may be unrelated.
/// assert_eq!(stamp(1, 7).relate(&stamp(2, 8)), None);
/// ```
pub trait Causality {
    /// The relation of this event to the other, or `None` if the stamps do not tell.
    fn relate(&self, other: &Self) -> Option<Relation>;
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    const ALL: [Relation; 4] = [
        Relation::Before,
        Relation::After,
        Relation::Equal,
        Relation::Concurrent,
    ];

    #[test]
    fn reversing_twice_changes_nothing_and_reverses_the_ordering() {
        for relation in ALL {
            assert_eq!(relation.reverse().reverse(), relation);
            let reversed = relation.to_ordering().map(Ordering::reverse);
            assert_eq!(relation.reverse().to_ordering(), reversed);
        }
    }

    #[test]
    fn a_surplus_on_one_side_is_an_order() {
        for (first, second) in [(false, false), (false, true), (true, false), (true, true)] {
            let relation = Relation::from_surplus(first, second);
            assert_eq!(Relation::from_surplus(second, first), relation.reverse());
            assert_eq!(relation.includes(), !second);
            assert_eq!(relation.is_conflict(), first && second);
        }
    }
}
