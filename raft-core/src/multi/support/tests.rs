//! Support among three nodes with faults, and bugs that these tests must catch.
//!
//! The leaders count as those of 0.1.4, which take a lease on each confirmed round. That is the
//! strongest claim on support.

use std::collections::BTreeMap;
use std::format;
use std::string::String;
use std::time::Duration;
use std::vec::Vec;

use bytes::Bytes;
use quorate_clocks::{NodeId, SplitMix64};
use quorate_test_kit::{bound, is_thorough, seeds};
use quorate_transport::Transmit;

use super::*;
use crate::multi::{Beats, Group, MultiConfig, MultiEvent, MultiRaft, Parcel};
use crate::{
    Config, Entry, Event, HardState, Index, Membership, Persist, Position, Recovered, Role,
};

const NODES: u64 = 3;
const GROUPS: u64 = 4;

/// A rule that the messages break.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Plant {
    Nothing,
    /// A follower withdraws its support without telling the leader.
    WithdrawsInSilence,
    /// A leader steps down without telling its followers.
    EndsInSilence,
    /// Changes are sent only once, even if they are lost.
    TellsOnce,
    /// A restarted node answers as if it had not restarted.
    ForgetsEpochs,
}

#[derive(Clone, Debug, Default)]
struct Disk {
    hard_state: HardState,
    entries: Vec<Entry>,
}

impl Disk {
    fn write(&mut self, persist: Persist) {
        self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
        for entry in persist.entries {
            self.entries.truncate(entry.position.index.0 as usize - 1);
            self.entries.push(entry);
        }
    }

    fn recover(&self) -> Recovered {
        let mut runs: Vec<Position> = Vec::new();
        for entry in &self.entries {
            if runs.last().is_none_or(|run| run.term < entry.position.term) {
                runs.push(entry.position);
            }
        }
        Recovered {
            hard_state: self.hard_state,
            runs,
            last: Index(self.entries.len() as u64),
            ..Recovered::default()
        }
    }
}

struct World {
    now: Instant,
    random: SplitMix64,
    plant: Plant,
    nodes: Vec<MultiRaft>,
    disks: Vec<BTreeMap<GroupId, Disk>>,
    /// The time of arrival, the sender and the message.
    network: Vec<(Instant, NodeId, Transmit<Parcel>)>,
    /// Of 1,000 messages, how many are lost, repeated and late.
    faults: [u64; 3],
    /// Pairs of nodes that cannot reach each other.
    cut: Vec<[NodeId; 2]>,
    /// The last entry that any node knew to be committed, and since when.
    committed: BTreeMap<GroupId, Vec<(Instant, Index)>>,
    restarts: u64,
    /// A group that was removed from a node.
    gone: Option<(NodeId, GroupId)>,
}

impl World {
    fn new(seed: u64, plant: Plant) -> Self {
        let mut world = Self {
            now: Instant::from_millis(1_000),
            random: SplitMix64::new(seed),
            plant,
            nodes: Vec::new(),
            disks: (0..NODES).map(|_| BTreeMap::new()).collect(),
            network: Vec::new(),
            faults: [0; 3],
            cut: Vec::new(),
            committed: BTreeMap::new(),
            restarts: 0,
            gone: None,
        };
        for id in (0..NODES).map(NodeId) {
            let node = world.start(id);
            world.nodes.push(node);
        }
        world
    }

    fn below(&mut self, end: u64) -> u64 {
        self.random.next_u64() % end
    }

    fn start(&mut self, id: NodeId) -> MultiRaft {
        let mut config = MultiConfig::new(Config::joining(id));
        config.hibernate_after = None;
        let mut node = MultiRaft::new(config, self.random.next_u64(), self.now).unwrap();
        let founders = Membership::of_voters((0..NODES).map(NodeId)).unwrap();
        for group in (0..GROUPS).map(GroupId) {
            let disk = self.disks[id.0 as usize].entry(group).or_default();
            node.create(
                group,
                founders.clone(),
                disk.recover(),
                crate::Identity::trusting_any_disk(),
                self.now,
            )
            .unwrap();
        }
        node
    }

