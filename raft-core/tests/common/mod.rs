//! Clusters in one thread. The test controls messages, disks and time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    ChangeError, Config, DiskId, DiskRecord, Entries, Entry, Event, EventRef, Founding, HardState,
    Identity, Index, Membership, MembershipChange, Message, Persist, Position, Raft, Recovered,
    Role, Save, Snapshot, Term,
};
use quorate_transport::{Receipt, Write};

pub(crate) const TIMEOUT: Duration = Duration::from_millis(1000);
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(100);

/// For tests of the rules of the paper, whose members need no greetings.
pub(crate) const ANY_DISK: Identity = Identity::trusting_any_disk();

/// The change of the log in a write.
#[track_caller]
pub(crate) fn of_log(save: &Save) -> &Persist {
    match save {
        Save::Log(persist) => persist,
        other => panic!("{other:?} is no change of the log"),
    }
}

/// The next write. If `borrows` is true, it comes from `poll_write_ref`, which must make no
/// difference.
pub(crate) fn next_write(raft: &mut Raft, borrows: bool) -> Option<Write<Save>> {
    if !borrows {
        return raft.poll_write();
    }
    let Write { receipt, what } = raft.poll_write_ref()?;
    let what = what.to_owned();
    Some(Write { receipt, what })
}

/// Like [`next_write`].
pub(crate) fn next_event(raft: &mut Raft, borrows: bool) -> Option<Event> {
    if borrows {
        raft.poll_event_ref().map(EventRef::to_owned)
    } else {
        raft.poll_event()
    }
}

/// The data that survives a crash.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) hard_state: HardState,
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) entries: Vec<Entry>,
    /// In a cluster whose members have identities.
    pub(crate) record: Option<DiskRecord>,
    /// The last entry that the application has applied durably.
    pub(crate) applied: Index,
}

impl Disk {
    pub(crate) fn save(&mut self, save: Save) {
        match save {
            Save::Log(persist) => self.apply(persist),
            Save::Record(record) => self.record = Some(*record),
            Save::Snapshot(snapshot) => {
                let included = snapshot.position.index;
                self.entries.retain(|entry| entry.position.index > included);
                self.snapshot = Some(*snapshot);
            }
        }
    }

    pub(crate) fn apply(&mut self, persist: Persist) {
        if let Some(state) = persist.hard_state {
            self.hard_state = state;
        }
        if let Some(snapshot) = persist.snapshot {
            self.entries.clear();
            self.snapshot = Some(snapshot);
        }
        if let Some(first) = persist.entries.first() {
            let from = first.position.index;
            self.entries.retain(|entry| entry.position.index < from);
        }
        self.entries.extend(persist.entries);
    }

    /// The recovered state. `tail` says whether all entries or none are in memory.
    pub(crate) fn recover(&self, tail: bool) -> Recovered {
        let log = self.entries.clone();
        let mut recovered = Recovered::from_log(self.hard_state, self.snapshot.as_ref(), log);
        recovered.applied = recovered.applied.max(self.applied);
        if !tail {
            recovered.tail = Entries::new();
        }
        recovered
    }
}

pub(crate) struct Node {
    pub(crate) raft: Raft,
    pub(crate) disk: Disk,
    /// Polled writes that are not durable.
    pub(crate) unsynced: VecDeque<Write<Save>>,
    /// Every command that was applied, with its index.
    pub(crate) applied: Vec<(Index, Bytes)>,
    pub(crate) events: Vec<Event>,
    pub(crate) up: bool,
    /// The node does not answer requests for entries and snapshots. The test does.
    pub(crate) withholds: bool,
}

pub(crate) struct Cluster {
    pub(crate) nodes: BTreeMap<u64, Node>,
    pub(crate) network: VecDeque<(u64, u64, Message)>,
    /// Messages of these (from, to) pairs are dropped.
    pub(crate) cut: Vec<(u64, u64)>,
    /// Writes become durable when they are polled.
    pub(crate) sync_at_once: bool,
    pub(crate) now: Instant,
    pub(crate) config: Config,
    /// Whether nodes that are started recognise each other's disks.
    pub(crate) has_identities: bool,
    /// The port in the addresses of nodes that are started.
    pub(crate) port: u16,
    /// These nodes keep no record, and drop greetings.
    pub(crate) bare: Vec<u64>,
    /// The transport drops these messages.
    pub(crate) is_lost: fn(&Message) -> bool,
    /// Messages for these ids go to `escaped`, as if the address led to another cluster.
    pub(crate) elsewhere: Vec<u64>,
    pub(crate) escaped: Vec<(u64, u64, Message)>,
    /// Also gives each new disk its id.
    pub(crate) seed: u64,
}

