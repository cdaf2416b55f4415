//! The program of each computer: opens a node, stops it in every way, and opens it again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_paxos_node::{Config, Fault, Founding, Message, Node, NodeId, OpenError, QuorumSet};
use quorate_raft_log::files::{Fate, Operation};
use quorate_raft_sim::real::{Computer, Network, Program, lock};
use tokio::sync::Notify;

use super::accidents::{self, Accidents};
use super::devices::{File, Picky};
use super::history::History;
use super::{clients, operator};

/// No part of this path exists at the first start.
pub(super) const DIRECTORY: &str = "/data/paxos";

/// The longest time between two looks at a running node.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// All computers.
pub(super) struct Cluster {
    /// The newest incarnation of each computer.
    pub(super) members: BTreeMap<NodeId, Arc<Member>>,
    pub(super) shared: Arc<Mutex<Shared>>,
}

/// What the people who use the cluster know. It survives crashes.
#[derive(Default)]
pub(super) struct Shared {
    pub(super) founders: Vec<NodeId>,
    pub(super) changes_members: bool,
    /// The voters that the operators want, until a call has succeeded.
    pub(super) goal: Option<QuorumSet>,
    pub(super) history: History,
    pub(super) accidents: Accidents,
    /// The nodes whose directory must exist, because a start has succeeded.
    pub(super) opened: BTreeSet<NodeId>,
    /// The beat of the clients in which a write is stranded, its node, and the node that writes
    /// next.
    pub(super) contest: (u64, NodeId, NodeId),
    pub(super) last_message: Instant,
    /// Until then, messages have no tags. So the cluster is founded without an id.
    pub(super) upgrade_at: Instant,
    /// The nodes that have accepted a write of a key, and so take part in the cluster.
    pub(super) voters: BTreeSet<NodeId>,
    /// This node is not opened again.
    pub(super) closed: Option<NodeId>,
    /// The node whose files were damaged, and whether it has said so.
    pub(super) damaged: Option<NodeId>,
    pub(super) is_noticed: bool,
    /// The node whose real directory was replaced by an older copy.
    pub(super) restored: Option<NodeId>,
}

/// One incarnation of a computer.
pub(super) struct Member {
    pub(super) computer: Computer,
    pub(super) shared: Arc<Mutex<Shared>>,
    /// Until the node stops, it sends nothing to this peer, and no `Accept` to any.
    pub(super) rival: Mutex<Option<NodeId>>,
    node: Mutex<Option<Node>>,
    /// Each task of a client or an operator has a clone.
    users: Arc<()>,
    stop: Notify,
}

impl Program for Cluster {
    type Message = Message;

    fn start(&mut self, computer: Computer, network: Network<Message>) {
        let member = Arc::new(Member {
            computer,
            shared: Arc::clone(&self.shared),
            rival: Mutex::default(),
            node: Mutex::default(),
            users: Arc::default(),
            stop: Notify::new(),
        });
        member
            .computer
            .spawn(Arc::clone(&member).keep_open(network));
        member.spawn_user(clients::run(Arc::clone(&member)));
        member.spawn_user(operator::run(Arc::clone(&member)));
        self.members.insert(member.computer.id(), member);
    }
}

impl Member {
    /// `None` while no node is open.
    pub(super) fn node(&self) -> Option<Node> {
        lock(&self.node).clone()
    }

    /// Starts a task that must end after the faults.
    pub(super) fn spawn_user(&self, task: impl Future<Output = ()> + Send + 'static) {
        let user = Arc::clone(&self.users);
        self.computer.spawn(async move {
            task.await;
            drop(user);
        });
    }

    pub(super) fn has_users(&self) -> bool {
        Arc::strong_count(&self.users) > 1
    }

    /// Stops the node, whatever it is doing. It is opened again later.
    pub(super) fn stop_node(&self) {
        self.stop.notify_one();
    }

    async fn keep_open(self: Arc<Self>, network: Network<Message>) {
        let computer = &self.computer;
        // Nobody has waited for the end of the last node, so it may still have the directory.
        let mut may_be_locked = false;
        while lock(&self.shared).closed != Some(computer.id()) {
            let accident = if may_be_locked {
                None
            } else {
                accidents::prepare(&self)
            };
            match self.open(&network, accident.as_deref()) {
                Ok(node) => may_be_locked = !self.watch(node, accident.is_some()).await,
                Err(error) if may_be_locked && error.to_string().ends_with("has it open") => {
                    computer.count("a node that ends still has its directory");
                }
                Err(error) if self.notes_damage(&error.to_string()) => {}
                Err(OpenError::Directory { .. }) if self.has_bad_disk() => {
                    computer.count("a start cannot make its directory");
                }
                Err(OpenError::File { source, .. }) if self.explains(&source) => {
                    computer.count("a start cannot write its file");
                }
                Err(error) => computer.fail(format!("start: {}: {error}", computer.id())),
            }
            let most = [1, 300, 1_000][computer.below(3) as usize];
            let pause = computer.up_to(Duration::from_millis(most));
            computer.sleep(pause).await;
            // The node misses the write of its rival.
            if lock(&self.rival).take().is_some() {
                computer.sleep(Duration::from_millis(300)).await;
            }
        }
    }