    fn with<R>(&mut self, id: NodeId, group: GroupId, what: impl FnOnce(&mut Group<'_>) -> R) -> R {
        let node = &mut self.nodes[id.0 as usize];
        node.with(group, self.now, what).unwrap()
    }

    /// Lets five milliseconds pass.
    fn step(&mut self) -> Result<(), String> {
        self.now = self.now + Duration::from_millis(5);
        for at in 0..self.nodes.len() {
            let node = &mut self.nodes[at];
            if node.poll_timeout().is_some_and(|due| due <= self.now) {
                node.handle_timeout(self.now);
            }
            self.drain(NodeId(at as u64));
        }
        let now = self.now;
        let is_due = |(at, ..): &mut (Instant, _, _)| *at <= now;
        let mut due: Vec<_> = self.network.extract_if(.., is_due).collect();
        due.sort_by_key(|(at, ..)| *at);
        for (_, from, transmit) in due {
            let to = transmit.to;
            let mut cut = self.cut.iter();
            if !cut.any(|pair| pair.contains(&from) && pair.contains(&to)) {
                let parcel = self.tampered(from, to, transmit.message);
                self.nodes[to.0 as usize].handle_message(from, parcel, now);
                self.drain(to);
            }
        }
        self.check()
    }

    fn drain(&mut self, id: NodeId) {
        let at = id.0 as usize;
        let node = &mut self.nodes[at];
        let disks = &mut self.disks[at];
        while let Some(write) = node.poll_write() {
            let disk = disks.entry(write.what.group).or_default();
            let crate::Save::Log(persist) = write.what.save else {
                panic!("this world saves only its logs");
            };
            disk.write(persist);
            node.handle_written(write.receipt, self.now);
        }
        while let Some(event) = node.poll_event() {
            let MultiEvent::Group { group, event } = event else {
                continue;
            };
            match event {
                Event::Committed { entries } => {
                    let last = entries.last_position().unwrap().index;
                    let committed = self.committed.entry(group).or_default();
                    if committed.last().is_none_or(|(_, before)| *before < last) {
                        committed.push((self.now, last));
                    }
                }
                Event::Load { from, to, .. } => {
                    let entries = &disks[&group].entries;
                    let entries = &entries[from.0 as usize - 1..to.0 as usize];
                    let entries: crate::Entries = entries.iter().cloned().collect();
                    let provide =
                        |group: &mut Group<'_>| group.provide_entries(from, entries, self.now);
                    node.with(group, self.now, provide).unwrap();
                }
                _ => {}
            }
        }
        let sent: Vec<_> = core::iter::from_fn(|| self.nodes[at].poll_transmit()).collect();
        for transmit in sent {
            let [lost, doubled, late] = self.faults;
            let luck = self.below(1_000);
            if luck < lost {
                continue;
            }
            let copies = 1 + usize::from(luck < lost + doubled);
            for _ in 0..copies {
                let is_late = self.below(1_000) < late;
                let delay = self.below(if is_late { 1_500 } else { 20 });
                let at = self.now + Duration::from_millis(delay);
                self.network.push((at, id, transmit.clone()));
            }
        }
    }

    /// Plants the bug in a message.
    fn tampered(&mut self, from: NodeId, to: NodeId, mut parcel: Parcel) -> Parcel {
        if let Parcel::Group {
            message: crate::Message::LeaseSetting(setting),
            ..
        } = &mut parcel
        {
            setting.takes_leases = true;
        }
        let Parcel::Beats(beats) = &mut parcel else {
            return parcel;
        };
        let Beats {
            incarnation,
            support_round,
            support_reply,
            ..
        } = &mut **beats;
        match self.plant {
            Plant::Nothing => {}
            Plant::WithdrawsInSilence => {
                if let Some(supports) = support_reply {
                    supports.withdrawn.clear();
                }
            }
            Plant::EndsInSilence => {
                if let Some(asks) = support_round {
                    asks.changes.retain(|change| change.term != Term::ZERO);
                }
            }
            Plant::TellsOnce => {
                if let Some(asks) = support_round {
                    let round = asks.round;
                    asks.changes.retain(|change| change.round == round);
                }
            }
            Plant::ForgetsEpochs => {
                // The incarnation and the epoch stay the same.
                *incarnation = from.0;
                let now = self.now;
                let one = &mut self.nodes[to.0 as usize];
                if let Some(supports) = support_reply {
                    supports.epoch = one.peers.get(from, now).requested.epoch;
                    supports.round = supports.round.max(one.peers.next_round() - 1);
                }
            }
        }
        parcel
    }

    /// Checks the invariants.
    fn check(&mut self) -> Result<(), String> {
        for group in (0..GROUPS).map(GroupId) {
            let mut leaders = Vec::new();
            for id in (0..NODES).map(NodeId) {
                if self.gone == Some((id, group)) {
                    continue;
                }
                let now = self.now;
                let (role, term, leases, current) = self.with(id, group, |group| {
                    let has_ended = group.reads.rest().leases_ended || group.transfer.is_some();
                    let timeout = group.config.election_timeout;
                    let is_recent = |at| now.since(at) < timeout;
                    let leases = group.round_confirmed_at().is_some_and(is_recent) && !has_ended;
                    let leases = leases && group.commit() >= group.term_start;
                    (group.role(), group.term(), leases, group.current_as_of())
                });
                if role == Role::Leader {
                    leaders.push((term, id, leases));
                }
                // It must have everything that any node knew to be committed then.
                let committed = self.committed.entry(group).or_default();
                if let Some((at, index)) = current
                    && let Some((since, known)) =
                        committed.iter().rev().find(|(since, _)| *since < at)
                    && *known > index
                {
                    return Err(format!(
                        "stale: {id} has {group} up to {index} as of {at:?}, and {known} was \
                         committed at {since:?}"
                    ));
                }
            }
            let newest = leaders.iter().max().copied();
            let old = leaders.iter().find(|(term, _, leases)| {
                *leases && newest.is_some_and(|(newest, ..)| newest > *term)
            });
            if let Some((term, id, _)) = old {
                return Err(format!(
                    "two leaders: {id} has a lease on {group} in {term}, and {newest:?} leads"
                ));
            }
        }
        Ok(())
    }

    /// A random command or fault.
    fn disturb(&mut self) {
        let id = NodeId(self.below(NODES));
        let group = GroupId(self.below(GROUPS));
        let now = self.now;
        match self.below(12) {
            0..4 => {
                let proposed = Bytes::from_static(b"x");
                let _ = self.with(id, group, |group| group.propose(proposed, now));
            }
            4..7 => {
                let _ = self.with(id, group, |group| group.campaign(now));
            }
            7 => {
                let _ = self.with(id, group, |group| group.transfer_leadership(NodeId(0), now));
            }
            8 => self.cut = Vec::from([[id, NodeId((id.0 + 1) % NODES)]]),
            9 => {
                let others = (0..NODES).map(NodeId).filter(|other| *other != id);
                self.cut = others.map(|other| [id, other]).collect();
            }
            10 => self.cut.clear(),
            _ => {
                self.restarts += 1;
                self.nodes[id.0 as usize] = self.start(id);
            }
        }
    }

    fn supported(&self) -> u64 {
        let counters = self.nodes.iter().map(|node| node.counters());
        counters.map(|counters| counters.supported).sum()
    }

    /// Ends all faults. Then every group must accept a command and be supported again.
    fn recover(&mut self) -> Result<(), String> {
        self.faults = [0; 3];
        self.cut = Vec::new();
        for _ in 0..1_000 {
            self.step()?;
        }
        for group in (0..GROUPS).map(GroupId) {
            let mut proposed = (0..NODES).map(|id| {
                let command = Bytes::from_static(b"y");
                let now = self.now;
                self.with(NodeId(id), group, |group| group.propose(command, now))
            });
            if !proposed.any(|proposed| proposed.is_ok()) {
                return Err(format!("no leader: {group}"));
            }
        }
        let before = self.supported();
        for _ in 0..400 {
            self.step()?;
        }
        if self.supported() >= before + GROUPS {
            Ok(())
        } else {
            Err(String::from("no support"))
        }
    }
}

/// Returns how often groups became supported, and how often nodes restarted.
fn run(seed: u64, plant: Plant) -> Result<(u64, u64), String> {
    let mut world = World::new(seed, plant);
    for _ in 0..500 {
        world.step()?;
    }
    let luck = [world.below(100), world.below(50), world.below(100)];
    world.faults = luck;
    // Groups become idle between most disturbances.
    for _ in 0..14 {
        world.disturb();
        for _ in 0..world.below(300) {
            world.step()?;
        }
    }
    let supported = world.supported();
    world.recover()?;
    Ok((supported, world.restarts))
}

#[test]
fn leases_are_safe_and_groups_recover_despite_faults() {
    let mut supported = 0;
    let mut restarts = 0;
    for seed in seeds(0..bound(1, 6)) {
        let outcome = run(seed, Plant::Nothing);
        let (more, again) = outcome.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        supported += more;
        restarts += again;
    }
    if is_thorough() {
        assert!(supported > 30 && restarts > 2, "{supported} {restarts}");
    }
}

/// Removes a leader from its node while all messages are lost. Returns whether the other nodes
/// elect a new leader.
fn is_missed(plant: Plant) -> bool {
    let mut world = World::new(1, plant);
    let run = |world: &mut World, steps: u64| {
        for _ in 0..steps {
            world.step().unwrap();
        }
    };
    run(&mut world, 500);
    let leads =
        |world: &mut World, id, group| world.with(id, group, |it| it.role()) == Role::Leader;
    // The node must lead another group too, so that its support goes on.
    let led_by = |id| {
        let mut led = (0..GROUPS)
            .map(GroupId)
            .filter(|it| leads(&mut world, id, *it));
        Some((id, led.nth(1)?))
    };
    let (leader, group) = (0..NODES).map(NodeId).find_map(led_by).unwrap();
    assert!(world.supported() >= GROUPS);
    world.faults = [1_000, 0, 0];
    let node = &mut world.nodes[leader.0 as usize];
    node.remove(group, world.now).unwrap();
    world.gone = Some((leader, group));
    run(&mut world, 30);
    world.faults = [0; 3];
    run(&mut world, 600);
    let mut others = (0..NODES).map(NodeId).filter(|id| *id != leader);
    others.any(|id| leads(&mut world, id, group))
}

#[test]
fn a_removed_leader_is_missed_although_its_node_is_alive() {
    assert!(is_missed(Plant::Nothing));
    for plant in [Plant::EndsInSilence, Plant::TellsOnce] {
        assert!(!is_missed(plant), "{plant:?} was not caught");
    }
}

#[test]
fn planted_bugs_are_caught() {
    for (plant, what) in [
        (Plant::WithdrawsInSilence, "two leaders"),
        (Plant::ForgetsEpochs, "two leaders"),
    ] {
        let caught = (0..100).find_map(|seed| {
            let error = run(seed, plant).err();
            error.filter(|error| error.contains(what))
        });
        assert!(caught.is_some(), "{what}: {plant:?} was never caught");
    }
}
