//! What a member tells an operator about itself and its cluster.

use std::fmt::Display;

use quorate_raft_node::health::{Condition, Evidence};
use quorate_raft_node::{
    Explanation, Index, Leadership, NodeId, NodeStatus, PeerState, Position, QuorumSet, Role,
    Stall, Term,
};
use serde::{Deserialize, Serialize};

use super::Expiring;
use crate::recovery::Details;

/// What one member knows about itself and its cluster. [`Admin::status`](super::Admin::status)
/// returns it.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Report {
    pub id: NodeId,
    /// The text of the [`ClusterId`](crate::ClusterId), once the member has one.
    pub cluster_id: Option<String>,
    pub(super) previous_cluster_id: Option<String>,
    /// `leader`, `follower`, `candidate` or `pre-candidate`.
    pub role: String,
    pub term: Term,
    pub leader: Option<NodeId>,
    /// The last entry of the log.
    pub last: Position,
    pub commit: Index,
    pub applied: Index,
    /// Sorted by id. A member under repair also lists those that only its lost entries named.
    pub members: Vec<Seat>,
    /// See [`Status::paused_by`](crate::Status::paused_by).
    pub paused_by: Option<NodeId>,
    /// The part that hangs or is too slow: `disk` or `state machine`.
    pub stall: Option<String>,
    /// Whether all syncs of its log are [slow](crate::NodeStatus::slow_sync). The member still
    /// works.
    #[serde(default)]
    pub has_slow_disk: bool,
    /// Whether the member waits for entries that its disk has lost.
    pub is_healing: bool,
    /// See [`NodeStatus::has_repaired`](crate::NodeStatus::has_repaired).
    #[serde(default)]
    pub has_repaired: bool,
    /// Whether the member is [marked as diverged](crate::Member::verify).
    #[serde(default)]
    pub has_diverged: bool,
    /// For people: why there is no leader, what the next commit waits for, who lags, and whose
    /// state differs. Each fact has a line.
    pub explanation: String,
    /// The [`App::VERSION`](crate::App::VERSION) of the member's program.
    pub program_version: u32,
    /// Its [`Settings::hold_version`](crate::Settings::hold_version).
    pub hold_version: Option<u32>,
    /// The version that the state has reached. `None` while the state is busy.
    pub state_version: Option<u32>,
    /// The encoding of new values: 1 or 2. `None` while the state is busy.
    pub encoding: Option<u8>,
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survivor: Option<Details>,
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<HealthReport>,
    /// `None` from a member of 0.1.4.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explained: Option<Explained>,
}

/// The facts beside the text of an explanation that `quorate status` decides by.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Explained {
    /// Whether the member has met another cluster, or gives way to a recovered one.
    pub sees_other_cluster: bool,
    /// On a leader, the followers that wait for a snapshot, receive one, or refuse it.
    pub lack_snapshot: Vec<NodeId>,
    /// Advertised Raft addresses that do not lead to their members, which a node of the service
    /// reaches at other ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub wrong_addresses: Vec<(NodeId, String)>,
    /// Whether a node of the service advertises its own HTTP port, and so no proxy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub owns_http_address: bool,
}

impl Explained {
    /// The facts in the text that [`Report::explain`] makes of the same arguments.
    pub fn of(of_raft: &Explanation, node: &NodeStatus) -> Self {
        use PeerState::{NeedsSnapshot, RefusesSnapshot, TakesSnapshot};
        let own = node.conditions(node.raft.id);
        let lacking = of_raft.peers.iter().filter(|(_, state)| {
            matches!(
                state,
                NeedsSnapshot | TakesSnapshot { .. } | RefusesSnapshot { .. }
            )
        });
        Self {
            // A member can give way for longer than it reports the conflict.
            sees_other_cluster: own.contains(Condition::SeesOtherCluster)
                || matches!(of_raft.leadership, Leadership::Superseded { .. }),
            lack_snapshot: lacking.map(|(id, _)| *id).collect(),
            ..Self::default()
        }
    }
}

/// What `quorate status` needs for its verdict, beyond the other fields of a report.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HealthReport {
    /// The bits of the `Conditions` of each member that has any.
    pub conditions: Vec<(NodeId, u32)>,
    /// As in `Evidence`.
    pub has_shrunk: bool,
    /// The leader's number, if the quorum is more than a plain majority of the listed voters, or if
    /// the command of 0.1.4 may not know what lowers it.
    pub max_tolerance: Option<usize>,
    /// As in `Evidence`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broken_links: Vec<(NodeId, NodeId)>,
    /// As in `Evidence`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub needed_bytes: Vec<(NodeId, u64)>,
    /// As in `Evidence`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub running: Vec<NodeId>,
    /// The node's own certificates. A node of 0.1.4 lists none.
    #[serde(skip_serializing_if = "Expiring::is_empty")]
    pub expiring: Expiring,
}

