//! Latencies at rates that the systems can sustain. Above those, a latency only grows with the
//! length of the run.

use std::time::Duration;

use crate::cluster::Cluster;
use crate::load::{Call, Outcome, Pace};
use crate::systems::{System, WRITES_PER_SNAPSHOT};
use crate::table::{Runs, Table};

/// A curve ends at this share of its system's capacity.
const HIGHEST_LOAD: f64 = 0.75;

pub async fn measure(table: &mut Table<'_>) {
    let runs = at_rate(table, 1_000, 2 * table.arguments.runs, |_| true).await;
    for percent in [50.0, 99.0, 99.9] {
        let title = format!("p{percent} at 1,000 writes a second");
        table.show(&title, "ms", None, &runs, |runs| percentile(runs, percent));
    }
    let capacities = capacities(table).await;
    curves(table, &capacities).await;
    across_snapshots(table, &capacities).await;
}

/// The writes per second of each system, with 1,024 callers.
async fn capacities(table: &mut Table<'_>) -> Vec<(System, f64)> {
    let pace = Pace::Callers(1_024, Duration::from_secs(5));
    let run =
        async |cluster: &mut Cluster| cluster.run(Call::Write, WRITES_PER_SNAPSHOT, pace).await;
    let mut capacities = Vec::new();
    for (system, runs) in table.measure(1, |_| true, run).await {
        match runs {
            Some(runs) => capacities.push((system, runs[0].rate())),
            None => table.fail(system, "capacity"),
        }
    }
    capacities
}

async fn curves(table: &mut Table<'_>, capacities: &[(System, f64)]) {
    for rate in (0..8).map(|step| 500_u64 << step) {
        let sustains = |&(_, capacity): &(System, f64)| rate as f64 <= HIGHEST_LOAD * capacity;
        // A row compares the others with the first system.
        if !capacities.first().is_some_and(sustains) {
            break;
        }
        let is_wanted = |system| capacities.iter().any(|it| it.0 == system && sustains(it));
        let runs = at_rate(table, rate, 1, is_wanted).await;
        let title = format!("curve: p99 with a load of {rate}");
        table.show(&title, "ms", Some(rate), &runs, |runs| {
            percentile(runs, 99.0)
        });
    }
}

/// `Member` and openraft get the same load: half the capacity of the slower one. The other pairs
/// would need minutes for their cycles of snapshots.
async fn across_snapshots(table: &mut Table<'_>, capacities: &[(System, f64)]) {
    let is_compared = |system| matches!(system, System::Member | System::Openraft);
    let compared = capacities.iter().filter(|(system, _)| is_compared(*system));
    let Some(lowest) = compared.map(|&(_, capacity)| capacity).reduce(f64::min) else {
        return;
    };
    let thousands = (lowest / 2e3).round().max(1.0) as u64;
    let pace = Pace::PerSecond(1_000 * thousands);
    let run =
        async |cluster: &mut Cluster| cluster.run(Call::Write, WRITES_PER_SNAPSHOT, pace).await;
    let is_wanted = |system: System| is_compared(system.kind());
    let runs = table.measure(table.arguments.runs, is_wanted, run).await;
    for (name, percent) in [("p99", 99.0), ("longest write", 100.0)] {
        let title = format!("{name} at half the capacity, {thousands},000 writes a second");
        table.show(&title, "ms", None, &runs, |runs| percentile(runs, percent));
    }
}

/// Each run takes a second.
pub async fn at_rate(
    table: &mut Table<'_>,
    rate: u64,
    runs: u32,
    is_wanted: impl Fn(System) -> bool,
) -> Runs<Outcome> {
    let run =
        async |cluster: &mut Cluster| cluster.run(Call::Write, rate, Pace::PerSecond(rate)).await;
    table.measure(runs, is_wanted, run).await
}

pub fn percentile(runs: &[Outcome], percent: f64) -> f64 {
    let mut all: Vec<_> = runs
        .iter()
        .flat_map(|run| &run.latencies)
        .copied()
        .collect();
    all.sort_unstable_by(f64::total_cmp);
    all[((all.len() - 1) as f64 * percent / 100.0) as usize]
}
