//! The matrix clock: a version vector for every member.

use alloc::vec::Vec;

use super::{MatrixJoinError, MatrixRecordError, MatrixRemoveError, StabilityCertificate};
use crate::{Actor, Causality, Dot, Relation, VersionVector};

/// Tracks what each member of a group has seen: a version vector for every member.
///
/// Use it to find out what can be forgotten, such as tombstones, log entries and sent messages. An
/// event is [stable](Self::stable) when all members have seen it, and a
/// [`certificate`](Self::certificate) proves it.
///
/// Each member sends its own version vector to the others now and then, and they
/// [`record`](Self::record) it. Members can also exchange whole matrices and [`merge`](Self::merge)
/// them.
///
/// A member must **save its events before it sends a vector** that includes them. Rows never
/// shrink, so the others would forget something that the member lacks after a crash. Save the
/// matrix together with the state from which you forget. A member that lost its state, or restored
/// a backup, must be removed, and join as a new [incarnation](Actor#restarts).
///
/// # Silent members
///
/// **One silent member stops everything**: no new event becomes stable until it sends its vector or
/// is [removed](Self::remove). There is no timeout, because silence does not prove that a member
/// has failed. Let an operator or a consensus group decide. Removing a member needs its *final
/// row*, which counts all of its events that any other member has seen. Its later vectors are
/// refused.
///
/// A member that [joins](Self::join) must have seen at least all stable events, usually from a
/// snapshot. So stable events stay stable, except those of [forgotten](Self::forget) members, and
/// certificates stay true.
///
/// Members must be trusted: a false vector can make an event stable too early.
///
/// Based on Wuu and Bernstein, "Efficient Solutions to the Replicated Log and Dictionary Problems"
/// (PODC 1984, §3, the two-dimensional time table) and Sarin and Lynch, "Discarding Obsolete
/// Information in a Replicated Database System" (IEEE TSE 1987), who add members that leave.
///
/// ```
/// use quorate_clocks::{Actor, Incarnation, MatrixClock, NodeId, VersionVector};
///
/// let [a, b, c] = [1, 2, 3].map(|node| Actor::new(NodeId(node), Incarnation(1)));
/// let mut matrix = MatrixClock::with_members([a, b, c])?;
///
/// // `a` has written twice, `b` has seen both events, and `c` is silent.
/// let mut seen = VersionVector::new();
/// seen.increment(a)?;
/// let second = seen.increment(a)?;
/// matrix.record(a, &seen)?;
/// matrix.record(b, &seen)?;
/// assert!(matrix.stable().is_empty());
/// assert!(matrix.behind(second).eq([c]));
///
/// // An operator decides that `c` has failed. Nobody has seen an event of `c`.
/// matrix.remove(c, &VersionVector::new())?;
/// assert_eq!(matrix.stable(), seen);
/// assert!(matrix.record(c, &seen).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Bytes
///
/// | Part | Encoding |
/// |---|---|
/// | number of members | LEB128 |
/// | each member, ascending | node and incarnation as LEB128, its row as a [`VersionVector`] |
/// | number of removed members | LEB128 |
/// | each removed member, ascending | node, incarnation and final event count, each as LEB128 |
///
/// Rows only have entries for members and removed members. There are at most
/// [`MAX_MEMBERS`](Self::MAX_MEMBERS) of each.
// Members and removed members are in ascending order and disjoint. The entry of a removed member is
// at most its final event count.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(try_from = "super::wire::Parts", rename = "Parts")
)]
pub struct MatrixClock {
    #[cfg_attr(feature = "serde", serde(rename = "members"))]
    pub(super) rows: Vec<(Actor, VersionVector)>,
    pub(super) removed: Vec<(Actor, u64)>,
}

/// A vector has seen events of a removed member after the last one that counts.
pub(crate) struct Uncounted {
    pub(crate) removed: Actor,
    pub(crate) seen: u64,
    pub(crate) last: u64,
}

/// # Creating and recording
impl MatrixClock {
    /// The maximum number of members, and of removed members that are remembered.
    pub const MAX_MEMBERS: usize = 1024;

    /// Creates a group without members.
    pub const fn new() -> Self {
        Self {
            rows: Vec::new(),
            removed: Vec::new(),
        }
    }

