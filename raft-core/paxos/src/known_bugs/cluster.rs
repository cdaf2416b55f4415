//! Three nodes whose messages arrive when a test says so.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Incarnation, Instant, NodeId};

use crate::{
    Ballot, Body, Change, Config, Event, Expected, Identity, Message, Outcome, Paxos, Read,
    Recovered, Save, Ticket, Version,
};

pub(super) const KEY: Bytes = Bytes::from_static(b"key");

/// The voters of a cluster of three.
pub(super) const ALL: &[u64] = &[1, 2, 3];

/// Twice the time after which a node asks again.
pub(super) const LATER: Duration = Duration::from_millis(400);

/// A ballot of node 2.
pub(super) const fn ballot(round: u64) -> Ballot {
    Ballot {
        epoch: 1,
        round,
        node: NodeId(2),
        life: Incarnation(1),
    }
}

/// A proposal in a ballot, to delete the key if there is no value.
pub(super) fn change(ballot: Ballot, value: Option<&'static str>) -> Body {
    let change = Change {
        accepted: ballot,
        origin: ballot,
        value: value.map(Bytes::from),
    };
    Body::Accept {
        change,
        and_next: false,
    }
}

/// Starts the bare algorithm, without the checks of disks.
pub(super) fn bare(config: Config, disk: Recovered, incarnation: u64, now: Instant) -> Paxos {
    Paxos::new(
        config,
        disk,
        Identity::trusting_any_disk(),
        incarnation,
        now,
    )
    .unwrap()
}

/// Applies a write of the bare algorithm.
pub(crate) fn apply(disk: &mut Recovered, save: Save) {
    match save {
        Save::Data(record) => disk.apply(record),
        Save::Disk(_) => unreachable!("the bare algorithm has no record of its disk"),
    }
}

pub(super) struct Cluster {
    pub(super) nodes: Vec<Paxos>,
    disks: Vec<Recovered>,
    pub(super) now: Instant,
    /// The messages that have not arrived.
    pub(super) network: Vec<(u64, u64, Message)>,
    pub(super) told: Vec<(u64, Ticket, Outcome)>,
}

impl Cluster {
    pub(super) fn new(members: u64) -> Self {
        let ids = (1..=members).map(NodeId);
        let start = |id| {
            let config = Config::new(id, ids.clone());
            bare(config, Recovered::default(), 1, Instant::ORIGIN)
        };
        Self {
            nodes: ids.clone().map(start).collect(),
            disks: ids.map(|_| Recovered::default()).collect(),
            now: Instant::ORIGIN,
            network: Vec::new(),
            told: Vec::new(),
        }
    }

    /// Adds a node that no member knows yet.
    pub(super) fn join(&mut self) {
        self.add(Config::joining(self.next_id()));
    }

    /// Adds a node that reads and writes, but is no voter.
    pub(super) fn visit(&mut self) {
        let voters = self.nodes.iter().map(|node| node.config.id);
        self.add(Config::new(self.next_id(), voters));
    }

    const fn next_id(&self) -> NodeId {
        NodeId(self.nodes.len() as u64 + 1)
    }

    fn add(&mut self, config: Config) {
        self.nodes
            .push(bare(config, Recovered::default(), 1, self.now));
        self.disks.push(Recovered::default());
    }

    pub(super) fn node(&mut self, id: u64) -> &mut Paxos {
        &mut self.nodes[id as usize - 1]
    }

    /// Completes all writes, and takes the messages and the outcomes.
    pub(super) fn drain(&mut self) {
        for (at, node) in self.nodes.iter_mut().enumerate() {
            let id = at as u64 + 1;
            while let Some(write) = node.poll_write() {
                apply(&mut self.disks[at], write.what);
                node.handle_written(write.receipt, self.now);
            }
            while let Some(transmit) = node.poll_transmit() {
                self.network.push((id, transmit.to.0, transmit.message));
            }
            while let Some(event) = node.poll_event() {
                if let Event::Done { ticket, outcome } = event {
                    self.told.push((id, ticket, outcome));
                }
            }
        }
    }

    /// Delivers the messages between some nodes, and all that follow from them. The others wait.
    pub(super) fn connect(&mut self, ids: &[u64]) {
        self.drain();
        let is_connected =
            |(from, to, _): &(u64, u64, Message)| ids.contains(from) && ids.contains(to);
        while let Some(at) = self.network.iter().position(is_connected) {
            let (from, to, message) = self.network.remove(at);
            self.deliver(from, to, message);
        }
    }

    pub(super) fn deliver(&mut self, from: u64, to: u64, message: Message) {
        let now = self.now;
        self.node(to).handle_message(NodeId(from), message, now);
        self.drain();
    }

    pub(super) fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        for node in &mut self.nodes {
            node.handle_timeout(self.now);
        }
        self.drain();
    }

    /// Lets some nodes talk for a while.
    pub(super) fn settle(&mut self, ids: &[u64]) {
        for _ in 0..10 {
            self.connect(ids);
            self.pass(LATER);
        }
        self.connect(ids);
    }

    pub(super) fn crash(&mut self, id: u64) {
        let at = id as usize - 1;
        let now = self.now;
        let config = self.nodes[at].config.clone();
        let incarnation = self.nodes[at].incarnation;
        let disk = self.disks[at].clone();
        self.nodes[at] = bare(config, disk, incarnation.0 + 1, now);
    }

    /// Begins a write and returns its ticket.
    pub(super) fn swap(&mut self, id: u64, expected: Expected, value: &'static str) -> Ticket {
        let now = self.now;
        let ticket = self.node(id).swap(KEY, expected, value.into(), now);
        self.drain();
        ticket.unwrap()
    }

    pub(super) fn load(&mut self, id: u64, read: Read) -> Ticket {
        let now = self.now;
        let ticket = self.node(id).load(KEY, read, now);
        self.drain();
        ticket.unwrap()
    }

    pub(super) fn delete(&mut self, id: u64) -> Ticket {
        let now = self.now;
        let ticket = self.node(id).delete(KEY, Expected::Any, now);
        self.drain();
        ticket.unwrap()
    }

    pub(super) fn outcome(&self, id: u64, ticket: Ticket) -> Option<&Outcome> {
        let mut told = self.told.iter();
        let told = told.find(|(node, its, _)| (*node, *its) == (id, ticket));
        told.map(|(.., outcome)| outcome)
    }

    /// The version after a change that has ended.
    pub(super) fn applied(&self, id: u64, ticket: Ticket) -> Version {
        match self.outcome(id, ticket) {
            Some(Outcome::Applied(version)) => *version,
            outcome => panic!("the change ends with {outcome:?}"),
        }
    }

    /// The value that a read returns, while all nodes are connected.
    pub(super) fn read(&mut self, id: u64) -> Option<Bytes> {
        let ids: Vec<u64> = (1..=self.nodes.len() as u64).collect();
        let ticket = self.load(id, Read::Newest);
        self.connect(&ids);
        match self.outcome(id, ticket) {
            Some(Outcome::Found(cell)) => cell.as_ref().map(|cell| cell.value.clone()),
            outcome => panic!("the read ends with {outcome:?}"),
        }
    }

    /// What a node answers to node 2.
    pub(super) fn ask(&mut self, id: u64, ballot: Ballot, body: Body) -> Option<Body> {
        self.network.clear();
        let message = Message::new(KEY, ballot, body);
        self.deliver(2, id, message);
        let answer = self
            .network
            .iter()
            .find(|(from, to, _)| (*from, *to) == (id, 2));
        answer.map(|(.., message)| message.body.clone())
    }
}
