//! Drivers of the pure Raft core, as the pages of each version show them, upgrade one by one.
//!
//! The versions share only bytes: the messages, and the disk.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};

const IDS: [u64; 3] = [0, 1, 2];
/// It sends nothing by itself.
const LEARNER: u64 = 3;
const GROUP: u64 = 7;

#[derive(Clone, Default)]
struct Disk {
    record: Option<Bytes>,
    hard_state: Option<Bytes>,
    log: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Program {
    /// The driver of the old front page, which saves no record.
    Old,
    /// The driver of the old `examples/driver.rs`, which calls `identify`.
    OldWithRecord,
    New,
}

/// One turn of a member: its inputs, and what it has done.
#[derive(Default)]
struct Turn {
    millis: u64,
    received: Vec<(u64, Bytes)>,
    command: Option<u8>,
    hand_over_to: Option<u64>,
    sent: Vec<(u64, Bytes)>,
    applied: Vec<u8>,
    leads: bool,
    has_id: bool,
    rejection: Option<String>,
}

type Process = Box<dyn FnMut(&mut Disk, &mut Turn)>;

fn encoded(encode: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    encode(&mut out);
    out.freeze()
}

/// The parts of a driver that read the same in both versions.
macro_rules! driver {
    ($core:ident) => {
        use $core::multi::{GroupId, MultiConfig, MultiEvent, MultiRaft, Parcel};
        use $core::*;

        use super::{Disk, GROUP, IDS, LEARNER, Process, Turn, encoded};

        fn founders() -> Membership {
            let voters = Membership::of_voters(IDS.map(NodeId)).unwrap();
            voters.with_learners([NodeId(LEARNER)]).unwrap()
        }

        fn entries(log: &[Bytes]) -> Vec<Entry> {
            let decode = |bytes: &Bytes| wire::decode_entries(&mut bytes.clone()).unwrap();
            log.iter().flat_map(decode).collect()
        }

        fn recovered(disk: &Disk) -> Recovered {
            let hard_state = disk.hard_state.clone();
            let hard_state = hard_state.map(|mut it| wire::decode_hard_state(&mut it).unwrap());
            Recovered::from_log(hard_state.unwrap_or_default(), None, entries(&disk.log))
        }

        fn record(disk: &Disk) -> Option<DiskRecord> {
            Some(DiskRecord::decode(&mut disk.record.clone()?).unwrap())
        }

        fn write_log(disk: &mut Disk, write: Persist) {
            if let Some(state) = write.hard_state {
                disk.hard_state = Some(encoded(|out| wire::encode_hard_state(state, out)));
            }
            for entry in write.entries {
                disk.log.truncate(entry.position.index.prev().0 as usize);
                let entry = vec![entry].into();
                disk.log
                    .push(encoded(|out| wire::encode_entries(&entry, out)));
            }
        }

        fn command(raft: &mut Raft, turn: &mut Turn, now: Instant) {
            if let Some(command) = turn.command {
                let _ = raft.propose(vec![command].into(), now);
            }
            if let Some(to) = turn.hand_over_to {
                let _ = raft.transfer_leadership(NodeId(to), now);
            }
        }

        fn look(raft: &Raft, turn: &mut Turn) {
            turn.leads = raft.role() == Role::Leader;
            turn.has_id = raft.membership().cluster().is_some();
        }

        fn handle(raft: &mut Raft, event: Event, disk: &mut Disk, turn: &mut Turn, now: Instant) {
            match event {
                Event::Committed { entries } => {
                    for entry in entries {
                        if let Payload::Command(command) = entry.payload {
                            turn.applied.extend(command);
                        }
                    }
                }
                Event::Load { from, to, .. } => {
                    let loaded = entries(&disk.log[from.prev().0 as usize..to.0 as usize]);
                    raft.provide_entries(from, loaded.into(), now);
                }
                Event::Rejected(why) => turn.rejection = Some(why.to_string()),
                Event::LogsDiverged { .. } => panic!("{event:?}"),
                other => handle_other(raft, other, disk, now),
            }
        }

        fn alone(mut raft: Raft) -> Process {
            Box::new(move |disk, turn| {
                let now = Instant::from_millis(turn.millis);
                for (from, bytes) in turn.received.drain(..) {
                    raft.handle_message(NodeId(from), Message::from_bytes(bytes).unwrap(), now);
                }
                raft.handle_timeout(now);
                command(&mut raft, turn, now);
                while let Some(write) = raft.poll_write() {
                    save(disk, write.what);
                    raft.handle_written(write.receipt, now);
                }
                while let Some(event) = raft.poll_event() {
                    handle(&mut raft, event, disk, turn, now);
                }
                while let Some(transmit) = raft.poll_transmit() {
                    turn.sent.push((transmit.to.0, transmit.message.to_bytes()));
                }
                look(&raft, turn);
            })
        }

        fn node(id: u64, seed: u64, now: Instant) -> MultiRaft {
            MultiRaft::new(MultiConfig::new(Config::joining(NodeId(id))), seed, now).unwrap()
        }

        fn in_group(mut node: MultiRaft) -> Process {
            Box::new(move |disk, turn| {
                let now = Instant::from_millis(turn.millis);
                for (from, bytes) in turn.received.drain(..) {
                    node.handle_message(NodeId(from), Parcel::from_bytes(bytes).unwrap(), now);
                }
                node.handle_timeout(now);
                if turn.command.is_some() || turn.hand_over_to.is_some() {
                    with(&mut node, now, |raft| command(raft, turn, now));
                }
                while let Some(write) = node.poll_write() {
                    save_group(disk, write.what);
                    node.handle_written(write.receipt, now);
                }
                while let Some(MultiEvent::Group { event, .. }) = node.poll_event() {
                    with(&mut node, now, |raft| handle(raft, event, disk, turn, now));
                }
                while let Some(transmit) = node.poll_transmit() {
                    turn.sent.push((transmit.to.0, transmit.message.to_bytes()));
                }
                // Reading lets the group sleep.
                node.with(GroupId(GROUP), now, |it| look(it, turn)).unwrap();
            })
        }
    };
}

mod old {
    driver!(old_core);