impl Cluster {
    pub(crate) fn new(count: u64) -> Self {
        Self::with(count, |_| {})
    }

    pub(crate) fn with(count: u64, change: impl Fn(&mut Config)) -> Self {
        let mut config = Config::new(NodeId(1), (1..=count).map(NodeId));
        // The rule with the most cases.
        config.founding = Founding::Auto;
        config.election_timeout = TIMEOUT;
        config.heartbeat_interval = HEARTBEAT;
        change(&mut config);
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            network: VecDeque::new(),
            cut: Vec::new(),
            sync_at_once: true,
            now: Instant::from_millis(1),
            config,
            has_identities: false,
            port: 1,
            bare: Vec::new(),
            is_lost: |_| false,
            elsewhere: Vec::new(),
            escaped: Vec::new(),
            seed: 1,
        };
        for id in 1..=count {
            cluster.boot(id, Disk::default());
        }
        cluster
    }

    /// A cluster whose members recognise each other's disks. None of them runs yet.
    pub(crate) fn with_identities(count: u64, change: impl Fn(&mut Config)) -> Self {
        let mut cluster = Self::with(count, change);
        cluster.nodes.clear();
        cluster.has_identities = true;
        cluster
    }

    /// Starts a node with a disk.
    pub(crate) fn boot(&mut self, id: u64, disk: Disk) {
        self.seed += 1;
        let mut config = self.config.clone();
        config.id = NodeId(id);
        if !config.founders.contains(NodeId(id)) {
            config.founders = Membership::default();
        }
        let recovered = disk.recover(true);
        let mut identity = ANY_DISK;
        if self.has_identities && !self.bare.contains(&id) {
            let new = DiskRecord::new(DiskId(u128::from(self.seed) << 96));
            identity = Identity::new(disk.record.clone().unwrap_or(new));
            identity.address = format!("n{id}:{}", self.port);
        }
        let seed = self.seed * 7919 + id;
        let raft = Raft::new(config, recovered, identity, seed, self.now).unwrap();
        let node = Node {
            raft,
            disk,
            unsynced: VecDeque::new(),
            applied: Vec::new(),
            events: Vec::new(),
            up: true,
            withholds: false,
        };
        self.nodes.insert(id, node);
    }

    /// Stops a node. It loses unsynced writes and the messages on their way to it.
    pub(crate) fn crash(&mut self, id: u64) {
        self.node(id).up = false;
        self.network.retain(|(_, to, _)| *to != id);
    }

    pub(crate) fn restart(&mut self, id: u64) {
        let disk = self.node(id).disk.clone();
        self.boot(id, disk);
    }

    pub(crate) fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub(crate) fn raft(&mut self, id: u64) -> &mut Raft {
        &mut self.node(id).raft
    }

    /// Handles everything that a node's polls return.
    pub(crate) fn drain(&mut self, id: u64) {
        let now = self.now;
        let sync = self.sync_at_once;
        // Some members use the borrowing polls, which must make no difference.
        let borrows = !id.is_multiple_of(2);
        loop {
            let node = self.nodes.get_mut(&id).unwrap();
            if !node.up {
                return;
            }
            let mut busy = false;
            while let Some(write) = next_write(&mut node.raft, borrows) {
                node.unsynced.push_back(write);
                busy = true;
            }
            if sync {
                node.sync(now);
            }
            while let Some(transmit) = node.raft.poll_transmit() {
                self.network
                    .push_back((id, transmit.to.0, transmit.message));
                busy = true;
            }
            while let Some(event) = next_event(&mut node.raft, borrows) {
                node.take(event, now);
                busy = true;
            }
            if !busy {
                return;
            }
        }
    }

    pub(crate) fn drain_all(&mut self) {
        for id in self.ids() {
            self.drain(id);
        }
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Delivers one message, unless its link is cut or its receiver is down.
    pub(crate) fn deliver(&mut self, (from, to, message): (u64, u64, Message)) {
        if self.elsewhere.contains(&to) {
            return self.escaped.push((from, to, message));
        }
        if self.cut.contains(&(from, to)) || !self.nodes.get(&to).is_some_and(|node| node.up) {
            return;
        }
        let now = self.now;
        if !(self.is_lost)(&message) {
            self.raft(to).handle_message(NodeId(from), message, now);
            self.drain(to);
        }
    }

    /// Delivers a message that the test has made, with the tag that its receiver expects.
    pub(crate) fn forge(&mut self, from: u64, to: u64, message: Message) {
        let message = self.raft(to).seal(NodeId(from), message);
        self.deliver((from, to, message));
    }

    /// Starts a founder whose directory is from before cluster ids.
    pub(crate) fn boot_upgraded(&mut self, id: u64) {
        let record = Some(DiskRecord::of_member(DiskId(
            u128::from(self.seed + 1) << 96,
        )));
        self.boot(
            id,
            Disk {
                record,
                ..Disk::default()
            },
        );
    }

    /// Delivers messages until there are none.
    pub(crate) fn settle(&mut self) {
        self.drain_all();
        let mut budget = 100_000;
        while let Some(next) = self.network.pop_front() {
            self.deliver(next);
            budget -= 1;
            assert!(budget > 0, "the cluster does not come to rest");
        }
    }

    /// Lets time pass without telling any node.
    pub(crate) fn pass(&mut self, by: Duration) {
        self.now = self.now + by;
    }

    /// Tells one node the time.
    pub(crate) fn tick(&mut self, id: u64) {
        let now = self.now;
        if self.node(id).up {
            self.raft(id).handle_timeout(now);
            self.drain(id);
        }
    }

    /// Lets time pass in steps, and delivers every message.
    pub(crate) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while self.now < end {
            self.pass(HEARTBEAT / 4);
            for id in self.ids() {
                self.tick(id);
            }
            self.settle();
        }
    }

    /// Makes one node stand for election: only this node learns that time has passed.
    pub(crate) fn campaign(&mut self, id: u64) {
        self.pass(TIMEOUT * 2);
        self.tick(id);
        self.settle();
    }

    pub(crate) fn elect(&mut self, id: u64) {
        self.campaign(id);
        assert_eq!(self.raft(id).role(), Role::Leader, "n{id} does not lead");
    }

    pub(crate) fn propose(&mut self, id: u64, command: &'static str) -> Position {
        let now = self.now;
        let position = self.raft(id).propose(Bytes::from(command), now).unwrap();
        self.drain(id);
        position
    }

    /// Takes a permit of this leader, and returns its end. The leader asks for promises first.
    #[track_caller]
    pub(crate) fn lease(&mut self, id: u64) -> Instant {
        let now = self.now;
        let _ = self.raft(id).lease_read(now);
        self.settle();
        self.raft(id).lease_read(now).unwrap().until
    }

    /// Requests a membership change.
    pub(crate) fn change(
        &mut self,
        id: u64,
        change: impl FnOnce(MembershipChange) -> MembershipChange,
    ) -> Result<Position, ChangeError> {
        let now = self.now;
        let raft = self.raft(id);
        let change = change(raft.change());
        let taken = raft.change_membership(&change, now);
        self.drain(id);
        taken
    }

    /// The members, as a node sees them.
    pub(crate) fn members(&mut self, id: u64) -> String {
        self.raft(id).membership().to_string()
    }

    pub(crate) fn isolate(&mut self, id: u64) {
        for other in self.ids() {
            self.cut.push((id, other));
            self.cut.push((other, id));
        }
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    pub(crate) fn leaders(&self) -> Vec<u64> {
        let leads = |node: &Node| node.up && node.raft.role() == Role::Leader;
        self.nodes
            .iter()
            .filter(|(_, node)| leads(node))
            .map(|(&id, _)| id)
            .collect()
    }

    /// The commands that a node has applied.
    pub(crate) fn applied(&mut self, id: u64) -> Vec<String> {
        let text = |(_, command): &(Index, Bytes)| String::from_utf8_lossy(command).into_owned();
        self.node(id).applied.iter().map(text).collect()
    }

    pub(crate) fn log_terms(&mut self, id: u64) -> Vec<u64> {
        self.node(id)
            .disk
            .entries
            .iter()
            .map(|entry| entry.position.term.0)
            .collect()
    }
}

