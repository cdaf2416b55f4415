//! Removes the entries of retired actors from version vectors.

use alloc::vec::Vec;

use super::PrunedVector;
use crate::codec::{Reader, put_varint};
use crate::wire::{DecodeError, finish, read_count};
use crate::{Actor, Dot, StabilityCertificate, VersionVector};

/// The actors that have left for good and whose events everybody has seen. Version vectors can omit
/// them.
///
/// A version vector has an entry for every actor that ever wrote. Stores that dropped old or small
/// entries to save space brought deleted values back, and took old values for new ones (riak_core
/// #613, riak_kv #283). Dropping an entry is safe only if all agree on what a missing one means.
/// This table is that agreement: a missing entry of a retired actor means *all* its events. Only a
/// [`StabilityCertificate`] can retire actors, and each [`PrunedVector`] names its table.
///
/// The order of retirement matters, because only vectors with equal tables can be compared. Use
/// [`retire_in_order`](Self::retire_in_order) with the order in which the group removed its
/// members, which is the same everywhere. Then every member can [restore](Self::restore) the
/// vectors that others pruned, including those of earlier tables.
///
/// Save the table before you save a vector that it has pruned, and before the matrix
/// [forgets](crate::MatrixClock::forget) the actors. Only the table can restore those vectors.
///
/// Tables are identified by a 64-bit hash of their actors. It does not protect against members who
/// choose actors to make two hashes equal.
///
/// ```
/// use quorate_clocks::{
///     Actor, Causality, Incarnation, MatrixClock, NodeId, Relation, Retired, VersionVector,
/// };
///
/// let [ann, bob, old] = [1, 2, 3].map(|node| Actor::new(NodeId(node), Incarnation(1)));
/// let mut seen = VersionVector::new();
/// seen.increment(old)?;
/// let early = seen.clone(); // the version of a value that `old` wrote
/// seen.increment(old)?;
/// seen.increment(ann)?;
///
/// // `old` leaves, and the others have seen all its events.
/// let mut matrix = MatrixClock::with_members([ann, bob, old])?;
/// matrix.record(ann, &seen)?;
/// matrix.record(bob, &seen)?;
/// matrix.remove(old, &seen)?;
/// let mut retired = Retired::new();
/// retired.retire(&matrix.certificate())?;
///
/// let pruned = retired.prune(&seen)?;
/// assert_eq!(pruned.len(), 1, "only Ann is left in it");
/// assert_eq!(retired.restore(&pruned)?, seen);
/// assert_eq!(retired.prune(&early)?.relate(&pruned), Some(Relation::Before));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Bytes
///
/// The number of retired actors, then for each, **in the order of retirement**: node, incarnation
/// and number of events. All numbers are LEB128. Load these bytes only from your own disk or from a
/// trusted member, like a snapshot.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Vec<Dot>", into = "Vec<Dot>"))]
pub struct Retired {
    /// In the order of retirement, each with the name of the table that ends here.
    order: Vec<(Dot, u64)>,
    /// The same actors and event counts, for lookups.
    last: VersionVector,
}

impl Retired {
    /// Creates an empty table.
    pub const fn new() -> Self {
        Self {
            order: Vec::new(),
            last: VersionVector::new(),
        }
    }

    /// Retires all actors that have left according to the certificate, in ascending order. Returns
    /// how many are new.
    ///
    /// Use this if only one node prunes, or if all nodes get the same certificates. Otherwise the
    /// order depends on when each node looks, the tables differ, and pruned vectors cannot be
    /// compared: use [`retire_in_order`](Self::retire_in_order).
    ///
    /// # Errors
    ///
    /// [`RetireError`] if an earlier certificate had another event count for an actor, so it is
    /// from another group. The table is unchanged.
    pub fn retire(&mut self, proof: &StabilityCertificate) -> Result<usize, RetireError> {
        for (actor, last) in proof.gone().iter() {
            let known = self.last.get(actor);
            if known != 0 && known != last {
                return Err(RetireError::Differs { actor, known, last });
            }
        }
        let before = self.order.len();
        for (actor, counter) in proof.gone().iter() {
            self.append(Dot { actor, counter });
        }
        Ok(self.order.len() - before)
    }

