//! What each message says about its sender.

use quorate_clocks::NodeId;

/// The disk that has sent a message.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Tag {
    /// The random id of the disk.
    pub disk: u64,
    /// The cluster of the disk.
    pub standing: Standing,
}

/// Which cluster a disk belongs to.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Standing {
    /// To the cluster with this id.
    Member(u64),
    /// To a cluster without an id.
    Unnamed,
    /// To none.
    Empty,
    /// To none, and it lets this initial member on this disk bootstrap one.
    Backs(NodeId, u64),
}
