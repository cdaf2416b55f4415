//! The version vector.

use alloc::vec::Vec;
use core::fmt;

use super::walk::{Entry, actor, equal, includes, relation};
use super::{Applied, CounterExhausted, Dot, DotRange, Gap};
use crate::small::SmallVec;
use crate::{Actor, Causality, Incarnation, NodeId, Relation};

/// Counts the events of each actor that went into a version. Tells newer versions from conflicting
/// ones.
///
/// Suppose that two replicas change the same record. With timestamps, the later change wins and the
/// other one is lost, even if its author never saw the later one. With version vectors, a version
/// is newer if its vector includes the other. If each vector has events that the other lacks, the
/// versions are **concurrent**, and you can [merge](Self::merge) them.
///
/// The answer is always right. The price is an entry for every actor that ever wrote; no stamp of
/// fixed size can be exact (Charron-Bost, "Concerning the size of logical clocks", 1991).
///
/// Zero counters are not stored, so vectors with the same events are equal, and have the same hash
/// and bytes. There is no `PartialOrd`, because `!(a <= b)` would not mean that `a` is newer.
///
/// Up to eight entries are stored inline. Comparing and merging take one pass, and only merging new
/// actors can allocate.
///
/// ```
/// use quorate_clocks::{Actor, Incarnation, NodeId, Relation, VersionVector};
///
/// let [ann, bob] = [1, 2].map(|node| Actor::new(NodeId(node), Incarnation(1)));
/// let mut draft = VersionVector::new();
/// draft.increment(ann)?;
///
/// // Both edit the draft, without knowing of each other.
/// let (mut anns, mut bobs) = (draft.clone(), draft.clone());
/// anns.increment(ann)?;
/// bobs.increment(bob)?;
/// assert_eq!(anns.relation(&draft), Relation::After);
/// assert_eq!(anns.relation(&bobs), Relation::Concurrent);
///
/// let mut merged = anns.clone();
/// merged.merge(&bobs);
/// assert!(merged.includes(&anns) && merged.includes(&bobs));
/// assert_eq!(merged.to_string(), "{n1.1: 2, n2.1: 1}");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Bytes
///
/// The number of entries, then for each, in ascending order: node, incarnation and counter. All
/// numbers are LEB128. Counters of zero, duplicates and entries out of order are invalid.
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Vec<Dot>", into = "Vec<Dot>"))]
pub struct VersionVector {
    /// In ascending order. Counters are at least one.
    pub(super) entries: SmallVec<Entry, 8>,
}

/// # Creating and reading
impl VersionVector {
    const EMPTY: Self = Self {
        entries: SmallVec::Inline {
            len: 0,
            items: [[0; 3]; 8],
        },
    };

    /// Creates a vector without events.
    pub const fn new() -> Self {
        Self::EMPTY
    }

    /// The number of events of an actor.
    #[inline]
    pub fn get(&self, actor: Actor) -> u64 {
        let entries = self.entries.as_slice();
        let place = self.place(actor).ok();
        place
            .and_then(|at| entries.get(at))
            .map_or(0, |entry| entry[2])
    }

    /// Like [`get`](Self::get), but first tries the entry with the index `guess`, and corrects it.
    #[inline]
    pub(crate) fn get_near(&self, of: Actor, guess: &mut usize) -> u64 {
        let entries = self.entries.as_slice();
        let is_it = |entry: &&Entry| actor(entry) == [of.node.0, of.incarnation.0];
        let entry = entries.get(*guess).filter(is_it).or_else(|| {
            *guess = self.place(of).ok()?;
            entries.get(*guess)
        });
        entry.map_or(0, |entry| entry[2])
    }

    /// The actors that have events, in ascending order, and their event counts.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Actor, u64)> + Clone + '_ {
        let entries = self.entries.as_slice().iter();
        entries.map(|[node, incarnation, counter]| {
            let actor = Actor::new(NodeId(*node), Incarnation(*incarnation));
            (actor, *counter)
        })
    }

    /// The number of actors that have events.
    pub fn len(&self) -> usize {
        self.entries.as_slice().len()
    }

    /// Whether there are no events.
    pub fn is_empty(&self) -> bool {
        self.entries.as_slice().is_empty()
    }
}

