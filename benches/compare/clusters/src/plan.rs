//! The rows of the comparison.

use std::time::Duration;

use anyhow::Result;

use crate::cluster::{Cluster, UNLIMITED};
use crate::load::{Call, Outcome, Pace};
use crate::systems::System;
use crate::table::{RATE, Runs, Table, warn};
use crate::{Arguments, faults};

/// The systems that take turns, with Quorate first.
const MATCHES: [&[System]; 3] = [
    &[System::Member, System::Openraft, System::Floor],
    &[System::Sqlite, System::Hiqlite],
    &[System::Service, System::Etcd],
];

pub async fn compare(arguments: &Arguments) {
    for systems in MATCHES {
        let mut table = start(systems, false, arguments).await;
        small_values(&mut table).await;
        if arguments.rates {
            continue;
        }
        latencies(&mut table).await;
        kills(&mut table).await;
        rate(
            &mut table,
            "writes of 64 KiB, 16 callers",
            Call::LargeWrite,
            16,
            600,
        )
        .await;
        let gaps = table.measure(1, has_state, faults::hang).await;
        table.show(
            "gap after the leader's disk hangs",
            "ms",
            None,
            &gaps,
            |gaps| gaps[0],
        );
        drop(table);
        long_links(&mut start(systems, true, arguments).await).await;
    }
}

async fn start<'a>(systems: &[System], is_far: bool, arguments: &'a Arguments) -> Table<'a> {
    let mut clusters = Vec::new();
    for &system in systems {
        if arguments.only.is_empty() || arguments.only.contains(&system) {
            let cluster = warm_cluster(system, is_far, arguments).await;
            clusters.push((
                system,
                cluster.inspect_err(|error| warn(system, error)).ok(),
            ));
        }
    }
    Table {
        arguments,
        clusters,
    }
}

async fn warm_cluster(system: System, is_far: bool, arguments: &Arguments) -> Result<Cluster> {
    let mut cluster = Cluster::start(system, is_far, arguments).await?;
    if !is_far {
        cluster.fill().await?;
    }
    // Opens the connections of the callers. After a first snapshot, logs also reuse their files.
    let pace = Pace::Callers(
        1_024,
        Duration::from_millis(if is_far { 100 } else { 4_000 }),
    );
    if let Err(error) = cluster.run(Call::Write, 110_000, pace).await {
        warn(system, &error);
    }
    Ok(cluster)
}

fn has_state(system: System) -> bool {
    system != System::Floor
}

async fn small_values(table: &mut Table<'_>) {
    rate(table, "writes, 1 caller", Call::Write, 1, 600).await;
    rate(table, "writes, 64 callers", Call::Write, 64, 2_000).await;
    rate(table, "writes, 1,024 callers", Call::Write, 1_024, 2_000).await;
    rate(table, "linearizable reads, 1 caller", Call::Read, 1, 200).await;
    rate(table, "linearizable reads, 64 callers", Call::Read, 64, 300).await;
    let peaks = table
        .measure(1, has_state, async |cluster| Ok(cluster.peak_kib))
        .await;
    let title = "peak of a node's anonymous memory";
    table.show(title, "MB", None, &peaks, |kib| (kib[0] << 10) as f64 / 1e6);
}

/// Shows the rate over all runs. A median would hide the runs with a snapshot.
async fn rate(table: &mut Table<'_>, title: &str, call: Call, callers: u64, millis: u64) {
    let pace = Pace::Callers(callers, Duration::from_millis(millis));
    let is_wanted = |system| call != Call::Read || has_state(system);
    let run = async |cluster: &mut Cluster| cluster.run(call, UNLIMITED, pace).await;
    let runs = table.measure(table.arguments.runs, is_wanted, run).await;
    table.show(title, RATE, None, &runs, |runs| {
        mean(runs, |run| run.calls as f64) / mean(runs, |run| run.seconds)
    });
}

async fn latencies(table: &mut Table<'_>) {
    let runs = at_rate(table, 1_000, 2 * table.arguments.runs, &[]).await;
    for percent in [50.0, 99.0, 99.9] {
        let title = format!("p{percent} at 1,000 writes a second");
        table.show(&title, "ms", None, &runs, |runs| percentile(runs, percent));
    }
    let mut overloaded = Vec::new();
    for rate in (0..8).map(|step| 500 << step) {
        let runs = at_rate(table, rate, 1, &overloaded).await;
        let title = format!("curve: p99 with a load of {rate}");
        table.show(&title, "ms", Some(rate), &runs, |runs| {
            percentile(runs, 99.0)
        });
        for (system, runs) in runs {
            if runs.is_none_or(|runs| percentile(&runs, 50.0) > 50.0) {
                overloaded.push(system);
            }
        }
    }
}

/// Each run takes a second.
async fn at_rate(table: &mut Table<'_>, rate: u64, runs: u32, except: &[System]) -> Runs<Outcome> {
    let run =
        async |cluster: &mut Cluster| cluster.run(Call::Write, rate, Pace::PerSecond(rate)).await;
    table
        .measure(runs, |system| !except.contains(&system), run)
        .await
}

async fn kills(table: &mut Table<'_>) {
    let runs = table
        .measure(table.arguments.runs, has_state, faults::kill)
        .await;
    let titles = [
        "gap after the leader is killed",
        "restart, and catch up with 5,000 writes",
    ];
    for (at, title) in titles.into_iter().enumerate() {
        table.show(title, "ms", None, &runs, |runs| mean(runs, |run| run[at]));
    }
}

async fn long_links(table: &mut Table<'_>) {
    let runs = at_rate(table, 1_000, table.arguments.runs, &[]).await;
    let title = "round trip of 20 ms: p99 at 1,000 writes a second";
    table.show(title, "ms", None, &runs, |runs| percentile(runs, 99.0));
    rate(
        table,
        "round trip of 20 ms: writes, 256 callers",
        Call::Write,
        256,
        500,
    )
    .await;
}

fn mean<T>(runs: &[T], figure: impl Fn(&T) -> f64) -> f64 {
    runs.iter().map(figure).sum::<f64>() / runs.len() as f64
}

fn percentile(runs: &[Outcome], percent: f64) -> f64 {
    let mut all: Vec<_> = runs
        .iter()
        .flat_map(|run| &run.latencies)
        .copied()
        .collect();
    all.sort_unstable_by(f64::total_cmp);
    all[((all.len() - 1) as f64 * percent / 100.0) as usize]
}
