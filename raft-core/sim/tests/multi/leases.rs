//! Lease reads in groups, and everything that hastens an election: hints, restarts with other
//! timeouts, and an operator's calls.

use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::Role;
use quorate_raft_core::multi::{Group, GroupId, MultiRaft};
use quorate_sim::{Fault, Faults, Knob, World};

use super::judge::Permit;
use super::store::{Plant, Store};
use super::{GROUPS, NODES, recover};

const LEASES: Knob = Knob::named("leases of groups");

pub(super) const SHORT: Duration = Duration::from_millis(250);
pub(super) const LONG: Duration = Duration::from_millis(1_000);

/// Each group has lease reads in one of this many seconds. The rest is longer than five timeouts,
/// and lets the group go to sleep.
const BURST_EVERY: u64 = 10;
/// A node is isolated once in this many turns, for half of them.
const RUSH_EVERY: u64 = 80;

fn nodes() -> impl Iterator<Item = NodeId> {
    (1..=NODES).map(NodeId)
}

fn groups() -> impl Iterator<Item = GroupId> {
    (0..GROUPS).map(GroupId)
}

/// Takes one turn of a random run.
pub(super) fn act(world: &mut World<Store>, turn: u64) {
    let second = world.now().since(Instant::ORIGIN).as_secs();
    let bursting = groups().filter(|group| (group.0 + second).is_multiple_of(BURST_EVERY));
    let bursting = Vec::from_iter(bursting);
    let draws = world.draws();
    let group = bursting[draws.below(LEASES, 0, 0, turn, bursting.len() as u64) as usize];
    for node in nodes() {
        read_on_lease(world, node, group);
    }
    let has_cuts = world.faults().has(Fault::Partitions);
    if has_cuts || world.faults().has(Fault::Crashes) {
        hint(world, turn);
    }
    if !has_cuts {
        return;
    }
    let victim = NodeId(1 + draws.below(LEASES, 1, 0, turn / RUSH_EVERY, NODES));
    if turn % RUSH_EVERY == RUSH_EVERY / 2 {
        let rush = match draws.below(LEASES, 2, 0, turn, 3) {
            0 if world.faults().has(Fault::Crashes) => Rush::Restarts,
            1 => Rush::Calls,
            _ => Rush::Hints,
        };
        rush_election(world, victim, &bursting, rush);
    } else if turn % RUSH_EVERY == RUSH_EVERY - 1 {
        for other in nodes().filter(|id| *id != victim) {
            world.mend(victim, other);
            world.mend(other, victim);
        }
    }
}

/// Tells the others that a node has stopped. Sometimes that is false.
fn hint(world: &mut World<Store>, turn: u64) {
    let draws = world.draws();
    let stopped = NodeId(1 + draws.below(LEASES, 3, 0, turn, NODES));
    let is_down = world.machine(stopped).is_none();
    let ppm = if is_down { 500_000 } else { 30_000 };
    for id in nodes() {
        if draws.chance(LEASES, 4, id.0, turn, ppm) {
            world.call(id, |node, now| node.handle_stopped(stopped, now));
        }
    }
}

/// How the other nodes try to replace a leader sooner.
#[derive(Clone, Copy, Debug)]
enum Rush {
    Hints,
    Calls,
    /// With the other election timeout, if the run has two.
    Restarts,
}

/// Isolates a node that then reads on its leases in these groups.
fn rush_election(world: &mut World<Store>, victim: NodeId, groups: &[GroupId], rush: Rush) {
    let others = || nodes().filter(|id| *id != victim);
    for other in others() {
        world.cut(victim, other);
        world.cut(other, victim);
    }
    for &group in groups {
        read_on_lease(world, victim, group);
    }
    match rush {
        Rush::Hints => {
            for id in others() {
                world.call(id, |node, now| node.handle_stopped(victim, now));
            }
        }
        Rush::Calls => {
            for &group in groups {
                others().for_each(|id| forget_leader(world, id, group));
                others().take(1).for_each(|id| campaign(world, id, group));
            }
        }
        Rush::Restarts => {
            if let Some(timeouts) = &mut world.process_mut().timeouts {
                timeouts.reverse();
            }
            for id in others() {
                world.crash(id);
                world.restart(id);
            }
        }
    }
}

pub(super) fn campaign(world: &mut World<Store>, id: NodeId, group: GroupId) {
    world.call(id, |node, now| {
        let campaign = |group: &mut Group<'_>| group.campaign(now).is_ok();
        node.with(group, now, campaign).unwrap()
    });
}

pub(super) fn forget_leader(world: &mut World<Store>, id: NodeId, group: GroupId) {
    world.call(id, |node, now| {
        let forget = |group: &mut Group<'_>| group.forget_leader(now);
        node.with(group, now, forget).unwrap()
    });
}

