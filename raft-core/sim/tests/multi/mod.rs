//! Many Raft groups on three simulated nodes. Groups go to sleep and wake up while faults happen.
//! Each must stay safe and recover.

mod judge;
mod leases;
mod state;
mod store;

use std::time::Duration;

use bytes::Bytes;
use leases::read_on_lease;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::{GroupId, MultiRaft};
use quorate_raft_core::{Config, Role};
use quorate_sim::{Failure, Fault, Faults, Knob, Link, Schedule, Span, World};
use quorate_test_kit::{bound, is_thorough, seeds};
use store::{Plant, Store};

const CLIENT: Knob = Knob::named("client of a group");

const NODES: u64 = 3;
const GROUPS: u64 = 30;

/// With more steps than this, messages multiply without end.
const MAX_STEPS: u64 = 2_000_000;

/// Counts of a run, to see what was tested.
#[derive(Clone, Copy, Debug, Default)]
struct Outcome {
    dozed: u64,
    supported: u64,
    slept: u64,
    woken: u64,
    silences: u64,
    acknowledged: u64,
    reads: u64,
    lease_reads: u64,
    restored: u64,
    crashes: u64,
}

fn run(seed: u64, faults: Faults, plant: Plant) -> Result<Outcome, Failure> {
    let mut store = Store::new(GROUPS, NODES, plant);
    if seed % 2 == 1 {
        // Long enough for groups to doze and to share heartbeats before they sleep.
        store.hibernate_after = Duration::from_secs(3);
    }
    store.identifies = seed % 4 >= 2;
    store.mixes_leases = seed % 3 == 1;
    if store.identifies && seed % 5 < 4 {
        store.timeouts = Some([leases::LONG, leases::SHORT]);
    }
    let mut world = World::new(store, seed, faults, (1..=NODES).map(NodeId));
    let check = |world: &World<Store>| {
        if world.stats().steps > MAX_STEPS {
            return Err(format!("too many messages: {}", world.stats()));
        }
        world.process().judge.wrong.clone().map_or(Ok(()), Err)
    };
    let mut outcome = Outcome::default();
    let mut turn = 0;
    let end = world.now() + Duration::from_secs(12);
    while world.now() < end {
        turn += 1;
        let wait = world.draws().below(CLIENT, 0, 0, turn, 60);
        world.run_until(world.now() + Duration::from_millis(wait), check)?;
        client(&mut world, turn);
        leases::act(&mut world, turn);
    }
    for (_, node) in world.machines() {
        let counters = node.counters();
        outcome.dozed += counters.dozed;
        outcome.supported += counters.supported;
        outcome.slept += counters.slept;
        outcome.woken += counters.woken;
        outcome.silences += counters.silences;
    }
    world.calm();
    recover(&mut world, turn, check)?;
    rest(&mut world, check)?;
    let store = world.process();
    outcome.acknowledged = store.acknowledged;
    outcome.reads = store.reads;
    outcome.lease_reads = store.lease_reads;
    outcome.restored = store.restored;
    outcome.crashes = world.stats().crashes;
    Ok(outcome)
}

/// Without faults, every group must accept a command, and all members must apply it.
fn recover(
    world: &mut World<Store>,
    mut turn: u64,
    check: impl FnMut(&World<Store>) -> Result<(), String> + Copy,
) -> Result<(), Failure> {
    world.process_mut().last.clear();
    let end = world.now() + Duration::from_secs(30);
    while world.now() < end {
        world.run_until(world.now() + Duration::from_millis(100), check)?;
        let is_done = |group: &GroupId| {
            let store = world.process();
            let applied =
                |position| (1..=NODES).all(|id| store.applied(NodeId(id), *group) >= position);
            store
                .last
                .get(group)
                .is_some_and(|(position, _)| applied(*position))
        };
        let groups = (0..GROUPS).map(GroupId);
        let left: Vec<GroupId> = groups.filter(|group| !is_done(group)).collect();
        if left.is_empty() {
            return Ok(());
        }
        turn += 1;
        // An earlier proposal may be lost with an old leader.
        for group in left {
            if world.draws().below(CLIENT, 9, group.0, turn, 8) == 0 {
                propose(world, group, turn);
            }
        }
    }
    let store = world.process();
    let done = store.last.len();
    Err(world.failure(format!(
        "no progress: only {done} of {GROUPS} groups have applied a command"
    )))
}

