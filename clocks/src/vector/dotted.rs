//! The concurrent values of one key.

use alloc::vec::Vec;

use super::{Amnesia, CounterExhausted, Dot, VersionVector};
use crate::{Actor, Causality, Relation};

/// The concurrent values of one key in a replicated store: a dotted version vector set.
///
/// A client reads a key, gets its values and their [`context`](Self::context), and sends the
/// context back with its write. The write replaces the values that the client has read, and leaves
/// those that it has not read.
///
/// A plain version vector cannot tell these apart if several clients write through one server: each
/// write looks concurrent to the next, and the values pile up. Here each value has its own [`Dot`],
/// so two clients that read and write in turns never see more than two values.
///
/// A deletion replaces values without adding one. The set remembers that they were replaced, so a
/// replica that was away cannot bring them back.
///
/// R. Preguiça, C. Baquero, P. S. Almeida, V. Fonte, R. Gonçalves, "Dotted Version Vectors: Logical
/// Clocks for Optimistic Replication" (arXiv 1011.5808, 2010), in the compact form of Almeida,
/// Baquero, Gonçalves, Preguiça, Fonte, "Scalable and Accurate Causality Tracking for Eventually
/// Consistent Stores" (DAIS 2014, §5).
///
/// ```
/// use quorate_clocks::{Actor, DottedSet, Incarnation, NodeId};
///
/// let server = Actor::new(NodeId(1), Incarnation(1));
/// let mut cart = DottedSet::new();
///
/// // Two clients read the empty cart, and both add to it.
/// let empty = cart.context();
/// cart.put(&empty, server, "apples")?;
/// cart.put(&empty, server, "bread")?;
/// assert!(cart.values().eq([&"apples", &"bread"]));
///
/// // A third client reads both values and replaces them with one.
/// let both = cart.context();
/// cart.put(&both, server, "apples and bread")?;
/// assert!(cart.values().eq([&"apples and bread"]));
///
/// // Deleting with the old context has no effect, because its values are already replaced.
/// cart.delete(&both, server)?;
/// assert!(cart.values().eq([&"apples and bread"]));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Clients must be trusted
///
/// A context says which values to replace. A client that makes one up can delete values of every
/// server, even future ones, and use up the counters. [`put`](Self::put) and
/// [`delete`](Self::delete) only detect invented events of their own server. If clients are not
/// trusted, keep the contexts on the server, or authenticate their canonical
/// [bytes](VersionVector#bytes).
///
/// # Restarts
///
/// Save a set before you send it or its context, and before you acknowledge a write. A replica
/// that lost a set, or restored an older copy, must write as a new [incarnation](Actor#restarts).
///
/// # Forgetting a deleted key
///
/// The empty set of a deleted key is a *tombstone*. Keeping it is always safe. To drop it, follow
/// **all** of these rules. Otherwise deleted values return or new ones vanish, without an error.
///
/// 1. **Wait until every replica has the deletion.** The [`context`](Self::context) cannot tell,
///    because `delete` creates no event. So count each put and delete in a second version vector,
///    `applied`, which covers all keys of the replica. With each set, keep a vector `changes` of
///    the events that changed it, and merge both in a sync. Merge a peer's `applied` only together
///    with all sets that it covers. Record each replica's `applied` in a
///    [`MatrixClock`](crate::MatrixClock). Drop an empty set once the matrix's certificate includes
///    its `changes`.
/// 2. **Ignore old messages**, which can still carry the deleted value. Send `applied` with the
///    sets, and ignore a message whose `applied` does not include all stable events. Also ignore
///    the messages of removed replicas.
/// 3. **Write to each new set as a new incarnation.** Tombstones on other replicas and contexts of
///    clients still cover the old counters. Take the [next incarnation](Actor::next_life) whenever
///    you create the set of a missing key, for a client **or for a sync**. Keep that actor with the
///    set, on this replica only. The actor that counts in `applied` stays the same.
/// 4. **Save before you send.** Save the keys, `applied`, the matrix and the last incarnation in
///    one atomic write.
///
/// Dropping has a cost. Each new set adds an actor, and the key's context keeps the old actors as
/// long as any replica or client still has them. If a key is deleted and written in turns, its
/// context can grow with each turn, and clients carry that context. So **drop only tombstones that
/// have been unchanged for a long time**. A key that keeps its sets has one actor for each replica.
///
/// A replica that lost its state must not use a backup, which has deleted values. Replace it by a
/// new `NodeId` with a copy of a peer's data, and with actors of its own for the sets. **Every**
/// replica must [`remove`](crate::MatrixClock::remove) the old member,
/// [`join`](crate::MatrixClock::join) the new one with the copy's `applied`, and save. Only then
/// may the new replica send or receive.
///
/// ```
/// use quorate_clocks::{Actor, DottedSet, Incarnation, MatrixClock, NodeId, VersionVector};
///
/// let [a, b] = [1, 2].map(|node| Actor::new(NodeId(node), Incarnation(1)));
/// let mut matrix = MatrixClock::with_members([a, b])?;
/// let mut applied = VersionVector::new();
/// let mut changes = VersionVector::new();
///
/// // `a` writes a value. `b` gets it, and sends a message that is delayed.
/// let mut here = DottedSet::new();
/// here.put(&VersionVector::new(), a, "old")?;
/// changes.observe(applied.increment(a)?);
/// let mut there = here.clone();
/// matrix.record(b, &applied)?;
/// let applied_in_delayed_message = applied.clone();
///
/// // Rule 1: the deletion is counted, so `a` keeps the tombstone until `b` has saved it.
/// here.delete(&here.context(), a)?;
/// changes.observe(applied.increment(a)?);
/// matrix.record(a, &applied)?;
/// assert!(!matrix.certificate().includes(&changes));
/// there.sync(&here)?;
/// matrix.record(b, &applied)?;
/// assert!(here.is_empty() && matrix.certificate().includes(&changes));
/// drop(here);
///
/// // Rule 2: `a` ignores the delayed message.
/// assert!(!applied_in_delayed_message.includes(&matrix.stable()));
///
/// // Rule 3: a new value survives the tombstone that `b` still has.
/// let writer = a.next_life().ok_or("no incarnation is left")?;
/// let mut here = DottedSet::new();
/// here.put(&VersionVector::new(), writer, "new")?;
/// here.sync(&there)?;
/// assert!(here.values().eq([&"new"]));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// The example `leaderless_store` of `quorate-consistency` is a whole store that follows these
/// rules. Riak lost data for lack of the third (riak_kv, pull request 1094).
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(
        try_from = "Vec<History<V>>",
        into = "Vec<History<V>>",
        bound(
            serialize = "V: Clone + serde::Serialize",
            deserialize = "V: serde::Deserialize<'de>"
        )
    )
)]
pub struct DottedSet<V> {
    // Ascending by actor. Counters are at least one.
    pub(super) histories: Vec<History<V>>,
}

