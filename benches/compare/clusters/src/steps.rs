//! What one cluster does in its turn, and the figures that this gives.

use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_compare_system::harness::{Call, Outcome, Pace, WRITES_PER_SNAPSHOT};
use quorate_measure::{Role, Row, Statistic};
use tokio::time::{Instant, sleep_until};

use crate::cluster::{Cluster, Origin};
use crate::faults::{self, MAX_GAP, Outage};
use crate::node::TIMEOUT;
use crate::systems::{Kind, System};

/// Six turns give each system 45 s.
const TAIL_TURN: Duration = Duration::from_millis(7_500);
/// The longest run of a system with its state on disk.
const SHORT_RUN: Duration = Duration::from_secs(2);

pub enum Step {
    Rate(Rate),
    /// Latencies at 1,000 writes a second, at these percentiles.
    Tails(&'static [f64]),
    /// Latencies at [`Turn::half_capacity`], across snapshots.
    HalfCapacity,
    /// The median latency on long links.
    FarLatency,
    PeakMemory,
    Failover(&'static str, Outage),
    /// The failover of many groups.
    KillHost,
    Restart,
    Hang,
    InMemory(&'static str, Pace),
    /// A burst of writes, and a light load a minute later, when unused files are freed.
    Lull,
}

pub struct Rate {
    pub title: String,
    pub call: Call,
    pub origin: Origin,
    pub pace: Pace,
    /// The most calls of one run.
    pub count: u64,
    /// Whether rows show the processor time and the flushes.
    pub shows_costs: bool,
}

#[derive(Clone, Copy)]
pub struct Turn {
    /// The share of the stage's rounds that has finished.
    pub progress: f64,
    /// Half the writes per second of the slowest system.
    pub half_capacity: u64,
}

/// What one turn adds to one row.
#[derive(Clone, Copy, PartialEq)]
pub enum Sample {
    Value(f64),
    /// A gap of more than [`MAX_GAP`].
    TooLong,
    /// This machine does not count it.
    Unknown,
}

impl Step {
    pub fn includes(&self, system: &System) -> bool {
        match self {
            Self::Rate(rate) => match rate.call {
                Call::Read | Call::TinyRead => system.abilities.reads,
                // openraft leaves forwarding and clients to its users.
                _ => rate.origin == Origin::Leader || system.kind == Some(Kind::Member),
            },
            // A baseline may not know the order for a lease read.
            Self::Failover(_, Outage::CrashAfterLeaseReads) => system.role == Role::Ours,
            Self::Failover(..) | Self::Restart | Self::Hang => system.abilities.timeouts.is_some(),
            // The snapshots of this floor are not paced, so its tails would be no lower bound.
            Self::Tails(_) | Self::HalfCapacity => system.kind != Some(Kind::FloorWithState),
            Self::KillHost => system.kind == Some(Kind::Groups),
            Self::PeakMemory => system.role != Role::Floor,
            Self::FarLatency | Self::InMemory(..) | Self::Lull => true,
        }
    }

    pub fn depends_on_timeouts(&self) -> bool {
        matches!(self, Self::Failover(..) | Self::Hang)
    }

    pub fn title(&self, half_capacity: u64) -> String {
        self.rows(half_capacity).swap_remove(0).title
    }

    /// The empty rows, in the order of the samples of [`run`](Self::run).
    pub fn rows(&self, half_capacity: u64) -> Vec<Row> {
        let row = |title: &str, unit| Row::new(title, unit, Vec::new());
        let rate = |title: &str| Row {
            is_rate: true,
            ..row(title, "/s")
        };
        let median = |title: &str| Row {
            statistic: Statistic::Median,
            ..row(title, "ms")
        };
        match self {
            Self::Rate(step) => {
                let title = &step.title;
                let mut rows = vec![rate(title)];
                if step.shows_costs {
                    rows.push(row(&format!("{title}: processor time of a call"), "µs"));
                }
                if step.shows_costs && !step.call.is_read() {
                    let title = format!("{title}: flushes of the disk for 1,000 calls");
                    rows.push(row(&title, "flushes"));
                }
                rows
            }
            Self::Tails(percents) => {
                let title = |percent| format!("p{percent} at 1,000 writes a second");
                percents.iter().map(|it| row(&title(it), "ms")).collect()
            }
            Self::HalfCapacity => {
                let thousands = half_capacity / 1_000;
                let load = format!("at half the capacity, {thousands},000 writes a second");
                let names = ["p99", "longest write"];
                names
                    .map(|name| row(&format!("{name} {load}"), "ms"))
                    .into()
            }
            Self::FarLatency => {
                vec![row(
                    "round trip of 20 ms: p50 at 1,000 writes a second",
                    "ms",
                )]
            }
            Self::PeakMemory => vec![row("peak of a node's anonymous memory", "MB")],
            Self::Failover(title, _) => vec![median(title)],
            Self::KillHost => vec![median(
                "gap after the leader's process crashes, a third of 1,000 groups",
            )],
            Self::Restart => vec![row("restart, and catch up with 5,000 writes", "ms")],
            Self::Hang => vec![row("gap after the leader's disk hangs", "ms")],
            Self::InMemory(load, _) => {
                vec![rate(&format!("`Node` in memory: empty writes, {load}"))]
            }
            Self::Lull => vec![row("longest write a minute after a burst", "ms")],
        }
    }

    pub async fn run(&self, cluster: &mut Cluster<'_>, turn: Turn) -> Result<Vec<Sample>> {
        let one = |value| Ok(vec![Sample::Value(value)]);
        let tail_writes = |rate: u64| (TAIL_TURN * rate as u32).as_secs();
        match self {
            Self::Rate(rate) => rate.run(cluster).await,
            Self::Tails(percents) => latencies(cluster, 1_000, tail_writes(1_000), percents).await,
            Self::HalfCapacity => {
                let rate = turn.half_capacity;
                let whole_cycles = tail_writes(rate).next_multiple_of(WRITES_PER_SNAPSHOT);
                let count = whole_cycles.min(4 * tail_writes(rate));
                latencies(cluster, rate, count, &[99.0, 100.0]).await
            }
            Self::FarLatency => latencies(cluster, 1_000, 1_000, &[50.0]).await,
            Self::PeakMemory => one((cluster.peak_kib << 10) as f64 / 1e6),
            Self::Failover(_, outage) => {
                gap(cluster.system, faults::fail_over(cluster, *outage).await?)
            }
            Self::KillHost => one(millis(faults::kill_host(cluster).await?)),
            Self::Hang => gap(cluster.system, faults::hang(cluster).await?),
            Self::Restart => {
                // A restart replays the writes since the last snapshot, so the rounds spread over
                // that cycle.
                let count = (WRITES_PER_SNAPSHOT as f64 * turn.progress) as u64;
                if count > 0 && !cluster.system.has_state_on_disk() {
                    let pace = Pace::Callers(1_024, TIMEOUT);
                    cluster.run(Call::Write, count, pace).await?;
                }
                one(millis(faults::restart(cluster).await?))
            }
            Self::InMemory(_, pace) => one(cluster.run_in_memory(*pace).await?),
            Self::Lull => one(longest_write_in_a_lull(cluster).await?),
        }
    }
}

impl Rate {
    async fn run(&self, cluster: &mut Cluster<'_>) -> Result<Vec<Sample>> {
        let pace = match self.pace {
            Pace::Callers(callers, span) if cluster.system.has_state_on_disk() => {
                Pace::Callers(callers, span.min(SHORT_RUN))
            }
            pace => pace,
        };
        let outcome = cluster
            .run_from(self.origin, self.call, self.count, pace)
            .await?;
        let per_call = |total: f64| Sample::Value(total / outcome.calls as f64);
        let flushes = outcome.flushes.map(|flushes| 1e3 * flushes as f64);
        Ok(vec![
            Sample::Value(outcome.rate()),
            per_call(1e6 * outcome.processor_seconds),
            flushes.map_or(Sample::Unknown, per_call),
        ])
    }
}

async fn latencies(
    cluster: &mut Cluster<'_>,
    rate: u64,
    count: u64,
    percents: &[f64],
) -> Result<Vec<Sample>> {
    let pace = Pace::PerSecond(rate);
    let Outcome { mut latencies, .. } = cluster.run(Call::Write, count, pace).await?;
    latencies.sort_unstable_by(f64::total_cmp);
    let sample = |&percent| Sample::Value(percentile(&latencies, percent));
    Ok(percents.iter().map(sample).collect())
}

/// Writes about 400 MB. From 55 to 70 s later, it writes so little that no new file is needed.
async fn longest_write_in_a_lull(cluster: &mut Cluster<'_>) -> Result<f64> {
    let began = Instant::now();
    let pace = Pace::Callers(1_024, 2 * TIMEOUT);
    let burst = (cluster.run(Call::Write, 2 * WRITES_PER_SNAPSHOT, pace)).await?;
    sleep_until(began + Duration::from_secs_f64(burst.seconds + 55.0)).await;
    let lull = (cluster.run(Call::TinyWrite, 15 * 200, Pace::PerSecond(200))).await?;
    Ok(lull.latencies.into_iter().fold(0.0, f64::max))
}

fn percentile(sorted: &[f64], percent: f64) -> f64 {
    sorted[((sorted.len() - 1) as f64 * percent / 100.0) as usize]
}

fn gap(system: &System, gap: Option<Duration>) -> Result<Vec<Sample>> {
    // A rival's long gap is a result, and one of ours is a bug.
    ensure!(
        gap.is_some() || system.role != Role::Ours,
        "no write was answered within {MAX_GAP:?}"
    );
    Ok(vec![gap.map(millis).map_or(Sample::TooLong, Sample::Value)])
}

pub fn millis(span: Duration) -> f64 {
    span.as_secs_f64() * 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_the_first_thousand_numbers() {
        let sorted = Vec::from_iter((1..=1_000).map(f64::from));
        let found = [50.0, 99.0, 99.9, 100.0].map(|percent| percentile(&sorted, percent));
        assert_eq!(found, [500.0, 990.0, 999.0, 1_000.0]);
    }
}