/// Without requests, all groups must go to sleep and stay asleep.
fn rest(
    world: &mut World<Store>,
    check: impl FnMut(&World<Store>) -> Result<(), String> + Copy,
) -> Result<(), Failure> {
    let is_asleep = |world: &World<Store>| {
        let mut nodes = world.machines();
        nodes.all(|(_, node)| node.counters().asleep == GROUPS)
    };
    let woken = |world: &World<Store>| -> u64 {
        let nodes = world.machines();
        nodes.map(|(_, node)| node.counters().woken).sum()
    };
    // Late messages from before may wake groups.
    let end = world.now() + Duration::from_secs(30);
    while world.now() < end {
        let before = woken(world);
        let was_asleep = is_asleep(world);
        world.run_until(world.now() + Duration::from_secs(5), check)?;
        if was_asleep && is_asleep(world) && woken(world) == before {
            return Ok(());
        }
    }
    let counters: Vec<_> = world.machines().map(|(_, node)| node.counters()).collect();
    Err(world.failure(format!("no rest: groups do not stay asleep: {counters:?}")))
}

/// Sends a proposal, a read or an operator's call to a random group, mostly to its leader.
fn client(world: &mut World<Store>, turn: u64) {
    let draws = world.draws();
    let number = |what: u64, end: u64| draws.below(CLIENT, what, what, turn, end);
    // Some groups are busier than others.
    let group = GroupId(number(1, GROUPS).min(number(2, GROUPS)));
    let anyone = NodeId(1 + number(3, NODES));
    // Include old leaders, because stale reads come from them.
    let leaders = leaders(world, group);
    let node = match leaders.len() as u64 {
        0 => anyone,
        _ if number(4, 10) == 0 => anyone,
        len => leaders[number(5, len) as usize],
    };
    let known = world.process_mut().judge.known(group);
    match number(6, 10) {
        0..2 => {
            let read = |node: &mut MultiRaft, now: Instant| {
                node.with(group, now, |group| group.read_anywhere(now))
                    .unwrap()
            };
            if let Some(Ok(ticket)) = world.call(node, read) {
                world.process_mut().asked(node, group, ticket, known);
            }
        }
        2 => leases::campaign(world, anyone, group),
        3 => leases::forget_leader(world, anyone, group),
        4 => {
            let to = NodeId(1 + number(7, NODES));
            world.call(node, |node, now| {
                node.with(group, now, |group| group.transfer_leadership(to, now))
                    .unwrap()
                    .ok()
            });
        }
        _ => propose_on(world, node, group, turn),
    }
}

fn leaders(world: &World<Store>, group: GroupId) -> Vec<NodeId> {
    let leads = |node: &MultiRaft| {
        // This does not wake the group, but needs a mutable node.
        let mut node = node.clone();
        let role = node.with(group, Instant::ORIGIN, |group| group.role());
        role == Ok(Role::Leader)
    };
    let nodes = world.machines().filter(|(_, node)| leads(node));
    nodes.map(|(id, _)| id).collect()
}

fn propose(world: &mut World<Store>, group: GroupId, turn: u64) {
    for leader in leaders(world, group) {
        propose_on(world, leader, group, turn);
    }
}

fn propose_on(world: &mut World<Store>, node: NodeId, group: GroupId, turn: u64) {
    let command = Bytes::from(format!("{group} {node} {turn}"));
    let proposed = command.clone();
    let position = world.call(node, |node, now| {
        let position = node.with(group, now, |group| group.propose(proposed, now));
        position.unwrap()
    });
    if let Some(Ok(position)) = position {
        world.process_mut().proposed(node, group, position, command);
    }
}

#[test]
fn thirty_groups_are_safe_recover_and_rest() {
    let mut sum = Outcome::default();
    for seed in seeds(0..bound(3, 24)) {
        let mut faults = Faults::swarm(seed);
        if faults.has(Fault::Skew) {
            faults.clock_drift_ppm = Config::joining(NodeId(1)).clock_drift_ppm;
        }
        match run(seed, faults, Plant::Nothing) {
            Ok(outcome) => {
                sum.dozed += outcome.dozed;
                sum.supported += outcome.supported;
                sum.slept += outcome.slept;
                sum.woken += outcome.woken;
                sum.silences += outcome.silences;
                sum.acknowledged += outcome.acknowledged;
                sum.reads += outcome.reads;
                sum.lease_reads += outcome.lease_reads;
                sum.restored += outcome.restored;
                sum.crashes += outcome.crashes;
            }
            Err(failure) => panic!("{failure}"),
        }
    }
    println!("{sum:?}");
    if is_thorough() {
        let Outcome {
            dozed,
            supported,
            slept,
            woken,
            silences,
            acknowledged,
            reads,
            lease_reads,
            restored,
            crashes,
        } = sum;
        for count in [
            dozed,
            supported,
            slept,
            woken,
            silences,
            acknowledged,
            reads,
            lease_reads,
            restored,
            crashes,
        ] {
            assert!(count > 0, "{sum:?}");
        }
    }
}

