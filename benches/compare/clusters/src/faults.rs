//! What a cluster does when its leader crashes or freezes, or the leader's disk hangs.

use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::future::{select_ok, try_join_all};
use quorate_compare_system::harness::{Acknowledged, Call, Order, Pace, Task};
use quorate_measure::random_order;
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, demand_writes};
use crate::node::{Node, Process, TIMEOUT};
use crate::systems::Kind;

/// The longest wait for a write. A longer gap is `None`.
pub const MAX_GAP: Duration = Duration::from_secs(15);
const KEPT_WRITES: u64 = 1_000;
const MISSED_WRITES: u64 = 5_000;
/// The time between the creation of the groups and the kill of their host.
const GROUPS_IDLE_FOR: Duration = Duration::from_secs(10);

/// How the leader's process fails.
#[derive(Clone, Copy, PartialEq)]
pub enum Outage {
    /// `SIGKILL`, which closes its ports.
    Crash,
    /// The same after three lease reads, one each second.
    CrashAfterLeaseReads,
    /// `SIGSTOP`. The others hear nothing, as from a dead machine.
    Freeze,
}

/// Lets the leader fail after a few writes, and returns the time until another node answers one.
/// The service has a lock in use, which must outlast the failover.
pub async fn fail_over(cluster: &mut Cluster<'_>, outage: Outage) -> Result<Option<Duration>> {
    let old = cluster.leader().await?;
    let leader = &cluster.nodes[old];
    let renew = Order::Perform(Task::RenewLock);
    let has_lock = cluster.system.kind == Some(Kind::Service);
    if has_lock {
        leader.ask(Order::Perform(Task::TakeLock)).await?;
        leader.ask(renew.clone()).await?;
    }
    if outage == Outage::CrashAfterLeaseReads {
        for seconds in [0, 1, 1] {
            sleep(Duration::from_secs(seconds)).await;
            leader.ask(Order::Perform(Task::LeaseRead)).await?;
        }
    }
    // A random length, so that the failures spread over the time between two heartbeats.
    let before = cluster.numbers(1 + random_order(20)[0] as u64);
    let writes = Order::Run(Call::Write, before.clone(), Pace::PerSecond(200));
    cluster.nodes[old].ask(writes).await?;
    match outage {
        Outage::Crash | Outage::CrashAfterLeaseReads => cluster.nodes[old].kill()?,
        Outage::Freeze => cluster.nodes[old].freeze()?,
    }
    let Some(gap) = write_anywhere(cluster, Some(old)).await? else {
        return Ok(None);
    };
    verify(cluster, before.start..before.end + 1, Some(old)).await?;
    if has_lock {
        let renewed = order_anywhere(cluster, Some(old), renew).await?;
        renewed.context("the new leader has not renewed the lock")?;
    }
    Ok(Some(gap))
}

/// Kills a host of idle groups, and returns the time until each group that it led has answered a
/// write on another host.
pub async fn kill_host(cluster: &mut Cluster<'_>) -> Result<Duration> {
    let hosts = cluster.nodes.iter();
    try_join_all(hosts.map(|host| host.ask(Order::Perform(Task::CreateGroups)))).await?;
    sleep(GROUPS_IDLE_FOR).await;
    let [killed, caller, _] = &mut cluster.nodes[..] else {
        unreachable!("a cluster has three nodes");
    };
    let note = Task::NoteGroupsOf(killed.place.id);
    caller.insist(Order::Perform(note)).await?;
    killed.kill()?;
    let killed_at = Instant::now();
    caller.ask(Order::Perform(Task::WriteToNotedGroups)).await?;
    Ok(killed_at.elapsed())
}

