//! Faults of links, disks, clocks and nodes, one at a time.

use std::time::Duration;

use super::common::{Bug, Cluster, NODES, nothing_told_is_forgotten, offer_numbers};
use quorate_clocks::{Instant, NodeId};
use quorate_sim::{
    Clock, Fault, Faults, Harm, Link, Rate, Recovery, Schedule, Span, Stats, Steps, World,
};

const A: NodeId = NODES[0];
const B: NodeId = NODES[1];
const C: NodeId = NODES[2];

fn world(faults: Faults) -> World<Cluster> {
    World::new(Cluster::new(Bug::None), 1, faults, NODES)
}

fn of_link(link: Link) -> World<Cluster> {
    let mut faults = Faults::NONE;
    faults.link = link;
    world(faults)
}

fn run(world: &mut World<Cluster>, until_millis: u64) -> Stats {
    let until = Instant::from_millis(until_millis);
    world.run_until(until, |_| Ok(())).unwrap();
    *world.stats()
}

fn offer(world: &mut World<Cluster>, id: NodeId, value: u64) {
    let offered = world.call(id, |machine, _| machine.offer(value));
    offered.expect("the node runs");
}

/// A burst loses messages that follow each other on one link.
#[test]
fn losses_in_bursts_come_in_a_row() {
    let stats = run(
        &mut of_link(Link {
            burst_ppm: 2_000,
            burst_messages: 100,
            ..Link::CLEAN
        }),
        600_000,
    );
    // A burst of 50 messages in 550.
    let share = stats.lost_in_bursts * 1_000 / stats.sent;
    assert!((50..150).contains(&share), "{stats}");
    assert_eq!(stats.lost, 0);
}

#[test]
fn a_narrow_link_delays_what_waits_and_loses_what_does_not_fit() {
    // A message takes 8 bytes, and so 10 ms.
    let rate = |queue_bytes| {
        Some(Rate {
            bytes_per_second: 800,
            queue_bytes,
        })
    };
    let mut world = of_link(Link {
        rate: rate(8),
        ..Link::CLEAN
    });
    let heard = |world: &World<Cluster>| world.machine(B).unwrap().heard.len();
    run(&mut world, 110);
    assert_eq!(heard(&world), 0);
    let stats = run(&mut world, 111);
    assert_eq!((heard(&world), stats.overflowed), (2, 0));

    // With half of the needed bandwidth, nearly half of the messages are lost.
    let narrow = Rate {
        bytes_per_second: 40,
        queue_bytes: 16,
    };
    let stats = run(
        &mut of_link(Link {
            rate: Some(narrow),
            ..Link::CLEAN
        }),
        10_000,
    );
    let lost = stats.overflowed * 100 / stats.sent;
    assert!((40..=55).contains(&lost), "{stats}");
}

/// By default a process rejects damaged and misdelivered messages.
#[test]
fn damaged_and_misdelivered_messages_are_rejected() {
    let stats = run(
        &mut of_link(Link {
            corrupt_ppm: 200_000,
            misdeliver_ppm: 200_000,
            ..Link::CLEAN
        }),
        20_000,
    );
    assert!(stats.corrupt > 100 && stats.misdelivered > 100, "{stats}");
    assert_eq!(stats.rejected_corrupt, stats.corrupt);
    assert_eq!(stats.rejected_misdelivered, stats.misdelivered);
}

#[test]
fn a_node_in_two_groups_is_a_bridge() {
    let mut world = world(Faults::NONE);
    world.partition(&[&[A, B], &[B, C]]);
    offer(&mut world, A, 5);
    run(&mut world, 1_000);
    let knows = |id| world.machine(id).unwrap().value;
    assert_eq!((knows(B), knows(C)), (5, 5));
    assert!(!world.machine(C).unwrap().heard.contains(&A));
}

#[test]
fn a_failed_sync_ends_a_node_that_is_started_again() {
    let mut faults = Faults::NONE;
    faults.failing_sync_ppm = 100_000;
    let mut world = world(faults);
    offer_numbers(&mut world, 30_000, nothing_told_is_forgotten).unwrap();
    let stats = *world.stats();
    assert!(stats.failed_syncs > 10, "{stats}");
    assert_eq!(stats.crashes, stats.failed_syncs);
    assert!(stats.restarts + 3 >= stats.crashes, "{stats}");
}

#[test]
fn a_full_disk_takes_nothing_until_there_is_room() {
    let mut faults = Faults::NONE;
    faults.full_disk = Some(Schedule {
        every: Span::millis(1_000, 1_000),
        lasts: Span::millis(900, 900),
    });
    faults.most_down = 1;
    let mut world = world(faults);
    let one_is_down = |world: &World<Cluster>| match world.machines().count() {
        2 | 3 => nothing_told_is_forgotten(world),
        up => Err(format!("{up} nodes are up")),
    };
    offer_numbers(&mut world, 30_000, one_is_down).unwrap();
    let stats = *world.stats();
    assert!(stats.full_disks > 10 && stats.failed_syncs > 10, "{stats}");
    world.calm();
    run(&mut world, 31_000);
    assert_eq!(
        *world.stats(),
        Stats {
            steps: world.stats().steps,
            ..*world.stats()
        }
    );
    assert!(NODES.iter().all(|id| world.machine(*id).is_some()));
}

