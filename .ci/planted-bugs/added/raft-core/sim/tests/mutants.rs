//! The simulator must catch each bug that is planted in the Raft core, as
//! `raft-core/sim/MUTANTS.md` says.
//!
//! The seed that catches a bug may change whenever the core does, so the table has a bound for it.
//! `UPDATE_EXPECT=1` updates the table. `QUORATE_MUTANTS=LeaseUntilQuorumCheck,VotesTwice` runs
//! only these bugs and prints how they fail.
// It starts threads and reads the environment.
#![allow(clippy::disallowed_methods)]

use std::fmt::Write as _;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, fs, panic, thread};

use expect_test::expect_file;
use quorate_clocks::planted::{self, Bug};
use quorate_raft_sim::{Plan, run};
use quorate_sim::Failure;

/// How many seeds a bug may take: the first number if one of the first 100 seeds caught it. Both
/// are many times what it took, so that another order of events does not let a bug escape.
const BOUNDS: [u64; 2] = [1_000, 10_000];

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
This command checks the table, and updates it with `UPDATE_EXPECT=1`. It plants the bugs in a copy of the workspace:

```sh
cargo run --manifest-path .ci/planted-bugs/Cargo.toml cargo test --release -p quorate-raft-sim --test mutants
```

With `QUORATE_MUTANTS=VotesTwice` it prints how this bug is caught.
";

/// What the table says of a bug.
#[derive(Clone, Copy)]
struct Catch<'a> {
    by: &'a str,
    within: u64,
}

/// The row of a bug, if it has one.
fn expected<'a>(table: &'a str, bug: &Bug) -> Option<Catch<'a>> {
    let name = format!("| {} |", bug.name);
    let row = table.lines().find(|line| line.starts_with(&name))?;
    let mut cells = row.trim_matches('|').rsplit('|').map(str::trim);
    let within = cells.next()?.parse().ok()?;
    let by = cells.next()?;
    Some(Catch { by, within })
}

fn plan(seed: u64) -> Plan {
    Plan::swarm(seed, 3 + seed % 3)
}

/// The first failure of the expected kind, or of any kind if none is expected.
fn failure(bug: &Bug, expected: Option<Catch<'_>>) -> Option<Failure> {
    let is_expected = |failure: &Failure| expected.is_none_or(|it| it.by == failure.kind());
    let seeds = expected.map_or(BOUNDS[1], |it| it.within);
    planted::with(bug.name, || {
        (0..seeds).find_map(|seed| run(seed, &plan(seed)).err().filter(is_expected))
    })
}

/// The failure with each bug. Uses one thread per processor.
fn failures(bugs: &[(&Bug, Option<Catch<'_>>)]) -> Vec<Option<Failure>> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut found = Vec::new();
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(&(bug, expected)) = bugs.get(at) else {
                return found;
            };
            found.push((at, failure(bug, expected)));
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
fn every_bug_is_caught() {
    let only = env::var("QUORATE_MUTANTS").ok();
    let updates = env::var_os("UPDATE_EXPECT").is_some();
    // The table of the source, not of this copy.
    let path = Path::new(&env::var_os("QUORATE_SOURCE").unwrap()).join("raft-core/sim/MUTANTS.md");
    let old_table = fs::read_to_string(&path).unwrap();
    let is_wanted = |bug: &&Bug| {
        let only = only.as_deref();
        bug.list == "raft-core"
            && only.is_none_or(|only| only.split(',').any(|one| one == bug.name))
    };
    let bugs: Vec<_> = planted::ALL
        .iter()
        .filter(is_wanted)
        .map(|bug| (bug, expected(&old_table, bug).filter(|_| !updates)))
        .collect();
    assert!(!bugs.is_empty(), "there is no bug called {only:?}");
    // Some bugs are caught by a panic, whose message is of no use here.
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| ()));
    let failures = failures(&bugs);
    panic::set_hook(hook);

    let mut table = String::new();
    let mut missed = Vec::new();
    for ((bug, expected), failure) in bugs.into_iter().zip(failures) {
        let Bug {
            name,
            source,
            description,
            ..
        } = bug;
        let Some(failure) = failure else {
            missed.push(name);
            continue;
        };
        let (kind, seed) = (failure.kind(), failure.seed);
        println!("{name}: {kind}, seed {seed}");
        if only.is_some() {
            println!("{failure}");
        }
        let without_bug = run(seed, &plan(seed));
        assert!(
            without_bug.is_ok(),
            "without any bug: {}",
            without_bug.unwrap_err()
        );
        let new = BOUNDS[usize::from(seed >= 100)];
        let within = expected.map_or(new, |it| it.within);
        writeln!(
            table,
            "| {name} | {source} | {description} | {kind} | {within} |"
        )
        .unwrap();
    }
    assert!(
        missed.is_empty(),
        "not caught as {} says: {missed:?}",
        path.display()
    );
    if only.is_none() {
        expect_file![path].assert_eq(&format!("{HEAD}{table}{FOOT}"));
    }
}

/// Wrong advice may stop members, so only the invariants of safety must hold.
#[test]
fn random_advice_loses_nothing() {
    use quorate_sim::{Fault, Faults};

    for seed in quorate_test_kit::seeds(0..500) {
        let mut plan = plan(seed);
        let faults = plan.faults.with(Fault::Churn).without(Fault::BitRot);
        plan.faults = Faults {
            amnesia_ppm: 900_000,
            ..faults.without(Fault::MisdirectedWrites)
        };
        plan.liveness /= 10;
        if let Err(failure) = planted::with("RandomAdvice", || run(seed, &plan)) {
            assert_eq!(failure.kind(), "no progress", "{failure}");
        }
    }
}
