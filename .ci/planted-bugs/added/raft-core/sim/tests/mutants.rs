//! The simulator must catch each bug that is planted in the Raft core, as its definition says.
//!
//! The seed that catches a bug may change whenever the core does. So a bug gets 1000 seeds if one
//! of the first 100 caught it, and else 10000. `QUORATE_MUTANTS=LeaseUntilQuorumCheck,VotesTwice`
//! runs only these bugs.
// It starts threads and reads the environment.
#![allow(clippy::disallowed_methods)]

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, panic, thread};

use expect_test::expect_file;
use quorate_clocks::planted::{self, Bug};
use quorate_raft_sim::{Plan, run};
use quorate_sim::Failure;

const HEAD: &str = "\
# Bugs that the simulator catches

Each row is a bug of the Raft core and the invariant that fails when the bug is planted. The simulator runs its usual mix of
faults on three to five nodes, with clients and operators, and the seeds count from 0. The same seed passes without the bug.

*No progress* is a cluster that does not recover after all faults have ended. *Panic* is a member that refuses to start from
what is on its disk. Most bugs also have a test with the same source in `raft-core/tests/known_bugs`.

| bug | known as | what is wrong | caught by | within seeds |
|---|---|---|---|--:|
";

const FOOT: &str = "
This command checks the table, and with `UPDATE_EXPECT=1` writes it from `.ci/planted-bugs/bugs/raft-core.md`.
It plants the bugs in a copy of the workspace:

```sh
cargo run --manifest-path .ci/planted-bugs/Cargo.toml cargo test --release -p quorate-raft-sim --test mutants
```

With `QUORATE_MUTANTS=VotesTwice` it prints how this bug is caught.
";

fn seeds(bug: &Bug) -> Option<u64> {
    bug.catcher.strip_suffix(" seeds")?.parse().ok()
}

fn plan(seed: u64) -> Plan {
    Plan::swarm(seed, 3 + seed % 3)
}

/// The first failure of the expected kind.
fn failure(bug: &Bug) -> Option<Failure> {
    let is_expected = |failure: &Failure| failure.kind() == bug.symptom;
    planted::with(bug.name, || {
        (0..seeds(bug)?).find_map(|seed| run(seed, &plan(seed)).err().filter(is_expected))
    })
}

/// The failure with each bug. Uses one thread per processor.
fn failures(bugs: &[&Bug]) -> Vec<Option<Failure>> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut found = Vec::new();
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(bug) = bugs.get(at) else {
                return found;
            };
            found.push((at, failure(bug)));
        }
    };
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let mut found: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let found = threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap());
        found.collect()
    });
    found.sort_by_key(|(at, _)| *at);
    found.into_iter().map(|(_, failure)| failure).collect()
}

#[test]
fn the_table_shows_the_definitions() {
    let row = |bug: &Bug| {
        let cells = [bug.name, bug.source, bug.description, bug.symptom];
        Some(format!("| {} | {} |\n", cells.join(" | "), seeds(bug)?))
    };
    let table: String = planted::ALL.iter().filter_map(row).collect();
    // The table of the source, not of this copy.
    let path = Path::new(&env::var_os("QUORATE_SOURCE").unwrap()).join("raft-core/sim/MUTANTS.md");
    expect_file![path].assert_eq(&format!("{HEAD}{table}{FOOT}"));
}

#[test]
fn every_bug_is_caught() {
    let bugs = Vec::from_iter(planted::chosen().filter(|bug| seeds(bug).is_some()));
    assert!(!bugs.is_empty(), "QUORATE_MUTANTS names no bug of the core");
    // Some bugs are caught by a panic, whose message is of no use here.
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| ()));
    let failures = failures(&bugs);
    panic::set_hook(hook);

    let mut missed = Vec::new();
    for (Bug { name, .. }, failure) in bugs.into_iter().zip(failures) {
        let Some(failure) = failure else {
            missed.push(name);
            continue;
        };
        let (kind, seed) = (failure.kind(), failure.seed);
        println!("{name}: {kind}, seed {seed}");
        println!("{failure}");
        let without_bug = run(seed, &plan(seed));
        assert!(
            without_bug.is_ok(),
            "without any bug: {}",
            without_bug.unwrap_err()
        );
    }
    assert!(missed.is_empty(), "not caught as defined: {missed:?}");
}

/// Wrong advice may stop members, so only the invariants of safety must hold.
#[test]
fn random_advice_loses_nothing() {
    use quorate_sim::Fault;

    for seed in quorate_test_kit::seeds(0..500) {
        let mut plan = plan(seed);
        let faults = plan.faults.with(Fault::Churn).without(Fault::BitRot);
        plan.faults = faults.without(Fault::MisdirectedWrites);
        plan.faults.amnesia_ppm = 900_000;
        plan.liveness /= 10;
        if let Err(failure) = planted::with("RandomAdvice", || run(seed, &plan)) {
            assert_eq!(failure.kind(), "no progress", "{failure}");
        }
    }
}
