//! Identities of nodes and of their restarts.

use core::fmt;

/// The identity of one member of a cluster.
///
/// Every node of a cluster needs its own number. A node keeps it when it restarts, and gets a new
/// [`Incarnation`].
///
/// ```
/// use quorate_clocks::NodeId;
///
/// let node = NodeId(3);
/// assert_eq!(node.to_string(), "n3");
/// assert!(NodeId(1) < node);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// Numbers the runs of a node: one more after every restart.
///
/// Peers use it to recognise that their state about a node belongs to an earlier incarnation.
///
/// ```
/// use quorate_clocks::Incarnation;
///
/// assert!(Incarnation(1) < Incarnation(2));
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "life {}", self.0)
    }
}

/// One incarnation of one node, as the owner of a counter.
///
/// A replica that lost its disk and counts from one again would give old numbers to new events.
/// Other replicas would take them for events that they know, and its writes would vanish. With the
/// incarnation in the identity, each incarnation has its own counter. Start a new incarnation
/// whenever a node is not sure of its last count.
///
/// ```
/// use quorate_clocks::{Actor, Incarnation, NodeId};
///
/// let first = Actor::new(NodeId(3), Incarnation(1));
/// let second = first.next_life().expect("not the last incarnation");
/// assert!(first < second && first.node == second.node);
/// assert_eq!(second.to_string(), "n3.2");
/// ```
///
/// # Restarts
///
/// A node may keep its actor if it saves each count before others can see it. Otherwise it needs an
/// incarnation that it has never used. No clock reliably detects a repeated one.
///
/// - If the disk is intact, take [`next_life`](Self::next_life) of the saved actor, and save the
///   result before you use it.
/// - Without a disk, or after restoring a backup, the next number may have been used already. Get
///   one from the group, or draw `Incarnation(random_seed())`. The clocks of this crate need
///   incarnations to differ, but not to grow.
// `Ord` compares the fields in this order, so the incarnations of a node are next to each other.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct Actor {
    pub node: NodeId,
    pub incarnation: Incarnation,
}

impl Actor {
    /// Creates the actor for one incarnation of `node`.
    pub const fn new(node: NodeId, incarnation: Incarnation) -> Self {
        Self { node, incarnation }
    }

    /// The node's next incarnation, or `None` after the largest number.
    pub const fn next_life(self) -> Option<Self> {
        match self.incarnation.0.checked_add(1) {
            Some(next) => Some(Self::new(self.node, Incarnation(next))),
            None => None,
        }
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.node, self.incarnation.0)
    }
}