#[test]
fn one_seed_is_one_run() {
    let hash = |seed| {
        let store = Store::new(GROUPS, NODES, Plant::Nothing);
        let nodes = (1..=NODES).map(NodeId);
        let mut world = World::new(store, seed, Faults::swarm(seed), nodes);
        for turn in 0..100 {
            let next = world.now() + Duration::from_millis(50);
            world.run_until(next, |_| Ok(())).unwrap();
            client(&mut world, turn);
        }
        world.trace_hash()
    };
    assert_eq!(hash(3), hash(3));
    assert_ne!(hash(3), hash(4));
}

/// Crashes, partitions, and messages that are late.
const STORM: Faults = {
    let mut faults = Faults::NONE;
    faults.link = Link {
        loss_ppm: 20_000,
        delay: Span::millis(1, 20),
        ..Link::CLEAN
    };
    faults.sync_delay = Span::millis(1, 20);
    faults.crash = Some(Schedule {
        every: Span::millis(200, 3_000),
        lasts: Span::millis(1, 500),
    });
    faults.partition = Some(Schedule {
        every: Span::millis(500, 6_000),
        lasts: Span::millis(500, 4_000),
    });
    faults
};

/// Shows that each check can fail.
#[test]
fn planted_bugs_are_caught() {
    // A node votes twice only if the first request arrives late and the node forgets its vote in
    // between.
    let mut late = Faults::NONE;
    late.link = Link {
        slow_ppm: 300_000,
        slow_delay: Span::millis(300, 1_500),
        ..Link::CLEAN
    };
    late.crash = Some(Schedule {
        every: Span::millis(100, 1_500),
        lasts: Span::millis(1, 20),
    });
    let mut skewed = STORM;
    skewed.clock_drift_ppm = 600_000;
    let bugs = [
        (Plant::ForgetsVotes, late, "one vote"),
        (Plant::SkipsCommands, STORM, "state machine safety"),
        (Plant::Nothing, skewed, "lease exclusivity"),
        (Plant::LosesGroup, Faults::NONE, "no progress"),
    ];
    // The first bug takes the most seeds.
    for (plant, faults, what) in bugs.into_iter().skip(bound(1, 0)) {
        let caught = (0..40).find_map(|seed| {
            let failure = run(seed, faults, plant).err();
            failure.filter(|failure| failure.what.contains(what))
        });
        assert!(caught.is_some(), "{what} did not catch {plant:?}");
    }
}

/// A leader is paused while its group sleeps. The others elect a new leader and commit a command.
/// Then the old leader gets a read on its lease, which it must refuse (thesis §6.4.1).
#[test]
fn an_old_leader_that_was_asleep_refuses_lease_reads() {
    for (plant, is_stale) in [(Plant::Nothing, false), (Plant::ReadsFromSleepers, true)] {
        let store = Store::new(GROUPS, NODES, plant);
        let mut world = World::new(store, 1, Faults::NONE, (1..=NODES).map(NodeId));
        let check = |_: &World<Store>| Ok(());
        recover(&mut world, 0, check).unwrap();
        rest(&mut world, check).unwrap();
        let group = GroupId(7);
        let old = leaders(&world, group)[0];
        let known = world.process_mut().judge.known(group);
        world.pause(old);
        for turn in 0..100 {
            let next = world.now() + Duration::from_millis(100);
            world.run_until(next, check).unwrap();
            for leader in leaders(&world, group) {
                if leader != old {
                    propose_on(&mut world, leader, group, turn);
                }
            }
        }
        assert!(world.process_mut().judge.known(group) > known);
        world.resume(old);
        assert!(world.machine(old).unwrap().is_asleep(group));
        read_on_lease(&mut world, old, group);
        let wrong = world.process().judge.wrong.clone();
        assert_eq!(wrong.is_some(), is_stale, "{plant:?}: {wrong:?}");
    }
}
