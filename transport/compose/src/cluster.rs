//! Three replicas in one thread, with simulated time.

use std::collections::BTreeMap;
use std::task::{Context, Waker};
use std::time::Duration;

use quorate_clocks::{Instant, NodeId, SplitMix64, WallTime};
use quorate_raft_core::{Config, Message};
use quorate_transport::Transport;

use crate::Result;
use crate::replica::{MAX_DRIFT, Replica, Reply, Time};
use crate::state::Request;

pub(crate) const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

const TICK: Duration = Duration::from_millis(5);
const CLIENT_TIMEOUT: Duration = Duration::from_millis(300);
/// A run that takes longer is stuck.
const END: Instant = Instant::from_millis(600_000);

pub(crate) struct Cluster<T> {
    pub(crate) now: Instant,
    /// This replica neither runs nor gets its messages.
    pub(crate) offline: Option<NodeId>,
    /// Runs after each tick. A real network needs real time.
    pub(crate) pace: fn(),
    nodes: BTreeMap<NodeId, Node<T>>,
}

struct Node<T> {
    replica: Replica,
    transport: T,
    /// How far the wall clock is ahead.
    skew_millis: u64,
}

impl<T> Node<T> {
    const fn time(&self, now: Instant) -> Time {
        let wall = WallTime::from_millis(now.as_millis() + self.skew_millis);
        Time { now, wall }
    }
}

impl<T: Transport<Message = Message>> Cluster<T> {
    /// Takes one transport for each of [`IDS`].
    pub(crate) fn new(transports: impl IntoIterator<Item = T>, seed: u64) -> Result<Self> {
        let now = Instant::ORIGIN;
        let mut random = SplitMix64::new(seed);
        let mut nodes = BTreeMap::new();
        for (id, transport) in IDS.into_iter().zip(transports) {
            let node = Node {
                replica: Replica::new(Config::new(id, IDS), random.next_u64(), now)?,
                transport,
                skew_millis: random.below(MAX_DRIFT.as_millis() as u64),
            };
            nodes.insert(id, node);
        }
        Ok(Self {
            now,
            offline: None,
            pace: || {},
            nodes,
        })
    }

    pub(crate) fn tick(&mut self) -> Result<Vec<Reply>> {
        self.now = self.now + TICK;
        if self.now > END {
            return Err(format!("the story has not ended at {END}").into());
        }
        let mut replies = Vec::new();
        for (id, node) in &mut self.nodes {
            if self.offline == Some(*id) {
                let mut context = Context::from_waker(Waker::noop());
                while node.transport.poll_recv(&mut context).is_ready() {}
            } else {
                let time = node.time(self.now);
                replies.extend(node.replica.step(&mut node.transport, time)?);
            }
        }
        (self.pace)();
        Ok(replies)
    }

    pub(crate) fn wait(&mut self, span: Duration) -> Result<()> {
        let until = self.now + span;
        while self.now < until {
            self.tick()?;
        }
        Ok(())
    }

    /// Sends a request to one replica, and again after each timeout, until it is answered.
    pub(crate) fn call(&mut self, id: NodeId, request: &Request) -> Result<Reply> {
        loop {
            let node = self.nodes.get_mut(&id).ok_or("the replica has crashed")?;
            let stamp = node
                .replica
                .submit(request.clone(), node.time(self.now))
                .ok();
            let deadline = self.now + CLIENT_TIMEOUT;
            while self.now < deadline {
                let mut replies = self.tick()?.into_iter();
                if let Some(reply) = replies.find(|reply| Some(reply.stamp) == stamp) {
                    return Ok(reply);
                }
            }
        }
    }

    /// Waits until a running replica leads.
    pub(crate) fn leader(&mut self) -> Result<NodeId> {
        loop {
            let mut running = self.nodes.keys().filter(|id| self.offline != Some(**id));
            if let Some(leader) = running.find(|id| self.replica(**id).is_leader()) {
                return Ok(*leader);
            }
            self.tick()?;
        }
    }

    pub(crate) fn replica(&self, id: NodeId) -> &Replica {
        &self.nodes[&id].replica
    }

    pub(crate) fn crash(&mut self, id: NodeId) {
        self.nodes.remove(&id);
    }
}
