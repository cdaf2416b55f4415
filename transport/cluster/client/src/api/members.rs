//! The members of a cluster, and requests to change them.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};

/// The answer to all requests at `/v1/members`: the members after the change.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Members {
    /// The name of the cluster.
    pub cluster: String,
    /// The id of the leader, if known.
    pub leader: Option<u64>,
    /// Sorted by id.
    pub members: Vec<Member>,
    /// The last entry in the log of the node that answered.
    pub last_entry: LogEntry,
    /// The random id that tells this cluster from others with the same name. A recovery changes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// On a leader that refuses clients because of a split brain: the node that answers from the
    /// other cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_by: Option<u64>,
    /// The members that have never taken part. They count only after a leader has met them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_seats: Vec<u64>,
    /// The part of the answering node that hangs or is too slow: `disk` or `state machine`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall: Option<String>,
    /// Whether all syncs of the answering node's log are slow. The node still works.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub slow_disk: bool,
    /// Whether the answering node has lost entries of its log, and has not got them again yet.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub healing: bool,
    /// Whether the answering node has replaced damaged files, at or since its start.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub repaired: bool,
    /// Whether the answering node has diverged: its state differs from that of the others.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub diverged: bool,
    /// Only in the answer to a recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// What a node without a leader adds for the plan of a recovery.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survivor: Option<serde_json::Value>,
    /// What the node adds for the verdict of `quorate status`.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<serde_json::Value>,
}

/// What a recovery has given up.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Recovery {
    /// The ids of the lost members.
    pub lost: Vec<u64>,
    /// By the id of a survivor, the last of its entries that were dropped. They were in its log, or
    /// damage had removed them from there. They may have been acknowledged.
    pub dropped: BTreeMap<u64, LogEntry>,
}

/// A position in the log. An entry with a higher term is newer, whatever its index.
#[derive(
    Clone, Copy, Debug, Default, Deserialize, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize,
)]
#[allow(missing_docs)]
pub struct LogEntry {
    pub term: u64,
    pub index: u64,
}

/// A member of the cluster.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Member {
    pub id: u64,
    pub role: MemberRole,
    /// Whether the member is a learner that gets no vote unless an operator promotes it.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub read_replica: bool,
    /// The address for other members, if known.
    pub address: Option<String>,
    /// The address for clients, if known: `host:port`, or a URL.
    pub http: Option<String>,
    /// Only the leader knows this.
    pub progress: Option<MemberProgress>,
}

#[doc(hidden)]
impl Member {
    pub fn voter(id: u64, address: Option<String>, progress: Option<MemberProgress>) -> Self {
        Self {
            id,
            role: MemberRole::Voter,
            read_replica: false,
            address,
            http: None,
            progress,
        }
    }
}

/// What a member may do.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MemberRole {
    /// Votes, and can lead.
    Voter,
    /// A new member that still receives the data. The leader makes it a voter when it has caught
    /// up, unless it is a [read replica](Member::read_replica).
    Learner,
}

/// What the leader knows about a member.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct MemberProgress {
    /// Whether the member has answered within the last election timeout.
    pub active: bool,
    /// How many entries of the log the member still lacks.
    pub behind: u64,
    /// If the member's state differs from the leader's: the index of the log at which the leader
    /// first found that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diverged_at: Option<u64>,
}

/// A request to add a member.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AddMember {
    /// The `--id` of the new node.
    pub id: u64,
    /// `host:port` at which the other members reach the new node.
    pub address: String,
    /// `host:port` or a URL at which clients reach the new node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// Whether the node takes the place of a silent member with its id. Default: false.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub replaces_itself: bool,
    /// Whether the node becomes a [read replica](Member::read_replica). Default: false.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub read_replica: bool,
    /// The index of the [last entry](Members::last_entry) that the sender has seen. The request
    /// fails with `revision-mismatch` if this id may have been removed since, so a late copy of it
    /// undoes no removal. It goes into a [header](super::header::SEEN_INDEX). Default: none.
    #[serde(skip)]
    pub seen: Option<u64>,
}

impl AddMember {
    /// A request for a learner that becomes a voter, without an address for clients.
    pub fn new(id: u64, address: impl Into<String>) -> Self {
        Self {
            id,
            address: address.into(),
            http: None,
            replaces_itself: false,
            read_replica: false,
            seen: None,
        }
    }
}

/// A request to make a learner a voter.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PromoteMember {
    /// The id of a member to remove in the same step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
}

/// A request to hand over the leadership.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[doc(hidden)]
pub struct Transfer {
    /// The old leader, so that a retry does not hand the leadership back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u64>,
}

/// A request to continue with the members that answer, when a majority is lost for good.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Recover {
    /// Must be `true`: writes that only the lost members had are lost.
    pub accept_data_loss: bool,
    /// The ids of the lost members. The recovery is refused unless exactly these are silent.
    /// Default: all members that do not answer count as lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<Vec<u64>>,
}

impl Recover {
    /// A request that gives up all members that do not answer.
    pub fn new(accept_data_loss: bool) -> Self {
        Self {
            accept_data_loss,
            lost: None,
        }
    }
}
