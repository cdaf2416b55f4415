//! What nodes tell each other about their disks. `admission` has the rules.

use alloc::vec::Vec;

use quorate_clocks::{Incarnation, NodeId};

/// The disk of the sender, and the disks that the sender knows.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Introduction {
    /// The epoch in which the sender joined. `0` if the sender is no voter.
    pub joined: u64,
    /// The random id of the sender's disk.
    pub disk: u64,
    /// The last incarnations of the sender on that disk, oldest first.
    pub lives: Vec<Incarnation>,
    /// The disks that the sender has durably remembered.
    pub known: Vec<KnownDisk>,
    /// Whether the sender asks for the receiver's introduction.
    pub wants_answer: bool,
}

/// The disk of a voter.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct KnownDisk {
    /// The voter.
    pub node: NodeId,
    /// The epoch in which the voter joined. A node that is removed and added again may have another
    /// disk.
    pub joined: u64,
    /// The random id of the disk.
    pub disk: u64,
    /// The newest known incarnation of the voter.
    pub life: Incarnation,
}

impl KnownDisk {
    /// Takes the fields in their order.
    pub const fn new(node: NodeId, joined: u64, disk: u64, life: Incarnation) -> Self {
        Self {
            node,
            joined,
            disk,
            life,
        }
    }
}
