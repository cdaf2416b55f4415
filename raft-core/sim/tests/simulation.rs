//! Runs the Raft core with many seeds: all faults, all invariants, then recovery.

use quorate_raft_sim::{Outcome, Plan, Plant, run, shrink};
use quorate_sim::{Failure, Fault, Faults, Link, Schedule, Span, Steps};
use quorate_test_kit::{bound, is_thorough, seeds};

/// Runs all seeds. Makes the first failure smaller and reports it.
fn hold(nodes: u64, seeds: impl Iterator<Item = u64>) -> Outcome {
    let mut sum = Outcome::default();
    for seed in seeds {
        let plan = Plan::swarm(seed, nodes);
        match run(seed, &plan) {
            Ok(outcome) => sum.add(&outcome),
            Err(failure) => {
                let small = shrink(seed, &plan, &failure);
                panic!("this plan fails: {:?}\n{}", small.plan, small.failure);
            }
        }
    }
    println!("{nodes} nodes: {sum}");
    sum
}

/// A fault that never happened was not tested.
fn must_not_be_vacuous(nodes: u64, sum: &Outcome) {
    for (name, count) in sum.stats.iter() {
        // Three nodes on a ring are all neighbours. While one is replaced there are four.
        if nodes == 3 && name == "ring_partitions" {
            continue;
        }
        assert_eq!(count == 0, name == "lying_syncs", "{name}: {}", sum.stats);
    }
    for (name, count) in sum.iter() {
        assert!(count > 0, "{name}: {sum}");
    }
}

#[test]
fn three_nodes_are_safe_and_recover() {
    let sum = hold(3, seeds(0..bound(4, 100)));
    if is_thorough() {
        must_not_be_vacuous(3, &sum);
    }
}

#[test]
fn five_nodes_are_safe_and_recover() {
    let sum = hold(5, seeds(0..bound(4, 100)));
    if is_thorough() {
        must_not_be_vacuous(5, &sum);
    }
}

/// Shows that the random faults let leases and fast failovers occur in the same run.
#[test]
fn one_run_has_lease_reads_and_fast_failovers() {
    let mut outcomes = (0..100).map(|seed| hold(3 + seed % 3, seed..=seed));
    assert!(outcomes.any(|it| it.lease_reads > 0 && it.fast_failovers > 0));
}

/// Disks are lost and replaced, the old ones are started again, and founders come late or never.
#[test]
fn slips_of_operators_lose_nothing() {
    let mut wiped = 0;
    for seed in seeds(0..bound(3, 60)) {
        let mut plan = Plan::swarm(seed, 3 + seed % 3);
        let faults = plan.faults.with(Fault::Churn).with(Fault::Crashes);
        plan.faults = {
            let mut faults = faults
                .without(Fault::BitRot)
                .without(Fault::MisdirectedWrites);
            faults.amnesia_ppm = 900_000;
            faults
        };
        wiped += run(seed, &plan)
            .unwrap_or_else(|failure| panic!("{failure}"))
            .stats
            .wiped_disks;
    }
    assert!(wiped > 0 || !is_thorough());
}

#[test]
fn one_seed_is_one_run() {
    for seed in seeds(0..3) {
        let hash = || run(seed, &Plan::swarm(seed, 3)).unwrap().trace_hash;
        assert_eq!(hash(), hash());
    }
}

/// Crashes with slow disks, partitions and late messages.
const STORM: Faults = {
    let mut faults = Faults::NONE;
    faults.link = Link {
        loss_ppm: 20_000,
        delay: Span::millis(1, 20),
        slow_ppm: 20_000,
        slow_delay: Span::millis(100, 2_000),
        ..Link::CLEAN
    };
    faults.sync_delay = Span::millis(1, 20);
    faults.crash = Some(Schedule {
        every: Span::millis(200, 3_000),
        lasts: Span::millis(1, 500),
    });
    faults.partition = Some(Schedule {
        every: Span::millis(500, 6_000),
        lasts: Span::millis(100, 3_000),
    });
    faults
};