    /// Creates a group whose members have seen no events.
    ///
    /// # Errors
    ///
    /// [`MatrixJoinError`] if a member is listed twice, or there are too many.
    pub fn with_members(members: impl IntoIterator<Item = Actor>) -> Result<Self, MatrixJoinError> {
        let mut matrix = Self::new();
        for member in members {
            matrix.join(member, &VersionVector::new())?;
        }
        Ok(matrix)
    }

    /// Records that a member has seen these events. Returns whether any of them are new.
    ///
    /// Events of actors that were never members are ignored. Once such an actor joins, record the
    /// vector again.
    ///
    /// # Errors
    ///
    /// [`MatrixRecordError`] if the actor is not a member, or has seen an event of a removed member
    /// that does not count. Nothing is changed.
    pub fn record(
        &mut self,
        member: Actor,
        seen: &VersionVector,
    ) -> Result<bool, MatrixRecordError> {
        self.check(member, seen)?;
        let known = self.without_strangers(seen);
        let seen = known.as_ref().unwrap_or(seen);
        let Some(row) = self.row_mut(member) else {
            return Err(self.not_a_member(member));
        };
        let new = !row.includes(seen);
        if new {
            row.merge(seen);
        }
        Ok(new)
    }

    /// Records everything that another matrix knows about the members of this one. Returns how many
    /// rows changed.
    ///
    /// Rows of actors that are not members here are ignored.
    ///
    /// # Errors
    ///
    /// [`MatrixRecordError`] if a member has seen an event of a removed member that does not count.
    /// Nothing is changed.
    pub fn merge(&mut self, other: &Self) -> Result<usize, MatrixRecordError> {
        let common = || other.rows().filter(|(member, _)| self.is_member(*member));
        for (member, seen) in common() {
            self.check(member, seen)?;
        }
        let mut grown = 0;
        for (member, seen) in other.rows() {
            if self.is_member(member) && self.record(member, seen)? {
                grown += 1;
            }
        }
        Ok(grown)
    }
}

/// # Finding stable events
impl MatrixClock {
    /// The events that every member has seen. Empty if there are no members.
    pub fn stable(&self) -> VersionVector {
        let mut rows = self.rows.iter().map(|(_, row)| row);
        let Some(first) = rows.next() else {
            return VersionVector::new();
        };
        let mut stable = first.clone();
        for row in rows {
            if stable.is_empty() {
                break;
            }
            if !row.includes(&stable) {
                stable = stable.meet(row);
            }
        }
        stable
    }

    /// Proves which events are [stable](Self::stable).
    pub fn certificate(&self) -> StabilityCertificate {
        let stable = self.stable();
        let gone = self
            .removed()
            .filter(|(gone, last)| stable.get(*gone) >= *last);
        let gone = gone.map(|(gone, last)| Dot::new(gone, last)).collect();
        StabilityCertificate::new(self.members().collect(), stable, gone)
    }

    /// Whether every member has seen this event. False if there are no members.
    pub fn is_stable(&self, dot: Dot) -> bool {
        !self.rows.is_empty() && self.behind(dot).next().is_none()
    }

    /// The members that have not seen this event, as far as is known.
    pub fn behind(&self, dot: Dot) -> impl Iterator<Item = Actor> {
        let rows = self.rows().filter(move |(_, row)| !row.contains(dot));
        rows.map(|(member, _)| member)
    }
}

/// # Changing the members
impl MatrixClock {
    /// Adds a member that starts from a snapshot. `start` is the version vector of the snapshot.
    ///
    /// Take the snapshot from a member as late as possible. If events have become stable since,
    /// take a newer one.
    ///
    /// # Errors
    ///
    /// [`MatrixJoinError`] if the actor is or was a member, if there are too many members, or if
    /// `start` lacks stable events or includes events that do not count. Nothing is changed.
    pub fn join(&mut self, member: Actor, start: &VersionVector) -> Result<(), MatrixJoinError> {
        let Err(place) = self.place(member) else {
            return Err(MatrixJoinError::AlreadyMember { member });
        };
        if let Some(last) = self.last(member) {
            return Err(MatrixJoinError::Removed { member, last });
        }
        if self.rows.len() >= Self::MAX_MEMBERS {
            let limit = Self::MAX_MEMBERS;
            return Err(MatrixJoinError::TooMany { member, limit });
        }
        if let Some(Uncounted {
            removed,
            seen,
            last,
        }) = self.first_uncounted(start)
        {
            return Err(MatrixJoinError::BeyondLast {
                member,
                removed,
                seen,
                last,
            });
        }
        let stable = self.stable();
        let behind = stable.iter().find(|(of, seen)| start.get(*of) < *seen);
        if let Some((of, stable)) = behind {
            return Err(MatrixJoinError::BehindStable {
                member,
                of,
                start: start.get(of),
                stable,
            });
        }
        self.rows.insert(place, (member, VersionVector::new()));
        let row = self
            .without_strangers(start)
            .unwrap_or_else(|| start.clone());
        if let Some(mine) = self.row_mut(member) {
            *mine = row;
        }
        Ok(())
    }