impl Node {
    /// Makes everything polled durable.
    pub(crate) fn sync(&mut self, now: Instant) {
        let mut newest: Option<Receipt> = None;
        for write in self.unsynced.drain(..) {
            newest = Some(write.receipt);
            self.disk.save(write.what);
        }
        if let Some(receipt) = newest {
            self.raft.handle_written(receipt, now);
        }
    }

    fn take(&mut self, event: Event, now: Instant) {
        match &event {
            Event::Committed { entries } => {
                for entry in entries {
                    if let quorate_raft_core::Payload::Command(command) = &entry.payload {
                        self.applied.push((entry.position.index, command.clone()));
                    }
                }
            }
            Event::Restore { snapshot } => {
                self.applied = decode_state(&snapshot.data);
            }
            Event::Load { from, to, .. } if !self.withholds => {
                let wanted = |entry: &&Entry| (*from..=*to).contains(&entry.position.index);
                let entries = self.disk.entries.iter().filter(wanted).cloned().collect();
                self.raft.provide_entries(*from, entries, now);
            }
            Event::SnapshotWanted { to } if !self.withholds => {
                let snapshot = self.disk.snapshot.clone();
                self.raft.provide_snapshot(*to, snapshot, now);
            }
            _ => {}
        }
        self.events.push(event);
    }

