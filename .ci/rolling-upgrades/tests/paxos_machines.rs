//! Pure Paxos machines of the last release and of this workspace in one cluster. They exchange and
//! save bytes.

use std::collections::VecDeque;

use new_transport::{Bytes, BytesMut};
use old_transport::Machine as _;

const NODES: [u64; 3] = [0, 1, 2];

/// The sender, the receiver, the kind and the body of a message.
type Packet = (u64, u64, u8, Bytes);

#[derive(Default)]
struct Disk {
    data: Vec<Bytes>,
    /// The last release leaves it as it is.
    record: Option<Bytes>,
}

enum Machine {
    Old(Box<old_machine::Paxos>),
    New(Box<new_machine::Paxos>),
}

#[derive(Default)]
struct Cluster {
    machines: Vec<Machine>,
    disks: [Disk; 3],
    cut: Option<u64>,
    millis: u64,
    starts: u64,
    keys: u64,
    rejected: Vec<u64>,
}

fn encoded(encode: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    encode(&mut out);
    out.freeze()
}

/// Runs `$code` on a machine, with the crates of its version as `paxos`, `clocks` and `Wire`.
macro_rules! on_either {
    ($machine:expr, |$node:ident| $code:expr) => {
        match $machine {
            #[allow(unused_imports)]
            Machine::Old($node) => {
                use {old_clocks as clocks, old_machine as paxos, old_transport::Wire};
                $code
            }
            #[allow(unused_imports)]
            Machine::New($node) => {
                use {new_machine as clocks, new_machine as paxos, new_transport::Wire};
                $code
            }
        }
    };
}

impl Cluster {
    fn old() -> Self {
        let mut cluster = Self::default();
        cluster.machines = NODES.map(|id| cluster.old_machine(id)).into();
        cluster.assert_every_pair_writes();
        cluster
    }

    fn old_machine(&mut self, id: u64) -> Machine {
        use old_clocks::{Incarnation, Instant, NodeId};
        use old_machine::{Config, Paxos, Record, Recovered};

        let mut data = Recovered::default();
        for bytes in &self.disks[id as usize].data {
            data.apply(Record::decode(bytes.clone()).unwrap());
        }
        let config = Config::new(NodeId(id), NODES.map(NodeId));
        // A counter, which may begin at 0.
        let incarnation = Incarnation(self.starts);
        self.starts += 1;
        let now = Instant::from_millis(self.millis);
        Machine::Old(Paxos::new(config, data, incarnation, now).unwrap().into())
    }

    fn roll_back(&mut self, id: u64) {
        self.machines[id as usize] = self.old_machine(id);
    }

    fn upgrade(&mut self, id: u64) {
        use new_machine::{
            Config, DiskRecord, Identity, Instant, NodeId, Paxos, Record, Recovered,
        };

        let disk = &self.disks[id as usize];
        let mut data = Recovered::default();
        for bytes in &disk.data {
            data.apply(Record::decode(bytes.clone()).unwrap());
        }
        let record = disk.record.clone().map(DiskRecord::decode);
        let identity = record.map_or_else(Identity::before_records, |it| it.unwrap().into());
        let config = Config::new(NodeId(id), NODES.map(NodeId));
        self.starts += 1;
        let now = Instant::from_millis(self.millis);
        let paxos = Paxos::new(config, data, identity, self.starts, now);
        self.machines[id as usize] = Machine::New(paxos.unwrap().into());
    }

    fn save(&mut self, id: u64) {
        let disk = &mut self.disks[id as usize];
        match &mut self.machines[id as usize] {
            Machine::Old(node) => {
                while let Some(write) = node.poll_write() {
                    disk.data.push(encoded(|out| write.what.encode(out)));
                    node.handle_written(write.receipt, old_clocks::Instant::ORIGIN);
                }
            }
            Machine::New(node) => {
                while let Some(write) = node.poll_write() {
                    match write.what {
                        new_machine::Save::Data(data) => {
                            disk.data.push(encoded(|out| data.encode(out)));
                        }
                        new_machine::Save::Disk(record) => {
                            disk.record = Some(encoded(|out| record.encode(out)));
                        }
                    }
                    node.handle_written(write.receipt, new_machine::Instant::ORIGIN);
                }
            }
        }
    }

    /// Runs for two seconds. Returns whether an operation has created its key, if one has ended.
    fn run(&mut self) -> Option<bool> {
        let mut created = None;
        let mut network = VecDeque::<Packet>::new();
        for _ in 0..400 {
            self.millis += 5;
            let millis = self.millis;
            for (from, to, kind, body) in network.drain(..) {
                if self.cut.is_none_or(|cut| cut != from && cut != to) {
                    on_either!(&mut self.machines[to as usize], |node| {
                        let message = Wire::decode(3, kind, body).unwrap();
                        let now = clocks::Instant::from_millis(millis);
                        node.handle_message(clocks::NodeId(from), message, now);
                    });
                }
            }
            for id in NODES {
                self.save(id);
                on_either!(&mut self.machines[id as usize], |node| {
                    node.handle_timeout(clocks::Instant::from_millis(millis));
                    while let Some(transmit) = node.poll_transmit() {
                        let body = encoded(|out| transmit.message.encode(out));
                        network.push_back((id, transmit.to.0, transmit.message.kind(), body));
                    }
                    while let Some(event) = node.poll_event() {
                        match event {
                            paxos::Event::Done { outcome, .. } => {
                                assert_ne!(outcome, paxos::Outcome::Unknown);
                                created = Some(matches!(outcome, paxos::Outcome::Applied(_)));
                            }
                            paxos::Event::Members(_) => {}
                            other => {
                                let other = format!("{other:?}");
                                assert!(other.starts_with("Rejected"), "n{id}: {other}");
                                self.rejected.push(id);
                            }
                        }
                    }
                });
            }
        }
        created
    }

