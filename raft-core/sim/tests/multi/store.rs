//! What each node runs: many groups, with a disk and an application for each.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::{
    Group, GroupId, GroupSave, MultiConfig, MultiEvent, MultiRaft, Parcel,
};
use quorate_raft_core::{
    Config, DiskRecord, Event, Identity, Index, Membership, Payload, Position, ReadTicket, Role,
    Save, Snapshot,
};
use quorate_raft_sim::Disk;
use quorate_sim::{Life, Process};
use quorate_transport::Wire;

use super::judge::Judge;
use super::state::State;

/// A bug in the driver. The Raft core is always the real one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Plant {
    Nothing,
    /// Reads from a sleeping leader do not check its lease.
    ReadsFromSleepers,
    /// A node forgets its votes when it restarts.
    ForgetsVotes,
    /// The application skips some commands.
    SkipsCommands,
    /// All messages of one group are lost, even after the faults end.
    LosesGroup,
}

/// The part of an application that a crash loses.
#[derive(Clone, Debug, Default)]
struct Application {
    state: State,
    open: BTreeMap<Position, Bytes>,
    /// Reads without an answer, each with the last index acknowledged before it.
    asked: BTreeMap<ReadTicket, Index>,
    /// Reads whose index is not applied yet.
    ready: Vec<(Index, Index)>,
}

#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) groups: u64,
    pub(crate) members: Membership,
    pub(crate) plant: Plant,
    pub(crate) hibernate_after: Duration,
    /// Whether the members recognise each other's disks, as those of a host do.
    pub(crate) identifies: bool,
    /// Whether each start of a node has its own setting of leases.
    pub(crate) mixes_leases: bool,
    /// The election timeouts of the following starts, if they differ from the default. One start
    /// in five gets the second one. That needs `identifies`, because a record keeps the promises.
    pub(crate) timeouts: Option<[Duration; 2]>,
    /// The records of these disks.
    records: BTreeMap<(NodeId, GroupId), DiskRecord>,
    pub(crate) judge: Judge,
    applications: BTreeMap<(NodeId, GroupId), Application>,
    pub(crate) acknowledged: u64,
    pub(crate) reads: u64,
    pub(crate) lease_reads: u64,
    pub(crate) restored: u64,
    /// The last committed command of each group.
    pub(crate) last: BTreeMap<GroupId, (Position, Bytes)>,
}

impl Store {
    pub(crate) fn new(groups: u64, nodes: u64, plant: Plant) -> Self {
        Self {
            groups,
            members: Membership::of_voters((1..=nodes).map(NodeId)).unwrap(),
            plant,
            hibernate_after: Duration::from_millis(300),
            identifies: false,
            mixes_leases: false,
            timeouts: None,
            records: BTreeMap::new(),
            judge: Judge::default(),
            applications: BTreeMap::new(),
            acknowledged: 0,
            reads: 0,
            lease_reads: 0,
            restored: 0,
            last: BTreeMap::new(),
        }
    }

    fn of(&mut self, id: NodeId, group: GroupId) -> &mut Application {
        self.applications.entry((id, group)).or_default()
    }

    pub(crate) fn applied(&self, id: NodeId, group: GroupId) -> Position {
        let application = self.applications.get(&(id, group));
        application.map_or(Position::ZERO, |application| application.state.through)
    }

    pub(crate) fn proposed(
        &mut self,
        id: NodeId,
        group: GroupId,
        position: Position,
        command: Bytes,
    ) {
        self.of(id, group).open.insert(position, command);
    }

    pub(crate) fn asked(&mut self, id: NodeId, group: GroupId, ticket: ReadTicket, known: Index) {
        self.of(id, group).asked.insert(ticket, known);
    }

    pub(crate) fn read_on_lease(&mut self, id: NodeId, group: GroupId, index: Index, known: Index) {
        let shown = self.of(id, group).state.through.index;
        if shown >= index {
            self.lease_reads += 1;
            self.judge.showed(group, "lease", id, known, shown);
        }
    }

    fn show(&mut self, id: NodeId, group: GroupId) {
        let application = self.of(id, group);
        let shown = application.state.through.index;
        let is_ready = |(index, _): &mut (Index, Index)| *index <= shown;
        let shown_now: Vec<_> = application.ready.extract_if(.., is_ready).collect();
        for (_, known) in shown_now {
            self.reads += 1;
            self.judge.showed(group, "linearizable", id, known, shown);
        }
    }
}

impl Process for Store {
    type Machine = MultiRaft;
    type Disk = BTreeMap<GroupId, Disk>;