    fn save(disk: &mut Disk, write: Persist) {
        write_log(disk, write);
    }

    fn save_group(disk: &mut Disk, write: multi::GroupPersist) {
        write_log(disk, write.persist);
    }

    fn handle_other(raft: &mut Raft, event: Event, disk: &mut Disk, now: Instant) {
        if let Event::Remember { record, number } = event {
            disk.record = Some(encoded(|out| record.encode(out)));
            raft.remembered(number, now);
        }
    }

    fn with(node: &mut MultiRaft, now: Instant, what: impl FnOnce(&mut Raft)) {
        let lend = |mut raft: Box<Raft>| {
            what(&mut raft);
            (raft, ())
        };
        node.lend(GroupId(GROUP), now, lend).unwrap();
    }

    pub fn start(id: u64, disk: &Disk, is_group: bool, identifies: bool, millis: u64) -> Process {
        let now = Instant::from_millis(millis);
        let seed = millis << 8 | id;
        let config = Config::founding(NodeId(id), founders());
        let mut raft = Raft::new(config, recovered(disk), seed, now).unwrap();
        if identifies {
            let new = DiskRecord::new(DiskId(u128::from(seed + 1) << 64));
            raft.identify(Identity::new(record(disk).unwrap_or(new)), now);
        }
        if !is_group {
            return alone(raft);
        }
        let mut node = node(id, seed, now);
        node.insert(GroupId(GROUP), raft, now).unwrap();
        in_group(node)
    }
}

mod new {
    driver!(new_core);

    fn save(disk: &mut Disk, save: Save) {
        match save {
            Save::Log(write) => write_log(disk, write),
            Save::Record(record) => disk.record = Some(encoded(|out| record.encode(out))),
            Save::Snapshot(_) => unreachable!("this driver takes no snapshots"),
        }
    }

    fn save_group(disk: &mut Disk, write: multi::GroupSave) {
        save(disk, write.save);
    }

    fn handle_other(_: &mut Raft, _: Event, _: &mut Disk, _: Instant) {}

    fn with(node: &mut MultiRaft, now: Instant, what: impl FnOnce(&mut Raft)) {
        node.with(GroupId(GROUP), now, |it| what(it)).unwrap();
    }

    pub fn start(id: u64, disk: &Disk, is_group: bool, millis: u64) -> Process {
        let now = Instant::from_millis(millis);
        let seed = millis << 8 | id;
        let identity = record(disk).map_or_else(Identity::before_records, Identity::new);
        if !is_group {
            let config = Config::founding(NodeId(id), founders());
            return alone(Raft::new(config, recovered(disk), identity, seed, now).unwrap());
        }
        let mut node = node(id, seed, now);
        let created = node.create(GroupId(GROUP), founders(), recovered(disk), identity, now);
        created.unwrap();
        in_group(node)
    }
}

struct Member {
    process: Process,
    disk: Disk,
    turn: Turn,
}

struct Cluster {
    is_group: bool,
    members: BTreeMap<u64, Member>,
    /// This member neither sends nor receives.
    cut: Option<u64>,
    millis: u64,
    committed: Vec<u8>,
}

impl Cluster {
    fn new(program: Program, is_group: bool) -> Self {
        let mut cluster = Self {
            is_group,
            members: BTreeMap::new(),
            cut: None,
            millis: 0,
            committed: Vec::new(),
        };
        (0..=LEARNER).for_each(|id| cluster.start(id, program));
        cluster.commit();
        cluster
    }