    fn create(&mut self, id: u64, key: u64) -> Option<bool> {
        let millis = self.millis;
        on_either!(&mut self.machines[id as usize], |node| {
            let now = clocks::Instant::from_millis(millis);
            let key = key.to_string().into();
            node.swap(key, paxos::Expected::Missing, "".into(), now)
                .unwrap();
        });
        self.run()
    }

    /// While the third node is cut off, each node writes, and its peer finds that and an old key.
    fn assert_every_pair_writes(&mut self) {
        for cut in NODES {
            self.cut = Some(cut);
            let pair = [(cut + 1) % 3, (cut + 2) % 3];
            for [writer, reader] in [pair, [pair[1], pair[0]]] {
                assert_eq!(self.create(writer, self.keys), Some(true), "n{writer}");
                assert_eq!(self.create(reader, self.keys), Some(false), "n{reader}");
                assert_eq!(self.create(reader, self.keys / 2), Some(false));
                self.keys += 1;
            }
        }
        self.cut = None;
        self.run();
        assert_eq!(self.rejected, [0; 0]);
    }

    /// Nodes 0 and 1 accept a key. Then node 0 loses its disk, and node 1 is cut off.
    fn lose_a_disk(&mut self, restart: fn(&mut Self, u64)) -> Option<bool> {
        self.cut = Some(2);
        assert_eq!(self.create(0, self.keys), Some(true));
        self.disks[0] = Disk::default();
        restart(self, 0);
        self.cut = Some(1);
        self.create(0, self.keys)
    }
}

#[test]
fn the_last_release_creates_a_key_twice_after_one_lost_disk() {
    assert_eq!(Cluster::old().lose_a_disk(Cluster::roll_back), Some(true));
}

#[test]
fn machines_upgrade_one_by_one_and_then_notice_a_lost_disk() {
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let mut cluster = Cluster::old();
        for id in order {
            cluster.upgrade(id);
            cluster.assert_every_pair_writes();
        }
        assert_eq!(cluster.lose_a_disk(Cluster::upgrade), None);
        assert_eq!(cluster.rejected, [0]);
    }
}

#[test]
fn machines_roll_back_until_the_last_one_is_upgraded() {
    let mut cluster = Cluster::old();
    let rounds: [(fn(&mut Cluster, u64), &[u64]); 3] = [
        (Cluster::upgrade, &[0, 1]),
        (Cluster::roll_back, &[0, 1]),
        (Cluster::upgrade, &NODES),
    ];
    for (restart, ids) in rounds {
        for id in ids {
            restart(&mut cluster, *id);
            cluster.assert_every_pair_writes();
        }
    }
    assert_eq!(cluster.lose_a_disk(Cluster::upgrade), None);
}

#[test]
fn an_old_machine_does_not_count_once_the_cluster_has_an_id() {
    let mut cluster = Cluster::old();
    NODES.into_iter().for_each(|id| cluster.upgrade(id));
    cluster.assert_every_pair_writes();
    assert_eq!(cluster.lose_a_disk(Cluster::roll_back), None);
    assert_eq!(cluster.create(2, cluster.keys), None);
    let Machine::New(two) = &cluster.machines[2] else {
        unreachable!("node 2 is upgraded");
    };
    let why = two.explain(b"").to_string();
    assert!(why.ends_with("Upgrade n0"), "{why}");
}

#[test]
fn an_idle_cluster_gets_no_id_while_a_voter_is_rolled_back() {
    let mut cluster = Cluster::old();
    cluster.upgrade(0);
    cluster.upgrade(2);
    cluster.run();
    cluster.roll_back(2);
    cluster.upgrade(1);
    cluster.run();
    cluster.assert_every_pair_writes();
}

#[test]
fn a_voter_that_returns_does_not_complete_the_answers_from_before_a_rollback() {
    let mut cluster = Cluster::old();
    cluster.upgrade(0);
    cluster.upgrade(2);
    cluster.run();
    cluster.cut = Some(2);
    cluster.upgrade(1);
    cluster.run();
    cluster.roll_back(1);
    cluster.run();
    cluster.cut = None;
    cluster.run();
    cluster.assert_every_pair_writes();
}

#[test]
fn an_old_machine_does_not_vouch_for_an_empty_disk() {
    for upgraded in [&[0, 1][..], &NODES] {
        let mut cluster = Cluster::old();
        upgraded.iter().for_each(|id| cluster.upgrade(*id));
        cluster.run();
        cluster.roll_back(2);
        assert_eq!(cluster.lose_a_disk(Cluster::upgrade), None, "{upgraded:?}");
    }
}

#[test]
fn an_old_machine_does_not_let_empty_disks_vouch_for_each_other() {
    let mut cluster = Cluster::old();
    for id in [0, 1] {
        cluster.disks[id as usize] = Disk::default();
        cluster.upgrade(id);
    }
    cluster.run();
    cluster.cut = Some(2);
    assert_eq!(cluster.create(0, 0), None);
}

#[test]
fn a_voter_that_has_never_run_votes_once_a_quorum_is_upgraded() {
    let mut cluster = Cluster::default();
    cluster.machines = NODES.map(|id| cluster.old_machine(id)).into();
    cluster.cut = Some(0);
    assert_eq!(cluster.create(1, 0), Some(true));
    cluster.keys = 1;
    cluster.disks[0] = Disk::default();
    cluster.cut = None;
    for id in [0, 1] {
        cluster.upgrade(id);
        cluster.run();
    }
    cluster.assert_every_pair_writes();
}