/// The events of one actor. The latest ones have values, and the older ones were replaced.
// There is no gap between the two, because the context of a write is a version vector: it includes
// an actor's events up to some counter, so it always replaces the oldest values.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename = "Part"))]
pub(super) struct History<V> {
    pub(super) actor: Actor,
    /// The number of known events.
    pub(super) counter: u64,
    /// The values of the latest events, oldest first.
    #[cfg_attr(feature = "serde", serde(rename = "values"))]
    pub(super) alive: Vec<V>,
}

impl<V> History<V> {
    /// An empty history. The caller must raise its counter.
    fn of(actor: Actor) -> Self {
        Self {
            actor,
            counter: 0,
            alive: Vec::new(),
        }
    }

    /// The number of events whose values were replaced.
    fn replaced(&self) -> u64 {
        self.counter.saturating_sub(self.alive.len() as u64)
    }

    /// Replaces the values of the first `seen` events.
    fn replace(&mut self, seen: u64) {
        let dead = seen.saturating_sub(self.replaced());
        let dead = usize::try_from(dead).unwrap_or(usize::MAX);
        self.alive.drain(..dead.min(self.alive.len()));
        self.counter = self.counter.max(seen);
    }

    fn dots(&self) -> impl Iterator<Item = (Dot, &V)> {
        let first = self.replaced().saturating_add(1);
        let dots = (first..=self.counter).map(|counter| Dot::new(self.actor, counter));
        dots.zip(&self.alive)
    }
}

/// # Creating and reading
impl<V> DottedSet<V> {
    /// Creates the set of a key that was never written.
    pub const fn new() -> Self {
        Self {
            histories: Vec::new(),
        }
    }

    /// The context of a client that reads the current values. The client sends it back with its
    /// write.
    pub fn context(&self) -> VersionVector {
        let dots = self.histories.iter();
        dots.map(|history| Dot::new(history.actor, history.counter))
            .collect()
    }