    fn start(&mut self, id: u64, program: Program) {
        let disk = self.members.remove(&id).map(|it| it.disk);
        let disk = disk.unwrap_or_default();
        let process = match program {
            Program::Old => old::start(id, &disk, self.is_group, false, self.millis),
            Program::OldWithRecord => old::start(id, &disk, self.is_group, true, self.millis),
            Program::New => new::start(id, &disk, self.is_group, self.millis),
        };
        let turn = Turn::default();
        let member = Member {
            process,
            disk,
            turn,
        };
        self.members.insert(id, member);
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / 20 {
            self.millis += 20;
            let mut network = Vec::new();
            for (from, member) in &mut self.members {
                let turn = &mut member.turn;
                turn.millis = self.millis;
                (member.process)(&mut member.disk, turn);
                (turn.command, turn.hand_over_to) = (None, None);
                network.extend(turn.sent.drain(..).map(|(to, bytes)| (*from, to, bytes)));
            }
            for (from, to, bytes) in network {
                if self.cut.is_none_or(|cut| cut != from && cut != to) {
                    self.turn(to).received.push((from, bytes));
                }
            }
        }
    }

    fn turn(&mut self, id: u64) -> &mut Turn {
        &mut self.members.get_mut(&id).unwrap().turn
    }

    fn leader(&self) -> Option<u64> {
        let mut connected = self.members.iter().filter(|(id, _)| self.cut != Some(**id));
        connected.find(|(_, it)| it.turn.leads).map(|(id, _)| *id)
    }

    /// Commits a command, and checks that every connected member has all commands. The wait lets a
    /// group fall asleep first.
    #[track_caller]
    fn commit(&mut self) -> u64 {
        self.run(4_000);
        let leader = self.leader().expect("a member leads");
        let command = self.committed.len() as u8;
        self.turn(leader).command = Some(command);
        self.committed.push(command);
        self.run(1_000);
        for (id, member) in self.members.iter().filter(|(id, _)| self.cut != Some(**id)) {
            assert_eq!(member.turn.applied, self.committed, "n{id}");
            assert_eq!(member.turn.rejection, None);
        }
        leader
    }

    /// Each voter leads once, and then the others commit without it.
    #[track_caller]
    fn commit_in_every_way(&mut self) {
        for id in IDS {
            let leader = self.commit();
            // A leader that has slept first needs an answer of its successor.
            for _ in 0..10 {
                self.turn(leader).hand_over_to = Some(id);
                self.run(100);
            }
            assert_eq!(self.commit(), id);
            self.cut = Some(id);
            self.commit();
            self.cut = None;
        }
    }

    fn has_id(&self) -> bool {
        self.members.values().any(|member| member.turn.has_id)
    }

    /// Two voters commit a command. One of them loses its disk, and the other is cut off.
    #[track_caller]
    fn survive_a_lost_disk(&mut self) {
        let holder = self.commit();
        let [behind, wiped] = [1, 2].map(|step| (holder + step) % 3);
        self.cut = Some(behind);
        self.commit();
        self.members.remove(&wiped);
        self.start(wiped, Program::New);
        self.cut = Some(holder);
        self.run(20_000);
        assert_eq!(self.leader(), None);
        self.cut = None;
        self.run(10_000);
        assert!(self.turn(wiped).rejection.is_some());
        self.cut = Some(wiped);
        self.commit();
    }
}

fn upgrade(old: Program, is_group: bool) {
    for order in [[0, 1, 2, LEARNER], [LEARNER, 2, 0, 1]] {
        let mut cluster = Cluster::new(old, is_group);
        let [first @ .., last] = order;
        for program in [Program::New, old, Program::New] {
            for id in first {
                cluster.start(id, program);
                cluster.commit_in_every_way();
                assert_eq!(cluster.has_id(), old == Program::OldWithRecord);
            }
        }
        cluster.start(last, Program::New);
        cluster.commit_in_every_way();
        assert!(cluster.has_id());
        cluster.survive_a_lost_disk();
    }
}

#[test]
fn drivers_without_records_upgrade_and_roll_back() {
    upgrade(Program::Old, false);
}

#[test]
fn drivers_with_records_upgrade_and_roll_back() {
    upgrade(Program::OldWithRecord, false);
}

#[test]
fn groups_without_records_upgrade_and_roll_back() {
    upgrade(Program::Old, true);
}

#[test]
fn groups_with_records_upgrade_and_roll_back() {
    upgrade(Program::OldWithRecord, true);
}
