//! The record of a disk: its order among the other writes, older copies, and data without one.

use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_paxos::{
    Config, Conflict, DiskRecord, Event, Expected, Founding, Identity, Instant, NodeId, Outcome,
    Paxos, QuorumSet, Recovered, Rejection, Save,
};
use quorate_test_kit::{bound, seeds};

const IDS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];

#[derive(Clone, Default)]
struct Disk {
    data: Recovered,
    record: Option<DiskRecord>,
}

/// Three nodes, whose disks and links take one small step at a time.
struct Cluster {
    nodes: Vec<Paxos>,
    disks: [Disk; 3],
    /// The identity of a node without a record.
    without_record: Identity,
    cut: Option<usize>,
    /// The messages of this node lose their tags, like those of version 0.1.4.
    untagged: Option<usize>,
    events: Vec<(usize, Event)>,
    random: SplitMix64,
    now: Instant,
}

impl Cluster {
    fn new(seed: u64, without_record: Identity) -> Self {
        let mut cluster = Self {
            nodes: Vec::new(),
            disks: Default::default(),
            without_record,
            cut: None,
            untagged: None,
            events: Vec::new(),
            random: SplitMix64::new(seed),
            now: Instant::ORIGIN,
        };
        cluster.nodes = (0..3).map(|at| cluster.started(at)).collect();
        cluster
    }

    fn started(&mut self, at: usize) -> Paxos {
        let Disk { data, record } = self.disks[at].clone();
        let identity = record.map_or_else(|| self.without_record.clone(), Identity::from);
        let seed = self.random.next_u64();
        Paxos::new(Config::new(IDS[at], IDS), data, identity, seed, self.now).unwrap()
    }

    fn restart(&mut self, at: usize) {
        self.nodes[at] = self.started(at);
    }

    /// A random node completes one write, or sends one message. Returns that node.
    fn step(&mut self) -> usize {
        self.now = self.now + Duration::from_micros(500);
        let at = self.random.below(3) as usize;
        let node = &mut self.nodes[at];
        node.handle_timeout(self.now);
        let events = std::iter::from_fn(|| node.poll_event());
        self.events.extend(events.map(|event| (at, event)));
        if self.random.one_in(2) {
            if let Some(write) = node.poll_write() {
                match write.what {
                    Save::Data(record) => self.disks[at].data.apply(record),
                    Save::Disk(record) => self.disks[at].record = Some(*record),
                }
                node.handle_written(write.receipt, self.now);
            }
        } else if let Some(mut transmit) = node.poll_transmit() {
            if self.untagged == Some(at) {
                transmit.message = transmit.message.untagged().1;
            }
            let to = transmit.to.0 as usize;
            if self.cut.is_none_or(|cut| cut != at && cut != to) {
                self.nodes[to].handle_message(IDS[at], transmit.message, self.now);
            }
        }
        at
    }

    /// Tries to create a key for 3 s.
    fn create(&mut self, at: usize, key: &'static str) -> Option<Outcome> {
        let swap = self.nodes[at].swap(key.into(), Expected::Missing, "".into(), self.now);
        let asked = (at, swap.unwrap());
        for _ in 0..6_000 {
            self.step();
        }
        let mut events = self.events.iter().rev();
        let outcome = events.find_map(|(at, event)| match event {
            Event::Done { ticket, outcome } if (*at, *ticket) == asked => Some(outcome.clone()),
            _ => None,
        });
        self.events
            .retain(|(_, event)| !matches!(event, Event::Done { .. }));
        outcome
    }

    fn assert_creates(&mut self, at: usize, key: &'static str) {
        let outcome = self.create(at, key);
        let why = self.nodes[at].explain(key.as_bytes());
        assert!(matches!(outcome, Some(Outcome::Applied(_))), "{why}");
    }

    fn alarms(&self) -> Vec<(usize, Event)> {
        let is_alarm = |event: &Event| matches!(event, Event::Rejected(_) | Event::Conflict(_));
        let alarms = self.events.iter().filter(|(_, event)| is_alarm(event));
        alarms.cloned().collect()
    }

    /// A cluster that has written a key without disk records.
    fn before_records(seed: u64) -> Self {
        let mut cluster = Self::new(seed, Identity::trusting_any_disk());
        cluster.assert_creates(0, "old");
        cluster.without_record = Identity::before_records();
        (0..3).for_each(|at| cluster.restart(at));
        cluster
    }

    /// Nodes 0 and 1 accept a key. Then node 0 restarts on another disk, and node 1 is cut off.
    fn lose_a_promise(&mut self, disk: Disk) -> Option<Outcome> {
        self.cut = Some(2);
        self.assert_creates(0, "key");
        self.disks[0] = disk;
        self.restart(0);
        self.cut = Some(1);
        self.create(0, "key")
    }
}

