//! A cluster in one process, with real logs.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_node::{
    Applied, Bytes, Config, Index, Log, LogOptions, Memory, Message, Node, NodeId, NodeOptions,
    NodeStatus, ReadLevel, Replicated,
};
use quorate_test_kit::{Cable, Switch, eventually, soon};
use tempfile::TempDir;

use super::tampering::{Tampering, Tricks};
use super::{AnyTransport, Ledger, leader, propose};

/// Sets an election timeout that no test reaches. So the leader stays, however busy the machine is.
/// See [`Cluster::elect`].
pub(crate) fn no_elections(options: &mut NodeOptions) {
    options.raft.election_timeout = Duration::from_secs(3_600);
}

/// The node with the number `at` has the id `NodeId(at)`.
pub(crate) struct Cluster<S: Replicated = Ledger> {
    directory: TempDir,
    /// Not a member. It connects restarted members to the others.
    control: Memory<Message>,
    pub(crate) nodes: Vec<Option<Node<S>>>,
    switches: Vec<Switch>,
    pub(crate) tricks: Arc<Tricks>,
    pub(crate) adjust: Box<dyn Fn(&mut NodeOptions)>,
    /// Makes the state machine of a node, for each start.
    state: Box<dyn Fn(usize) -> S>,
    pub(crate) log_options: LogOptions,
}

impl Cluster {
    pub(crate) fn start(size: usize) -> Self {
        Self::start_with(size, |_| {})
    }

    pub(crate) fn start_with(size: usize, adjust: fn(&mut NodeOptions)) -> Self {
        Self::of(size, Box::new(adjust), Box::new(|_| Ledger::default()))
    }

    /// Starts a cluster with [`no_elections`], in which node 0 leads.
    pub(crate) async fn calm(size: usize, adjust: fn(&mut NodeOptions)) -> Self {
        let adjust = move |options: &mut NodeOptions| {
            adjust(options);
            no_elections(options);
        };
        let cluster = Self::of(size, Box::new(adjust), Box::new(|_| Ledger::default()));
        cluster.elect().await;
        cluster
    }

    /// Waits until a node has applied entry `index`, and returns all commands that it has applied.
    pub(crate) async fn ledger(&self, at: usize, index: Index) -> Vec<Bytes> {
        let node = self.applied(at, index).await;
        let read = node.read(ReadLevel::Local, |ledger, _| ledger.0.clone());
        soon("a local read", read).await.unwrap()
    }
}

impl<S: Replicated> Cluster<S> {
    pub(crate) fn of(
        size: usize,
        adjust: Box<dyn Fn(&mut NodeOptions)>,
        state: Box<dyn Fn(usize) -> S>,
    ) -> Self {
        Self::in_directory(tempfile::tempdir().unwrap(), size, adjust, state)
    }

    pub(crate) fn in_directory(
        directory: TempDir,
        size: usize,
        adjust: Box<dyn Fn(&mut NodeOptions)>,
        state: Box<dyn Fn(usize) -> S>,
    ) -> Self {
        let control = Memory::mesh((0..=size as u64).map(NodeId), 1_024).remove(size);
        let mut cluster = Self {
            directory,
            control,
            nodes: (0..size).map(|_| None).collect(),
            switches: (0..size).map(|_| Switch::default()).collect(),
            tricks: Arc::new(Tricks::none(size)),
            adjust,
            state,
            log_options: LogOptions {
                segment_bytes: 4 << 10,
                ..LogOptions::default()
            },
        };
        for at in 0..size {
            cluster.start_node(at);
        }
        cluster
    }

    /// Makes node 0 the first leader of a cluster with [`no_elections`]. Waits until all founders
    /// follow it.
    pub(crate) async fn elect(&self) {
        soon("a campaign", self.node(0).campaign()).await.unwrap();
        let follows = |status: &NodeStatus| status.raft.leader == Some(NodeId(0));
        for founder in self.options(0).raft.founders.members() {
            self.wait_status(founder.0 as usize, "a leader", follows)
                .await;
        }
    }

    /// Waits until a follower knows that the heartbeats of its leader do not bind it.
    pub(crate) async fn await_no_promise(&self, at: usize) {
        let is_free = async || self.node(at).forget_leader().await.unwrap().then_some(());
        eventually("a follower without a promise", is_free).await;
    }