    /// The values, in the order of their events. If there are several, they are concurrent.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.histories.iter().flat_map(|history| &history.alive)
    }

    /// The values together with the events that wrote them.
    pub fn dots(&self) -> impl Iterator<Item = (Dot, &V)> {
        self.histories.iter().flat_map(History::dots)
    }

    /// The number of values.
    pub fn len(&self) -> usize {
        self.histories
            .iter()
            .map(|history| history.alive.len())
            .sum()
    }

    /// Whether there are no values, because the key was never written or was deleted.
    pub fn is_empty(&self) -> bool {
        self.histories
            .iter()
            .all(|history| history.alive.is_empty())
    }
}

/// # Writing
impl<V> DottedSet<V> {
    /// Writes a value and replaces those that the client has seen. `actor` is the server, not the
    /// client.
    ///
    /// # Errors
    ///
    /// [`DottedPutError`], which returns the value, if the client has seen more events of `actor`
    /// than this set knows, or if the counter of `actor` is at its maximum. The set is unchanged.
    pub fn put(
        &mut self,
        seen: &VersionVector,
        actor: Actor,
        value: V,
    ) -> Result<Dot, DottedPutError<V>> {
        let known = self.known(actor);
        if let Err(amnesia) = Amnesia::check(actor, known, seen.get(actor)) {
            return Err(DottedPutError::Amnesia { value, amnesia });
        }
        let Some(counter) = known.checked_add(1) else {
            let exhausted = CounterExhausted::of(actor);
            return Err(DottedPutError::Exhausted { value, exhausted });
        };
        self.replace(seen);
        let history = self.history(actor);
        history.counter = counter;
        history.alive.push(value);
        Ok(Dot { actor, counter })
    }

    /// Deletes the values that the client has seen, and keeps the others. `actor` is the server.
    ///
    /// This creates no event. Keep the empty set until it is [safe to
    /// drop](Self#forgetting-a-deleted-key).
    ///
    /// # Errors
    ///
    /// [`Amnesia`] if the client has seen more events of `actor` than this set knows. The set is
    /// unchanged.
    pub fn delete(&mut self, seen: &VersionVector, actor: Actor) -> Result<(), Amnesia> {
        Amnesia::check(actor, self.known(actor), seen.get(actor))?;
        self.replace(seen);
        Ok(())
    }
}

/// # Converting and comparing
impl<V> DottedSet<V> {
    /// Converts the values.
    pub fn map<W>(self, mut change: impl FnMut(V) -> W) -> DottedSet<W> {
        let histories = self.histories.into_iter();
        DottedSet {
            histories: histories
                .map(|history| History {
                    actor: history.actor,
                    counter: history.counter,
                    alive: history.alive.into_iter().map(&mut change).collect(),
                })
                .collect(),
        }
    }

    /// The relation to another state of the key: `After` if this one includes everything in the
    /// other.
    ///
    /// It compares events, not values, so it is meaningless if the same event has different values
    /// ([`SkewedDots`]).
    pub fn relation(&self, other: &Self) -> Relation {
        Relation::from_surplus(!other.includes(self), !self.includes(other))
    }

    /// Whether this set knows all events of `other`, and has replaced all values that `other` has
    /// replaced.
    fn includes(&self, other: &Self) -> bool {
        let mut mine = self.histories.iter().peekable();
        other.histories.iter().all(|theirs| {
            while mine
                .next_if(|history| history.actor < theirs.actor)
                .is_some()
            {}
            mine.peek().is_some_and(|mine| {
                mine.actor == theirs.actor
                    && mine.counter >= theirs.counter
                    && mine.replaced() >= theirs.replaced()
            })
        })
    }

    fn replace(&mut self, seen: &VersionVector) {
        let histories = self.histories_of(seen.iter().map(|(actor, _)| actor));
        for (history, (_, counter)) in histories.zip(seen.iter()) {
            history.replace(counter);
        }
    }

    /// The histories of these actors, which must be in ascending order. Creates missing ones, whose
    /// counters the caller must raise.
    ///
    /// Takes one pass, because other nodes choose how many actors there are.
    fn histories_of(
        &mut self,
        actors: impl Iterator<Item = Actor> + Clone,
    ) -> impl Iterator<Item = &mut History<V>> {
        let mut mine = self.histories.iter().map(|mine| mine.actor).peekable();
        let new = actors.clone().filter(|actor| {
            while mine.next_if(|mine| mine < actor).is_some() {}
            mine.peek() != Some(actor)
        });
        let new = new.count();
        if new > 0 {
            let mut all = Vec::with_capacity(self.histories.len().saturating_add(new));
            let mut mine = core::mem::take(&mut self.histories).into_iter().peekable();
            for actor in actors.clone() {
                while let Some(before) = mine.next_if(|mine| mine.actor < actor) {
                    all.push(before);
                }
                let same = mine.next_if(|mine| mine.actor == actor);
                all.push(same.unwrap_or_else(|| History::of(actor)));
            }
            all.extend(mine);
            self.histories = all;
        }
        let mut actors = actors.peekable();
        let histories = self.histories.iter_mut();
        histories.filter(move |history| actors.next_if_eq(&history.actor).is_some())
    }

