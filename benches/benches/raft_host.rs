//! Many Raft groups on three hosts in one process, with their logs on one disk: writes, idle
//! groups, a slow group, and restarts. With the argument `restart`, it measures only the restart of
//! a long log.
// A measurement reads the clock and prints.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::print_stdout,
    missing_docs
)]

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use quorate_benches::memory_bytes;
use quorate_clocks::SplitMix64;
use quorate_raft_node::{GroupId, Host, Index, Memory, Node, NodeId, RestoreError, StateMachine};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::sleep;

const HOSTS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
static COMMAND: [u8; 256] = [1; 256];
/// A command that takes a second.
const SLOW: &[u8] = b"slow";

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    type Response = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        if command == SLOW {
            std::thread::sleep(Duration::from_secs(1));
        }
        self.0 += 1;
    }

    fn snapshot(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_le_bytes())
    }

    fn restore(&mut self, snapshot: &Bytes) -> Result<(), RestoreError> {
        let count = snapshot.clone().try_get_u64_le();
        self.0 = count.map_err(|_| RestoreError::new("not a number"))?;
        Ok(())
    }
}

struct Group {
    members: Vec<Node<Counter>>,
    /// The member that has led last.
    leader: AtomicUsize,
}

impl Group {
    async fn write(&self, command: &'static [u8]) {
        loop {
            let asked = self.leader.load(Ordering::Relaxed);
            let Err(failed) = self.members[asked].propose(command.into()).await else {
                return;
            };
            let next = failed
                .leader()
                .map_or((asked + 1) % HOSTS.len(), |id| id.0 as usize);
            self.leader.store(next, Ordering::Relaxed);
            if failed.leader().is_none() {
                sleep(Duration::from_millis(10)).await;
            }
        }
    }
}

struct Cluster {
    hosts: Vec<Host>,
    groups: Vec<Group>,
}

impl Cluster {
    /// Returns when each group has committed a command.
    async fn start(directory: &Path, groups: usize) -> Arc<Self> {
        let mesh = HOSTS.into_iter().zip(Memory::mesh(HOSTS, 1_024));
        let open = |(id, transport): (NodeId, _)| {
            Host::open(&directory.join(id.to_string()), id, transport)
        };
        let hosts: Vec<_> = mesh.map(|host| open(host).expect("a host")).collect();
        let group = |id| {
            let start = |host: &Host| host.group(GroupId(id), HOSTS, Counter::default());
            Group {
                members: hosts
                    .iter()
                    .map(|host| start(host).expect("a member"))
                    .collect(),
                leader: AtomicUsize::new(0),
            }
        };
        let groups = (0..groups as u64).map(group).collect();
        let cluster = Arc::new(Self { hosts, groups });
        let mut callers = JoinSet::new();
        for first in 0..256 {
            let cluster = Arc::clone(&cluster);
            callers.spawn(async move {
                for group in cluster.groups.iter().skip(first).step_by(256) {
                    group.write(&COMMAND).await;
                }
            });
        }
        callers.join_all().await;
        cluster
    }

    /// Each caller writes to random groups among the first `groups`. Returns the sorted times of
    /// all writes.
    async fn write(self: &Arc<Self>, groups: usize, callers: u64, time: Duration) -> Vec<Duration> {
        let end = Instant::now() + time;
        let mut running = JoinSet::new();
        for seed in 0..callers {
            let cluster = Arc::clone(self);
            let mut random = SplitMix64::new(seed);
            running.spawn(async move {
                let mut times = Vec::new();
                let mut begin = Instant::now();
                while begin < end || times.is_empty() {
                    let group = &cluster.groups[random.below(groups as u64) as usize];
                    group.write(&COMMAND).await;
                    let now = Instant::now();
                    times.push(now - std::mem::replace(&mut begin, now));
                }
                times
            });
        }
        let mut times = running.join_all().await.concat();
        times.sort_unstable();
        times
    }

    /// Writes a fixed number of commands to random groups, with 1,024 callers.
    async fn fill(self: &Arc<Self>, commands: usize) {
        const CALLERS: usize = 1_024;
        let caller = |first| {
            let cluster = Arc::clone(self);
            let mut random = SplitMix64::new(first as u64);
            async move {
                for _ in (first..commands).step_by(CALLERS) {
                    let group = random.below(cluster.groups.len() as u64);
                    cluster.groups[group as usize].write(&COMMAND).await;
                }
            }
        };
        JoinSet::from_iter((0..CALLERS).map(caller))
            .join_all()
            .await;
    }

    async fn print_rates(self: &Arc<Self>, time: Duration) {
        let groups = self.groups.len();
        for callers in [1, 64, 1_024] {
            let times = self.write(groups, callers, time).await;
            let rate = times.len() as f64 / time.as_secs_f64();
            println!(
                "{groups} groups, {callers} callers: {rate:.0} writes/s; {}",
                quantiles(&times)
            );
        }
    }