/// The first failure of one invariant. The others are not checked.
fn caught(
    plant: Plant,
    only: &'static str,
    faults: Faults,
    mut seeds: impl Iterator<Item = u64>,
) -> Option<Failure> {
    seeds.find_map(|seed| {
        let plan = Plan {
            faults,
            plant,
            only: Some(only),
            operated: plant == Plant::ForcesMembers,
            ..Plan::swarm(seed, 3)
        };
        run(seed, &plan)
            .err()
            .filter(|failure| failure.what.starts_with(only))
    })
}

/// Shows that each invariant can fail.
#[test]
fn every_invariant_catches_a_planted_bug() {
    let mut lying = STORM;
    lying.lying_sync_ppm = 1_000_000;
    let mut skewed = STORM;
    skewed.clock_drift_ppm = 600_000;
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
    // A node that lost its disk can vote a second time in the same term.
    let forgetful = late.with(Fault::Amnesia);
    let bugs = [
        (Plant::Nothing, "one vote", forgetful),
        (Plant::ForgetsVote, "one vote", late),
        (Plant::GrantsEveryVote, "election safety", STORM),
        (Plant::AltersCommand, "log matching", STORM),
        (Plant::Nothing, "leader completeness", lying),
        (Plant::GoesBack, "leader append-only", STORM),
        (Plant::Nothing, "committed on a quorum", lying),
        (Plant::GrantsEveryVote, "committed immutable", STORM),
        (Plant::ForcesMembers, "configuration safety", STORM),
        (Plant::GoesBack, "ticket exactly once", STORM),
        (Plant::Nothing, "lease exclusivity", skewed),
        (Plant::SkipsCommand, "state machine safety", STORM),
        (Plant::AppliesUncommitted, "state machine safety", STORM),
        (Plant::GoesBack, "monotony", STORM),
        (Plant::Nothing, "acknowledged", lying),
        (Plant::AcknowledgesEarly, "acknowledged", STORM),
        (Plant::RefutesEarly, "refuted", STORM),
        (Plant::ReadsAtOnce, "reads", STORM),
        (Plant::CountsLaggardsAsCurrent, "currency", STORM),
    ];
    for (plant, only, faults) in bugs.into_iter().step_by(bound(3, 1)) {
        let caught = caught(plant, only, faults, 0..400);
        assert!(caught.is_some(), "{only} did not catch {plant:?}");
    }
}

/// The same faults, without a bug.
#[test]
fn the_storm_itself_is_survived() {
    for seed in seeds(0..bound(2, 20)) {
        let plan = Plan {
            faults: STORM,
            ..Plan::swarm(seed, 3 + seed % 2 * 2)
        };
        if let Err(failure) = run(seed, &plan) {
            panic!("{failure}");
        }
    }
}

/// A member's own clock decides when a read times out, and that clock may be set back.
#[test]
fn reads_end_though_clocks_were_set_back() {
    let mut faults = STORM;
    faults.clock_steps = Some(Steps {
        every: Span::millis(500, 3_000),
        by: Span::millis(1_000, 6_000),
        back_ppm: 700_000,
    });
    for seed in seeds(0..bound(2, 60)) {
        let plan = Plan {
            faults,
            only: Some("ticket exactly once"),
            ..Plan::swarm(seed, 3)
        };
        if let Err(failure) = run(seed, &plan) {
            panic!("{failure}");
        }
    }
}

/// Leases rely on clocks with a limited drift. Other reads do not.
#[test]
fn a_lease_is_only_as_good_as_the_clocks() {
    let mut skewed = Faults::NONE;
    skewed.clock_drift_ppm = 600_000;
    skewed.partition = Some(Schedule {
        every: Span::millis(500, 2_500),
        lasts: Span::millis(500, 2_500),
    });
    let stale = caught(Plant::Nothing, "reads", skewed, 0..400).unwrap();
    assert!(stale.what.contains("a lease read"), "{stale}");
    // Within the configured limit, no lease read is stale.
    let mut within = skewed;
    within.clock_drift_ppm = 100_000;
    if let Some(failure) = caught(Plant::Nothing, "reads", within, seeds(0..bound(2, 40))) {
        panic!("{failure}");
    }
}