const LOST: (usize, Event) = (0, Event::Rejected(Rejection::LostDisk { id: IDS[0] }));

#[test]
fn a_crash_between_any_two_writes_never_looks_like_a_lost_disk() {
    for seed in seeds(0..bound(60, 2_000)) {
        let mut cluster = if seed.is_multiple_of(3) {
            Cluster::before_records(seed)
        } else {
            Cluster::new(seed, None.into())
        };
        let steps_per_crash = 2 + cluster.random.below(60);
        for _ in 0..600 {
            let at = cluster.step();
            if cluster.random.one_in(steps_per_crash) {
                cluster.restart(at);
            }
        }
        cluster.assert_creates(0, "first");
        // Each node votes.
        for (cut, key) in [(1, "second"), (2, "third")] {
            cluster.cut = Some(cut);
            cluster.assert_creates(0, key);
        }
        assert_eq!(cluster.alarms(), [], "seed {seed}");
    }
}

#[test]
fn the_record_is_the_first_write_and_no_message_precedes_it() {
    let mut node = Cluster::new(0, None.into()).started(0);
    let now = Instant::ORIGIN;
    node.swap("key".into(), Expected::Any, "".into(), now)
        .unwrap();
    let first = node.poll_write().unwrap();
    assert!(matches!(first.what, Save::Disk(_)));
    assert_eq!(node.poll_transmit(), None);
    node.handle_written(first.receipt, now);
    assert!(node.poll_transmit().is_some());
}

#[test]
fn a_slow_first_write_does_not_shorten_the_wait_for_a_peer_that_knows_better() {
    let mut cluster = Cluster::new(0, None.into());
    cluster.assert_creates(0, "first");
    let copy = cluster.disks[0].clone();
    // Only node 1 meets the next start of node 0, and accepts the key.
    cluster.cut = Some(2);
    cluster.restart(0);
    cluster.assert_creates(0, "key");
    cluster.disks[0] = copy;
    cluster.restart(0);
    for _ in 0..10 {
        cluster.now = cluster.now + Duration::from_millis(200);
        cluster.nodes[0].handle_timeout(cluster.now);
    }
    // Node 2 answers at once, and node 1 only the first retry.
    cluster.cut = Some(1);
    let swap = cluster.nodes[0].swap("key".into(), Expected::Missing, "".into(), cluster.now);
    swap.unwrap();
    for _ in 0..380 {
        cluster.step();
    }
    cluster.cut = None;
    for _ in 0..2_000 {
        cluster.step();
    }
    let is_done = |(_, event): &(usize, Event)| matches!(event, Event::Done { .. });
    assert_eq!(cluster.events.iter().find(|told| is_done(told)), None);
    let conflict = Conflict::OlderCopy { peer: IDS[1] };
    assert_eq!(cluster.alarms(), [(0, Event::Conflict(conflict))]);
}

#[test]
fn the_bare_algorithm_loses_a_write_with_one_disk() {
    let mut cluster = Cluster::new(0, Identity::trusting_any_disk());
    let again = cluster.lose_a_promise(Disk::default());
    assert!(matches!(again, Some(Outcome::Applied(_))));
}

#[test]
fn a_rejection_comes_once_and_after_its_record_is_durable() {
    for seed in seeds(0..20) {
        let mut cluster = Cluster::new(seed, None.into());
        cluster.assert_creates(0, "first");
        assert_eq!(cluster.lose_a_promise(Disk::default()), None);
        assert_eq!(cluster.alarms(), [LOST]);
        // The record is enough for the same verdict.
        cluster.cut = Some(0);
        cluster.restart(0);
        assert_eq!(cluster.create(0, "key"), None);
        assert_eq!(cluster.alarms(), [LOST, LOST]);
    }
}

#[test]
fn an_older_copy_of_the_whole_disk_does_not_vote() {
    let mut cluster = Cluster::new(0, None.into());
    cluster.assert_creates(0, "first");
    let copy = cluster.disks[0].clone();
    cluster.restart(0);
    cluster.assert_creates(0, "second");
    assert_eq!(cluster.lose_a_promise(copy), None);
    let conflict = Conflict::OlderCopy { peer: IDS[2] };
    assert_eq!(cluster.alarms(), [(0, Event::Conflict(conflict))]);
}

#[test]
fn data_from_before_records_is_kept_and_then_protected() {
    let upgraded = || {
        let mut cluster = Cluster::before_records(0);
        let old = cluster.create(1, "old");
        assert!(matches!(old, Some(Outcome::Differs(Some(_)))));
        cluster
    };
    let backup = Disk {
        record: None,
        ..upgraded().disks[0].clone()
    };
    // The driver still declares every disk without a record to be from before records.
    for disk in [Disk::default(), backup] {
        let mut cluster = upgraded();
        assert_eq!(cluster.lose_a_promise(disk), None);
        assert!(cluster.alarms().contains(&LOST));
    }
}

