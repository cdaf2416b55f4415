//! Copies of worlds: the first failing step, branches, and reproducible runs.

use std::cell::Cell;
use std::rc::Rc;

use super::common::{Bug, Cluster, NODES, nothing_told_is_forgotten, offer_numbers};
use expect_test::expect;
use proptest::prelude::*;
use quorate_clocks::Instant;
use quorate_sim::{Failure, Faults, Schedule, Span, World, check_determinism, explore};
use quorate_test_kit::scaled;

fn world(bug: Bug, seed: u64, faults: Faults) -> World<Cluster> {
    World::new(Cluster::new(bug), seed, faults, NODES)
}

/// The sum of the numbers of all nodes.
fn known(world: &World<Cluster>) -> u64 {
    world.machines().map(|(_, machine)| machine.value).sum()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(32)))]

    /// A check that rarely runs finds the same step as one that runs after each step.
    #[test]
    fn the_first_step_that_breaks_something_is_found(seed in any::<u64>(), every in 1..400_u64, goal in 1..9_u64) {
        let mut world = world(Bug::None, seed, Faults::swarm(seed));
        for (node, value) in NODES.into_iter().zip([1, 2, 3]) {
            world.call(node, |machine, _| machine.offer(value));
        }
        let until = Instant::from_millis(3_000);
        let full = |world: &World<Cluster>| match known(world) {
            sum if sum < goal + 1 => Ok(()),
            sum => Err(format!("the sum is {sum}")),
        };
        // Without crashes the sum never shrinks, so the first failing step is always found.
        let mut faults = Faults::swarm(seed);
        faults.crash = None;
        faults.full_disk = None;
        faults.failing_sync_ppm = 0;
        let mut steady = World::new(Cluster::new(Bug::None), seed, faults, NODES);
        steady.call(NODES[0], |machine, _| machine.offer(3));
        let mut each = steady.clone();
        let mut some = steady;
        prop_assert_eq!(each.run_until(until, full), some.run_and_bisect(until, every, full));
        prop_assert_eq!(each.trace_hash(), some.trace_hash());
        prop_assert_eq!(each.now(), some.now());
        // With crashes, the check still fails at the reported step.
        let other = world.run_and_bisect(until, every, full);
        prop_assert_eq!(other.is_err(), full(&world).is_err());
    }
}

#[test]
fn a_branch_has_the_past_of_its_world_and_a_future_of_its_own() {
    let mut world = world(Bug::None, 5, Faults::swarm(5));
    offer_numbers(&mut world, 1_000, |_| Ok(())).unwrap();
    let future = |mut world: World<Cluster>| {
        offer_numbers(&mut world, 2_000, |_| Ok(())).unwrap();
        world.trace_hash()
    };
    assert_eq!(world.branch(1).trace_hash(), world.trace_hash());
    let futures = [
        future(world.clone()),
        future(world.branch(1)),
        future(world.branch(2)),
    ];
    assert_eq!(futures[1], future(world.branch(1)));
    assert!(futures[0] != futures[1] && futures[1] != futures[2]);

    let failure = world.branch(2).failure("seen");
    assert_eq!(failure.seed, 5);
    let steps = world.stats().steps;
    let expected = format!("seed 5, branch 2 at step {steps}, step {steps}, 1.000000s: seen");
    assert!(failure.to_string().starts_with(&expected), "{failure}");
}

/// Runs 20 ms of a run of two seconds, and sometimes offers a number.
fn advance(world: &mut World<Cluster>) -> Result<bool, Failure> {
    let slice = world.now().as_nanos() / 20_000_000 + 1;
    world.run_until(Instant::from_millis(slice * 20), nothing_told_is_forgotten)?;
    let knob = quorate_sim::Knob::named("offer");
    if world.draws().chance(knob, 0, 0, slice, 50_000) {
        world.call(NODES[0], |machine, _| machine.offer(slice));
    }
    Ok(slice < 100)
}

/// The bug needs a node that reports a number and crashes before it is durable.
#[test]
fn explore_finds_a_bug_that_needs_several_rare_events() {
    let mut faults = Faults::NONE;
    faults.crash = Some(Schedule {
        every: Span::millis(200, 3_000),
        lasts: Span::millis(1, 5),
    });
    faults.sync_delay = Span::millis(15, 25);
    // Which nodes have a number that is not durable, and the number of crashes.
    let state = |world: &World<Cluster>| {
        let busy = |(_, machine): (_, &super::common::Register)| machine.value > machine.durable;
        (
            world.machines().map(busy).collect::<Vec<_>>(),
            world.stats().crashes,
        )
    };
    let runs = 300;
    let explored = explore(
        world(Bug::TellsEarly, 1, faults),
        runs,
        World::branch,
        advance,
        state,
    );
    let failure = explored.expect_err("a number is forgotten");
    assert!(!failure.branches.is_empty(), "{failure}");

    // Without the bug there is no failure.
    let explored = explore(
        world(Bug::None, 1, faults),
        runs,
        World::branch,
        advance,
        state,
    )
    .unwrap();
    assert_eq!(explored.runs, runs);
    assert!(explored.states > 5, "{explored:?}");
}

#[test]
fn a_run_that_is_not_reproducible_is_reported() {
    let build = || world(Bug::None, 3, Faults::swarm(3));
    let hash = check_determinism(build, |world| {
        let _ = offer_numbers(world, 2_000, |_| Ok(()));
    });
    assert!(hash.is_ok());
    let runs = Rc::new(Cell::new(0));
    let told = check_determinism(build, |world| {
        let _ = offer_numbers(world, 200, |_| Ok(()));
        runs.set(runs.get() + 1);
        if runs.get() % 2 == 0 {
            world.pause(NODES[2]);
        }
    });
    let told = told.unwrap_err();
    assert!(
        told.contains("the first has `the end`, the second `0.200000s"),
        "{told}"
    );
}

/// These hashes are equal on all machines. They change if any random decision changes, and then all
/// recorded seeds become useless. `UPDATE_EXPECT=1` updates them.
#[test]
fn the_runs_of_some_seeds_are_known() {
    let hash = |seed| {
        let mut world = world(Bug::None, seed, Faults::swarm(seed));
        offer_numbers(&mut world, 5_000, |_| Ok(())).unwrap();
        format!("{:016x}", world.trace_hash())
    };
    let hashes: Vec<String> = (0..8).map(hash).collect();
    expect![[r#"
        1185e5b5fa0c4612
        f75223bdb2c195ae
        34d174a02a439eda
        9eb375ab39c5d80e
        685b5b19e14a3ab0
        0d76fc40d3a6ddbf
        63880806d0e894df
        a6ad1bc7561c9afd"#]]
    .assert_eq(&hashes.join("\n"));
}
