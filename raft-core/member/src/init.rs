//! Creating a cluster on request: the side of the operator, for `Member` and for the service.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::env::Env;
use quorate_raft_node::{Membership, NodeId};
use quorate_tcp::CallError;

use crate::Error;
use crate::start::machine::{Answer, Cluster, InitAnswer, InitRequest, Phase, refusal_of_too_old};
use crate::start::peers::{Peers, ask, survey};

/// The time between two questions.
const PAUSE: Duration = Duration::from_millis(100);
/// How long after the deadline the last attempt may still report its result.
const OVERTIME: Duration = Duration::from_secs(30);

/// Who decides that a cluster is created.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum InitMode {
    /// Empty nodes decide, from their list of initial members. They cannot tell the first day from
    /// the loss of their disks.
    #[default]
    Auto,
    /// Only [`Admin::init`](crate::Admin::init) or `quorate init` creates a cluster. An empty node
    /// joins a cluster at its seeds, or waits. Use this in production.
    Manual,
}

impl fmt::Display for InitMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Auto => "auto",
            Self::Manual => "manual",
        })
    }
}

impl FromStr for InitMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match &*text.trim().to_ascii_lowercase() {
            "auto" => Ok(Self::Auto),
            "manual" => Ok(Self::Manual),
            _ => Err(format!("{text:?} is unknown; use manual or auto")),
        }
    }
}

/// The cluster that [`Admin::init`](crate::Admin::init) creates.
///
/// ```
/// use quorate_raft::Init;
///
/// let empty = Init::nodes(3);
/// let restored = Init::nodes(3).from("/backups/monday");
/// ```
#[derive(Clone, Debug)]
#[must_use = "pass it to `Admin::init`"]
pub struct Init {
    nodes: u32,
    from: Option<PathBuf>,
    after: Option<u64>,
}

impl Init {
    /// An empty cluster. `nodes` is the exact number of all nodes that become voters.
    /// [Read replicas](crate::Settings::read_replica) do not count.
    ///
    /// **Never name fewer than exist.** Nodes with data that are missing from the seeds could then
    /// not prevent a split brain.
    pub const fn nodes(nodes: u32) -> Self {
        Self {
            nodes,
            from: None,
            after: None,
        }
    }

    /// Restores a [backup](crate::Member::backup). The voter with the lowest id reads the file on
    /// its own machine, so the call must name that node.
    ///
    /// The cluster gets a new id, so old members and running clients cannot take part. The writers
    /// keep their [numbers](crate::App::number) as of the backup. Fencing tokens continue at the
    /// wall clock in microseconds, so they keep growing if the clocks are right. A state on disk
    /// needs room for two copies meanwhile.
    pub fn from(mut self, backup: impl Into<PathBuf>) -> Self {
        self.from = Some(backup.into());
        self
    }

    /// Keeps the fencing tokens of a restored cluster above `token`, as
    /// [`Settings::restore_after`](crate::Settings::restore_after) does. A restore needs that only
    /// if the wall clock is behind the backup.
    pub const fn after(mut self, token: u64) -> Self {
        self.after = Some(token);
        self
    }
}

/// The result of [`Admin::init`](crate::Admin::init): a cluster that takes writes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Initialized {
    /// False if the cluster has existed before the call, which has then changed nothing.
    pub is_new: bool,
    /// As in [`Report::cluster_id`](crate::Report::cluster_id).
    pub cluster_id: Option<String>,
}

/// The process that gets the request.
struct Chosen {
    id: NodeId,
    address: String,
    nonce: u64,
    is_read_replica: bool,
}

/// What has become of the attempts at one process.
enum Progress {
    Created,
    Exists,
    /// It has restarted between two attempts.
    Restarted,
    Lower(Chosen),
}

struct Caller<'a> {
    env: &'a Arc<dyn Env>,
    peers: &'a dyn Peers,
    addresses: &'a [String],
    init: &'a Init,
    timeout: Duration,
    deadline: Instant,
    /// Whether a request got no answer. It may still arrive.
    has_lost_request: bool,
}

