//! What thousands of idle Raft groups of three members cost in one process: processor time and memory.

use std::hint::black_box;
use std::time::{Duration, Instant};

use quorate_benches::MultiCluster;

use crate::measure::Summary;
use crate::output::{Output, Row};
use crate::raft_rs::RaftRsGroups;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Number of groups, each with three members
    #[arg(long, default_value_t = 10_000)]
    groups: u64,
    /// Heartbeat intervals to measure for each system
    #[arg(long, default_value_t = 200)]
    rounds: usize,
    #[command(flatten)]
    output: Output,
}

/// A system whose groups all have a leader and are idle.
struct System {
    name: &'static str,
    /// Runs one heartbeat interval of all groups.
    round: Box<dyn FnMut()>,
    /// Memory of all groups. `None` without the feature `bytes`.
    bytes: Option<i64>,
    /// Nanoseconds per group, for each round.
    nanos: Vec<f64>,
}

pub(crate) fn report(arguments: &Arguments) {
    let Arguments {
        groups,
        rounds,
        output,
    } = *arguments;
    output.explain(&format!(
        "{groups} idle groups of three members in one thread.\n\
         Processor time per group and heartbeat interval, for the ticks, heartbeats and answers of all members.\n\
         Each system has {rounds} intervals, in turn."
    ));
    let mut systems = systems(groups);
    for _ in 0..rounds {
        for system in &mut systems {
            let started = Instant::now();
            (system.round)();
            let nanos = started.elapsed().as_nanos() as f64;
            system.nanos.push(nanos / groups as f64);
        }
    }
    let bytes = systems.iter().filter_map(|system| {
        let bytes = system.bytes? as f64 / groups as f64;
        Some(Summary::exact(system.name, bytes))
    });
    let bytes: Vec<_> = bytes.collect();
    let time = systems.map(|system| Summary::of(system.name, system.nanos));
    output.show(&Row::new(
        "a quiet group, for a heartbeat interval",
        "ns",
        time.into(),
    ));
    if bytes.is_empty() {
        output.explain("\nTo measure the memory, too, build with `--features bytes`.");
    } else {
        output.show(&Row::new("memory of a quiet group", "bytes", bytes));
    }
}

fn systems(groups: u64) -> [System; 3] {
    [
        system(
            "quorate, awake",
            || MultiCluster::new(groups, None),
            MultiCluster::round,
        ),
        system(
            "quorate, asleep",
            || MultiCluster::new(groups, Some(Duration::from_secs(1))),
            MultiCluster::round,
        ),
        system("raft-rs", || RaftRsGroups::new(groups), RaftRsGroups::round),
    ]
}

fn system<C: 'static>(name: &'static str, make: impl FnOnce() -> C, round: fn(&mut C)) -> System {
    let (mut cluster, bytes) = with_memory(make);
    System {
        name,
        round: Box::new(move || round(black_box(&mut cluster))),
        bytes,
        nanos: Vec::new(),
    }
}

/// Returns what `make` returns, and the bytes that it has allocated and not freed.
#[cfg(any(test, feature = "bytes"))]
fn with_memory<C>(make: impl FnOnce() -> C) -> (C, Option<i64>) {
    let mut made = None;
    let counts = allocation_counter::measure(|| made = Some(make()));
    (made.expect("`measure` runs it"), Some(counts.bytes_current))
}

#[cfg(not(any(test, feature = "bytes")))]
fn with_memory<C>(make: impl FnOnce() -> C) -> (C, Option<i64>) {
    (make(), None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_takes_at_most_a_tenth_of_the_memory_of_raft_rs() {
        let [awake, asleep, theirs] = systems(3_000).map(|system| system.bytes.expect("counted"));
        assert!(awake * 10 <= theirs, "{awake} {theirs}");
        assert!(asleep * 10 <= theirs, "{asleep} {theirs}");
    }
}
