//! Many groups that need a leader at once, on nodes with a limited speed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_raft_core::multi::{GroupId, GroupSave, MultiConfig, MultiRaft, Parcel};
use quorate_raft_core::{
    Config, DiskRecord, Entry, HardState, Identity, Instant, Membership, NodeId, Raft, Recovered,
    Role, Save,
};

const IDS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
const TIMEOUT: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Disk {
    record: Option<DiskRecord>,
    hard_state: HardState,
    log: Vec<Entry>,
}

impl Disk {
    fn save(&mut self, save: Save) {
        match save {
            Save::Record(record) => self.record = Some(*record),
            Save::Log(write) => {
                self.hard_state = write.hard_state.unwrap_or(self.hard_state);
                if let Some(first) = write.entries.first() {
                    self.log.truncate(first.position.index.0 as usize - 1);
                }
                self.log.extend(write.entries);
            }
            Save::Snapshot(_) => unreachable!("nobody takes a snapshot"),
        }
    }
}

#[derive(Default)]
struct Node {
    raft: Option<MultiRaft>,
    disks: BTreeMap<GroupId, Disk>,
    /// Each message with the time of its arrival and its sender.
    inbox: VecDeque<(Instant, NodeId, Parcel)>,
}

struct Site {
    nodes: [Node; 3],
    now: Instant,
    delay: Duration,
    /// The messages that a node handles in a tick.
    speed: usize,
    /// The messages of single groups since the last stop.
    sent: usize,
    longest_inbox: usize,
}

impl Site {
    /// Three stopped nodes, on which each group has had a leader.
    fn with_groups(count: u64) -> Self {
        let mut site = Self {
            nodes: Default::default(),
            now: Instant::ORIGIN,
            delay: Duration::ZERO,
            speed: usize::MAX,
            sent: 0,
            longest_inbox: 0,
        };
        site.start(&IDS, 0..count);
        site.await_leaders(0..count, 5 * TIMEOUT);
        site.pass(10 * TICK);
        for node in &mut site.nodes {
            node.raft = None;
            node.inbox.clear();
        }
        site.sent = 0;
        site.longest_inbox = 0;
        site
    }

    fn start(&mut self, ids: &[NodeId], groups: impl Iterator<Item = u64> + Clone) {
        for &id in ids {
            let mut config = MultiConfig::new(Config::joining(id));
            config.groups.election_timeout = TIMEOUT;
            config.groups.heartbeat_interval = TIMEOUT / 5;
            config.hibernate_after = None;
            let mut raft = MultiRaft::new(config, self.now.as_nanos() + id.0, self.now).unwrap();
            let node = &mut self.nodes[id.0 as usize];
            for group in groups.clone().map(GroupId) {
                let disk = node.disks.entry(group).or_default();
                let recovered = Recovered::from_log(disk.hard_state, None, disk.log.clone());
                let founders = Membership::of_voters(IDS).unwrap();
                (raft.create(group, founders, recovered, disk.record.clone(), self.now)).unwrap();
            }
            node.raft = Some(raft);
        }
    }

    /// Adds new groups to the nodes that run. Voters outside of `IDS` never answer.
    fn add(&mut self, groups: impl Iterator<Item = u64> + Clone, voters: &[NodeId]) {
        for node in self.nodes.iter_mut().filter_map(|node| node.raft.as_mut()) {
            let mut config = node.config().groups.clone();
            config.founders = Config::new(config.id, voters.iter().copied()).founders;
            for group in groups.clone() {
                let seed = 3 * group + config.id.0;
                let identity = Identity::trusting_any_disk();
                let raft = Raft::new(
                    config.clone(),
                    Recovered::default(),
                    identity,
                    seed,
                    self.now,
                );
                (node.insert(GroupId(group), raft.unwrap(), self.now)).unwrap();
            }
        }
    }

