//! The rows of the comparison.

mod latency;
mod small;

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cluster::{Cluster, PATIENCE, Setup};
use crate::load::{Call, ENDLESS, Outcome, Pace};
use crate::systems::{System, WRITES_PER_SNAPSHOT};
use crate::table::{Failures, RATE, Runs, Table, warn};
use crate::{Arguments, faults};
use latency::{at_rate, percentile};

/// A group of rows.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Rows {
    /// Writes and reads of 1,000 bytes, and the peak of memory
    Rates,
    /// Latencies at fixed rates
    Latency,
    /// A killed leader, a restart and a hanging disk
    Faults,
    /// Writes of 64 KiB
    Large,
    /// A round trip of 20 ms
    Far,
    /// Writes of 16 bytes, also in batches, on a follower and from clients
    Small,
    /// Empty writes, with the log and the network in memory
    Memory,
}

/// The systems that take turns, with Quorate first.
const MATCHES: [&[System]; 3] = [
    &[
        System::Member,
        System::Openraft,
        System::MemberBaseline,
        System::Floor,
        System::FloorWithState,
    ],
    &[System::Sqlite, System::Hiqlite, System::SqliteBaseline],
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

/// Measures all wanted rows, and then fails if a system has failed in one.
pub async fn compare(arguments: &Arguments) -> Result<()> {
    let wants = |rows| arguments.rows.is_empty() || arguments.rows.contains(&rows);
    let failures = Failures::default();
    let start = async |systems: &[System], setup| Table {
        arguments,
        failures: &failures,
        clusters: start_all(systems, setup, arguments).await,
    };
    for systems in MATCHES {
        let with_state = [Rows::Rates, Rows::Latency, Rows::Faults, Rows::Large];
        if with_state.into_iter().any(wants) {
            large_state(&mut start(systems, Setup::Large).await, wants).await;
        }
        if wants(Rows::Far) {
            long_links(&mut start(systems, Setup::Far).await).await;
        }
    }
    if wants(Rows::Small) {
        let systems = [System::Member, System::Openraft, System::MemberBaseline];
        small::on_disk(&mut start(&systems, Setup::Small).await).await;
    }
    if wants(Rows::Memory) {
        let systems = [System::Node, System::Openraft, System::NodeBaseline];
        small::in_memory(&mut start(&systems, Setup::InMemory).await).await;
    }
    let failures = failures.take().into_iter();
    let failures = Vec::from_iter(failures.map(|(name, row)| format!("{name} failed in {row:?}")));
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    Ok(())
}

async fn large_state(table: &mut Table<'_>, wants: impl Fn(Rows) -> bool) {
    if wants(Rows::Rates) {
        small_values(table).await;
    }
    if wants(Rows::Latency) {
        latency::measure(table).await;
    }
    if wants(Rows::Faults) {
        kills(table).await;
    }
    if wants(Rows::Large) {
        rate(table, &LARGE_VALUES).await;
    }
    if wants(Rows::Faults) {
        let gaps = table
            .measure(table.arguments.runs, has_raft, faults::hang)
            .await;
        let title = "gap after the leader's disk hangs";
        table.show(title, "ms", None, &gaps, |gaps| mean(gaps, |gap| *gap));
    }
}

async fn start_all(
    systems: &[System],
    setup: Setup,
    arguments: &Arguments,
) -> Vec<(System, Option<Cluster>)> {
    let mut clusters = Vec::new();
    for &system in systems {
        let is_wanted = arguments.only.is_empty() || arguments.only.contains(&system.kind());
        if is_wanted && (arguments.baseline.is_some() || !system.is_baseline()) {
            let cluster = warm_cluster(system, setup, arguments).await;
            clusters.push((
                system,
                cluster.inspect_err(|error| warn(system, error)).ok(),
            ));
        }
    }
    clusters
}

async fn warm_cluster(system: System, setup: Setup, arguments: &Arguments) -> Result<Cluster> {
    let mut cluster = Cluster::start(system, setup, arguments).await?;
    // Opens the connections of the callers. After a first snapshot, logs also reuse their files.
    let pace = |millis| Pace::Callers(1_024, Duration::from_millis(millis));
    let error = match setup {
        Setup::Large => {
            cluster.fill().await?;
            cluster.run(Call::Write, 110_000, pace(4_000)).await.err()
        }
        Setup::Small => cluster
            .run(Call::TinyWrite, ENDLESS, pace(5_000))
            .await
            .err(),
        Setup::Far => cluster.run(Call::Write, 110_000, pace(100)).await.err(),
        Setup::InMemory => cluster.run_in_memory(pace(200)).await.err(),
    };
    if let Some(error) = error {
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
    let is_service = matches!(runs.first(), Some((System::Service | System::Etcd, _)));
    let read = if is_service { "GET" } else { "read_inline" };
    let title = row.title.replace("reads", &format!("reads (`{read}`)"));
    table.show(&title, RATE, None, &runs, |runs| {
        calls(runs) / mean(runs, |run| run.seconds)
    });
    show_processor_time(table, row.title, &runs);
    let mut all = runs.iter().flat_map(|(_, runs)| runs).flatten();
    if row.call != Call::Read && all.all(|run| run.flushes.is_some()) {
        let title = format!("{}: flushes of the disk for 1,000 calls", row.title);
        table.show(&title, "flushes", None, &runs, |runs| {
            1e3 * mean(runs, |run| run.flushes.unwrap_or(0) as f64) / calls(runs)
        });
    }
}

fn show_processor_time(table: &Table<'_>, title: &str, runs: &Runs<Outcome>) {
    let title = format!("{title}: processor time of a call");
    table.show(&title, "µs", None, runs, |runs| {
        1e6 * mean(runs, |run| run.processor_seconds) / mean(runs, |run| run.calls as f64)
    });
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
    let runs = at_rate(table, 1_000, table.arguments.runs, |_| true).await;
    let title = "round trip of 20 ms: p99 at 1,000 writes a second";
    table.show(title, "ms", None, &runs, |runs| percentile(runs, 99.0));
    rate(table, &LONG_LINK).await;
}

fn mean<T>(runs: &[T], figure: impl Fn(&T) -> f64) -> f64 {
    runs.iter().map(figure).sum::<f64>() / runs.len() as f64
}