/// # Counting events
impl VersionVector {
    /// Counts a new event of an actor, and returns it.
    ///
    /// # Errors
    ///
    /// [`CounterExhausted`] if the counter is at its maximum. The vector is unchanged.
    #[inline]
    pub fn increment(&mut self, actor: Actor) -> Result<Dot, CounterExhausted> {
        let counter = match self.place(actor) {
            Ok(at) => match self.entries.as_mut_slice().get_mut(at) {
                Some(entry) => {
                    let next = entry[2].checked_add(1);
                    entry[2] = next.ok_or_else(|| CounterExhausted::of(actor))?;
                    entry[2]
                }
                None => 1,
            },
            Err(at) => {
                self.entries.insert(at, entry_of(Dot::new(actor, 1)));
                1
            }
        };
        Ok(Dot { actor, counter })
    }

    /// Adds an event **and all earlier ones of its actor**. To add single events, use a
    /// [`CausalContext`](super::CausalContext).
    #[inline]
    pub fn observe(&mut self, dot: Dot) {
        match self.place(dot.actor) {
            Ok(at) => {
                if let Some(entry) = self.entries.as_mut_slice().get_mut(at) {
                    entry[2] = entry[2].max(dot.counter);
                }
            }
            Err(at) if dot.counter > 0 => self.entries.insert(at, entry_of(dot)),
            Err(_) => {}
        }
    }

    /// Adds the next event of an actor, and detects duplicates.
    ///
    /// # Errors
    ///
    /// [`Gap`] if earlier events are missing. The vector is unchanged.
    pub fn apply(&mut self, dot: Dot) -> Result<Applied, Gap> {
        let seen = self.get(dot.actor);
        if dot.counter <= seen {
            return Ok(Applied::Known);
        }
        // `counter` is at least one here.
        let missing = DotRange::new(dot.actor, seen.saturating_add(1), dot.counter - 1);
        if let Some(missing) = missing {
            return Err(Gap::before(missing));
        }
        self.observe(dot);
        Ok(Applied::New)
    }
}

/// # Comparing
impl VersionVector {
    /// Whether the vector includes an event.
    #[inline]
    pub fn contains(&self, dot: Dot) -> bool {
        self.get(dot.actor) >= dot.counter
    }

    /// The relation to the other vector. Always known.
    #[inline]
    pub fn relation(&self, other: &Self) -> Relation {
        relation(self.entries.as_slice(), other.entries.as_slice())
    }

    /// Whether this vector includes all events of the other.
    #[inline]
    pub fn includes(&self, other: &Self) -> bool {
        includes(self.entries.as_slice(), other.entries.as_slice())
    }

    /// The index of an actor's entry, or where to insert it.
    #[inline]
    fn place(&self, of: Actor) -> Result<usize, usize> {
        let key = [of.node.0, of.incarnation.0];
        let entries = self.entries.as_slice();
        entries.binary_search_by(|entry| actor(entry).cmp(&key))
    }
}

pub(super) const fn entry_of(dot: Dot) -> Entry {
    [dot.actor.node.0, dot.actor.incarnation.0, dot.counter]
}

impl Default for VersionVector {
    fn default() -> Self {
        Self::new()
    }
}

impl PartialEq for VersionVector {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        equal(self.entries.as_slice(), other.entries.as_slice())
    }
}

impl Eq for VersionVector {}

impl core::hash::Hash for VersionVector {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.entries.hash(state);
    }
}

impl Causality for VersionVector {
    #[inline]
    fn relate(&self, other: &Self) -> Option<Relation> {
        Some(self.relation(other))
    }
}

/// The event and all earlier ones of its actor.
impl From<Dot> for VersionVector {
    fn from(dot: Dot) -> Self {
        let mut vector = Self::new();
        vector.observe(dot);
        vector
    }
}

/// The smallest vector that includes all these events.
impl FromIterator<Dot> for VersionVector {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut vector = Self::new();
        vector.extend(dots);
        vector
    }
}

/// Takes events in any order, in the time to sort them.
impl Extend<Dot> for VersionVector {
    fn extend<I: IntoIterator<Item = Dot>>(&mut self, dots: I) {
        // New actors far from the end are collected, because inserting each one would move all
        // entries after it.
        let mut early = Vec::new();
        for dot in dots {
            match self.place(dot.actor) {
                Err(at) if self.len() - at > NEAR && dot.counter > 0 => early.push(dot),
                _ => self.observe(dot),
            }
        }
        if !early.is_empty() {
            early.sort_unstable();
            // They are in ascending order, so each is inserted at the end.
            self.merge(&early.into_iter().collect());
        }
    }
}

/// Inserting an actor this close to the end is cheap enough.
const NEAR: usize = 64;

impl fmt::Debug for VersionVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for VersionVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (number, (actor, counter)) in self.iter().enumerate() {
            let comma = if number > 0 { ", " } else { "" };
            write!(f, "{comma}{actor}: {counter}")?;
        }
        f.write_str("}")
    }
}
