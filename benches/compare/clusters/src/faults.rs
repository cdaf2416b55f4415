//! What a cluster does when its leader dies, or the leader's disk hangs.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::future::select_ok;
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, Node, PATIENCE, Process};
use crate::load::{Call, Order, Pace};

/// A longer gap counts as infinite.
pub const MAX_GAP: Duration = Duration::from_secs(15);
const MISSED_WRITES: u64 = 5_000;

/// Kills the leader, and starts it again after more writes. Returns the gap, and the time from the
/// start until the node has applied these writes, in milliseconds.
pub async fn kill(cluster: &mut Cluster) -> Result<[f64; 2]> {
    let old = cluster.leader().await?;
    cluster.nodes[old].process.0.kill()?;
    let gap = longest_gap(cluster, Duration::from_millis(100)).await;
    let numbers = cluster.numbers(MISSED_WRITES);
    let writes = Order::Run(Call::Write, numbers.clone(), Pace::Callers(64, PATIENCE));
    let written = async { cluster.nodes[cluster.leader().await?].ask(writes).await }.await;
    let started = Instant::now();
    cluster.nodes[old].restart()?;
    written?;
    cluster.nodes[old]
        .insist(Order::Check(Call::Write, numbers))
        .await?;
    Ok([gap, started.elapsed().as_secs_f64() * 1e3])
}

/// Lets every sync of the leader hang. Returns the gap in milliseconds.
pub async fn hang(cluster: &mut Cluster) -> Result<f64> {
    const SYNCS: &str = "fsync,fdatasync,msync";
    let leader = cluster.nodes[cluster.leader().await?].process.0.id();
    // A preloaded library would not reach the system calls of Go.
    let options =
        format!("-f -o /dev/null -p {leader} -e trace={SYNCS} -e inject={SYNCS}:delay_enter=60s");
    let strace = Command::new("strace")
        .args(options.split(' '))
        .stderr(Stdio::piped())
        .spawn();
    let mut strace = Process(strace.context("cannot start strace")?);
    let mut said = String::new();
    BufReader::new(strace.0.stderr.as_mut().context("strace has no output")?)
        .read_line(&mut said)?;
    ensure!(said.contains("attached"), "{said}");
    let gap = longest_gap(cluster, Duration::from_secs(3)).await;
    drop(strace);
    if gap.is_finite() {
        // Waits until the former leader has caught up.
        cluster
            .run(Call::Write, 1, Pace::Callers(1, PATIENCE))
            .await?;
    }
    Ok(gap)
}

/// Writes for at least `span`, and returns the longest time without an answer.
async fn longest_gap(cluster: &mut Cluster, span: Duration) -> f64 {
    let started = Instant::now();
    let mut longest = Duration::ZERO;
    while started.elapsed() < span {
        let write = Order::Run(Call::Write, cluster.numbers(1), Pace::Callers(1, PATIENCE));
        let tries = cluster
            .nodes
            .iter()
            .map(|node| Box::pin(as_leader(node, write.clone())));
        let sent = Instant::now();
        if !matches!(timeout(MAX_GAP, select_ok(tries)).await, Ok(Ok(_))) {
            return f64::INFINITY;
        }
        longest = longest.max(sent.elapsed());
        sleep(Duration::from_millis(5)).await;
    }
    longest.as_secs_f64() * 1e3
}

async fn as_leader(node: &Node, order: Order) -> Result<()> {
    node.insist(Order::Lead).await?;
    node.insist(order).await
}
