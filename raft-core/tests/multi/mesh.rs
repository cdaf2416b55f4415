//! Nodes in one thread, on a network that delivers in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::{GroupId, MultiConfig, MultiEvent, MultiRaft, Parcel};
use quorate_raft_core::{
    ChangeError, Config, Event, LeasePermit, Membership, MembershipChange, Payload, Position, Raft,
    ReadError, Role,
};
use quorate_transport::{Transmit, Wire};

use crate::common::Disk;

pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) multi: MultiRaft,
    pub(crate) disks: BTreeMap<GroupId, Disk>,
    /// The applied commands of each group.
    pub(crate) applied: BTreeMap<GroupId, Vec<Bytes>>,
    pub(crate) events: Vec<MultiEvent>,
    pub(crate) is_down: bool,
    /// The application polls no events.
    pub(crate) is_slow: bool,
    /// Part of the seed.
    pub(crate) incarnation: u64,
}

pub(crate) struct Mesh {
    pub(crate) now: Instant,
    pub(crate) nodes: Vec<Node>,
    pub(crate) config: MultiConfig,
    founders: Membership,
    groups: u64,
    /// Links that lose all messages.
    pub(crate) cut: BTreeSet<(NodeId, NodeId)>,
    /// All sent messages and their senders, until a test clears the list.
    pub(crate) sent: Vec<(NodeId, Transmit<Parcel>)>,
    /// Returns whether a message is lost.
    pub(crate) lose: Option<fn(NodeId, &Transmit<Parcel>) -> bool>,
    /// The latency of every message.
    pub(crate) delay: Duration,
    /// Messages in transit, with the time of their arrival.
    under_way: VecDeque<(Instant, NodeId, Transmit<Parcel>)>,
}

impl Mesh {
    /// Nodes 1, 2, …, each with groups 0, 1, ….
    pub(crate) fn new(nodes: u64, groups: u64) -> Self {
        Self::with(nodes, groups, MultiConfig::new(Config::joining(NodeId(0))))
    }

    pub(crate) fn with(nodes: u64, groups: u64, config: MultiConfig) -> Self {
        let founders = Membership::of_voters((1..=nodes).map(NodeId)).unwrap();
        Self::founded(founders, groups, config)
    }

    pub(crate) fn founded(founders: Membership, groups: u64, config: MultiConfig) -> Self {
        let nodes = founders.members().len() as u64;
        let mut mesh = Self {
            now: Instant::from_millis(1),
            nodes: Vec::new(),
            config,
            founders,
            groups,
            cut: BTreeSet::new(),
            sent: Vec::new(),
            lose: None,
            delay: Duration::ZERO,
            under_way: VecDeque::new(),
        };
        for id in (1..=nodes).map(NodeId) {
            let multi = mesh.start(id, 1, &BTreeMap::new());
            mesh.nodes.push(Node {
                id,
                multi,
                disks: BTreeMap::new(),
                applied: BTreeMap::new(),
                events: Vec::new(),
                is_down: false,
                is_slow: false,
                incarnation: 1,
            });
        }
        mesh
    }

    fn start(&self, id: NodeId, incarnation: u64, disks: &BTreeMap<GroupId, Disk>) -> MultiRaft {
        let mut config = self.config.clone();
        config.groups.id = id;
        let mut multi = MultiRaft::new(config, id.0 * 1_000 + incarnation, self.now).unwrap();
        for group in (0..self.groups).map(GroupId) {
            let disk = disks.get(&group).cloned().unwrap_or_default();
            // The group must load all entries.
            let recovered = disk.recover(false);
            let founders = self.founders.clone();
            multi
                .create(group, founders, recovered, disk.record, self.now)
                .unwrap();
        }
        multi
    }