    /// `accident` replaces the real directory.
    fn open(
        self: &Arc<Self>,
        network: &Network<Message>,
        accident: Option<&Path>,
    ) -> Result<Node, OpenError> {
        let computer = &self.computer;
        let id = self.computer.id();
        let shared = lock(&self.shared);
        let mut config = if shared.founders.contains(&id) {
            Config::new(id, shared.founders.clone())
        } else {
            Config::joining(id)
        };
        let must_exist = accident.is_none() && shared.opened.contains(&id) && computer.below(4) > 0;
        let is_accident = accident.is_some() || shared.restored == Some(id);
        drop(shared);
        if computer.below(8) == 0 {
            config.max_operations = 2;
            config.max_outbox = 8;
        }
        let transport = Picky {
            socket: network.open(),
            member: Arc::clone(self),
            is_accident,
        };
        // Random faults seldom hit these few operations.
        let fate = [Fate::Dies, Fate::Fails][computer.below(2) as usize];
        match computer.below(16) {
            0 => computer.doom(Operation::Create, fate),
            1 => computer.doom(Operation::SyncDirectory, fate),
            2 | 3 => computer.doom(Operation::Sync, fate),
            4 | 5 => computer.doom(Operation::Rename, Fate::Dies),
            _ => {}
        }
        let env = computer.env();
        let directory = accident.unwrap_or_else(|| Path::new(DIRECTORY));
        let node = Node::open_in(
            env,
            File::open,
            directory,
            config,
            transport,
            Founding::Auto,
            must_exist,
        )?;
        if !computer.is_dead() && accident.is_none() {
            let mut shared = lock(&self.shared);
            shared.opened.insert(id);
            shared.accidents.note_start(id);
        }
        Ok(node)
    }

    /// Lends the node to the users until it ends. Returns whether its directory must be free.
    async fn watch(&self, node: Node, is_accident: bool) -> bool {
        let computer = &self.computer;
        *lock(&self.node) = Some(node.clone());
        // The looks also start the tasks that the script of the run has spawned.
        let fault = loop {
            let look = async {
                tokio::select! {
                    biased;
                    fault = node.failed() => Some(fault),
                    () = self.stop.notified() => None,
                }
            };
            if let Some(fault) = computer.timeout(LOOK_EVERY, look).await {
                break fault;
            }
            if is_accident && (computer.is_calm() || computer.below(24) == 0) {
                break None;
            }
        };
        *lock(&self.node) = None;
        let fault = match (fault, computer.below(5)) {
            (Some(fault), _) => fault,
            (None, 0) => {
                computer.count("the last handle is dropped");
                return false;
            }
            (None, 1) => {
                computer.count("the runtime is dropped");
                computer.drop_runtime();
                node.failed().await;
                return false;
            }
            (None, 2) => {
                computer.count("a shutdown is not awaited");
                computer.timeout(Duration::ZERO, node.shutdown()).await;
                return false;
            }
            (None, _) => node.shutdown().await.err(),
        };
        match fault {
            None => computer.count("a node shuts down"),
            Some(fault) if self.notes_damage(&fault.to_string()) => {}
            Some(Fault::Disk(error)) if self.explains(&error) => {
                computer.count("a disk ends a node")
            }
            Some(Fault::LostDisk { .. }) if is_accident => {
                computer.count("a node ends on a lost disk")
            }
            Some(Fault::Restored { .. }) if is_accident => {
                computer.count("a node ends on a restored database")
            }
            Some(fault) => computer.fail(format!("fault: {}: {fault}", computer.id())),
        }
        true
    }

    /// Whether the files of this node were damaged, and `error` explains that.
    fn notes_damage(&self, error: &str) -> bool {
        let paths = [
            ("the file is damaged", "a start refuses a damaged file"),
            ("is not the newest database", "damage takes a database back"),
            ("has run on another disk", "damage takes the id of a disk"),
            ("does not exist; check", "a start misses the database"),
            ("was deleted or moved", "a running node misses a file"),
            ("I/O error", "a node meets an unreadable block"),
        ];
        let mut shared = lock(&self.shared);
        let is_damaged = shared.damaged == Some(self.computer.id());
        let found = paths
            .iter()
            .find(|(words, _)| is_damaged && error.contains(words));
        if let Some((_, path)) = found {
            self.computer.count(path);
            shared.is_noticed = true;
        }
        found.is_some()
    }

    fn has_bad_disk(&self) -> bool {
        self.computer.has_failed_io() || self.computer.was_full()
    }

    /// Whether an injected fault can have caused this error.
    fn explains(&self, error: &redb::Error) -> bool {
        self.has_bad_disk() && matches!(error, redb::Error::Io(_) | redb::Error::PreviousIo)
    }
}