#[test]
fn a_whole_cluster_is_restored_only_with_its_records() {
    let mut cluster = Cluster::new(0, None.into());
    cluster.assert_creates(0, "old");
    let backups = cluster.disks.clone();
    (0..3).for_each(|at| cluster.restart(at));
    cluster.assert_creates(0, "new");

    cluster.disks = backups;
    (0..3).for_each(|at| cluster.restart(at));
    let old = cluster.create(0, "old");
    assert!(matches!(old, Some(Outcome::Differs(Some(_)))));
    assert_eq!(cluster.alarms(), []);

    for at in 0..3 {
        cluster.disks[at].record = None;
        cluster.restart(at);
    }
    assert_eq!(cluster.create(0, "old"), None);
    for (at, id) in IDS.into_iter().enumerate() {
        let lost = (at, Event::Rejected(Rejection::LostDisk { id }));
        assert!(cluster.alarms().contains(&lost));
    }
}

/// Starts a sole initial member without its record, and tries to create a key.
fn create_alone(data: &mut Recovered, founding: Founding, seed: u64) -> Option<Event> {
    let config = Config::new(IDS[0], [IDS[0]]);
    let identity = Identity::from(None).with_founding(founding);
    let start = Instant::ORIGIN;
    let mut node = Paxos::new(config, data.clone(), identity, seed, start).unwrap();
    node.swap("key".into(), Expected::Missing, "".into(), start)
        .unwrap();
    for now in (0..3_000).map(Instant::from_millis) {
        node.handle_timeout(now);
        while let Some(write) = node.poll_write() {
            if let Save::Data(record) = write.what {
                data.apply(record);
            }
            node.handle_written(write.receipt, now);
        }
    }
    std::iter::from_fn(|| node.poll_event()).find(|event| !matches!(event, Event::Members(_)))
}

#[test]
fn a_sole_voter_works_without_its_record_unless_it_never_founds() {
    let mut data = Recovered::default();
    assert_eq!(create_alone(&mut data.clone(), Founding::Never, 0), None);
    create_alone(&mut data, Founding::All, 1).unwrap();
    let refused = create_alone(&mut data.clone(), Founding::Never, 2);
    assert_eq!(refused, Some(LOST.1));
    match create_alone(&mut data, Founding::All, 3) {
        Some(Event::Done { outcome, .. }) => assert!(matches!(outcome, Outcome::Differs(Some(_)))),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_node_works_on_after_it_has_forgotten_many_strangers() {
    let mut cluster = Cluster::new(0, None.into());
    cluster.assert_creates(0, "first");
    let now = cluster.now;
    cluster.nodes[1]
        .swap("key".into(), Expected::Any, "".into(), now)
        .unwrap();
    let (_, message) = cluster.nodes[1].poll_transmit().unwrap().message.untagged();
    let node = &mut cluster.nodes[0];
    let mut sizes = Vec::new();
    for stranger in 10..4_200 {
        node.handle_message(NodeId(stranger), message.clone(), now);
        while node.poll_transmit().is_some() {}
        if [4_000, 4_199].contains(&stranger) {
            sizes.push(format!("{node:?}").len());
        }
    }
    assert!(sizes[1] < sizes[0] / 2, "{sizes:?}");
    cluster.nodes[0].handle_timeout(now + Duration::from_secs(1));
    while cluster.nodes[0].poll_transmit().is_some() {}
    cluster.now = now + Duration::from_secs(1);
    cluster.assert_creates(0, "second");
}

#[test]
fn a_cluster_with_an_id_adds_a_voter_only_once_it_has_tags() {
    let mut cluster = Cluster::new(0, None.into());
    cluster.assert_creates(0, "first");
    let change_to = |cluster: &mut Cluster, voters: &[NodeId]| {
        let voters = QuorumSet::majority(voters.iter().copied()).unwrap();
        let now = cluster.now;
        cluster.nodes[0].change_members(voters, now).unwrap();
        for _ in 0..6_000 {
            cluster.step();
        }
        cluster.nodes[0].members().all().to_vec()
    };
    assert_eq!(change_to(&mut cluster, &IDS[..1]), IDS[..1]);

    cluster.untagged = Some(1);
    assert_eq!(change_to(&mut cluster, &IDS[..2]), IDS[..1]);
    cluster.assert_creates(0, "second");

    cluster.untagged = None;
    assert_eq!(change_to(&mut cluster, &IDS[..2]), IDS[..2]);
    cluster.assert_creates(1, "third");
}
