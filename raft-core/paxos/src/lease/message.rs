//! What the nodes tell each other.

use core::fmt;

use quorate_clocks::{Incarnation, NodeId};

/// The number of an attempt to get the lease. A lease is named by the ballot that won it.
///
/// Ballots are compared by their round first. The node and its incarnation make each ballot unique,
/// also after a restart.
///
/// ```
/// use quorate_clocks::{Incarnation, NodeId};
/// use quorate_paxos::lease::Ballot;
///
/// let ballot = Ballot { round: 7, node: NodeId(2), life: Incarnation(1) };
/// assert!(ballot < Ballot { round: 8, node: NodeId(1), ..ballot });
/// assert_eq!(ballot.to_string(), "7.n2");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[allow(missing_docs)]
pub struct Ballot {
    pub round: u64,
    pub node: NodeId,
    pub life: Incarnation,
}

impl Ballot {
    /// Whether both ballots come from the same incarnation of the same node.
    pub(super) fn has_owner_of(&self, other: &Self) -> bool {
        (self.node, self.life) == (other.node, other.life)
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.round, self.node)
    }
}

/// A message between two [`PaxosLease`](super::PaxosLease) machines.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Message {
    /// Asks the receiver to accept no lower ballot.
    Prepare { ballot: Ballot },
    /// The answer to `Prepare`.
    Promise {
        ballot: Ballot,
        /// The valid lease that the receiver of this message has already from this node.
        lease: Option<Ballot>,
    },
    /// Asks the receiver to grant the lease.
    Accept { ballot: Ballot },
    /// The answer to `Accept`: the lease is granted.
    Accepted { ballot: Ballot },
    /// The answer to `Prepare` or `Accept` if the receiver has promised a higher ballot, or another
    /// owner has the lease.
    Refused {
        ballot: Ballot,
        /// The highest round that this node knows.
        round: u64,
    },
    /// Ends a lease before its time.
    Release { ballot: Ballot },
}

impl Message {
    /// The ballot that the message is about.
    pub const fn ballot(&self) -> Ballot {
        match self {
            Self::Prepare { ballot }
            | Self::Promise { ballot, .. }
            | Self::Accept { ballot }
            | Self::Accepted { ballot }
            | Self::Refused { ballot, .. }
            | Self::Release { ballot } => *ballot,
        }
    }
}
