//! Settings of a node.

use alloc::collections::BTreeSet;
use core::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::QuorumSet;

use crate::{Members, StartError};

/// Settings of a node.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Config {
    /// This node. It can read and write without being a voter.
    pub id: NodeId,
    /// The voters at the beginning, equal on all of them. Empty for a node that joins later.
    ///
    /// Only the first start uses it. From then on, the disk names the members.
    pub founders: QuorumSet,
    /// After this time without a quorum, a node sends its messages again. Default: 200 ms.
    ///
    /// Nodes that keep interrupting each other on a key wait for up to 8 times as long.
    pub retry_interval: Duration,
    /// Maximum size of a key, in bytes. Default: 2 KiB.
    pub max_key_bytes: usize,
    /// Maximum size of a value, in bytes. Default: 64 KiB.
    pub max_value_bytes: usize,
    /// Maximum number of keys that this node holds. Default: 1,048,576. Use the same on all voters:
    /// one that is full does not answer for new keys.
    pub max_keys: usize,
    /// Maximum number of operations on this node that have not ended. Default: 65,536.
    pub max_operations: usize,
    /// Maximum number of messages that wait to be sent. Default: 65,536. Beyond it the oldest are
    /// dropped, which Paxos tolerates like any lost message.
    pub max_outbox: usize,
}

impl Config {
    /// Settings for one of the initial members (`founders`), a majority of which decides. The
    /// defaults suit a local network.
    ///
    /// For weights or zones, set [`founders`](Self::founders).
    pub fn new(id: NodeId, founders: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            id,
            founders: majority(founders),
            ..Self::joining(id)
        }
    }

    /// Settings for a node that joins later, by
    /// [`Paxos::change_members`](crate::Paxos::change_members) on another node.
    pub fn joining(id: NodeId) -> Self {
        Self {
            id,
            founders: QuorumSet::default(),
            retry_interval: Duration::from_millis(200),
            max_key_bytes: 2 << 10,
            max_value_bytes: 64 << 10,
            max_keys: 1 << 20,
            max_operations: 65_536,
            max_outbox: 65_536,
        }
    }

    pub(crate) fn check(&self) -> Result<(), StartError> {
        if self.founders.members().len() > Members::MAX {
            return Err(StartError::TooManyFounders);
        }
        let settings = [
            ("retry_interval", self.retry_interval.is_zero()),
            ("max_key_bytes", self.max_key_bytes == 0),
            ("max_keys", self.max_keys == 0),
            ("max_operations", self.max_operations == 0),
            ("max_outbox", self.max_outbox == 0),
        ];
        match settings.into_iter().find(|(_, is_zero)| *is_zero) {
            Some((setting, _)) => Err(StartError::Zero { setting }),
            None => Ok(()),
        }
    }
}

/// Too many initial members are cut to one more than `Paxos::new` accepts.
fn majority(founders: impl IntoIterator<Item = NodeId>) -> QuorumSet {
    let founders: BTreeSet<NodeId> = founders.into_iter().collect();
    let founders = founders.into_iter().take(Members::MAX + 1);
    QuorumSet::majority(founders).unwrap_or_default()
}