/// Creates the cluster through the nodes at `addresses`, and waits until all nodes vote.
pub async fn initialize(
    env: &Arc<dyn Env>,
    peers: &dyn Peers,
    addresses: &[String],
    init: &Init,
    timeout: Duration,
) -> Result<Initialized, Error> {
    let max = Membership::MAX_MEMBERS;
    if !(1..=max).contains(&(init.nodes as usize)) {
        let why = format!("a cluster has 1 to {max} nodes, not {}", init.nodes);
        return Err(Error::Refused(why));
    }
    let mut caller = Caller {
        env,
        peers,
        addresses,
        init,
        timeout,
        deadline: env.now().saturating_add(timeout),
        has_lost_request: false,
    };
    let mut chosen = caller.choose().await?;
    while let Some(node) = chosen {
        chosen = match caller.attempt_at(&node).await? {
            Progress::Created => return caller.await_voters(node.address).await,
            Progress::Exists => None,
            Progress::Restarted => caller.choose().await?,
            Progress::Lower(lower) => Some(caller.follow(lower).await?),
        };
    }
    caller.await_existing().await
}

impl Caller<'_> {
    /// The named voter with the lowest id, or else a read replica. `None` if a named node has a
    /// cluster.
    async fn choose(&self) -> Result<Option<Chosen>, Error> {
        loop {
            let answers = self.survey().await;
            if let Some(why) = refusal_of_too_old(&answers) {
                return Err(Error::Refused(why));
            }
            if answers.iter().any(|answer| cluster_of(answer).is_some()) {
                return Ok(None);
            }
            let processes = answers.iter().filter_map(process_of);
            if let Some(lowest) = processes.min_by_key(|it| (it.is_read_replica, it.id)) {
                return Ok(Some(lowest));
            }
            let failures = answers.iter().map(|answer| match &answer.card {
                Ok(_) => format!(
                    "{} is a copy in a group, which has no `init`",
                    answer.address
                ),
                Err(why) => why.clone(),
            });
            let why = Vec::from_iter(failures).join("; ");
            self.pause(why).await.map_err(|why| self.gave_up(why))?;
        }
    }

    /// Invariant: while an attempt may have had its effect, no other process gets a request. So
    /// one call creates at most one cluster, even if that loses its disk at once.
    async fn attempt_at(&mut self, node: &Chosen) -> Result<Progress, Error> {
        let mut request = InitRequest {
            nonce: node.nonce,
            attempt: self.env.files().random(),
            nodes: self.init.nodes,
            from: self.init.from.clone(),
            after: self.init.after,
        };
        let mut is_open = false;
        loop {
            let why = match self.peers.init(&node.address, &request).await {
                Ok(InitAnswer::Working) => {
                    is_open = true;
                    // A restore takes as long as its file needs. The deadline must not move,
                    // because each new attempt begins with this answer.
                    if request.from.is_none() && self.env.now().since(self.deadline) > OVERTIME {
                        return Err(Error::Unknown(format!(
                            "{} is still creating the cluster. Check its disk and its log, and \
                             then `quorate status`",
                            node.id
                        )));
                    }
                    self.env.sleep(PAUSE).await;
                    continue;
                }
                Ok(InitAnswer::Done) => return Ok(Progress::Created),
                Ok(InitAnswer::Exists) => return Ok(Progress::Exists),
                Ok(InitAnswer::Lower { id, address, nonce }) => {
                    return Ok(Progress::Lower(Chosen {
                        id,
                        address,
                        nonce,
                        is_read_replica: false,
                    }));
                }
                Ok(InitAnswer::Restarted) if is_open || self.has_lost_request => {
                    return Err(Error::Unknown(format!(
                        "{} has restarted meanwhile. If `quorate status` finds no cluster, run \
                         init again",
                        node.id
                    )));
                }
                Ok(InitAnswer::Restarted) => return Ok(Progress::Restarted),
                Ok(InitAnswer::Later(why)) => {
                    is_open = false;
                    request.attempt = self.env.files().random();
                    why
                }
                Ok(InitAnswer::Refused(why)) => return Err(Error::Refused(why)),
                Err(CallError::Refused(why) | CallError::Unsupported(why)) if is_open => {
                    return Err(Error::Unknown(why));
                }
                Err(CallError::Refused(why) | CallError::Unsupported(why)) => {
                    return Err(Error::Refused(why));
                }
                Err(CallError::NotSent(why)) => why,
                Err(unanswered) => {
                    self.has_lost_request = true;
                    unanswered.to_string()
                }
            };
            if let Err(why) = self.pause(why).await {
                return Err(Error::unfinished(is_open || self.has_lost_request, why));
            }
        }
    }

    /// The machine of another node may have another file at the same path. And the credentials go
    /// only to an address that has shown the right nonce.
    async fn follow(&self, lower: Chosen) -> Result<Chosen, Error> {
        let mut answers = self.survey().await;
        if self.init.from.is_none() {
            answers.push(ask(self.env, self.peers, lower.address.clone()).await);
        }
        let mut reached = answers.iter().filter_map(process_of);
        reached.find(|it| it.nonce == lower.nonce).ok_or_else(|| {
            let reads = self.init.from.as_ref().map(|_| ", and reads the backup");
            Error::Refused(format!(
                "the node with the lowest id creates the cluster{}. Send the request to {}, at {}, \
                 or to the name in QUORATE_JOIN. If that node has an admin port, use it",
                reads.unwrap_or_default(),
                lower.id,
                lower.address
            ))
        })
    }

    async fn await_voters(&mut self, address: String) -> Result<Initialized, Error> {
        self.deadline = self.env.now().saturating_add(self.timeout);
        loop {
            let answer = ask(self.env, self.peers, address.clone()).await;
            let cluster = cluster_of(&answer).unwrap_or_default();
            if cluster.takes_writes && cluster.voters >= self.init.nodes {
                return Ok(initialized(true, cluster));
            }
            let why = format!(
                "the cluster is created, but not all {} nodes vote yet. They keep trying: see \
                 their logs, and `quorate status`. Do not run init again",
                self.init.nodes
            );
            self.pause(why).await.map_err(Error::Unknown)?;
        }
    }

    async fn await_existing(&self) -> Result<Initialized, Error> {
        if self.init.from.is_some() {
            let why = "the backup was not restored, because a cluster exists. To replace that \
                       cluster, restart all nodes with empty directories first";
            return Err(Error::Refused(why.to_owned()));
        }
        loop {
            let answers = self.survey().await;
            let mut clusters = answers.iter().filter_map(cluster_of);
            if let Some(cluster) = clusters.find(|cluster| cluster.takes_writes) {
                return Ok(initialized(false, cluster));
            }
            let why = "a cluster exists, so none was created. But it takes no writes: it \
                       has no leader, or is new and waits for a second voter. See `quorate \
                       status`, and the logs of the nodes";
            let paused = self.pause(why.to_owned()).await;
            paused.map_err(Error::Refused)?;
        }
    }

    async fn survey(&self) -> Vec<Answer> {
        survey(self.env, self.peers, self.addresses, true).await
    }

    /// Fails with `why` after the deadline.
    async fn pause(&self, why: String) -> Result<(), String> {
        if self.env.now() >= self.deadline {
            return Err(format!("gave up after {:?}: {why}", self.timeout));
        }
        self.env.sleep(PAUSE).await;
        Ok(())
    }

    const fn gave_up(&self, why: String) -> Error {
        Error::unfinished(self.has_lost_request, why)
    }
}

fn cluster_of(answer: &Answer) -> Option<Cluster> {
    match answer.card.as_ref().ok()?.phase {
        Phase::Member(cluster) => Some(cluster),
        _ => None,
    }
}

fn process_of(answer: &Answer) -> Option<Chosen> {
    let card = answer.card.as_ref().ok()?;
    Some(Chosen {
        id: card.id?,
        address: answer.address.clone(),
        nonce: card.process?.nonce,
        is_read_replica: card.process?.is_read_replica,
    })
}

fn initialized(is_new: bool, cluster: Cluster) -> Initialized {
    Initialized {
        is_new,
        cluster_id: cluster.id.map(|id| format!("{id:08x}")),
    }
}
