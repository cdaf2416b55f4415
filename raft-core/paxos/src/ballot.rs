//! Ballots, which order all proposals for a key, and versions, which callers see.

use core::fmt;

use quorate_clocks::{Incarnation, NodeId};

/// The number of a proposal. No two proposals for a key have the same one.
///
/// Ballots are compared by the epoch of the members first. If the round came first, a member that
/// has missed a change of the members could accept an old ballot with a high round, which would
/// then hide a newer value.
///
/// ```
/// use quorate_clocks::{Incarnation, NodeId};
/// use quorate_paxos::Ballot;
///
/// let ballot = Ballot { epoch: 1, round: 7, node: NodeId(2), life: Incarnation(1) };
/// assert!(ballot > Ballot { round: 6, node: NodeId(3), ..ballot });
/// assert!(ballot < Ballot { epoch: 2, round: 1, ..ballot });
/// assert_eq!(ballot.to_string(), "1.7/n2.1");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Ballot {
    /// The members among which it is proposed: see [`Members`](crate::Members).
    pub epoch: u64,
    /// Above every round that the proposer has seen.
    pub round: u64,
    /// The proposer.
    pub node: NodeId,
    /// The proposer's incarnation. Without it, a proposer would repeat its ballots after a restart.
    pub life: Incarnation,
}

impl Ballot {
    /// Below every ballot of a proposer.
    pub const ZERO: Self = Self {
        epoch: 0,
        round: 0,
        node: NodeId(0),
        life: Incarnation(0),
    };

    /// The same proposer's ballot in the next round.
    pub(crate) const fn next(self) -> Self {
        Self {
            round: self.round.saturating_add(1),
            ..self
        }
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            epoch,
            round,
            node,
            life,
        } = self;
        write!(f, "{epoch}.{round}/{node}.{}", life.0)
    }
}

/// The version of a key. It grows with every change of the key, also when the key is deleted and
/// created again.
///
/// So a version is a fencing token: a resource that remembers the highest version can refuse all
/// older ones. Versions begin again in a new cluster, so such a resource then refuses its writers.
/// The leases of `quorate-leases-tokio` on a Paxos node have tokens that follow the wall clock.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct Version(pub u64);

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}", self.0)
    }
}