impl HealthReport {
    /// `None` if there is nothing to add.
    pub fn of(evidence: &Evidence, expiring: Expiring) -> Option<Self> {
        let members = &evidence.membership;
        let majority = QuorumSet::majority(members.voters().members());
        let is_plain = majority.is_ok_and(|it| it == *members.voters())
            && !members.is_joint()
            && members.witnesses().is_empty();
        let mut conditions = evidence.conditions.values().flat_map(|it| it.iter());
        let has_newer = conditions.any(|it| it > Condition::Tied);
        let report = Self {
            broken_links: evidence.broken_links.iter().copied().collect(),
            needed_bytes: Vec::from_iter(evidence.needed_bytes.clone()),
            running: evidence.running.iter().copied().collect(),
            conditions: evidence
                .conditions
                .iter()
                .map(|(id, it)| (*id, it.0))
                .collect(),
            has_shrunk: evidence.has_shrunk,
            expiring,
            max_tolerance: if is_plain && !has_newer {
                None
            } else {
                evidence.judge().failure_tolerance
            },
        };
        (report != Self::default()).then_some(report)
    }
}

/// A member in a [`Report`].
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Seat {
    pub id: NodeId,
    pub address: Option<String>,
    pub is_learner: bool,
    /// Whether it is a learner that [stays one](crate::Settings::read_replica).
    #[serde(default)]
    pub is_read_replica: bool,
    /// Whether the member has never taken part.
    pub is_open: bool,
    /// How many entries it lacks. Only the leader knows this, and the next two fields.
    pub behind: Option<u64>,
    /// Whether it has answered within an election timeout.
    pub is_active: bool,
    /// The index at which its state was found to differ from the leader's.
    pub diverged_at: Option<Index>,
}

impl Report {
    /// The report of any node, without the explanation, the versions and the health.
    #[doc(hidden)]
    pub fn of(node: &NodeStatus) -> Self {
        let raft = &node.raft;
        let mut members = raft.membership.members().to_vec();
        members.extend(&raft.remembered);
        members.extend(raft.lost.map(|_| raft.id));
        members.sort_unstable();
        members.dedup();
        Self {
            id: raft.id,
            cluster_id: raft.cluster.map(|id| id.to_string()),
            previous_cluster_id: raft.previous_cluster.map(|id| id.to_string()),
            role: match raft.role {
                Role::Leader => "leader",
                Role::Candidate => "candidate",
                Role::PreCandidate => "pre-candidate",
                Role::Follower => "follower",
            }
            .to_owned(),
            term: raft.term,
            leader: raft.leader,
            last: raft.last,
            commit: raft.commit,
            applied: node.applied,
            members: members.into_iter().map(|id| seat(node, id)).collect(),
            paused_by: raft.paused_by,
            stall: node.stall.map(|stall| match stall {
                Stall::Disk => "disk".to_owned(),
                _ => "state machine".to_owned(),
            }),
            has_slow_disk: node.slow_sync.is_some(),
            is_healing: raft.lost.is_some(),
            has_repaired: node.has_repaired,
            has_diverged: node.mark().is_some(),
            explanation: String::new(),
            program_version: 0,
            hold_version: None,
            state_version: None,
            encoding: None,
            survivor: Details::of(node),
            health: None,
            explained: None,
        }
    }

    /// Completes the explanation of the Raft core.
    #[doc(hidden)]
    pub fn explain(of_raft: &dyn Display, node: &NodeStatus) -> String {
        let mut text = format!("{of_raft}\n");
        for conflict in &node.raft.conflicts {
            text += &format!("{conflict}\n");
        }
        let evidence = Evidence::of(node);
        for (member, index) in &node.diverged {
            let (from, otherwise) = if *member == node.raft.id {
                ("that of the others", " once a sound voter leads")
            } else {
                ("the leader's", ", or the leader if most members differ")
            };
            let advice = if evidence.can_spare(*member) {
                format!("replace {member}{otherwise}")
            } else {
                format!("keep its data, unless the leader advises replacing {member}")
            };
            text += &format!(
                "the state of {member} differs from {from}, found at index {}; {advice}\n",
                index.0
            );
        }
        let id = node.raft.id;
        if node
            .conditions(id)
            .against(Condition::may_send_state)
            .is_some()
        {
            for member in evidence.members_with(Condition::NeedsSnapshot) {
                text += &format!("{id} has diverged, so it withholds the snapshot for {member}\n");
            }
        }
        text
    }
}

fn seat(node: &NodeStatus, id: NodeId) -> Seat {
    let raft = &node.raft;
    let contact = raft.membership.contact(id);
    let address = contact.map(|told| told.address.clone());
    let leads = raft.role == Role::Leader && id == raft.id;
    let peer = raft.peers.iter().find(|peer| peer.id == id);
    let behind = peer.map(|peer| raft.last.index.0.saturating_sub(peer.matched.0));
    let diverged = node.diverged.iter().find(|(member, _)| *member == id);
    // The log records no disks before a cluster has its id, and a damaged log may have lost them.
    let knows_disks = raft.cluster.is_some() && raft.lost.is_none();
    Seat {
        id,
        address: address.filter(|address| !address.is_empty()),
        is_learner: raft.membership.is_learner(id),
        is_read_replica: raft.membership.is_read_replica(id),
        is_open: knows_disks && contact.is_none_or(|told| told.disk.is_none()),
        behind: behind.or_else(|| leads.then_some(0)),
        is_active: leads || peer.is_some_and(|peer| peer.active),
        diverged_at: diverged.map(|(_, index)| *index),
    }
}
