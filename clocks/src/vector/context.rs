//! A set of events, with gaps.

use alloc::vec::Vec;
use core::fmt;

use super::{Dot, DotRange, VersionVector};
use crate::codec::{Reader, put_varint};
use crate::wire::{DecodeError, finish, read_count};
use crate::{Causality, Relation};

/// A set of events that may have gaps, unlike a [`VersionVector`].
///
/// A version vector can only say "the first five events of an actor". If the fifth event arrives
/// before the fourth, this set stores it as a run of its own, and joins the runs when the fourth
/// arrives. Without gaps, the set is as small as a version vector.
///
/// Each gap takes memory, and senders determine how many there are. So watch
/// [`run_count`](Self::run_count), and request the [missing](Self::gaps) events.
///
/// This is the version vector with exceptions of Malkhi and Terry, "Concise Version Vectors in
/// WinFS" (Distributed Computing 20(3), 2007), and the causal context of Almeida, Shoker, Baquero,
/// "Delta State Replicated Data Types" (JPDC 111, 2018, §7.2).
///
/// ```
/// use quorate_clocks::{Actor, CausalContext, Dot, Incarnation, NodeId};
///
/// let actor = Actor::new(NodeId(1), Incarnation(1));
/// let dot = |counter| Dot { actor, counter };
/// let mut seen = CausalContext::new();
/// for counter in [1, 2, 3, 5] {
///     assert!(seen.observe(dot(counter)));
/// }
/// assert!(seen.contains(dot(5)) && !seen.contains(dot(4)));
/// assert_eq!(seen.floor().get(actor), 3);
/// assert_eq!(seen.gaps().next().expect("the fourth is missing").first(), 4);
///
/// assert!(seen.observe(dot(4)));
/// assert!(!seen.observe(dot(4)), "a duplicate");
/// assert_eq!(seen.floor().get(actor), 5);
/// assert_eq!(seen.run_count(), 1);
/// ```
///
/// # Bytes
///
/// The number of runs as LEB128, then each run as a [`DotRange`], in ascending order. Adjacent runs
/// must be joined.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(try_from = "Vec<DotRange>", into = "Vec<DotRange>")
)]
pub struct CausalContext {
    // Ascending. Between two runs of an actor, at least one event is missing.
    runs: Vec<DotRange>,
}

impl CausalContext {
    /// Creates an empty set.
    pub const fn new() -> Self {
        Self { runs: Vec::new() }
    }

    /// Whether the set contains an event. Always true for counter zero.
    pub fn contains(&self, dot: Dot) -> bool {
        let after = self.runs.partition_point(|run| begins_by(*run, dot));
        let run = after.checked_sub(1).and_then(|at| self.runs.get(at));
        dot.counter == 0 || run.is_some_and(|run| run.contains(dot))
    }

    /// Adds one event. Returns whether it is new.
    ///
    /// This can move all later runs. For many events, use `extend`.
    pub fn observe(&mut self, dot: Dot) -> bool {
        if self.contains(dot) {
            return false;
        }
        let after = self.runs.partition_point(|run| begins_by(*run, dot));
        let mut joined = DotRange::one(dot);
        let mut at = after;
        if let Some(next) = self.runs.get(after).and_then(|next| join(joined, *next)) {
            joined = next;
            self.runs.remove(after);
        }
        let before = after.checked_sub(1).and_then(|at| self.runs.get(at));
        if let Some(previous) = before.and_then(|before| join(*before, joined)) {
            joined = previous;
            at = after - 1;
            self.runs.remove(at);
        }
        self.runs.insert(at, joined);
        true
    }

    /// Adds all events of the other set, in one pass.
    pub fn merge(&mut self, other: &Self) {
        let mut merged: Vec<DotRange> = Vec::with_capacity(self.runs.len());
        let mut mine = self.runs.iter().peekable();
        let mut theirs = other.runs.iter().peekable();
        loop {
            let mine_first = match (mine.peek(), theirs.peek()) {
                (Some(a), Some(b)) => a <= b,
                (Some(_), None) => true,
                (None, _) => false,
            };
            let side = if mine_first { &mut mine } else { &mut theirs };
            let Some(run) = side.next() else { break };
            match merged
                .last_mut()
                .and_then(|last| Some((join(*last, *run)?, last)))
            {
                Some((joined, last)) => *last = joined,
                None => merged.push(*run),
            }
        }
        self.runs = merged;
    }

    /// The relation to the other set. Always known.
    pub fn relation(&self, other: &Self) -> Relation {
        Relation::from_surplus(!other.includes(self), !self.includes(other))
    }

    /// Whether this set contains all events of the other.
    pub fn includes(&self, other: &Self) -> bool {
        let mut mine = self.runs.iter().peekable();
        other.runs.iter().all(|theirs| {
            let end = (theirs.actor(), theirs.last());
            while mine
                .next_if(|run| (run.actor(), run.last()) < end)
                .is_some()
            {}
            mine.peek()
                .is_some_and(|run| run.actor() == theirs.actor() && run.first() <= theirs.first())
        })
    }