    fn start(&mut self, life: Life, disks: &Self::Disk) -> MultiRaft {
        let mut groups = Config::joining(life.id);
        groups.window_bytes = 64;
        groups.leases = !self.mixes_leases || !life.seed.is_multiple_of(3);
        if let Some(timeouts) = self.timeouts {
            groups.election_timeout = timeouts[usize::from(life.seed.is_multiple_of(5))];
        }
        let mut config = MultiConfig::new(groups);
        config.hibernate_after = Some(self.hibernate_after);
        let mut node = MultiRaft::new(config, life.seed, life.now).unwrap();
        for group in (0..self.groups).map(GroupId) {
            let disk = disks.get(&group).cloned().unwrap_or_default();
            let state = disk.snapshot().map(State::unpack).unwrap_or_default();
            let application = Application {
                state,
                ..Application::default()
            };
            self.applications.insert((life.id, group), application);
            self.judge.started(group, life.id);
            let mut recovered = disk.recover(0);
            if self.plant == Plant::ForgetsVotes {
                recovered.hard_state.vote = None;
            }
            let identity = if self.identifies {
                self.records.get(&(life.id, group)).cloned().into()
            } else {
                Identity::trusting_any_disk()
            };
            node.create(group, self.members.clone(), recovered, identity, life.now)
                .unwrap();
        }
        node
    }

    fn persist(&mut self, id: NodeId, disks: &mut Self::Disk, write: &GroupSave) {
        let GroupSave { group, save } = write;
        let persist = match save {
            Save::Log(persist) => persist,
            Save::Record(record) => {
                self.records.insert((id, *group), DiskRecord::clone(record));
                return;
            }
            Save::Snapshot(_) => unreachable!("this store saves its snapshots itself"),
        };
        let mut previous = disks.entry(*group).or_default().write(persist);
        for entry in &persist.entries {
            self.judge.wrote(*group, id, previous, &entry.to_owned());
            previous = entry.position;
        }
        if let Some(state) = persist.hard_state {
            self.judge.voted(*group, id, state);
        }
    }

    fn event(
        &mut self,
        id: NodeId,
        node: &mut MultiRaft,
        disks: &mut Self::Disk,
        event: MultiEvent,
        now: Instant,
    ) {
        let MultiEvent::Group { group, event } = event else {
            panic!("all groups are on all nodes: {event:?}");
        };
        let disk = disks.entry(group).or_default();
        match event {
            Event::RoleChanged {
                role: Role::Leader,
                term,
                ..
            } => self.judge.leads(group, id, term, now),
            Event::Committed { entries } => {
                for entry in entries {
                    let skips = self.plant == Plant::SkipsCommands
                        && entry.position.index.0 % 5 == id.0 + 1;
                    let application = self.of(id, group);
                    let before = application.state;
                    let mut applied = entry.clone();
                    if skips {
                        applied.payload = Payload::Empty;
                    }
                    let state = before.after(&applied);
                    application.state = state;
                    let own = application.open.remove(&entry.position);
                    self.judge.reached(group, id, before.through.index, state);
                    if let Some(command) = own {
                        self.acknowledged += 1;
                        self.judge.acknowledged(group, entry.position, &command);
                        self.last.insert(group, (entry.position, command));
                    }
                }
                self.show(id, group);
                let state = self.of(id, group).state;
                let covered = disk
                    .snapshot()
                    .map_or(0, |snapshot| snapshot.position.index.0);
                if state.through.index.0 >= covered + 6 {
                    let compact = |group: &mut Group<'_>| {
                        let membership = group.membership_at(state.through.index)?.clone();
                        let snapshot = Snapshot {
                            position: state.through,
                            membership,
                            data: state.pack(),
                        };
                        group.compact(disk.compact(snapshot, 1));
                        Some(())
                    };
                    node.with(group, now, compact).unwrap();
                }
            }
            Event::Restore { snapshot } => {
                self.restored += 1;
                let before = self.of(id, group).state.through.index;
                let state = State::unpack(&snapshot);
                self.of(id, group).state = state;
                self.judge.reached(group, id, before, state);
                self.show(id, group);
            }
            Event::Load {
                from,
                to,
                max_bytes,
            } => {
                let entries = disk.load(from, to, max_bytes);
                let provide = |group: &mut Group<'_>| group.provide_entries(from, entries, now);
                node.with(group, now, provide).unwrap();
            }
            Event::SnapshotWanted { to } => {
                let snapshot = disk.snapshot().cloned();
                let provide = |group: &mut Group<'_>| group.provide_snapshot(to, snapshot, now);
                node.with(group, now, provide).unwrap();
            }
            Event::ReadReady { ticket, index } => {
                let application = self.of(id, group);
                if let Some(known) = application.asked.remove(&ticket) {
                    application.ready.push((index, known));
                }
                self.show(id, group);
            }
            Event::Rejected(_) | Event::Conflict(_) => {
                self.judge.wrong = Some(format!(
                    "no disk is lost, but {id} of {group} says {event:?}"
                ));
            }
            Event::ReadLost { ticket, .. } => {
                self.of(id, group).asked.remove(&ticket);
            }
            Event::ProposalLost { position, .. } => {
                self.of(id, group).open.remove(&position);
            }
            _ => {}
        }
    }

    /// Encodes and decodes every message.
    fn carry(&mut self, _: NodeId, _: NodeId, parcel: Parcel) -> Option<Parcel> {
        if self.plant == Plant::LosesGroup
            && let Parcel::Group {
                group: GroupId(0), ..
            } = parcel
        {
            return None;
        }
        let mut bytes = BytesMut::new();
        parcel.encode(&mut bytes);
        let decoded = Parcel::decode(Parcel::VERSION, parcel.kind(), bytes.freeze()).unwrap();
        assert_eq!(decoded, parcel);
        Some(decoded)
    }
}