/// Reads on the lease of a node that believes to lead. Any other node is not woken.
pub(super) fn read_on_lease(world: &mut World<Store>, id: NodeId, group: GroupId) {
    let known = world.process_mut().judge.known(group);
    let skips_lease = world.process().plant == Plant::ReadsFromSleepers
        && world.machine(id).is_some_and(|node| node.is_asleep(group));
    let read = |node: &mut MultiRaft, now: Instant| {
        let read = |group: &mut Group<'_>| {
            if group.role() != Role::Leader {
                None
            } else if skips_lease {
                Some((group.term(), group.commit(), now))
            } else {
                let permit = group.lease_read(now).ok()?;
                Some((group.term(), permit.index, permit.until))
            }
        };
        node.with(group, now, read).unwrap()
    };
    let Some(Some((term, index, until))) = world.call(id, read) else {
        return;
    };
    let clock = |id| world.clock(id).unwrap();
    let end = clock(id).when(until);
    let ends = nodes().map(|id| (id, clock(id).at(end))).collect();
    let store = world.process_mut();
    store.read_on_lease(id, group, index, known);
    store.judge.permitted(group, id, Permit { term, ends });
}

fn check(world: &World<Store>) -> Result<(), String> {
    world.process().judge.wrong.clone().map_or(Ok(()), Err)
}

fn pass(world: &mut World<Store>, time: Duration) {
    let passed = world.run_until(world.now() + time, check);
    passed.unwrap_or_else(|failure| panic!("{failure}"));
}

/// The state of a group's leader. A leader that dozes alone is on its way to `Supported`.
#[derive(Clone, Copy, Debug)]
enum Idleness {
    Awake,
    Dozing,
    Supported,
    Asleep,
}

/// Uses a group of `leader`, and runs until it is in this state.
fn reach(world: &mut World<Store>, leader: NodeId, group: GroupId, idleness: Idleness) {
    let end = world.now() + Duration::from_secs(10);
    let dozed = |world: &World<Store>| world.machine(leader).unwrap().counters().dozed;
    super::propose_on(world, leader, group, world.stats().steps);
    let dozed_before = dozed(world);
    loop {
        let node = world.machine(leader).unwrap();
        let is_supported = node.is_idle_with(group, nodes().filter(|id| *id != leader));
        let is_reached = match idleness {
            Idleness::Awake => !is_supported && !node.is_asleep(group),
            Idleness::Dozing => dozed(world) > dozed_before && !is_supported,
            Idleness::Supported => is_supported,
            Idleness::Asleep => node.is_asleep(group),
        };
        if is_reached {
            return;
        }
        assert!(world.now() < end, "{group} is never {idleness:?}");
        pass(world, Duration::from_millis(10));
    }
}

/// Without a lease read, hints and calls replace an isolated leader at once. With one, nothing
/// replaces it before its permit ends, which the judge checks.
#[test]
fn only_a_lease_delays_the_failover_of_a_group_in_any_state() {
    let mut store = Store::new(GROUPS, NODES, Plant::Nothing);
    store.identifies = true;
    store.hibernate_after = 3 * LONG;
    store.timeouts = Some([LONG; 2]);
    let mut faults = Faults::NONE;
    faults.clock_drift_ppm = 100_000;
    let mut quiet = World::new(store, 1, faults, nodes());
    recover(&mut quiet, 0, check).unwrap();
    super::rest(&mut quiet, check).unwrap();
    quiet.process_mut().timeouts = Some([SHORT; 2]);
    let group = GroupId(7);
    let leader = |world: &World<Store>| world.process().judge.newest_leader(group).unwrap();
    let old = leader(&quiet);
    for idleness in [
        Idleness::Awake,
        Idleness::Dozing,
        Idleness::Supported,
        Idleness::Asleep,
    ] {
        let mut idle = quiet.clone();
        reach(&mut idle, old, group, idleness);
        for (rush, has_lease) in [
            (Rush::Hints, false),
            (Rush::Calls, false),
            (Rush::Hints, true),
            (Rush::Calls, true),
            (Rush::Restarts, true),
        ] {
            let case = format!("{idleness:?}, {rush:?}, lease: {has_lease}");
            let mut world = idle.clone();
            if has_lease {
                read_on_lease(&mut world, old, group);
                pass(&mut world, Duration::from_millis(50));
            }
            assert_eq!(world.process().lease_reads, 0, "{case}");
            rush_election(&mut world, old, &[group], rush);
            assert_eq!(world.process().lease_reads, u64::from(has_lease), "{case}");
            pass(&mut world, LONG / 4);
            assert_eq!(leader(&world) == old, has_lease, "{case}");
            if has_lease {
                pass(&mut world, 3 * LONG);
                assert_ne!(leader(&world), old, "{case}");
            }
        }
    }
}