    pub(crate) fn node(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    pub(crate) fn crash(&mut self, id: u64) {
        self.node(id).is_down = true;
    }

    /// Restarts a node without its groups.
    pub(crate) fn restart_empty(&mut self, id: u64) {
        let mut config = self.config.clone();
        config.groups.id = NodeId(id);
        let now = self.now;
        let node = self.node(id);
        node.multi = MultiRaft::new(config, id * 1_000 + 999, now).unwrap();
        node.is_down = false;
    }

    pub(crate) fn restart(&mut self, id: u64) {
        let now = self.now;
        let node = self.node(id);
        node.incarnation += 1;
        let id = node.id;
        let incarnation = node.incarnation;
        let disks = node.disks.clone();
        assert!(now > Instant::ORIGIN);
        let multi = self.start(id, incarnation, &disks);
        let node = self.node(id.0);
        node.multi = multi;
        node.applied.clear();
        node.is_down = false;
    }

    /// Cuts a link in both directions.
    pub(crate) fn part(&mut self, one: u64, other: u64) {
        let one = NodeId(one);
        let other = NodeId(other);
        self.cut.extend([(one, other), (other, one)]);
    }

    /// Lets time pass in steps of one millisecond.
    pub(crate) fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.now = self.now + Duration::from_millis(1);
            for node in self.nodes.iter_mut().filter(|node| !node.is_down) {
                if node.multi.poll_timeout().is_some_and(|due| due <= self.now) {
                    node.multi.handle_timeout(self.now);
                }
            }
            self.settle();
        }
    }

    /// Runs until `holds`. Panics after `millis`.
    pub(crate) fn run_until(&mut self, millis: u64, mut holds: impl FnMut(&mut Self) -> bool) {
        for _ in 0..millis {
            if holds(self) {
                return;
            }
            self.run(1);
        }
        panic!(
            "the condition did not hold within {millis} ms: {:?}",
            self.counters()
        );
    }

    pub(crate) fn counters(&self) -> Vec<quorate_raft_core::multi::MultiCounters> {
        let nodes = self.nodes.iter();
        nodes.map(|node| node.multi.counters()).collect()
    }

    /// Delivers messages until nothing is left to do at this time.
    pub(crate) fn settle(&mut self) {
        loop {
            let mut network = VecDeque::new();
            for node in self.nodes.iter_mut().filter(|node| !node.is_down) {
                let id = node.id;
                node.drain(self.now, |transmit| network.push_back((id, transmit)));
            }
            for (from, transmit) in network {
                self.sent.push((from, transmit.clone()));
                let is_lost = self.cut.contains(&(from, transmit.to))
                    || self.lose.is_some_and(|lose| lose(from, &transmit));
                if !is_lost {
                    let arrival = self.now + self.delay;
                    self.under_way.push_back((arrival, from, transmit));
                }
            }
            let now = self.now;
            let mut is_quiet = true;
            let has_arrived = |under_way: &VecDeque<(Instant, _, _)>| {
                let first = under_way.front();
                first.is_some_and(|(arrival, ..)| *arrival <= now)
            };
            while has_arrived(&self.under_way)
                && let Some((_, from, transmit)) = self.under_way.pop_front()
            {
                is_quiet = false;
                let node = self.node(transmit.to.0);
                if !node.is_down {
                    let parcel = carried(transmit.message);
                    node.multi.handle_message(from, parcel, now);
                }
            }
            if is_quiet {
                return;
            }
        }
    }

    /// Whether all groups sleep on all running nodes.
    pub(crate) fn sleeps(&self) -> bool {
        let up = |node: &&Node| !node.is_down;
        let mut nodes = self.nodes.iter().filter(up);
        nodes.all(|node| node.multi.counters().asleep == self.groups)
    }

    pub(crate) fn role(&mut self, id: u64, group: GroupId) -> Role {
        let now = self.now;
        let node = self.node(id);
        node.multi.with(group, now, |group| group.role()).unwrap()
    }

    /// The leader of a group in the highest term.
    pub(crate) fn leader(&mut self, group: GroupId) -> Option<u64> {
        let now = self.now;
        let nodes = self.nodes.iter_mut().filter(|node| !node.is_down);
        let leads = nodes.filter_map(|node| {
            let look =
                |group: &mut quorate_raft_core::multi::Group<'_>| (group.role(), group.term());
            let (role, term) = node.multi.with(group, now, look).ok()?;
            (role == Role::Leader).then_some((term, node.id.0))
        });
        leads.max().map(|(_, id)| id)
    }

    /// Proposes a command to the leader of a group.
    pub(crate) fn propose(&mut self, group: GroupId, command: &'static str) {
        let leader = self.leader(group).expect("the group has a leader");
        let now = self.now;
        let command = Bytes::from(command);
        let proposed = self
            .node(leader)
            .multi
            .with(group, now, |group| group.propose(command, now));
        proposed.unwrap().unwrap();
        self.settle();
    }

    pub(crate) fn lease_read(&mut self, id: u64, group: GroupId) -> Result<LeasePermit, ReadError> {
        let now = self.now;
        let node = &mut self.node(id).multi;
        node.with(group, now, |it| it.lease_read(now)).unwrap()
    }

    /// Takes a permit of a leader without a lease, in one round trip. Returns its end.
    #[track_caller]
    pub(crate) fn lease(&mut self, id: u64, group: GroupId) -> Instant {
        assert_eq!(self.lease_read(id, group), Err(ReadError::NoLease));
        self.settle();
        self.run(2 * self.delay.as_millis() as u64);
        self.lease_read(id, group).unwrap().until
    }

    /// Whether every running node has applied exactly these commands of a group.
    pub(crate) fn has_applied(&self, group: GroupId, commands: &[&str]) -> bool {
        let up = |node: &&Node| !node.is_down;
        self.nodes.iter().filter(up).all(|node| {
            let applied = node.applied.get(&group);
            applied.is_some_and(|applied| applied == commands)
        })
    }
}

