//! What nodes tell each other without a leader.

use quorate_raft_node::{ClusterId, DiskState, Index, NodeId, NodeStatus};
use serde::{Deserialize, Serialize};

use crate::calls::too_old;

/// What a node says about itself, from the moment that its port is open.
#[derive(Clone, Debug, Deserialize, Eq, Hash, PartialEq, Serialize)]
pub struct Card {
    /// `None` if its release does not tell.
    pub id: Option<NodeId>,
    /// `None` for a copy in a group, and for a release that cannot send this card.
    pub process: Option<Process>,
    /// How far its start has come.
    pub phase: Phase,
    /// In a recovered cluster, the low 32 bits of the disks of all members. `None` if the node's
    /// log lacks the recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seats: Option<Vec<u32>>,
}

impl Card {
    /// Stands for a node whose release sends no card. That node may have data, so it counts as a
    /// member. Silence would allow a bootstrap beside it after a timeout.
    pub const TOO_OLD: Self = Self {
        id: None,
        process: None,
        phase: Phase::Member(Cluster {
            id: None,
            previous: None,
            has_leader: true,
            takes_writes: false,
            voters: 0,
            disk: None,
        }),
        seats: None,
    };
}

/// What `quorate init` needs to know about a process.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, PartialEq, Serialize)]
pub struct Process {
    /// Drawn at the start of the process.
    pub nonce: u64,
    /// The hash of the cluster's name.
    pub name: u64,
    /// The version of the commands that it announces.
    pub version: u32,
    /// Whether it never bootstraps by itself.
    pub is_manual: bool,
    /// Whether it would join without a vote, and so does not count.
    #[serde(default)]
    pub is_read_replica: bool,
    /// As in [`Plan::brings_data`](super::Plan::brings_data).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub brings_data: bool,
}

/// How far the start of a node has come.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Hash, PartialEq, Serialize)]
pub enum Phase {
    /// It may have data, but cannot tell yet. For a start, that counts like no answer.
    Loading,
    /// It has no data, but must not count as empty for a bootstrap.
    Undecided,
    /// It has no data. Within one process, a node that has had data never says this again.
    Empty {
        /// The checksum of the first state with which it would bootstrap from its list.
        first_state: Option<u32>,
    },
    /// It has only damaged data.
    Damaged,
    /// It executes `quorate init`.
    Initializing,
    /// It has data.
    Member(Cluster),
}

/// A cluster, as one of its members sees it.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Hash, PartialEq, Serialize)]
pub struct Cluster {
    /// The [`short_id`]. `None` if the cluster has no id yet.
    pub id: Option<u32>,
    /// The id before the last recovery.
    pub previous: Option<u32>,
    /// Also true for a copy in a group, which does not tell.
    pub has_leader: bool,
    /// Whether the member is a voter or a read replica under a leader, which is neither paused nor
    /// the only voter of a new cluster.
    pub takes_writes: bool,
    /// The number of voters. 0 while a change of the members is not committed.
    pub voters: u32,
    /// The disk of the member.
    pub disk: Option<u128>,
}

/// The 32 bits of an id that operators see.
pub const fn short_id(id: ClusterId) -> u32 {
    (id.0 >> 96) as u32
}

impl Cluster {
    /// The cluster of a member that tells only its ids, as a copy in a group does.
    pub fn of_older_release(id: Option<u32>, previous: Option<u32>) -> Self {
        Self {
            id,
            previous,
            has_leader: true,
            takes_writes: true,
            ..Self::default()
        }
    }

    /// Whether both are the same cluster, or a recovery has made one from the other.
    pub(super) fn is_related_to(&self, other: &Self) -> bool {
        let mut ids = [self.id, self.previous].into_iter().flatten();
        ids.any(|id| [other.id, other.previous].contains(&Some(id)))
    }
}

/// What this member's own Raft node shows.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub struct Standing {
    pub(super) cluster: Cluster,
    /// Whether no cluster has admitted its disk.
    pub(super) is_new: bool,
    pub(super) has_entries: bool,
    /// Whether its disk was admitted after the bootstrap.
    pub(super) was_added: bool,
    pub(super) is_only_member: bool,
    /// Whether it is a learner that should get a vote.
    pub(super) is_learner: bool,
}

impl Standing {
    pub(crate) const fn has_leader(&self) -> bool {
        self.cluster.has_leader
    }

    /// Reads the status of a node.
    pub fn of(node: &NodeStatus) -> Self {
        let raft = &node.raft;
        let members = &raft.membership;
        let is_settled = raft.membership_index <= raft.commit && !members.is_joint();
        let voters = members.voters().members().len() as u32;
        let state = node.disk.map(|(_, state)| state);
        Self {
            cluster: Cluster {
                id: raft.cluster.map(short_id),
                previous: raft.previous_cluster.map(short_id),
                has_leader: raft.leader.is_some() || raft.paused_by.is_some(),
                takes_writes: raft.leader.is_some()
                    && raft.paused_by.is_none()
                    && (members.is_voter(raft.id) || members.is_read_replica(raft.id)),
                voters: if is_settled { voters } else { 0 },
                disk: node.disk.map(|(disk, _)| disk.0),
            },
            is_new: state == Some(DiskState::New),
            has_entries: raft.last.index > Index::ZERO,
            was_added: matches!(state, Some(DiskState::Admitted { since }) if since > Index::ZERO),
            is_only_member: members.members() == [raft.id],
            is_learner: members.is_learner(raft.id) && !members.is_read_replica(raft.id),
        }
    }

    /// Whether the node has never taken part on this disk.
    pub(super) const fn is_empty(&self) -> bool {
        self.is_new && !self.has_entries
    }
}

/// What one address has answered in a survey.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Answer {
    /// An address from the settings, or one that its name resolves to.
    pub address: String,
    /// The card, or why there is none.
    pub card: Result<Card, String>,
}

impl Answer {
    pub(super) fn id(&self) -> Option<NodeId> {
        self.card.as_ref().ok()?.id
    }

    pub(super) fn phase(&self) -> Phase {
        self.card.as_ref().map_or(Phase::Loading, |card| card.phase)
    }

    pub(super) fn cluster(&self) -> Option<Cluster> {
        match self.phase() {
            Phase::Member(cluster) => Some(cluster),
            _ => None,
        }
    }

    /// The id of the node, or else its address.
    pub(super) fn name(&self) -> String {
        self.id()
            .map_or_else(|| self.address.clone(), |id| id.to_string())
    }
}

/// The refusal of an `init`, if the release of a node cannot take part in it.
pub(crate) fn refusal_of_too_old(answers: &[Answer]) -> Option<String> {
    let old = answers.iter().find(|it| it.card == Ok(Card::TOO_OLD))?;
    Some(too_old(&old.address))
}

/// The name of an empty node that brings data for a bootstrap, besides the process with `nonce`.
pub(super) fn with_data(answers: &[Answer], nonce: u64) -> Option<String> {
    let brings_data = |answer: &&Answer| {
        let process = answer.card.as_ref().ok().and_then(|card| card.process);
        process.is_some_and(|it| it.brings_data && it.nonce != nonce)
            && matches!(answer.phase(), Phase::Empty { .. })
    };
    answers.iter().find(brings_data).map(Answer::name)
}

/// Why addresses have not answered, as the end of a sentence. Empty if all have.
pub(super) fn failures(answers: &[Answer]) -> String {
    let failures = answers.iter().filter_map(|it| it.card.as_ref().err());
    let failures = Vec::from_iter(failures.map(String::as_str));
    if failures.is_empty() {
        return String::new();
    }
    format!(" ({})", failures.join("; "))
}
