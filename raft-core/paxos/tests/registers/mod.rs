//! Clusters of registers in the simulator, under every fault, with clients that write, read and
//! delete a few keys.
//!
//! The history of each key must be linearizable. When all faults have ended, every key must accept
//! a write soon. `QUORATE_PAXOS_SEEDS=10000` runs more seeds, and `QUORATE_PAXOS_SEED=7` prints all
//! that happens with one of them.
// The environment sets the number of seeds.
#![allow(clippy::disallowed_methods)]

mod cluster;
mod lock;
mod retries;
mod run;

use run::{Plan, run};

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().expect("a number"))
}

/// Runs the first seeds, and checks that they had all kinds of outcomes.
fn all_hold(plan: Plan, seeds: u64) {
    if let Some(seed) = number("QUORATE_PAXOS_SEED") {
        let is_traced = true;
        let outcomes = run(seed, &Plan { is_traced, ..plan });
        return println!("{outcomes:?}");
    }
    let seeds = number("QUORATE_PAXOS_SEEDS").unwrap_or(seeds);
    let mut outcomes = run::Outcomes::default();
    for seed in 0..seeds {
        outcomes += run(seed, &plan).unwrap_or_else(|failure| panic!("{plan:?}: {failure}"));
    }
    println!("{seeds} seeds of {plan:?}: {outcomes:?}");
    outcomes.assert_varied(&plan);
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