    async fn shutdown(&self) {
        let hosts = self.hosts.iter().cloned();
        let stopping = hosts.map(|host| async move { host.shutdown().await });
        JoinSet::from_iter(stopping).join_all().await;
    }
}

fn quantiles(sorted: &[Duration]) -> String {
    let at = |percent: usize| sorted[(sorted.len() - 1) * percent / 100].as_secs_f64() * 1e3;
    format!(
        "p50 {:.2} ms, p90 {:.2} ms, p99 {:.2} ms",
        at(50),
        at(90),
        at(99)
    )
}

/// The processor time of all threads of this process. 0 except on Linux.
fn processor_time() -> Duration {
    let threads = fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten();
    let nanos = threads.filter_map(|thread| {
        let counts = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        counts.split(' ').next()?.parse::<u64>().ok()
    });
    Duration::from_nanos(nanos.sum())
}

fn main() {
    // `cargo test` and `cargo bench` pass other arguments, and expect a quick end from the former.
    let is_bench = std::env::args().any(|argument| argument == "--bench");
    let (groups, millis) = if is_bench { (10_000, 3_000) } else { (50, 20) };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    if !std::env::args().any(|argument| argument == "restart") {
        runtime.block_on(run(groups, Duration::from_millis(millis)));
    }
    let (groups, commands) = if is_bench {
        (2_000, 100_000)
    } else {
        (10, 500)
    };
    runtime.block_on(run_restart(directory().path(), groups, commands));
}

fn directory() -> TempDir {
    let base = std::env::var_os("QUORATE_BENCH_DIR").unwrap_or_else(|| std::env::temp_dir().into());
    tempfile::tempdir_in(base).expect("a directory")
}

async fn run_restart(directory: &Path, groups: usize, commands: usize) {
    let cluster = Cluster::start(directory, groups).await;
    cluster.fill(commands).await;
    let cluster = restart(cluster, directory, &format!("with {commands} commands")).await;
    cluster.shutdown().await;
}

async fn run(many: usize, time: Duration) {
    // First, because memory that was freed before would be used again.
    run_many(directory().path(), many, time).await;
    for groups in [48, 1] {
        let directory = directory();
        let cluster = Cluster::start(directory.path(), groups).await;
        cluster.print_rates(time).await;
        if groups > 1 {
            run_beside_a_slow_group(&cluster, time).await;
        }
        cluster.shutdown().await;
    }
}

async fn run_many(directory: &Path, groups: usize, time: Duration) {
    let before = memory_bytes();
    let begin = Instant::now();
    let cluster = Cluster::start(directory, groups).await;
    println!("{groups} groups founded in {:.1?}", begin.elapsed());
    // The leaders spread meanwhile.
    sleep(12 * time).await;
    let used = processor_time();
    let begin = Instant::now();
    sleep(2 * time).await;
    let share = (processor_time() - used).as_secs_f64() / begin.elapsed().as_secs_f64();
    let percent = share * 100.0 / HOSTS.len() as f64;
    let bytes = memory_bytes().saturating_sub(before) / (groups * HOSTS.len()) as u64;
    println!(
        "{groups} idle groups: {percent:.2} % of a core on each host, {bytes} bytes for each member"
    );
    let cluster = restart(cluster, directory, "with one command each").await;
    sleep(12 * time).await;
    cluster.print_rates(time).await;
    // These groups take snapshots, so the entries of all others are written again to free the old
    // files.
    let times = cluster.write(2, 256, 5 * time).await;
    let longest = times.last().expect("a write");
    println!(
        "2 of {groups} groups, 256 callers, while the log is compacted: {}, at most {longest:.0?}",
        quantiles(&times)
    );
    cluster.shutdown().await;
}

async fn restart(cluster: Arc<Cluster>, directory: &Path, what: &str) -> Arc<Cluster> {
    let groups = cluster.groups.len();
    let begin = Instant::now();
    cluster.shutdown().await;
    drop(cluster);
    let stopped = begin.elapsed();
    let begin = Instant::now();
    let cluster = Cluster::start(directory, groups).await;
    let started = begin.elapsed();
    println!(
        "{groups} groups {what}: all hosts stop in {stopped:.1?}, and all groups commit again after {started:.1?}"
    );
    cluster
}

async fn run_beside_a_slow_group(cluster: &Arc<Cluster>, time: Duration) {
    println!(
        "one group alone: {}",
        quantiles(&cluster.write(1, 1, time).await)
    );
    let slow = Arc::clone(cluster);
    let slow = tokio::spawn(async move {
        loop {
            slow.groups[1].write(SLOW).await;
        }
    });
    let times = cluster.write(1, 1, time).await;
    println!(
        "one group while each command of another takes a second: {}",
        quantiles(&times)
    );
    slow.abort();
}