    /// Retires the actors that have left according to the certificate, in the order of `removals`.
    /// Stops at the first removal that is not covered yet. Returns how many are new.
    ///
    /// `removals` is the group's log of removals: each names a member and its final event count.
    /// All nodes have the same log, so their tables are equal whenever they look. You can omit
    /// actors that are in the table already. Members without events need no entry, and get none.
    ///
    /// ```
    /// use quorate_clocks::{Actor, Dot, Incarnation, MatrixClock, NodeId, Retired, VersionVector};
    ///
    /// let [ann, old, older] = [1, 2, 3].map(|node| Actor::new(NodeId(node), Incarnation(1)));
    /// let log = [Dot::new(older, 7), Dot::new(old, 2)];
    /// let seen: VersionVector = log.into_iter().collect();
    /// let mut matrix = MatrixClock::with_members([ann, old, older])?;
    /// matrix.record(ann, &seen)?;
    /// for removal in log {
    ///     matrix.remove(removal.actor, &seen)?;
    /// }
    /// let mut retired = Retired::new();
    /// assert_eq!(retired.retire_in_order(&matrix.certificate(), log)?, 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RetireError`] if the table or the certificate has another event count for an actor. The
    /// table is unchanged.
    pub fn retire_in_order(
        &mut self,
        proof: &StabilityCertificate,
        removals: impl IntoIterator<Item = Dot>,
    ) -> Result<usize, RetireError> {
        let mut new = Vec::new();
        for removal in removals.into_iter().filter(|removal| removal.counter > 0) {
            let Dot { actor, counter } = removal;
            let known = self.last.get(actor);
            let gone = proof.gone().get(actor);
            for last in [known, gone] {
                if last != 0 && last != counter {
                    let known = counter;
                    return Err(RetireError::Differs { actor, known, last });
                }
            }
            match (known, gone) {
                (0, 0) => break,
                (0, _) => new.push(removal),
                _ => {}
            }
        }
        let before = self.order.len();
        for removal in new {
            self.append(removal);
        }
        Ok(self.order.len() - before)
    }

    /// Removes the entries of retired actors from a vector.
    ///
    /// # Errors
    ///
    /// [`PruneError`] if the vector has more events of a retired actor than that actor had.
    pub fn prune(&self, vector: &VersionVector) -> Result<PrunedVector, PruneError> {
        let beyond = vector.iter().find_map(|(actor, seen)| {
            let last = self.last.get(actor);
            (last != 0 && seen > last).then_some(PruneError::Beyond { actor, seen, last })
        });
        if let Some(beyond) = beyond {
            return Err(beyond);
        }
        let left = vector
            .iter()
            .filter(|(actor, _)| self.last.get(*actor) == 0);
        let left = left.map(|(actor, seen)| Dot::new(actor, seen)).collect();
        let lacking = self.last.iter().map(|(actor, last)| {
            let seen = vector.get(actor);
            Dot::new(actor, last.saturating_sub(seen))
        });
        Ok(PrunedVector::new(self.name(), left, lacking.collect()))
    }

    /// Restores the full vector from one that was pruned with this table or an earlier state of it.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if the vector was pruned with another table, or contradicts its table.
    pub fn restore(&self, pruned: &PrunedVector) -> Result<VersionVector, RestoreError> {
        let table = pruned.table();
        let len = match table {
            0 => 0,
            name => match self.order.iter().position(|(_, of)| *of == name) {
                Some(at) => at + 1,
                None => return Err(RestoreError::OtherTable { table }),
            },
        };
        let table = self.order.iter().take(len).map(|(last, _)| *last);
        let mut seen = Vec::new();
        let mut lacking = 0;
        for Dot { actor, counter } in table.clone() {
            let lack = pruned.lacking().get(actor);
            lacking += usize::from(lack > 0);
            let (Some(counter), 0) = (counter.checked_sub(lack), pruned.left().get(actor)) else {
                return Err(RestoreError::Contradicts { actor });
            };
            seen.push(Dot { actor, counter });
        }
        if lacking < pruned.lacking().len() {
            // Some lacking events belong to an actor that is not in the table.
            let table: VersionVector = table.collect();
            let mut actors = pruned.lacking().iter().map(|(actor, _)| actor);
            if let Some(actor) = actors.find(|actor| table.get(*actor) == 0) {
                return Err(RestoreError::Contradicts { actor });
            }
        }
        let mut vector = pruned.left().clone();
        vector.extend(seen);
        Ok(vector)
    }

