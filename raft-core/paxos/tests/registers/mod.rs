//! Clusters of registers in the simulator, under every fault, with clients that write, read and
//! delete a few keys.
//!
//! The history of each key must be linearizable. When all faults have ended, every key must accept
//! a write soon. With a single seed, as in `QUORATE_SEEDS=7..8`, the tests print all events.
//!
//! After the faults, every operation and membership change must also end, every initial member must
//! write within ten round trips, and deleted keys must vanish from all disks. Histories include the
//! versions, and an operation of unknown outcome may have happened at any later time. A lock in a
//! register must have the history of a mutex.
//!
//! A history that exceeds the checker's budget proves nothing. The checker must decide all default
//! seeds; with more, up to 5 of 1,000 usually stay undecided.

mod cluster;
mod lock;
mod retries;
mod run;

use quorate_test_kit::{bound, is_thorough, seeds};

use run::{Plan, run};

/// Runs the seeds, and checks that they had all kinds of outcomes.
fn all_hold(plan: Plan, count: u64) {
    let seeds = seeds(0..bound(4, count));
    let is_traced = seeds.end - seeds.start == 1;
    let plan = Plan { is_traced, ..plan };
    let mut outcomes = run::Outcomes::default();
    for seed in seeds.clone() {
        outcomes += run(seed, &plan).unwrap_or_else(|failure| panic!("{plan:?}: {failure}"));
    }
    println!("seeds {seeds:?} of {plan:?}: {outcomes:?}");
    if is_thorough() {
        outcomes.assert_varied(&plan);
    }
}

#[test]
fn registers_are_linearizable_and_recover() {
    all_hold(Plan::default(), 150);
}

#[test]
fn registers_are_linearizable_while_members_change() {
    let plan = Plan {
        changes_members: true,
        ..Plan::default()
    };
    all_hold(plan, 100);
}
