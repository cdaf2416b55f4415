//! The stamps of Bloom clocks.

use core::cmp::Ordering;
use core::fmt;

use super::BloomVerdict;
use super::counters::{Counters, Places};
use crate::{Actor, Causality, Relation};

/// The time of an event on a [`BloomClock`](crate::BloomClock): the event's name, and a fixed
/// number of counters that summarise the events that it knew.
///
/// [`verdict`](Self::verdict) compares two stamps and says how sure the answer is.
/// [`relate`](Causality::relate) only gives answers that are certain.
///
/// ```
/// use quorate_clocks::{Actor, BloomClock, BloomVerdict, Causality, Incarnation, NodeId, Relation};
///
/// let clock = |node| BloomClock::<4, 64>::new(Actor::new(NodeId(node), Incarnation(1)));
/// let (mut ann, mut bob, mut cid) = (clock(1), clock(2), clock(3));
/// let asked = ann.tick()?;
/// let heard = bob.receive(&asked)?;
/// let other = cid.tick()?;
///
/// // This is certain: if one had known of the other, all its counters would be at least as high.
/// assert_eq!(other.relate(&heard), Some(Relation::Concurrent));
/// // This is nearly certain: each of 4 rows would look like this by accident with a chance of 1/64.
/// assert_eq!(asked.relate(&heard), None);
/// let BloomVerdict::Ordered { relation, chance } = asked.verdict(&heard) else {
///     panic!("not certain")
/// };
/// assert_eq!(relation, Relation::Before);
/// assert!(chance < 1e-7);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Bytes
///
/// `ROWS`, `WIDTH`, node, incarnation, number of the event (from one), the smallest counter, and
/// then how much higher each counter is, row by row. All numbers are LEB128. Each value has one
/// encoding. Decoding fails for another `ROWS` or `WIDTH`, and if a counter that the event raises
/// is at its maximum.
///
/// The counters that an event raises are part of the format. Let `next(s)` be the first number of
/// SplitMix64 with the seed `s`. The generator with the seed
/// `next(next(node) xor incarnation) xor number` gives one number `x` for each row, from the first
/// to the last, and the event raises the counter at index `x × WIDTH / 2⁶⁴`, rounded down.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct BloomStamp<const ROWS: usize = 4, const WIDTH: usize = 64> {
    actor: Actor,
    // At least one.
    number: u64,
    // Without the event itself. None of the counters that it raises is at the maximum.
    known: Counters<ROWS, WIDTH>,
}

impl<const ROWS: usize, const WIDTH: usize> BloomStamp<ROWS, WIDTH> {
    /// Creates the stamp of an event. Returns `None` if `number` is zero or a counter that it
    /// raises is at the maximum.
    pub(super) fn new(actor: Actor, number: u64, known: Counters<ROWS, WIDTH>) -> Option<Self> {
        let is_stamp = number > 0 && known.has_room_at(Places::of(actor, number, WIDTH));
        is_stamp.then_some(Self {
            actor,
            number,
            known,
        })
    }

    /// The actor of the event.
    pub const fn actor(&self) -> Actor {
        self.actor
    }

    /// The number of the event among those of its actor, starting at one.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The counters of what the event knew, without the event itself.
    #[cfg(feature = "alloc")]
    pub(super) const fn known(&self) -> &Counters<ROWS, WIDTH> {
        &self.known
    }

    /// The counters of what the event knew, and the event itself.
    pub(super) fn with_itself(&self) -> Counters<ROWS, WIDTH> {
        let mut known = self.known.clone();
        known.raise(self.places());
        known
    }

    fn places(&self) -> Places<ROWS> {
        Places::of(self.actor, self.number, WIDTH)
    }

    /// Compares two events, and says how sure the answer is.
    ///
    /// The order of two events of one actor is certain, and so is the answer that two events are
    /// concurrent. The answer that an event knew one of another actor is never certain.
    pub fn verdict(&self, other: &Self) -> BloomVerdict {
        use BloomVerdict::{Certain, Contradiction, Ordered};
        if self.actor == other.actor {
            return match self.number.cmp(&other.number) {
                Ordering::Equal if self.known == other.known => Certain(Relation::Equal),
                Ordering::Less if self.chance_before(other).is_some() => Certain(Relation::Before),
                Ordering::Greater if other.chance_before(self).is_some() => {
                    Certain(Relation::After)
                }
                _ => Contradiction,
            };
        }
        // At most one of the two can be before the other, because its counters must be smaller.
        if let Some(chance) = self.chance_before(other) {
            let relation = Relation::Before;
            return Ordered { relation, chance };
        }
        match other.chance_before(self) {
            Some(chance) => Ordered {
                relation: Relation::After,
                chance,
            },
            None => Certain(Relation::Concurrent),
        }
    }

    /// Checks whether this event can have happened before the other. Returns the chance that it
    /// looks so if it did not, or `None` if it certainly did not.
    ///
    /// If the other event knew this one, its counters include everything that this one knew, and
    /// this event. If it did not, neither filter depends on the places of this event, so these are
    /// like random places drawn afterwards. In each row, the chance of drawing a place where the
    /// other filter is higher is the share of such places. It does not matter what else the two
    /// filters have in common.
    fn chance_before(&self, other: &Self) -> Option<f64> {
        self.known.chance_within(self.places(), &other.known)
    }
}

/// Only certain answers: the order of two events of one actor, and that two events are concurrent.
impl<const ROWS: usize, const WIDTH: usize> Causality for BloomStamp<ROWS, WIDTH> {
    fn relate(&self, other: &Self) -> Option<Relation> {
        match self.verdict(other) {
            BloomVerdict::Certain(relation) => Some(relation),
            BloomVerdict::Ordered { .. } | BloomVerdict::Contradiction => None,
        }
    }
}

impl<const ROWS: usize, const WIDTH: usize> fmt::Display for BloomStamp<ROWS, WIDTH> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.number, self.actor)
    }
}