    /// Removes a member, so that stable events no longer depend on it.
    ///
    /// `final_row` says how many of its events count. The group must agree on it. No other member
    /// may have seen more of its events, and one member must have seen them all. Later vectors of
    /// the removed member are refused.
    ///
    /// # Errors
    ///
    /// [`MatrixRemoveError`] if the actor is not a member or is the only one, if another member has
    /// seen more of its events, or if too many removed members are remembered. Nothing is changed.
    pub fn remove(
        &mut self,
        member: Actor,
        final_row: &VersionVector,
    ) -> Result<(), MatrixRemoveError> {
        let last = final_row.get(member);
        let place = match (self.place(member), self.removed_place(member)) {
            (Err(_), Ok((_, last))) => return Err(MatrixRemoveError::Removed { member, last }),
            (Err(_), Err(_)) => return Err(MatrixRemoveError::Unknown { member }),
            (Ok(place), _) => place,
        };
        if self.rows.len() == 1 {
            return Err(MatrixRemoveError::OnlyMember { member });
        }
        let ahead = self
            .rows()
            .map(|(seen_by, row)| (seen_by, row.get(member)))
            .find(|(seen_by, seen)| *seen_by != member && *seen > last);
        if let Some((seen_by, seen)) = ahead {
            return Err(MatrixRemoveError::Behind {
                member,
                seen_by,
                seen,
                last,
            });
        }
        if self.removed.len() >= Self::MAX_MEMBERS {
            let limit = Self::MAX_MEMBERS;
            return Err(MatrixRemoveError::TooMany { member, limit });
        }
        self.rows.remove(place);
        if let Err(place) = self.removed_place(member) {
            self.removed.insert(place, (member, last));
        }
        Ok(())
    }

    /// Forgets the removed members whose events are all stable. Returns how many.
    ///
    /// Their vectors are still refused, like those of strangers. But they could join again, which
    /// must not happen: only their next incarnation may. If you prune version vectors,
    /// [retire](crate::Retired::retire) these members first.
    pub fn forget(&mut self, proof: &StabilityCertificate) -> usize {
        let before = self.removed.len();
        self.removed
            .retain(|(removed, last)| proof.stable().get(*removed) < *last);
        let forgotten = before - self.removed.len();
        if forgotten > 0 {
            for place in 0..self.rows.len() {
                let known = self
                    .rows
                    .get(place)
                    .and_then(|(_, row)| self.without_strangers(row));
                if let (Some(known), Some((_, row))) = (known, self.rows.get_mut(place)) {
                    *row = known;
                }
            }
        }
        forgotten
    }
}

/// # Inspecting
impl MatrixClock {
    /// The members that have seen this event, so that you can request it from them.
    pub fn holders(&self, dot: Dot) -> impl Iterator<Item = Actor> {
        let rows = self.rows().filter(move |(_, row)| row.contains(dot));
        rows.map(|(member, _)| member)
    }

    /// The events that a member has seen, as far as is known.
    pub fn row(&self, member: Actor) -> Option<&VersionVector> {
        let place = self.place(member).ok()?;
        self.rows.get(place).map(|(_, row)| row)
    }

    /// All members with the events that they have seen, in ascending order.
    pub fn rows(&self) -> impl Iterator<Item = (Actor, &VersionVector)> {
        self.rows.iter().map(|(member, row)| (*member, row))
    }

    /// The members, in ascending order.
    pub fn members(&self) -> impl Iterator<Item = Actor> {
        self.rows.iter().map(|(member, _)| *member)
    }

    /// Whether an actor is a member.
    pub fn is_member(&self, actor: Actor) -> bool {
        self.place(actor).is_ok()
    }