    /// Takes a snapshot of the applied state, and compacts the log.
    pub(crate) fn compact(&mut self) {
        let index = self.raft.applied();
        let position = self.raft.position_at(index).unwrap();
        let data = encode_state(&self.applied);
        let membership = self.raft.membership_at(index).unwrap().clone();
        self.disk.snapshot = Some(Snapshot {
            position,
            membership,
            data,
        });
        self.disk
            .entries
            .retain(|entry| entry.position.index > index);
        self.raft.compact(index);
    }
}

/// The application's state as bytes: the applied commands, one per line.
pub(crate) fn encode_state(applied: &[(Index, Bytes)]) -> Bytes {
    let line = |(index, command): &(Index, Bytes)| {
        format!("{} {}\n", index.0, String::from_utf8_lossy(command))
    };
    applied.iter().map(line).collect::<String>().into()
}

pub(crate) fn decode_state(data: &Bytes) -> Vec<(Index, Bytes)> {
    let line = |line: &str| {
        let (index, command) = line.split_once(' ').unwrap();
        (
            Index(index.parse().unwrap()),
            Bytes::from(command.to_owned()),
        )
    };
    std::str::from_utf8(data)
        .unwrap()
        .lines()
        .map(line)
        .collect()
}

/// Entries with these terms, starting at index 1.
pub(crate) fn entries(terms: &[u64]) -> Vec<Entry> {
    let entry = |(at, &term): (usize, &u64)| Entry {
        position: Position {
            term: Term(term),
            index: Index(at as u64 + 1),
        },
        payload: quorate_raft_core::Payload::Command(Bytes::from(format!("{}t{term}", at + 1))),
    };
    terms.iter().enumerate().map(entry).collect()
}

/// A disk with the hard state `term` and entries of these terms.
pub(crate) fn disk(term: u64, terms: &[u64]) -> Disk {
    Disk {
        hard_state: HardState {
            term: Term(term),
            vote: None,
        },
        snapshot: None,
        entries: entries(terms),
        ..Disk::default()
    }
}

/// Whether this is the question that a follower asks each new leader, or the answer to it.
pub(crate) fn is_lease_setting(message: &Message) -> bool {
    matches!(message.clone().untagged(), Message::LeaseSetting(_))
}

/// A number that a message shows only in its `Debug` text.
pub(crate) fn private_number(message: &impl std::fmt::Debug, field: &str) -> u64 {
    let text = format!("{message:?}");
    let (_, rest) = text.split_once(&format!(" {field}: ")).unwrap();
    rest.split([',', ' ']).next().unwrap().parse().unwrap()
}