/// Disks are never damaged on a majority, so the others can restore the data.
#[test]
fn a_majority_of_the_disks_stays_whole() {
    for fault in [Fault::Amnesia, Fault::BitRot, Fault::MisdirectedWrites] {
        for nodes in 1..=6 {
            let faults = Faults::NONE.with(Fault::Crashes).with(fault);
            let ids = (1..=nodes).map(NodeId);
            let mut world = World::new(Cluster::new(Bug::None), nodes, faults, ids);
            run(&mut world, 200_000);
            world.calm();
            let stats = *world.stats();
            let refused = nodes as usize - world.machines().count();
            assert!(
                refused * 2 < nodes as usize,
                "{fault}, {nodes} nodes: {stats}"
            );
            let fires = stats.wiped_disks + stats.rotten_disks + stats.misdirected_writes;
            assert_eq!(fires > 0, nodes > 2, "{fault}, {nodes} nodes: {stats}");
            assert_eq!(refused > 0, nodes > 2 && fault != Fault::Amnesia);
        }
    }
}

#[test]
fn a_disk_that_is_beyond_recovery_can_be_replaced() {
    let mut world = world(Faults::NONE);
    offer(&mut world, A, 5);
    run(&mut world, 50);
    // The disk of a running node cannot be damaged.
    assert_eq!(world.harm(A, Harm::BitRot), None);
    world.crash(A);
    assert_eq!(world.harm(A, Harm::TornWrite(&5)), Some(Recovery::Starts));
    assert_eq!(world.harm(A, Harm::BitRot), Some(Recovery::Refuses));
    world.restart(A);
    assert!(world.machine(A).is_none());
    world.replace_disk(A);
    world.restart(A);
    assert_eq!(world.machine(A).unwrap().value, 0);
}

#[test]
fn a_clock_that_is_set_moves_its_timers() {
    let mut world = world(Faults::NONE);
    run(&mut world, 950);
    let ticks = |world: &World<Cluster>| world.machine(A).unwrap().timeouts;
    assert_eq!(ticks(&world), 9);
    let now = world.now();
    // Half a second back: the next timeout is half a second later.
    let clock = world.clock(A).unwrap();
    world.set_clock(A, clock.set(now, Instant::from_millis(450)));
    run(&mut world, 1_490);
    assert_eq!(ticks(&world), 9);
    run(&mut world, 1_510);
    assert_eq!(ticks(&world), 10);
    let stats = world.stats();
    assert_eq!((stats.clock_steps, stats.clock_steps_back), (1, 1));
}

#[test]
fn a_frozen_clock_stops_the_timers() {
    let mut world = world(Faults::NONE);
    run(&mut world, 950);
    world.freeze_clock(A);
    world.freeze_clock(A);
    run(&mut world, 5_000);
    let frozen = world.machine(A).unwrap();
    assert_eq!(frozen.timeouts, 9);
    // The node still receives messages.
    assert!(frozen.heard.len() > 90);
    assert_eq!(
        world.clock(A).unwrap().at(world.now()),
        Instant::from_millis(950)
    );
    world.thaw_clock(A);
    run(&mut world, 5_060);
    assert_eq!(world.machine(A).unwrap().timeouts, 10);
    assert_eq!(world.stats().clock_freezes, 1);
}

#[test]
fn clocks_step_forwards_and_back_by_as_much_as_they_may() {
    let mut faults = Faults::NONE;
    faults.clock_steps = Some(Steps {
        every: Span::millis(100, 300),
        by: Span::millis(1, 50),
        back_ppm: 500_000,
    });
    let mut world = world(faults);
    offer_numbers(&mut world, 60_000, nothing_told_is_forgotten).unwrap();
    let stats = *world.stats();
    let back = stats.clock_steps_back * 100 / stats.clock_steps;
    assert!(
        stats.clock_steps > 200 && (35..65).contains(&back),
        "{stats}"
    );
}

#[test]
fn nodes_leave_for_good_and_others_come() {
    let mut world = world(Faults::NONE);
    world.leave(B);
    assert_eq!(world.ids().collect::<Vec<_>>(), [A, C]);
    world.restart(B);
    world.join(B);
    assert!(world.machine(B).is_none());
    let new = NodeId(7);
    world.join(new);
    offer(&mut world, new, 8);
    run(&mut world, 1_000);
    assert_eq!(world.ids().collect::<Vec<_>>(), [A, C, new]);
    assert_eq!(world.machine(A).unwrap().value, 8);
    assert_eq!((world.stats().joins, world.stats().leaves), (1, 1));
    assert!(world.stats().undeliverable > 0);
}

#[test]
fn incarnations_differ_when_they_are_mixed() {
    let variants = |faults| {
        let mut world = world(faults);
        world.crash(A);
        world.restart(A);
        world.stats().mixed_lives
    };
    assert_eq!(variants(Faults::NONE), 0);
    assert_eq!(variants(Faults::NONE.with(Fault::Mixed)), 4);
}

#[test]
fn a_clock_knows_when_it_will_show_what() {
    let clock = Clock::new(Duration::ZERO, 0);
    let noon = Instant::from_millis(500);
    let shown = Instant::from_millis(100);
    let set = clock.set(noon, shown);
    assert_eq!(
        set.when(Instant::from_millis(130)),
        Instant::from_millis(530)
    );
    assert_eq!(set.when(Instant::ORIGIN), noon);
    let frozen = set.frozen(Instant::from_millis(600));
    assert_eq!(frozen.when(Instant::from_millis(201)), Instant::MAX);
    assert_eq!(
        frozen.when(Instant::from_millis(200)),
        Instant::from_millis(600)
    );
}