    /// The removed members and their final event counts, in ascending order.
    pub fn removed(&self) -> impl Iterator<Item = (Actor, u64)> {
        self.removed.iter().copied()
    }

    /// The final event count of a removed member.
    pub fn last(&self, removed: Actor) -> Option<u64> {
        Some(self.removed_place(removed).ok()?.1)
    }

    /// Like [`rows`](Self::rows), for access by number.
    pub(crate) fn numbered_rows(&self) -> &[(Actor, VersionVector)] {
        &self.rows
    }

    /// The events that any member except `me` has seen.
    pub(crate) fn seen_by_others(&self, me: Actor) -> VersionVector {
        let mut seen = VersionVector::new();
        for (_, row) in self.rows().filter(|(member, _)| *member != me) {
            seen.merge(row);
        }
        seen
    }

    /// Records that a member has seen one more event. The event's actor must be or have been a
    /// member.
    pub(crate) fn raise(&mut self, member: Actor, dot: Dot) {
        if let Some(row) = self.row_mut(member) {
            row.observe(dot);
        }
    }

    /// Checks whether a member's vector can be recorded.
    fn check(&self, member: Actor, seen: &VersionVector) -> Result<(), MatrixRecordError> {
        if !self.is_member(member) {
            return Err(self.not_a_member(member));
        }
        match self.first_uncounted(seen) {
            None => Ok(()),
            Some(Uncounted {
                removed,
                seen,
                last,
            }) => Err(MatrixRecordError::BeyondLast {
                member,
                removed,
                seen,
                last,
            }),
        }
    }

    fn not_a_member(&self, member: Actor) -> MatrixRecordError {
        match self.last(member) {
            Some(last) => MatrixRecordError::Removed { member, last },
            None => MatrixRecordError::Unknown { member },
        }
    }

    /// The first removed member of which `seen` has more events than count, with both numbers.
    pub(crate) fn first_uncounted(&self, seen: &VersionVector) -> Option<Uncounted> {
        self.removed()
            .map(|(removed, last)| Uncounted {
                removed,
                seen: seen.get(removed),
                last,
            })
            .find(|events| events.seen > events.last)
    }

    /// The first actor in a vector that never was a member.
    pub(crate) fn first_stranger(&self, seen: &VersionVector) -> Option<Actor> {
        // Both are in ascending order, so one pass is enough.
        let mut members = self.members().peekable();
        seen.iter().map(|(actor, _)| actor).find(|actor| {
            while members.next_if(|member| member < actor).is_some() {}
            members.peek() != Some(actor) && self.last(*actor).is_none()
        })
    }

    /// The vector without actors that never were members. `None` if there are none to remove.
    fn without_strangers(&self, seen: &VersionVector) -> Option<VersionVector> {
        self.first_stranger(seen)?;
        let mut known = VersionVector::new();
        for (actor, counter) in seen.iter() {
            if self.is_member(actor) || self.last(actor).is_some() {
                known.observe(Dot { actor, counter });
            }
        }
        Some(known)
    }

    fn row_mut(&mut self, member: Actor) -> Option<&mut VersionVector> {
        let place = self.place(member).ok()?;
        self.rows.get_mut(place).map(|(_, row)| row)
    }

    /// The index of a member, or where to insert it.
    fn place(&self, member: Actor) -> Result<usize, usize> {
        self.rows.binary_search_by_key(&member, |(other, _)| *other)
    }

    /// The index and the final event count of a removed member, or where to insert it.
    fn removed_place(&self, member: Actor) -> Result<(usize, u64), usize> {
        let place = self
            .removed
            .binary_search_by_key(&member, |(other, _)| *other)?;
        let last = self.removed.get(place).map_or(0, |(_, last)| *last);
        Ok((place, last))
    }
}

/// Known if both matrices have the same members and removed members. `After` means that no row is
/// behind the other's.
impl Causality for MatrixClock {
    fn relate(&self, other: &Self) -> Option<Relation> {
        if !self.members().eq(other.members()) || self.removed != other.removed {
            return None;
        }
        let mut more = false;
        let mut less = false;
        for ((_, mine), (_, theirs)) in self.rows().zip(other.rows()) {
            match mine.relation(theirs) {
                Relation::Equal => {}
                Relation::After => more = true,
                Relation::Before => less = true,
                Relation::Concurrent => (more, less) = (true, true),
            }
        }
        Some(Relation::from_surplus(more, less))
    }
}
