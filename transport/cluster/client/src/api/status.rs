//! The state of a node, for operators.

use serde::{Deserialize, Serialize};

/// The answer to `GET /v1/status`.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Status {
    /// The `--id` of the node.
    pub id: u64,
    /// The number of times that the node was started on its data directory.
    pub incarnation: u64,
    /// The name of the cluster.
    pub cluster: String,
    /// `leader`, `follower`, `candidate` or `pre-candidate`.
    pub role: String,
    pub term: u64,
    /// The leader of this term, if known.
    pub leader: Option<u64>,
    /// The HTTP address of the leader, if known.
    pub leader_http: Option<String>,
    /// The last index of the log.
    pub last: u64,
    /// The last index that the node knows to be committed.
    pub commit: u64,
    /// The last index that was applied to the state.
    pub applied: u64,
    /// The last index that is durable on this node.
    pub durable: u64,
    /// On a leader, the progress of every other member.
    pub peers: Vec<PeerProgress>,
    pub keys: u64,
    pub counters: u64,
    /// Leases that have not expired.
    pub leases: u64,
    pub idempotency_keys: u64,
    /// The log's time in milliseconds. It stands still while there is no leader.
    pub log_time_ms: u64,
    /// Whether the node was started with `--allow-faults`.
    pub allow_faults: bool,
    /// How the node judges its cluster.
    #[serde(default)]
    pub verdict: Verdict,
}

impl Status {
    /// Whether the node is the leader.
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }
}

/// How a node judges its cluster. Ask the leader: a follower knows little about the other nodes.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Verdict {
    /// How many more voters may fail. `None` on a follower.
    pub failure_tolerance: Option<usize>,
    /// Whether there is any finding.
    pub needs_attention: bool,
    /// What an operator should look at, as text for people.
    pub findings: Vec<String>,
}

/// What a leader knows about another member.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct PeerProgress {
    /// The `--id` of the member.
    pub id: u64,
    /// The last index that the member has for certain.
    pub matched: u64,
    /// The next index to send.
    pub next: u64,
    /// Whether the member has answered within the last election timeout.
    pub active: bool,
}