/// Kills the leader, and starts it again after more writes. Returns the time from the start until
/// the node has applied these writes.
pub async fn restart(cluster: &mut Cluster<'_>) -> Result<Duration> {
    // The node must also keep what it had before the kill.
    let kept = write_on_leader(cluster, KEPT_WRITES).await?;
    let old = cluster.leader().await?;
    cluster.nodes[old].kill()?;
    let missed = async {
        let gap = write_anywhere(cluster, Some(old)).await?;
        gap.context("no other node has taken over")?;
        write_on_leader(cluster, MISSED_WRITES).await
    };
    let missed = missed.await;
    let started = Instant::now();
    // Also after an error, because the next rows need three nodes.
    cluster.nodes[old].restart()?;
    let missed = missed?;
    let check = Order::Check(Call::Write, missed.clone());
    demand_writes(&cluster.nodes[old], check).await?;
    let elapsed = started.elapsed();
    verify(cluster, kept.start..missed.end, None).await?;
    Ok(elapsed)
}

/// Returns the numbers of the writes.
async fn write_on_leader(cluster: &mut Cluster<'_>, count: u64) -> Result<Range<u64>> {
    let numbers = cluster.numbers(count);
    let writes = Order::Run(Call::Write, numbers.clone(), Pace::Callers(64, TIMEOUT));
    let leader = cluster.leader().await?;
    let calls = cluster.nodes[leader].ask(writes).await?.calls;
    ensure!(
        calls == count,
        "made only {calls} of {count} writes within {TIMEOUT:?}"
    );
    Ok(numbers)
}

/// Lets every sync of the leader hang, writes for 3 s, and returns the longest wait for an answer.
pub async fn hang(cluster: &mut Cluster<'_>) -> Result<Option<Duration>> {
    let old = cluster.leader().await?;
    let strace = hold_syncs(&cluster.nodes[old])?;
    let mut written = cluster.numbers(0);
    let mut longest = Duration::ZERO;
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(3) {
        let Some(gap) = write_anywhere(cluster, None).await? else {
            return Ok(None);
        };
        written.end += 1;
        longest = longest.max(gap);
        sleep(Duration::from_millis(5)).await;
    }
    drop(strace);
    verify(cluster, written, Some(old)).await?;
    Ok(Some(longest))
}

fn hold_syncs(node: &Node) -> Result<Process> {
    const SYNCS: &str = "fsync,fdatasync,msync";
    let id = node.process.0.id();
    // A preloaded library would not reach the system calls of Go.
    let options =
        format!("-f -o /dev/null -p {id} -e trace={SYNCS} -e inject={SYNCS}:delay_enter=60s");
    let strace = Command::new("strace")
        .args(options.split(' '))
        .stderr(Stdio::piped())
        .spawn();
    let mut strace = Process(strace.context("cannot start strace")?);
    let mut said = String::new();
    BufReader::new(strace.0.stderr.as_mut().context("strace has no output")?)
        .read_line(&mut said)?;
    ensure!(said.contains("attached"), "{said}");
    Ok(strace)
}

/// Offers the next write to each node that leads, and returns the time until the first answer.
async fn write_anywhere(
    cluster: &mut Cluster<'_>,
    except: Option<usize>,
) -> Result<Option<Duration>> {
    let write = Order::Run(Call::Write, cluster.numbers(1), Pace::Callers(1, TIMEOUT));
    order_anywhere(cluster, except, write).await
}

async fn order_anywhere(
    cluster: &Cluster<'_>,
    except: Option<usize>,
    order: Order,
) -> Result<Option<Duration>> {
    let sent = Instant::now();
    let asked = (0..cluster.nodes.len()).filter(|&at| Some(at) != except);
    let tries = asked.map(|at| Box::pin(as_leader(&cluster.nodes[at], order.clone())));
    let is_answered = matches!(timeout(MAX_GAP, select_ok(tries)).await, Ok(Ok(_)));
    let gap = is_answered.then(|| sent.elapsed());
    cluster.exit().map_or(Ok(gap), Err)
}

async fn as_leader(node: &Node, order: Order) -> Result<()> {
    node.insist(Order::Lead).await?;
    node.insist(order).await.map(drop)
}

/// Checks writes that are too few to share keys.
async fn verify(cluster: &Cluster<'_>, numbers: Range<u64>, except: Option<usize>) -> Result<()> {
    let writes = Acknowledged {
        call: Call::Write,
        numbers,
        concurrent: Vec::new(),
    };
    cluster.verify(&writes, except).await
}
