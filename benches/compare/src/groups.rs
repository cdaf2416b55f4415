//! What thousands of idle Raft groups of three members cost in one process: processor time and
//! memory.

use std::hint::black_box;
use std::time::Duration;

use quorate_benches::MultiCluster;
use quorate_measure::{MIN_PAIRS, Rounds, Row, Summary, method};

use crate::Meter;
use crate::measure::{System, at_least_one};
use crate::output::Output;
use crate::raft_rs::RaftRsGroups;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Number of groups, each with three members
    #[arg(long, default_value_t = 10_000, value_parser = at_least_one::<u64>)]
    groups: u64,
    /// Heartbeat intervals to measure for each system. They are divided among 6 runs
    #[arg(long, default_value_t = 200)]
    rounds: usize,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn report(arguments: &Arguments, meter: Option<Meter>) {
    let Arguments {
        groups,
        rounds,
        output,
    } = *arguments;
    output.explain(&format!(
        "{groups} idle groups of three members in one thread.\nProcessor time per group and \
         heartbeat interval, for the ticks, heartbeats and answers of all members.\n{}",
        method(MIN_PAIRS)
    ));
    let systems = systems(groups);
    let with_control = systems.iter().chain(systems.first());
    let mut instances: Vec<_> = with_control.map(|system| (system.start)()).collect();
    let intervals = rounds.div_ceil(MIN_PAIRS).max(1);
    let names = systems.iter().map(|system| &system.name);
    // The systems take turns after each interval, because a real one finds the caches cold.
    let mut times = Rounds::new(names, MIN_PAIRS * intervals).measure_instances(|at| {
        let started = crate::processor_time();
        let groups = instances[at]();
        (crate::processor_time() - started).as_nanos() as f64 / groups as f64
    });
    drop(instances);
    // A run is the arithmetic mean of its intervals, so that periodic work counts in full.
    for time in &mut times {
        let mean = |run: &[f64]| run.iter().sum::<f64>() / run.len() as f64;
        *time = Summary::of(
            &time.name,
            time.samples.chunks(intervals).map(mean).collect(),
        );
    }
    output.show(&Row::new(
        "a quiet group, for a heartbeat interval",
        "ns",
        times,
    ));
    if let Some(meter) = meter {
        let bytes = systems.map(|system| {
            Summary::exact(
                &system.name,
                kept_bytes(&system, meter) as f64 / groups as f64,
            )
        });
        output.show(&Row::new("memory of a quiet group", "bytes", bytes.into()));
    } else {
        output.explain("\nTo measure the memory, too, run cargo with `--bin count-memory`.");
    }
}

fn kept_bytes(system: &System<'_>, meter: Meter) -> i64 {
    let mut instance = None;
    meter(&mut || instance = Some((system.start)())).kept_bytes
}

fn systems(groups: u64) -> [System<'static>; 3] {
    let awake = |groups| MultiCluster::new(groups, None);
    let asleep = |groups| MultiCluster::new(groups, Some(Duration::from_secs(1)));
    [
        system("quorate, awake", groups, awake, MultiCluster::round),
        system("quorate, asleep", groups, asleep, MultiCluster::round),
        system("raft-rs", groups, RaftRsGroups::new, RaftRsGroups::round),
    ]
}

/// A system whose step is one heartbeat interval of all groups.
fn system<C: 'static>(
    name: &str,
    groups: u64,
    make: fn(u64) -> C,
    round: fn(&mut C),
) -> System<'static> {
    System::new(name, move || {
        let mut cluster = make(groups);
        move || {
            round(black_box(&mut cluster));
            groups
        }
    })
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
        let [awake, asleep, theirs] = systems(3_000).map(|system| kept_bytes(&system, meter));
        assert!(awake * 10 <= theirs, "{awake} {theirs}");
        assert!(asleep * 10 <= theirs, "{asleep} {theirs}");
    }
}