    /// The largest version vector whose events are all in the set: those before the first gap of
    /// each actor.
    pub fn floor(&self) -> VersionVector {
        let runs = self.runs().filter(|run| run.first() == 1);
        runs.map(|run| Dot::new(run.actor(), run.last())).collect()
    }

    /// The missing events before the last event of each actor, in ascending order.
    pub fn gaps(&self) -> impl Iterator<Item = DotRange> + '_ {
        let mut before: Option<DotRange> = None;
        self.runs().filter_map(move |run| {
            let previous = before
                .replace(run)
                .filter(|last| last.actor() == run.actor());
            let seen = previous.map_or(0, DotRange::last);
            DotRange::new(run.actor(), seen.saturating_add(1), run.first() - 1)
        })
    }

    /// The events as the longest possible runs, in ascending order.
    pub fn runs(&self) -> impl ExactSizeIterator<Item = DotRange> + '_ {
        self.runs.iter().copied()
    }

    /// The number of runs: one for each actor and one for each gap.
    pub fn run_count(&self) -> usize {
        self.runs.len()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Encodes the set. See [Bytes](Self#bytes).
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Appends the encoded set. See [Bytes](Self#bytes).
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(self.runs.len() as u64, out);
        for run in self.runs() {
            run.encode(out);
        }
    }

    /// Decodes a set. See [Bytes](Self#bytes).
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](Self::to_bytes) returns.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut context = Self::new();
        // A run takes at least four bytes.
        for _ in 0..read_count(&mut reader, 4)? {
            context.append(DotRange::decode(&mut reader)?)?;
        }
        finish(&reader)?;
        Ok(context)
    }

    /// Adds a run, which must come after all others.
    pub(crate) fn append(&mut self, run: DotRange) -> Result<(), DecodeError> {
        let last = self.runs.last();
        if last.is_some_and(|last| *last >= run || join(*last, run).is_some()) {
            let what = "runs are not ascending, or touch";
            return Err(DecodeError::NotCanonical { what });
        }
        self.runs.push(run);
        Ok(())
    }
}

/// Whether a run begins at or before an event.
fn begins_by(run: DotRange, dot: Dot) -> bool {
    (run.actor(), run.first()) <= (dot.actor, dot.counter)
}

/// Joins two runs if no event is missing between them. The second must not begin before the first.
fn join(first: DotRange, second: DotRange) -> Option<DotRange> {
    let touch = first.actor() == second.actor() && second.first() - 1 <= first.last();
    let last = first.last().max(second.last());
    DotRange::new(first.actor(), first.first(), last).filter(|_| touch)
}

impl Causality for CausalContext {
    fn relate(&self, other: &Self) -> Option<Relation> {
        Some(self.relation(other))
    }
}

/// The set of exactly these events.
impl From<DotRange> for CausalContext {
    fn from(range: DotRange) -> Self {
        Self {
            runs: Vec::from([range]),
        }
    }
}

/// The set of exactly these events.
impl FromIterator<Dot> for CausalContext {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut context = Self::new();
        context.extend(dots);
        context
    }
}

/// Adds exactly these events, in any order. Takes the time to sort them.
impl Extend<Dot> for CausalContext {
    fn extend<I: IntoIterator<Item = Dot>>(&mut self, dots: I) {
        let dots = dots.into_iter().filter(|dot| dot.counter > 0);
        let mut runs: Vec<_> = dots.map(DotRange::one).collect();
        runs.sort_unstable();
        // The runs may be adjacent. `merge` joins them.
        self.merge(&Self { runs });
    }
}

/// The set of all events that the vector includes.
impl From<&VersionVector> for CausalContext {
    fn from(vector: &VersionVector) -> Self {
        let runs = vector.iter();
        Self {
            runs: runs
                .filter_map(|(actor, counter)| DotRange::new(actor, 1, counter))
                .collect(),
        }
    }
}

#[cfg(feature = "serde")]
impl TryFrom<Vec<DotRange>> for CausalContext {
    type Error = DecodeError;

    fn try_from(runs: Vec<DotRange>) -> Result<Self, DecodeError> {
        let mut context = Self::new();
        for run in runs {
            context.append(run)?;
        }
        Ok(context)
    }
}

#[cfg(feature = "serde")]
impl From<CausalContext> for Vec<DotRange> {
    fn from(context: CausalContext) -> Self {
        context.runs
    }
}

impl fmt::Display for CausalContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (number, run) in self.runs().enumerate() {
            let comma = if number > 0 { ", " } else { "" };
            write!(f, "{comma}{run}")?;
        }
        f.write_str("}")
    }
}