    fn known(&self, actor: Actor) -> u64 {
        let place = self.place(actor).ok();
        let history = place.and_then(|at| self.histories.get(at));
        history.map_or(0, |history| history.counter)
    }

    /// The history of an actor. Creates a missing one, whose counter the caller must raise.
    fn history(&mut self, actor: Actor) -> &mut History<V> {
        let at = self.place(actor).unwrap_or_else(|at| {
            self.histories.insert(at, History::of(actor));
            at
        });
        &mut self.histories[at]
    }

    fn place(&self, actor: Actor) -> Result<usize, usize> {
        self.histories
            .binary_search_by(|history| history.actor.cmp(&actor))
    }
}

/// # Replicating
impl<V: Clone + PartialEq> DottedSet<V> {
    /// Merges the state of another replica: keeps the values that neither replica knows to be
    /// replaced.
    ///
    /// This is commutative, associative and idempotent. Replicas that have exchanged all their
    /// states are equal, whatever the order.
    ///
    /// # Errors
    ///
    /// [`SkewedDots`] if the replicas have different values for the same event. The set is
    /// unchanged.
    pub fn sync(&mut self, other: &Self) -> Result<(), SkewedDots> {
        for theirs in &other.histories {
            let Ok(at) = self.place(theirs.actor) else {
                continue;
            };
            let mut mine = self.histories[at].dots().peekable();
            for (dot, value) in theirs.dots() {
                while mine.next_if(|(before, _)| *before < dot).is_some() {}
                if mine
                    .next_if(|(same, _)| *same == dot)
                    .is_some_and(|(_, own)| own != value)
                {
                    return Err(SkewedDots { dot });
                }
            }
        }
        let actors = other.histories.iter().map(|theirs| theirs.actor);
        for (mine, theirs) in self.histories_of(actors).zip(&other.histories) {
            // Keep our values, and add those of later events from the other replica.
            let replaced = theirs.replaced().max(mine.replaced());
            let known = mine.counter.max(replaced) - theirs.replaced();
            let known = usize::try_from(known).unwrap_or(usize::MAX);
            mine.replace(replaced);
            mine.alive.extend(theirs.alive.iter().skip(known).cloned());
            mine.counter = mine.counter.max(theirs.counter);
        }
        Ok(())
    }
}

impl<V> Default for DottedSet<V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<V> Causality for DottedSet<V> {
    fn relate(&self, other: &Self) -> Option<Relation> {
        Some(self.relation(other))
    }
}

/// A value cannot be written to a [`DottedSet`]. The set is unchanged, and the error returns the
/// value.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum DottedPutError<V> {
    /// The client has seen more events of the server than the server knows.
    #[error("{amnesia}")]
    Amnesia {
        value: V,
        #[source]
        amnesia: Amnesia,
    },
    /// The server's counter is at its maximum.
    #[error("{exhausted}")]
    Exhausted {
        value: V,
        #[source]
        exhausted: CounterExhausted,
    },
}

impl<V> DottedPutError<V> {
    /// The value that was not written.
    pub fn into_value(self) -> V {
        match self {
            Self::Amnesia { value, .. } | Self::Exhausted { value, .. } => value,
        }
    }
}

/// Two replicas have different values for the same event. Nothing was merged, because one of the
/// values would be lost.
///
/// Either two replicas use the same identity, or one lost its state and did not begin a new
/// incarnation. Give one of them a new [`Incarnation`](crate::Incarnation), and write its values
/// again.
///
/// ```
/// use quorate_clocks::{Actor, DottedSet, Incarnation, NodeId, VersionVector};
///
/// let actor = Actor::new(NodeId(1), Incarnation(1));
/// let (mut ours, mut theirs) = (DottedSet::new(), DottedSet::new());
/// ours.put(&VersionVector::new(), actor, "mine")?;
/// theirs.put(&VersionVector::new(), actor, "also mine")?;
/// assert_eq!(ours.sync(&theirs).unwrap_err().dot.counter, 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "two replicas have different values for event {dot}: two replicas use the identity {}, or one \
     lost its state; give one a new incarnation and write its values again",
    dot.actor
)]
#[non_exhaustive]
pub struct SkewedDots {
    /// The event with two values.
    pub dot: Dot,
}