    fn tick(&mut self) {
        self.now = self.now + TICK;
        let now = self.now;
        let runs = self.nodes.each_ref().map(|node| node.raft.is_some());
        let mut network = Vec::new();
        for (id, node) in IDS.into_iter().zip(&mut self.nodes) {
            let Some(raft) = &mut node.raft else { continue };
            self.longest_inbox = self.longest_inbox.max(node.inbox.len());
            for _ in 0..self.speed {
                let Some((_, from, parcel)) = node.inbox.pop_front_if(|it| it.0 <= now) else {
                    break;
                };
                raft.handle_message(from, parcel, now);
            }
            if raft.poll_timeout().is_some_and(|due| due <= now) {
                raft.handle_some_timeouts(32, now);
            }
            while let Some(write) = raft.poll_write() {
                let GroupSave { group, save } = write.what;
                node.disks.entry(group).or_default().save(save);
                raft.handle_written(write.receipt, now);
            }
            while raft.poll_event().is_some() {}
            while let Some(transmit) = raft.poll_transmit() {
                let Some(&is_running) = runs.get(transmit.to.0 as usize) else {
                    continue;
                };
                if is_running {
                    network.push((id, transmit));
                } else if let Parcel::Group { group, .. } = transmit.message {
                    raft.handle_unsent(group, transmit.to, now);
                }
            }
        }
        for (from, transmit) in network {
            self.sent += usize::from(matches!(transmit.message, Parcel::Group { .. }));
            let inbox = &mut self.nodes[transmit.to.0 as usize].inbox;
            inbox.push_back((now + self.delay, from, transmit.message));
        }
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.tick();
        }
    }

    /// Panics unless all these groups have a leader within `limit`.
    #[track_caller]
    fn await_leaders(&mut self, groups: impl Iterator<Item = u64> + Clone, limit: Duration) {
        let end = self.now + limit;
        loop {
            self.pass(TIMEOUT / 4);
            let lacking = self.count_leaderless(groups.clone());
            if lacking == 0 {
                return;
            }
            assert!(self.now < end, "{lacking} groups have no leader");
        }
    }

    fn count_leaderless(&mut self, groups: impl Iterator<Item = u64>) -> usize {
        let now = self.now;
        let mut has_leader = |group: &u64| {
            let mut nodes = self.nodes.iter_mut().filter_map(|node| node.raft.as_mut());
            nodes.any(|it| it.with(GroupId(*group), now, |it| it.role()) == Ok(Role::Leader))
        };
        groups.filter(|group| !has_leader(group)).count()
    }

    fn terms(&self) -> u64 {
        let disks = self.nodes[0].disks.values();
        disks.map(|disk| disk.hard_state.term.0).sum()
    }
}

#[test]
fn slow_nodes_need_the_same_work_for_each_group_after_a_restart() {
    for count in [50, 200] {
        let mut site = Site::with_groups(count);
        let terms = site.terms();
        site.speed = 3;
        site.start(&IDS, 0..count);
        site.await_leaders(0..count, 30 * TIMEOUT);
        let elections = site.terms() - terms;
        let messages = site.sent as u64 / count;
        assert!(elections <= count + count / 5, "{elections} for {count}");
        assert!(messages <= 80, "{messages} for each of {count}");
    }
}

#[test]
fn a_long_wait_for_the_other_nodes_causes_no_flood_when_they_start() {
    let mut site = Site::with_groups(100);
    site.speed = 3;
    site.start(&IDS[..1], 0..100);
    site.pass(6 * TIMEOUT);
    site.start(&IDS[1..], 0..100);
    site.await_leaders(0..100, 30 * TIMEOUT);
    assert!(site.longest_inbox <= 400, "{}", site.longest_inbox);
}

#[test]
fn more_elections_run_at_once_on_a_long_link() {
    let mut site = Site::with_groups(200);
    site.delay = TIMEOUT / 32;
    site.start(&IDS[..2], 0..200);
    // With eight at a time, fewer than half would have begun. A few split their votes.
    site.pass(2 * TIMEOUT);
    let lacking = site.count_leaderless(0..200);
    assert!(lacking < 50, "{lacking}");
}

#[test]
fn the_first_elections_of_a_failover_do_not_wait_for_each_other() {
    let mut site = Site::with_groups(0);
    site.start(&IDS, 0..0);
    site.add(0..900, &IDS);
    site.await_leaders(0..900, 8 * TIMEOUT);
    site.pass(TIMEOUT);
    // On this link, an election is too slow to raise the limit.
    site.delay = TIMEOUT / 14;
    site.nodes[0].raft = None;
    let lost = site.count_leaderless(0..900);
    site.pass(5 * TIMEOUT / 2);
    // The others have split their votes.
    let lacking = site.count_leaderless(0..900);
    assert!(lost > 200 && lacking < lost / 3, "{lacking} of {lost}");
}

#[test]
fn groups_that_get_no_answer_do_not_hold_up_the_others() {
    let mut site = Site::with_groups(150);
    site.start(&IDS[..1], 0..150);
    // Only the first node can win, because the second one has lost its entries.
    for disk in site.nodes[1].disks.values_mut() {
        disk.log.clear();
    }
    site.start(&IDS[1..2], (0..150).step_by(30));
    site.start(&IDS[2..], 0..0);
    // With eight in each timeout, the last group could wait for eighteen timeouts.
    site.await_leaders((0..150).step_by(30), 7 * TIMEOUT);
}

#[test]
fn groups_that_only_a_minority_answers_do_not_hold_up_the_others() {
    let mut site = Site::with_groups(0);
    site.start(&IDS[..2], 0..0);
    site.add(0..100, &[0, 1, 3, 4, 5].map(NodeId));
    site.pass(10 * TIMEOUT);
    site.add(100..105, &IDS);
    // With two attempts in each timeout, these would wait for fifty timeouts.
    site.await_leaders(100..105, 7 * TIMEOUT);
}
