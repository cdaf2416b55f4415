//! Proof that all members have seen certain events.

use alloc::vec::Vec;

use crate::{Actor, Dot, VersionVector};

/// Proof that every member of a group has seen all events of a version vector.
///
/// A replica can only forget something safely if nobody needs it any more: a tombstone once no
/// replica can send the deleted value, a message once everybody has it. Age and size are no proof:
/// stores that pruned their version vectors that way brought deleted values back. So functions that
/// forget demand this certificate, and only a [`MatrixClock`](crate::MatrixClock) creates it. It
/// cannot be decoded from bytes: record the vectors that others send in a matrix clock instead.
///
/// A certificate stays true, because the matrix clock only lets members join that have seen at
/// least as much. It says nothing about messages that are still in flight, or about changes that
/// no vector counts. So it is only one of the conditions for [dropping a
/// tombstone](crate::DottedSet#forgetting-a-deleted-key).
///
/// ```
/// use quorate_clocks::{Actor, Dot, Incarnation, MatrixClock, NodeId, VersionVector};
///
/// let actor = |node| Actor::new(NodeId(node), Incarnation(1));
/// let mut matrix = MatrixClock::with_members([actor(1), actor(2)])?;
/// let mut seen = VersionVector::new();
/// let dot = seen.increment(actor(1))?;
///
/// matrix.record(actor(1), &seen)?;
/// assert!(!matrix.certificate().covers(dot)); // The other member has not seen it.
/// matrix.record(actor(2), &seen)?;
/// let proof = matrix.certificate();
/// assert!(proof.covers(dot));
/// assert_eq!(proof.members(), [actor(1), actor(2)]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct StabilityCertificate {
    members: Vec<Actor>,
    stable: VersionVector,
    gone: VersionVector,
}

impl StabilityCertificate {
    /// Only the matrix clock may call this.
    pub(super) const fn new(
        members: Vec<Actor>,
        stable: VersionVector,
        gone: VersionVector,
    ) -> Self {
        Self {
            members,
            stable,
            gone,
        }
    }

    /// The members of the group at that time, in ascending order.
    pub fn members(&self) -> &[Actor] {
        &self.members
    }

    /// The events that all members have seen.
    pub const fn stable(&self) -> &VersionVector {
        &self.stable
    }

    /// The removed members whose events have all been seen by all members, and how many events each
    /// had.
    pub const fn gone(&self) -> &VersionVector {
        &self.gone
    }

    /// Whether all members have seen this event.
    pub fn covers(&self, dot: Dot) -> bool {
        self.stable.contains(dot)
    }

    /// Whether all members have seen all these events.
    pub fn includes(&self, seen: &VersionVector) -> bool {
        self.stable.includes(seen)
    }
}
