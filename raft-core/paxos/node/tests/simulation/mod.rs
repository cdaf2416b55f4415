//! The shipped node on simulated computers, with redb on their disks.
//!
//! `QUORATE_SEEDS=100..200` chooses other seeds. A failure prints the smallest plan that fails
//! alike, and its last events.
//!
//! Other tests cover the cases that are not simulated:
//!
//! - `processes.rs`: TCP, timers, file locks, and races between threads.
//! - `disks.rs`: a database that was copied while its node ran.
//! - `upgrade.rs`: peers with another driver.
//! - `.ci/release rolling_upgrades`: nodes of the last release.
//! - `known_bugs/acceptor.rs` of `quorate-paxos`: the limit for writes that wait for a disk.

mod accidents;
mod bad_machine;
mod clients;
mod devices;
mod history;
mod member;
mod operator;
mod run;
mod slips;
mod volumes;

use std::fmt::Write as _;

use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Report, shrink};
use quorate_sim::Failure;
use quorate_test_kit::{bound, is_thorough, seeds};

use run::{UNDECIDED, lab, plan};

const SEEDS: std::ops::Range<u64> = 8..36;

/// The default seeds take each of these.
const PATHS: &[&str] = &[
    "a change is incomplete",
    "a change is refused",
    "a change meets another one",
    "a disk ends a node",
    "a disk is full",
    "a file operation fails",
    "a future is dropped",
    "a node ends on a lost disk",
    "a node ends on a restored database",
    "a node shuts down",
    "a node starts on a database alone",
    "a node starts on an empty directory",
    "a node starts on an older database",
    "a node starts on an older directory",
    "a node that ends still has its directory",
    "a settled read ends a write",
    "a shutdown is not awaited",
    "a start cannot make its directory",
    "a start cannot write its file",
    "a swap of a cell is sent again",
    "a worker stalls",
    "a write finds another version",
    "a write has an unknown outcome",
    "a write is applied",
    "a write is not done",
    "a write is refused",
    "dies in a rename",
    "dies in a sync",
    "dies in a write",
    "dies in the sync of a directory",
    "dies while it creates a file",
    "the last handle is dropped",
    "the members change",
    "the power fails",
    "the runtime is dropped",
];

fn run(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    run::run(&mut lab(seed, plan), plan)
}

/// Also returns all messages, file operations and results.
fn traced(seed: u64, plan: &Plan) -> (Result<Report, Failure>, Vec<String>) {
    let mut lab = lab(seed, plan);
    lab.record_trace();
    (run::run(&mut lab, plan), lab.trace())
}

#[test]
fn nodes_keep_their_promises() {
    let mut sum = Report::default();
    let mut failures = Vec::new();
    let seeds = seeds(bound(0..4, SEEDS));
    for seed in seeds.clone() {
        match run(seed, &plan(seed)) {
            Ok(report) => sum.add(&report),
            Err(failure) => failures.push(failure),
        }
    }
    println!("{sum}");
    if let Some(first) = failures.first() {
        panic!("{}", describe(first, &failures));
    }
    if is_thorough() {
        assert_eq!(sum.never(PATHS), [""; 0], "rare paths were never taken");
    }
    let undecided = sum.paths.get(UNDECIDED).copied().unwrap_or_default();
    assert!(
        undecided <= seeds.count() as u64 / 200,
        "{undecided} histories are undecided"
    );
}

fn describe(first: &Failure, all: &[Failure]) -> String {
    let seed = first.seed;
    let small = shrink(&plan(seed), first, &mut |plan| run(seed, plan)).plan;
    let (_, trace) = traced(seed, &small);
    let mut text = trace[trace.len().saturating_sub(100)..].join("\n");
    let Plan {
        nodes,
        faults,
        safety,
        ..
    } = small;
    writeln!(
        text,
        "\nseed {seed} also fails with {nodes} nodes, for {safety:?}, with these faults: {faults}"
    )
    .unwrap();
    for failure in all {
        writeln!(text, "seed {}: {}", failure.seed, failure.what).unwrap();
    }
    text
}

#[test]
fn a_seed_repeats_each_message_and_file_operation() {
    for seed in seeds(SEEDS).take(2) {
        let [(one, first), (other, second)] = [(); 2].map(|()| traced(seed, &plan(seed)));
        let difference = first.iter().zip(&second).find(|(one, other)| one != other);
        assert_eq!(difference, None, "seed {seed}");
        assert!(
            first
                .iter()
                .any(|line| line.ends_with("Sync /data/paxos/registers.redb"))
        );
        assert_eq!(one, other);
    }
}

#[test]
#[ignore = "prints all events of the first seed"]
fn print_a_trace() {
    let seed = seeds(SEEDS).start;
    let (ran, trace) = traced(seed, &plan(seed));
    println!("{}", trace.join("\n"));
    ran.unwrap_or_else(|failure| panic!("{}", failure.what));
}