impl Node {
    fn drain(&mut self, now: Instant, mut send: impl FnMut(Transmit<Parcel>)) {
        while let Some(write) = self.multi.poll_write() {
            let disk = self.disks.entry(write.what.group).or_default();
            disk.save(write.what.save);
            self.multi.handle_written(write.receipt, now);
        }
        while !self.is_slow
            && let Some(event) = self.multi.poll_event()
        {
            if let MultiEvent::Group {
                group,
                event: Event::Committed { entries },
            } = &event
            {
                let applied = self.applied.entry(*group).or_default();
                applied.extend(entries.iter().filter_map(|entry| match entry.payload {
                    Payload::Command(command) => Some(command.clone()),
                    _ => None,
                }));
            }
            if let MultiEvent::Group {
                group,
                event: Event::Load { from, to, .. },
            } = &event
            {
                let entries = &self.disks[group].entries[from.0 as usize - 1..to.0 as usize];
                let entries = entries.iter().cloned().collect();
                let provide = |group: &mut quorate_raft_core::multi::Group<'_>| {
                    group.provide_entries(*from, entries, now);
                };
                self.multi.with(*group, now, provide).unwrap();
            }
            self.events.push(event);
        }
        while let Some(transmit) = self.multi.poll_transmit() {
            send(transmit);
        }
    }
}

/// Requests a change of the members.
pub(crate) fn change(
    raft: &mut Raft,
    change: impl FnOnce(MembershipChange) -> MembershipChange,
    now: Instant,
) -> Result<Position, ChangeError> {
    raft.change_membership(&change(raft.change()), now)
}

/// Encodes and decodes a message.
fn carried(parcel: Parcel) -> Parcel {
    let mut bytes = BytesMut::new();
    parcel.encode(&mut bytes);
    assert_eq!(bytes.len(), parcel.encoded_len());
    let decoded = Parcel::decode(Parcel::VERSION, parcel.kind(), bytes.freeze()).unwrap();
    assert_eq!(decoded, parcel);
    decoded
}
