//! Reasons: why a role changed, and why a read or a transfer failed.

use core::fmt;

use quorate_clocks::NodeId;

/// Why the role, the term or the known leader changed.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::Cause;
///
/// assert_eq!(
///     Cause::HigherTerm { from: NodeId(3) }.to_string(),
///     "n3 has a higher term"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Cause {
    Started,
    /// No leader was heard for an election timeout, or this node's own election failed.
    Timeout,
    /// [`Raft::campaign`](crate::Raft::campaign) was called.
    Asked,
    /// The leader transferred the leadership to this node.
    HandedOver {
        by: NodeId,
    },
    /// A quorum would vote for this node.
    WouldWin,
    Elected,
    LeaderHeard,
    HigherTerm {
        from: NodeId,
    },
    /// A quorum did not answer this leader for an election timeout.
    QuorumLost,
    /// This leader is no longer a voter.
    Removed,
    /// [`Raft::forget_leader`](crate::Raft::forget_leader) was called.
    LeaderForgotten,
    /// A [recovery](crate::Raft::recover) or a restored backup has set the members without a quorum.
    MembershipForced,
    /// This candidate voted for another one.
    Voted {
        whom: NodeId,
    },
    /// [`Raft::recover`](crate::Raft::recover) was called, and the survivors have agreed.
    Recovered,
    /// This member has met a node that has recovered the cluster without it.
    Superseded {
        by: NodeId,
    },
    /// This leader could not load the entries that its followers need within
    /// [`Config::stall_timeout`](crate::Config::stall_timeout).
    DiskStalled,
    /// This member has learnt that it runs on an older copy of its disk.
    OlderCopy,
    /// [`Raft::handle_stopped`](crate::Raft::handle_stopped) was called for the leader.
    LeaderStopped,
}

crate::saved::saved!(enum Cause {
    0 => Started,
    1 => Timeout,
    2 => Asked,
    3 => HandedOver { by },
    4 => WouldWin,
    5 => Elected,
    6 => LeaderHeard,
    7 => HigherTerm { from },
    8 => QuorumLost,
    9 => Removed,
    10 => LeaderForgotten,
    11 => MembershipForced,
    12 => Voted { whom },
    13 => Recovered,
    14 => Superseded { by },
    15 => DiskStalled,
    16 => OlderCopy,
    17 => LeaderStopped,
});

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started => f.write_str("started"),
            Self::Timeout => f.write_str("no leader was heard for an election timeout"),
            Self::Asked => f.write_str("`campaign` was called"),
            Self::HandedOver { by } => write!(f, "{by} transferred the leadership"),
            Self::WouldWin => f.write_str("a majority would vote for this node"),
            Self::Elected => f.write_str("a majority voted for this node"),
            Self::LeaderHeard => f.write_str("heard from the leader"),
            Self::HigherTerm { from } => write!(f, "{from} has a higher term"),
            Self::QuorumLost => f.write_str("no majority answered for an election timeout"),
            Self::Removed => f.write_str("no longer a voter"),
            Self::LeaderForgotten => f.write_str("`forget_leader` was called"),
            Self::MembershipForced => f.write_str("the members were set without a quorum"),
            Self::Voted { whom } => write!(f, "voted for {whom}"),
            Self::Recovered => f.write_str("the survivors agreed to a recovery"),
            Self::Superseded { by } => {
                write!(f, "{by} has recovered the cluster without this node")
            }
            Self::DiskStalled => f.write_str("the disk did not return entries for the followers"),
            Self::OlderCopy => f.write_str("this node runs on an older copy of its disk"),
            Self::LeaderStopped => f.write_str("the leader's process seems to have stopped"),
        }
    }
}

/// Why a read was not confirmed.
///
/// ```
/// use quorate_raft_core::ReadLoss;
///
/// assert_eq!(
///     ReadLoss::NoAnswer.to_string(),
///     "the leader did not answer within an election timeout"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum ReadLoss {
    /// This node was the leader and stepped down.
    LeadershipLost,
    /// The leader changed before it answered.
    LeaderChanged,
    /// The node that was asked is not the leader, or has too many waiting reads.
    Refused,
    /// The leader did not answer within an election timeout.
    NoAnswer,
}

crate::saved::saved!(enum ReadLoss {
    0 => LeadershipLost,
    1 => LeaderChanged,
    2 => Refused,
    3 => NoAnswer,
});

impl fmt::Display for ReadLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LeadershipLost => "this node is no longer the leader",
            Self::LeaderChanged => "the leader changed before it answered",
            Self::Refused => {
                "the node that was asked is not the leader, or has too many waiting reads"
            }
            Self::NoAnswer => "the leader did not answer within an election timeout",
        })
    }
}

/// Why a leadership transfer failed.
///
/// ```
/// use quorate_raft_core::TransferLoss;
///
/// assert_eq!(
///     TransferLoss::TimedOut.to_string(),
///     "the successor did not take over within an election timeout"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum TransferLoss {
    /// The successor did not catch up, was unreachable, or was not elected within an election
    /// timeout.
    TimedOut,
    /// The successor was removed, or became a learner or a witness.
    CanNotLead,
}

crate::saved::saved!(enum TransferLoss {
    0 => TimedOut,
    1 => CanNotLead,
});

impl fmt::Display for TransferLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TimedOut => "the successor did not take over within an election timeout",
            Self::CanNotLead => "the successor can no longer lead",
        })
    }
}