    /// The retired actors, and how many events each had.
    pub const fn last(&self) -> &VersionVector {
        &self.last
    }

    /// The name of the table: a hash of its actors in their order. The empty table has the name
    /// zero.
    pub fn name(&self) -> u64 {
        self.order.last().map_or(0, |(_, name)| *name)
    }

    /// Encodes the table. See [Bytes](Self#bytes).
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_varint(self.order.len() as u64, &mut out);
        for (last, _) in &self.order {
            last.encode(&mut out);
        }
        out
    }

    /// Decodes a table. See [Bytes](Self#bytes).
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](Self::to_bytes) returns.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut dots = Vec::new();
        // An actor takes at least three bytes.
        for _ in 0..read_count(&mut reader, 3)? {
            dots.push(Dot::decode(&mut reader)?);
        }
        finish(&reader)?;
        Self::try_from(dots)
    }

    fn append(&mut self, last: Dot) {
        if self.last.get(last.actor) == 0 {
            self.order.push((last, name_after(self.name(), last)));
            self.last.observe(last);
        }
    }
}

/// The name of a table after adding an actor to the table named `before`.
fn name_after(before: u64, last: Dot) -> u64 {
    let parts = [last.actor.node.0, last.actor.incarnation.0, last.counter];
    parts.into_iter().fold(before, chain).max(1)
}

/// Hashes one more number.
fn chain(before: u64, number: u64) -> u64 {
    crate::SplitMix64::new(before.rotate_left(25) ^ number).next_u64()
}

impl TryFrom<Vec<Dot>> for Retired {
    type Error = DecodeError;

    fn try_from(dots: Vec<Dot>) -> Result<Self, DecodeError> {
        let last: VersionVector = dots.iter().copied().collect();
        if last.len() < dots.len() {
            let what = "a retired actor is listed twice, or had no events";
            return Err(DecodeError::NotCanonical { what });
        }
        let mut order: Vec<(Dot, u64)> = Vec::with_capacity(dots.len());
        for dot in dots {
            let before = order.last().map_or(0, |(_, name)| *name);
            order.push((dot, name_after(before, dot)));
        }
        Ok(Self { order, last })
    }
}

impl From<Retired> for Vec<Dot> {
    fn from(retired: Retired) -> Self {
        retired.order.into_iter().map(|(last, _)| last).collect()
    }
}

/// Actors cannot be retired. The table is unchanged.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RetireError {
    /// Two certificates, or a certificate and the log of removals, have different event counts for
    /// an actor.
    #[error(
        "cannot retire {actor}: it has {last} events according to one source and {known} \
         according to another; use certificates and removals of one group only"
    )]
    Differs {
        /// The actor.
        actor: Actor,
        /// The event count that was known.
        known: u64,
        /// The event count that contradicts it.
        last: u64,
    },
}

/// A vector cannot be pruned.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum PruneError {
    /// The vector has more events of a retired actor than that actor had, so a process still uses
    /// its identity.
    #[error(
        "{actor} retired after {last} events, but the vector has {seen}: the process that still \
         uses this identity must continue as a new incarnation"
    )]
    Beyond {
        /// The retired actor.
        actor: Actor,
        /// Its event count in the vector.
        seen: u64,
        /// Its final event count.
        last: u64,
    },
}

/// A pruned vector cannot be restored.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum RestoreError {
    /// The vector was pruned with a table that is no earlier state of this one.
    #[error(
        "the vector was pruned with the unknown table {table:016x}: get the table from the node \
         that pruned it"
    )]
    OtherTable { table: u64 },
    /// The vector's entries for an actor are impossible with its table.
    #[error("the pruned vector is corrupt: its entry for {actor} contradicts its table")]
    Contradicts { actor: Actor },
}