    pub(crate) fn options(&self, at: usize) -> NodeOptions {
        let founders = (0..self.nodes.len() as u64).map(NodeId);
        let mut raft = Config::new(NodeId(at as u64), founders);
        raft.election_timeout = Duration::from_millis(400);
        raft.heartbeat_interval = Duration::from_millis(50);
        let mut options = NodeOptions::new(raft);
        (self.adjust)(&mut options);
        options
    }

    pub(crate) fn log_dir(&self, at: usize) -> PathBuf {
        self.directory.path().join(at.to_string())
    }

    /// Connects a node that does not run.
    pub(crate) fn transport(&self, at: usize) -> AnyTransport {
        let memory = self.control.rejoin(NodeId(at as u64)).unwrap();
        AnyTransport::new(Tampering {
            inner: Cable::new(memory, &self.switches[at]),
            tricks: Arc::clone(&self.tricks),
            at,
            late: VecDeque::new(),
        })
    }

    pub(crate) fn start_node(&mut self, at: usize) {
        let (log, opened) = Log::open(&self.log_dir(at), self.log_options.clone()).unwrap();
        let options = self.options(at);
        let state = (self.state)(at);
        let node = Node::start(options, log, opened, self.transport(at), state);
        self.nodes[at] = Some(node.unwrap());
    }

    pub(crate) async fn stop_node(&mut self, at: usize) {
        let node = self.nodes[at].take().unwrap();
        soon("a shutdown", node.shutdown()).await.unwrap();
    }

    pub(crate) fn cut(&self, at: usize) {
        self.switches[at].cut();
    }

    pub(crate) fn mend(&self, at: usize) {
        self.switches[at].mend();
    }

    pub(crate) fn node(&self, at: usize) -> &Node<S> {
        self.nodes[at].as_ref().unwrap()
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = (usize, &Node<S>)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(at, node)| Some((at, node.as_ref()?)))
    }

    /// The running nodes that are not cut off.
    fn connected(&self) -> Vec<Node<S>> {
        let nodes = self
            .running()
            .filter(|(at, _)| !self.switches[*at].is_cut());
        nodes.map(|(_, node)| node.clone()).collect()
    }

    /// Waits until a running node that is not cut off leads, and returns its number.
    pub(crate) async fn leader(&self) -> usize {
        leader(&self.connected()).await.id().0 as usize
    }

    /// Proposes a command to the leader, and retries until it is applied.
    pub(crate) async fn propose(&self, command: impl Into<Bytes>) -> Applied<S::Response> {
        propose(&self.connected(), command.into()).await
    }

    /// Proposes the commands one after the other, and returns the index of the last.
    pub(crate) async fn propose_each(&self, commands: Vec<Bytes>) -> Index {
        let mut last = Index::ZERO;
        for command in commands {
            last = self.propose(command).await.position.index;
        }
        last
    }

    /// Makes a node save a snapshot that contains entry `index`. Waits until its log has dropped
    /// the entries up to `dropped`.
    pub(crate) async fn compact(&self, at: usize, index: Index, dropped: Index) {
        self.node(at).request_snapshot();
        let is_compacted =
            |status: &NodeStatus| status.snapshot >= index && status.raft.start.index >= dropped;
        self.wait_status(at, "a compacted log", is_compacted).await;
    }

    /// Waits until a node has applied entry `index`, and returns the node.
    pub(crate) async fn applied(&self, at: usize, index: Index) -> &Node<S> {
        let applied = self.node(at).wait_applied(index);
        soon("an applied entry", applied).await.unwrap();
        self.node(at)
    }

    pub(crate) async fn wait_status(
        &self,
        at: usize,
        awaited: &str,
        mut is: impl FnMut(&NodeStatus) -> bool,
    ) -> NodeStatus {
        wait_status(self.node(at), awaited, &mut is).await
    }
}

/// Takes a trait object, so that the waiting is not compiled again for each condition.
async fn wait_status<S: Replicated>(
    node: &Node<S>,
    awaited: &str,
    is: &mut dyn FnMut(&NodeStatus) -> bool,
) -> NodeStatus {
    let mut status = node.subscribe();
    soon(awaited, status.wait_for(is)).await.unwrap().clone()
}
