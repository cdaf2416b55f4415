//! What thousands of idle Raft groups of three members cost in one process: processor time and
//! memory.

use std::hint::black_box;
use std::time::{Duration, Instant};

use quorate_benches::MultiCluster;

use crate::Meter;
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
    /// Memory of all groups. `None` without a [`Meter`].
    bytes: Option<i64>,
    /// Nanoseconds per group, for each round.
    nanos: Vec<f64>,
}

pub(crate) fn report(arguments: &Arguments, meter: Option<Meter>) {
    let Arguments {
        groups,
        rounds,
        output,
    } = *arguments;
    output.explain(&format!(
        "{groups} idle groups of three members in one thread.\nProcessor time per group and \
         heartbeat interval, for the ticks, heartbeats and answers of all members.\nEach system \
         has {rounds} intervals, in turn."
    ));
    let mut systems = systems(groups, meter);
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
        output.explain("\nTo measure the memory, too, run cargo with `--bin count-memory`.");
    } else {
        output.show(&Row::new("memory of a quiet group", "bytes", bytes));
    }
}

fn systems(groups: u64, meter: Option<Meter>) -> [System; 3] {
    [
        system(
            "quorate, awake",
            || MultiCluster::new(groups, None),
            MultiCluster::round,
            meter,
        ),
        system(
            "quorate, asleep",
            || MultiCluster::new(groups, Some(Duration::from_secs(1))),
            MultiCluster::round,
            meter,
        ),
        system(
            "raft-rs",
            || RaftRsGroups::new(groups),
            RaftRsGroups::round,
            meter,
        ),
    ]
}

fn system<C: 'static>(
    name: &'static str,
    make: impl Fn() -> C,
    round: fn(&mut C),
    meter: Option<Meter>,
) -> System {
    let mut measured = None;
    let bytes = meter.map(|meter| meter(&mut || measured = Some(make())).kept_bytes);
    let mut cluster = measured.unwrap_or_else(make);
    System {
        name,
        round: Box::new(move || round(black_box(&mut cluster))),
        bytes,
        nanos: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_takes_at_most_a_tenth_of_the_memory_of_raft_rs() {
        let meter: Meter = |work| crate::Allocated {
            kept_bytes: allocation_counter::measure(work).bytes_current,
            peak_bytes: 0,
        };
        let systems = systems(3_000, Some(meter));
        let [awake, asleep, theirs] = systems.map(|system| system.bytes.expect("counted"));
        assert!(awake * 10 <= theirs, "{awake} {theirs}");
        assert!(asleep * 10 <= theirs, "{asleep} {theirs}");
    }
}
