//! Three nodes run a hundred groups. One node loses its disk, and gets a replica back.
//! Time, disks and messages are simulated: `cargo run -p quorate-raft-core --example groups`.

use std::collections::BTreeMap;
use std::error::Error;

use quorate_raft_core::multi::{GroupId, GroupSave, MultiConfig, MultiEvent, MultiRaft};
use quorate_raft_core::{
    Config, DiskRecord, Entry, Event, HardState, Instant, Membership, NodeId, Payload, Raft,
    Recovered, Rejection, Role, Save, Snapshot,
};

/// Stands for the storage of one group on one node.
#[derive(Default)]
struct Disk {
    record: Option<DiskRecord>,
    hard_state: HardState,
    snapshot: Option<Snapshot>,
    log: Vec<Entry>,
}

impl Disk {
    fn save(&mut self, save: Save) {
        match save {
            Save::Record(record) => self.record = Some(*record),
            Save::Snapshot(snapshot) => {
                let included = snapshot.position.index;
                self.log.retain(|entry| entry.position.index > included);
                self.snapshot = Some(*snapshot);
            }
            Save::Log(write) => {
                self.hard_state = write.hard_state.unwrap_or(self.hard_state);
                if write.snapshot.is_some() {
                    self.log.clear();
                    self.snapshot = write.snapshot;
                }
                if let Some(first) = write.entries.first() {
                    self.log
                        .retain(|it| it.position.index < first.position.index);
                }
                self.log.extend(write.entries);
            }
        }
    }
}

struct Node {
    raft: MultiRaft,
    disks: BTreeMap<GroupId, Disk>,
    /// The state of each group: its commands, one after another.
    states: BTreeMap<GroupId, Vec<u8>>,
}

impl Node {
    fn start(id: NodeId, now: Instant) -> Result<Self, Box<dyn Error>> {
        Ok(Self {
            raft: MultiRaft::start(MultiConfig::new(Config::joining(id)), now)?,
            disks: BTreeMap::new(),
            states: BTreeMap::new(),
        })
    }

    /// Starts a group from its disk. After a restart, do that for each group on the disk.
    fn open(
        &mut self,
        id: GroupId,
        founders: Membership,
        now: Instant,
    ) -> Result<(), Box<dyn Error>> {
        let disk = self.disks.entry(id).or_default();
        let snapshot = disk.snapshot.as_ref();
        self.states
            .insert(id, snapshot.map_or(Vec::new(), |it| it.data.to_vec()));
        let recovered = Recovered::from_log(disk.hard_state, snapshot, disk.log.clone());
        Ok(self
            .raft
            .create(id, founders, recovered, disk.record.clone(), now)?)
    }

    /// The body of a node's loop, except for sending and receiving.
    fn step(&mut self, now: Instant) -> Result<(), Box<dyn Error>> {
        self.raft.handle_timeout(now);
        while let Some(write) = self.raft.poll_write() {
            let GroupSave { group, save } = write.what;
            self.disks.entry(group).or_default().save(save);
            self.raft.handle_written(write.receipt, now); // Only after the fsync.
        }
        while let Some(event) = self.raft.poll_event() {
            match event {
                // The group's leader counts this node as a member.
                MultiEvent::Unknown { group, .. } => {
                    self.open(group, Membership::default(), now)?
                }
                MultiEvent::Group { group, event } => self.handle(group, event, now)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn handle(&mut self, id: GroupId, event: Event, now: Instant) -> Result<(), Box<dyn Error>> {
        let disk = self.disks.entry(id).or_default();
        let state = self.states.entry(id).or_default();
        match event {
            Event::Committed { entries } => {
                for entry in entries {
                    if let Payload::Command(command) = entry.payload {
                        state.extend(command);
                        // A real program takes a snapshot far less often.
                        let index = entry.position.index;
                        let bytes = state.clone().into();
                        self.raft
                            .with(id, now, |raft| raft.save_snapshot(index, bytes, now))?;
                    }
                }
            }
            Event::Restore { snapshot } => *state = snapshot.data.into(),
            Event::Load { from, to, .. } => {
                let wanted = disk.log.iter().skip_while(|it| it.position.index != from);
                let entries = wanted
                    .take_while(|it| it.position.index <= to)
                    .cloned()
                    .collect();
                self.raft
                    .with(id, now, |raft| raft.provide_entries(from, entries, now))?;
            }
            Event::SnapshotWanted { to } => {
                let snapshot = disk.snapshot.clone();
                self.raft
                    .with(id, now, |raft| raft.provide_snapshot(to, snapshot, now))?;
            }
            // This replica was removed, or stands in for one that was lost. It is of no use.
            Event::Rejected(Rejection::Removed { .. } | Rejection::OtherDisk { .. }) => {
                self.raft.remove(id, now)?;
                self.disks.remove(&id);
                self.states.remove(&id);
            }
            Event::Rejected(_) | Event::LogsDiverged { .. } | Event::LogRegressed { .. } => {
                return Err(format!("check the disks of {id}: {event:?}").into());
            }
            _ => {}
        }
        Ok(())
    }
}

const IDS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
const GROUP: GroupId = GroupId(7);

/// What the leader of one group does at this time. It replaces the replica that was lost.
fn lead(raft: &mut Raft, now: Instant) -> Result<(), Box<dyn Error>> {
    match now.as_millis() {
        10_000 => drop(raft.propose("x = 1".into(), now)?),
        30_000 => drop(raft.change_membership(&raft.change().remove(IDS[2]), now)?),
        35_000 => drop(raft.change_membership(&raft.change().learner(IDS[2]), now)?),
        _ => drop(raft.change_membership(&raft.change().voter(IDS[2]), now)?),
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut nodes = Vec::new();
    for id in IDS {
        let mut node = Node::start(id, Instant::ORIGIN)?;
        for group in (0..100).map(GroupId) {
            node.open(group, Membership::of_voters(IDS)?, Instant::ORIGIN)?;
        }
        nodes.push(node);
    }
    for millis in (0..45_000).step_by(10) {
        let now = Instant::from_millis(millis);
        if millis == 15_000 {
            // By this time, all groups sleep.
            assert_eq!(nodes[2].raft.counters().asleep, 100);
            nodes[2] = Node::start(IDS[2], now)?;
        }
        let mut network = Vec::new();
        for (from, node) in IDS.into_iter().zip(&mut nodes) {
            if [10_000, 30_000, 35_000, 40_000].contains(&millis)
                && node.raft.with(GROUP, now, |raft| raft.role()) == Ok(Role::Leader)
            {
                node.raft.with(GROUP, now, |raft| lead(raft, now))??;
            }
            node.step(now)?;
            network.extend(std::iter::from_fn(|| node.raft.poll_transmit()).map(|it| (from, it)));
        }
        for (from, transmit) in network {
            let node = &mut nodes[transmit.to.0 as usize];
            node.raft.handle_message(from, transmit.message, now);
        }
    }
    assert!(nodes.iter().all(|node| node.states[&GROUP] == b"x = 1"));
    assert_eq!(nodes[2].raft.groups().collect::<Vec<_>>(), [GROUP]);
    Ok(())
}
