//! The settings that decide a start.

use std::collections::BTreeMap;

use quorate_raft_node::{Founding, NodeId};

/// What the settings of the service or of a member ask for.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Plan {
    /// This node.
    pub id: NodeId,
    /// Who executes the actions.
    pub kind: Kind,
    /// How this node may take part in creating a cluster.
    pub bootstrap: Bootstrap,
    /// The rule for [`Bootstrap::Listed`].
    pub founding: Founding,
    /// The initial members, each with the address at which it is asked for its card, if any.
    pub list: BTreeMap<NodeId, Option<String>>,
    /// The addresses of `join`.
    pub seeds: Vec<String>,
    /// Whether this node takes the place of its id after its data was lost.
    pub replaces_itself: bool,
    /// Whether this node joins without a vote.
    pub is_read_replica: bool,
    /// Whether this node has a backup or a first state that is not known to be empty.
    pub brings_data: bool,
    /// The hash of the cluster's name.
    pub name: u64,
    /// The version of the commands that this node announces.
    pub version: u32,
}

/// How a node may take part in creating a cluster.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Bootstrap {
    /// Only when `quorate init` asks for it.
    Manual,
    /// As one of [`Plan::list`], whenever it is empty and finds no cluster.
    Listed {
        /// Whether the cluster would begin with a backup or a value of the program.
        has_first_state: bool,
    },
    /// It only joins.
    Never,
}

/// The two drivers. The methods are all differences between their starts.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Kind {
    /// `quorate serve`.
    Service,
    /// [`Member`](crate::Member).
    Member,
}

impl Kind {
    /// The service asks for its place before its Raft node starts, and the leader promotes it. A
    /// `Member` asks with the disk of its running node, and asks for its vote as well.
    pub(super) fn joins_before_node(self) -> bool {
        self == Self::Service
    }

    /// Whether a changed list on a directory with data may only name known members. For the
    /// service, one known member is enough.
    pub(super) fn needs_known_list(self) -> bool {
        self == Self::Member
    }

    /// What the seeds are, and where they are set.
    pub(super) const fn setting_of_seeds(self) -> &'static str {
        match self {
            Self::Service => "HTTP addresses of all nodes in --join (QUORATE_JOIN)",
            Self::Member => {
                "addresses of all members in `join` (QUORATE_JOIN), and without `founders` \
                 (QUORATE_FOUNDERS)"
            }
        }
    }

    /// Whether a node without a cluster is asked where it listens. The service would send its token
    /// along.
    pub(super) fn follows_strangers(self) -> bool {
        self == Self::Member
    }
}

impl Plan {
    /// Whether an empty node with these settings can neither bootstrap nor join.
    pub fn is_isolated(&self) -> bool {
        self.bootstrap == Bootstrap::Never && self.contacts().is_empty()
    }

    pub(super) fn is_manual(&self) -> bool {
        self.bootstrap == Bootstrap::Manual
    }

    pub(super) const fn is_listed(&self) -> bool {
        matches!(self.bootstrap, Bootstrap::Listed { .. })
    }

    /// Whether this node is the only initial member.
    pub(super) fn is_sole(&self) -> bool {
        self.is_listed() && self.list.len() == 1
    }

    /// Whether an empty node with these settings bootstraps without an answer from another one.
    pub(super) fn bootstraps_unasked(&self) -> bool {
        self.is_sole() && self.founding != Founding::Never && self.contacts().is_empty()
    }

    pub(super) fn has_first_state(&self) -> bool {
        let has_first_state = true;
        self.bootstrap == Bootstrap::Listed { has_first_state }
    }

    /// The seeds, and the addresses of the other initial members.
    pub(super) fn contacts(&self) -> Vec<String> {
        let own = self.list.get(&self.id).and_then(Option::as_ref);
        let mut contacts = Vec::new();
        for address in self.seeds.iter().chain(self.list.values().flatten()) {
            if Some(address) != own && !contacts.contains(address) {
                contacts.push(address.clone());
            }
        }
        contacts
    }

    /// The seeds that belong to no initial member.
    pub(super) fn further_seeds(&self) -> Vec<String> {
        let mut further = self.seeds.clone();
        further.retain(|seed| !self.list.values().flatten().any(|listed| listed == seed));
        further
    }
}
