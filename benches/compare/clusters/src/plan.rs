//! The rows of the comparison.

use std::time::Duration;

use anyhow::Result;

use crate::cluster::{Cluster, PATIENCE};
use crate::load::{Call, Outcome, Pace};
use crate::systems::{System, WRITES_PER_SNAPSHOT};
use crate::table::{RATE, Runs, Table, warn};
use crate::{Arguments, faults};

/// The systems that take turns, with Quorate first.
const MATCHES: [&[System]; 3] = [
    &[
        System::Member,
        System::Openraft,
        System::Floor,
        System::FloorWithState,
    ],
    &[System::Sqlite, System::Hiqlite],
    &[System::Service, System::Etcd],
];

/// A row of rates.
struct Rate {
    title: &'static str,
    call: Call,
    callers: u64,
    /// The calls of one run. With many writers, they fill the log from one snapshot to the next.
    count: u64,
    /// The same for the systems on SQLite, which are slower and save no snapshot of the state.
    sqlite_count: u64,
}

const SMALL_VALUES: [Rate; 5] = [
    Rate {
        title: "writes, 1 caller",
        call: Call::Write,
        callers: 1,
        count: 1_000,
        sqlite_count: 500,
    },
    Rate {
        title: "writes, 64 callers",
        call: Call::Write,
        callers: 64,
        count: WRITES_PER_SNAPSHOT,
        sqlite_count: 5_000,
    },
    Rate {
        title: "writes, 1,024 callers",
        call: Call::Write,
        callers: 1_024,
        count: WRITES_PER_SNAPSHOT,
        sqlite_count: 5_000,
    },
    Rate {
        title: "linearizable reads, 1 caller",
        call: Call::Read,
        callers: 1,
        count: 4_000,
        sqlite_count: 1_000,
    },
    Rate {
        title: "linearizable reads, 64 callers",
        call: Call::Read,
        callers: 64,
        count: 100_000,
        sqlite_count: 5_000,
    },
];

const LARGE_VALUES: Rate = Rate {
    title: "writes of 64 KiB, 16 callers",
    call: Call::LargeWrite,
    callers: 16,
    count: WRITES_PER_SNAPSHOT / 64,
    sqlite_count: 500,
};

const LONG_LINK: Rate = Rate {
    title: "round trip of 20 ms: writes, 256 callers",
    call: Call::Write,
    callers: 256,
    count: 8_000,
    sqlite_count: 2_000,
};

pub async fn compare(arguments: &Arguments) {
    for systems in MATCHES {
        let mut table = start(systems, false, arguments).await;
        small_values(&mut table).await;
        if arguments.rates {
            continue;
        }
        latencies(&mut table).await;
        kills(&mut table).await;
        rate(&mut table, &LARGE_VALUES).await;
        let gaps = table.measure(arguments.runs, has_raft, faults::hang).await;
        let title = "gap after the leader's disk hangs";
        table.show(title, "ms", None, &gaps, |gaps| mean(gaps, |gap| *gap));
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

fn has_raft(system: System) -> bool {
    !system.is_floor()
}

async fn small_values(table: &mut Table<'_>) {
    for row in &SMALL_VALUES {
        rate(table, row).await;
    }
    let peaks = table
        .measure(1, has_raft, async |cluster| Ok(cluster.peak_kib))
        .await;
    let title = "peak of a node's anonymous memory";
    table.show(title, "MB", None, &peaks, |kib| (kib[0] << 10) as f64 / 1e6);
}

/// Shows the rate over all runs, and what a call costs.
async fn rate(table: &mut Table<'_>, row: &Rate) {
    let is_wanted = |system| row.call != Call::Read || has_raft(system);
    let run = async |cluster: &mut Cluster| {
        let count = if cluster.system.has_sqlite() {
            row.sqlite_count
        } else {
            row.count
        };
        let pace = Pace::Callers(row.callers, PATIENCE / 2);
        cluster.run(row.call, count, pace).await
    };
    let runs = table.measure(table.arguments.runs, is_wanted, run).await;
    let calls = |runs: &[Outcome]| mean(runs, |run| run.calls as f64);
    table.show(row.title, RATE, None, &runs, |runs| {
        calls(runs) / mean(runs, |run| run.seconds)
    });
    let title = format!("{}: processor time of a call", row.title);
    table.show(&title, "µs", None, &runs, |runs| {
        1e6 * mean(runs, |run| run.processor_seconds) / calls(runs)
    });
    let mut all = runs.iter().flat_map(|(_, runs)| runs).flatten();
    if row.call != Call::Read && all.all(|run| run.flushes.is_some()) {
        let title = format!("{}: flushes of the disk for 1,000 calls", row.title);
        table.show(&title, "flushes", None, &runs, |runs| {
            1e3 * mean(runs, |run| run.flushes.unwrap_or(0) as f64) / calls(runs)
        });
    }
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
    let runs = table.arguments.runs;
    let run = async |cluster: &mut Cluster| {
        // A restart replays the writes since the last snapshot, so the runs spread over that cycle.
        if !cluster.system.has_sqlite() {
            let count = WRITES_PER_SNAPSHOT / u64::from(runs);
            let pace = Pace::Callers(1_024, PATIENCE / 2);
            cluster.run(Call::Write, count, pace).await?;
        }
        faults::kill(cluster).await
    };
    let runs = table.measure(runs, has_raft, run).await;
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
    rate(table, &LONG_LINK).await;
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
