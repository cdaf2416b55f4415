//! What the machine asks of its driver, and what the driver reports.

use std::path::PathBuf;
use std::time::Duration;

use quorate_raft_node::{Founding, NodeId};

use super::Answer;

/// A step that the driver executes.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub enum Action {
    /// Read the directory. The result is [`Event::Opened`].
    Open,
    /// Remove a log that no other node has relied on, and open the directory again. The result is
    /// [`Event::Opened`].
    Discard,
    /// Move a damaged log to a folder `damaged-*`, and open the directory again. The result is
    /// [`Event::Opened`].
    SetAside,
    /// Sleep, and then ask all addresses for their cards. The result is [`Event::Surveyed`].
    Survey {
        addresses: Vec<String>,
        /// Whether to ask each address of a name.
        resolves_names: bool,
        after: Duration,
    },
    /// Ask whether a process with this node's disk runs there. The result is [`Event::FoundCopy`].
    FindCopy { address: String },
    /// Write the file `bootstrap`, and then the first state, if there is one. The result is
    /// [`Event::Prepared`].
    PrepareInit {
        nodes: u32,
        backup: Option<PathBuf>,
        /// The fencing tokens of a restored cluster are above this number.
        after: Option<u64>,
    },
    /// Read the first state of the settings, and write it if `writes` is true. The result is
    /// [`Event::Prepared`].
    PrepareListed { writes: bool },
    /// Ask the leader for a place. The result is [`Event::Joined`].
    Join {
        through: Vec<String>,
        /// How long the service retries. A `Member` makes one attempt.
        patience: Duration,
    },
    /// Start the Raft node. All later actions are for a running node.
    StartNode(Role),
    /// Let the node lead without waiting for greetings.
    Campaign,
    /// Replace the rule by which the core bootstraps from its list.
    Allow(Founding),
    /// Let the node receive the messages of Raft.
    OpenGate,
    /// Tell the node that the member `id` answers at `address`.
    Suggest { id: NodeId, address: String },
    /// The node has no leader, but the members at these addresses have one. Tell that leader the
    /// node's address, and note whether it lists the node.
    Announce { through: Vec<String> },
    /// Remove the file `bootstrap`.
    FinishBootstrap,
    /// Say what the node waits for.
    Wait(String),
    /// Log a warning.
    Warn(String),
    /// End the start, or stop the node.
    Stop(Refusal),
}

/// How the Raft node starts.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Role {
    /// Empty for a node that joins, or whose log has other initial members.
    pub initial_members: Vec<NodeId>,
    /// When the core may bootstrap.
    pub founding: Founding,
    /// As in [`Config::waits_for_seat`](quorate_raft_node::Config::waits_for_seat).
    pub waits_for_seat: bool,
    /// Whether the node receives no message of Raft until its gate is opened.
    pub is_gated: bool,
    /// Whether a seed may be a member that the log lacks, as a silent one may. A sole voter must
    /// not lead at once then, because its directory may be an older copy.
    pub has_unlisted_members: bool,
}

/// Why a node does not start, or stops. The driver words it in the terms of its settings.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub enum Refusal {
    /// The log is beyond repair, and the node may not replace itself.
    Damaged,
    /// The directory is empty, and the settings name no other node.
    Isolated,
    /// The directory has an unfinished bootstrap that these settings cannot repeat.
    Unfinished,
    /// The directory has other initial members than the settings.
    OtherList,
    /// The node has other members, but would bootstrap alone after the loss of its data.
    LacksSeeds(String),
    /// The node is alone in its cluster, and `address` leads to another one.
    SplitBrain { address: String },
    /// The directory is a copy of that of the node at `original`.
    Copy { original: String },
    /// The first state of the settings cannot be used.
    FirstState(String),
    /// The node at `address` would bootstrap with a first state, and this one without.
    LacksFirstState { address: String },
    /// The node has written a first state, but another one has a cluster.
    ClusterAppeared,
    /// The node has skipped its first state for a cluster that is gone.
    ClusterVanished,
    /// The cluster has refused the node, or has not answered in time.
    NotJoined(String),
    /// A recovery has given up the node.
    Superseded,
}

/// The result of an [`Action`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub enum Event {
    Opened(Disk),
    Surveyed(Vec<Answer>),
    FoundCopy(bool),
    /// The checksum of the first state, or why it cannot be used.
    Prepared(Result<u32, String>),
    Joined(Joined),
}

/// The result of [`Action::Join`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub enum Joined {
    /// The service is a learner, or the `Member` votes.
    Done,
    /// The `Member` votes, but does not know yet that this is committed.
    Unconfirmed,
    /// A retry may succeed.
    Later(String),
    /// A retry does not help.
    Refused(String),
}

/// What a directory has.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub enum Disk {
    /// The log has opened, maybe after a repair.
    Sound(Content),
    /// The log is beyond repair.
    Damaged {
        /// The addresses of other members that it still names.
        addresses: Vec<String>,
    },
    /// The node has saved that a recovery has given it up.
    Superseded,
}

/// What an open log says about its node.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct Content {
    /// How far earlier starts have come.
    pub stage: Stage,
    /// The number of nodes in the file `bootstrap`, if that exists.
    pub bootstrap_size: Option<u32>,
    /// Whether it has a folder `damaged-*`. That shows that a cluster has existed.
    pub has_damaged_files: bool,
    /// More seeds, from the members that those folders name. A node that replaces itself reads
    /// them for [`Action::Open`], if it [`is_rejoining`](Self::is_rejoining).
    pub former_addresses: Vec<String>,
    /// The initial members that the log has recorded. Empty for a node that has joined.
    pub initial_members: Vec<NodeId>,
    /// Whether the log has recorded other initial members than the settings have.
    pub has_other_list: bool,
    /// The newest members. Empty if no entry has any.
    pub members: Vec<NodeId>,
    /// The members that were removed.
    pub removed: Vec<NodeId>,
    /// The [`short_id`](super::short_id) of the cluster.
    pub cluster: Option<u32>,
    /// The id of the disk, unless it is unused.
    pub disk: Option<u128>,
    /// Whether no cluster has admitted the disk.
    pub is_new: bool,
    /// Whether the disk was admitted after the bootstrap.
    pub was_added: bool,
    /// Whether a repair has shortened the log, so that it may lack members.
    pub is_healing: bool,
    /// Whether the node has bootstrapped a cluster of its own, and is its only member.
    pub is_alone: bool,
    /// The address that the log has for this node, if the node has another one now.
    pub old_address: Option<String>,
}

impl Content {
    /// Whether the node has begun a new log beside damaged files, and is not admitted yet. An
    /// unused log does not count, because an operator may have emptied it for another cluster.
    pub const fn is_rejoining(&self) -> bool {
        self.has_damaged_files && matches!(self.stage, Stage::Unadmitted)
    }
}

/// How far the earlier starts on a directory have come.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum Stage {
    /// No Raft node has run here.
    #[default]
    Unused,
    /// A Raft node has run here, but has no entries, and no cluster has admitted it.
    Unadmitted,
    /// A bootstrap has begun here, and no other node has seen its result.
    Prepared,
    /// It has entries, or belongs to a cluster.
    Used,
}
