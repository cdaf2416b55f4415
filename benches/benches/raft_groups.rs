//! How the costs of `Groups` grow with the number of groups. Three hosts run in this process, with
//! the default settings, over loopback TCP, and with their logs on one disk.
//!
//! `cargo bench -p quorate-benches --bench raft_groups -- 100 1000` chooses the numbers of groups.
//! `QUORATE_BENCH_DIR` chooses the disk. The processor time is that of all three hosts and their
//! callers, and needs Linux.
// A measurement reads the clock and prints.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::print_stdout,
    missing_docs
)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fs};

use quorate_raft::{App, Error, GroupId, Groups, Member, NodeId, ReadLevel, Settings, StoreError};
use serde::{Deserialize, Serialize};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio::time::sleep;

const HOSTS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// Each caller works on one group at a time.
const CALLERS: usize = 64;
/// No call gives up, so that a slow step shows in its time.
const TIMEOUT: Duration = Duration::from_secs(3_600);

/// The numbers of all commands, in their order.
#[derive(Default, Deserialize, Serialize)]
struct Numbers(Vec<u8>);

impl App for Numbers {
    type Command = (u8, String);
    type Response = ();

    fn apply(&mut self, (number, _): (u8, String)) -> Result<(), StoreError> {
        self.0.push(number);
        Ok(())
    }
}

type Host = Groups<Numbers>;

fn main() {
    // `cargo test` passes no `--bench`, and expects a quick end.
    let is_bench = env::args().any(|argument| argument == "--bench");
    let mut sizes = Vec::from_iter(env::args().filter_map(|argument| argument.parse().ok()));
    if sizes.is_empty() {
        sizes.extend(if is_bench {
            &[100, 1_000, 10_000][..]
        } else {
            &[3]
        });
    }
    let base = env::var_os("QUORATE_BENCH_DIR").map_or_else(env::temp_dir, PathBuf::from);
    println!("| groups | step | wall s | processor s | wall ms/group | processor ms/group |");
    println!("|--:|---|--:|--:|--:|--:|");
    for groups in sizes {
        let directory = tempfile::tempdir_in(&base).expect("a directory");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        runtime.block_on(run(&Site::new(directory.path()), groups));
    }
}

async fn run(site: &Site, groups: u64) {
    let hosts = site.open_all().await;
    await_readiness(&hosts).await;
    measure(groups, "creation", for_each(&hosts, groups, create)).await;
    let write = async |hosts: &[Host], number| {
        for_each(hosts, groups, move |host, id| write(host, id, number)).await;
    };
    measure(groups, "first write", write(&hosts, 1)).await;
    measure(groups, "second write", write(&hosts, 2)).await;

    shut_down(hosts).await;
    let restart = async {
        let hosts = site.open_all().await;
        write(&hosts, 3).await;
        await_readiness(&hosts).await;
        hosts
    };
    let mut hosts = measure(groups, "restart and a write", restart).await;

    let lost = hosts.pop().expect("three hosts");
    let data = site.settings(lost.id()).data;
    shut_down(vec![lost]).await;
    fs::remove_dir_all(data).expect("the directory is unlocked");
    let repair = async {
        hosts.push(open(site.settings(HOSTS[2])).await);
        for_each(&hosts[2..], groups, await_vote).await;
        await_readiness(&hosts).await;
    };
    measure(groups, "lost disk", repair).await;

    for host in hosts.chunks(1) {
        for_each(host, groups, check).await;
    }
    shut_down(hosts).await;
}

/// The directories and addresses of the hosts.
struct Site {
    directory: PathBuf,
    addresses: BTreeMap<NodeId, String>,
    /// Keep outgoing connections away from the ports of stopped hosts.
    _reserved: Vec<TcpSocket>,
}

impl Site {
    fn new(directory: &Path) -> Self {
        let mut addresses = BTreeMap::new();
        let mut reserved = Vec::new();
        for id in HOSTS {
            let socket = TcpSocket::new_v4().expect("a socket");
            socket.set_reuseaddr(true).expect("a shared port");
            socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
            addresses.insert(id, socket.local_addr().expect("an address").to_string());
            // Only Linux lets a server share the port.
            reserved.extend(cfg!(target_os = "linux").then_some(socket));
        }
        Self {
            directory: directory.to_owned(),
            addresses,
            _reserved: reserved,
        }
    }

    fn settings(&self, id: NodeId) -> Settings {
        let data = self.directory.join(id.to_string());
        let mut settings = Settings::new(id, data, &self.addresses[&id]);
        settings.founders = self.addresses.clone();
        settings.replaces_itself = true;
        settings.timeout = TIMEOUT;
        settings
    }

    async fn open_all(&self) -> Vec<Host> {
        let hosts = JoinSet::from_iter(HOSTS.map(|id| open(self.settings(id))));
        let mut hosts = hosts.join_all().await;
        hosts.sort_by_key(Host::id);
        hosts
    }
}

async fn open(settings: Settings) -> Host {
    // The thread of a host that was shut down closes its port a moment later.
    for _ in 0..20 {
        if let Ok(host) = Host::open(settings.clone()).await {
            return host;
        }
        sleep(Duration::from_millis(50)).await;
    }
    Host::open(settings).await.expect("the host opens")
}

async fn shut_down(hosts: Vec<Host>) {
    let stop = |host: Host| async move { host.shutdown().await };
    let stops = JoinSet::from_iter(hosts.into_iter().map(stop));
    stops.join_all().await;
}

async fn await_readiness(hosts: &[Host]) {
    for host in hosts {
        host.ready().await.expect("the host gets ready");
    }
}

/// Runs `work` once for each group. The hosts take turns.
async fn for_each<F: Future<Output = ()> + Send + 'static>(
    hosts: &[Host],
    groups: u64,
    work: impl Fn(Host, GroupId) -> F,
) {
    let mut callers = JoinSet::new();
    for (id, host) in (0..groups).map(GroupId).zip(hosts.iter().cycle()) {
        if callers.len() == CALLERS {
            let ended = callers.join_next().await.expect("a caller");
            ended.expect("the work succeeds");
        }
        callers.spawn(work(host.clone(), id));
    }
    callers.join_all().await;
}

async fn create(host: Host, id: GroupId) {
    let mut hosts = HOSTS;
    hosts.sort_by_key(|other| *other != host.id());
    let created = host.create_empty(id, &hosts).await;
    created.expect("the group is created");
}

async fn write(host: Host, id: GroupId, number: u8) {
    let member = host.get(id).expect("the copy runs");
    loop {
        match member.write((number, "x".repeat(256))).await {
            Ok(()) => return,
            Err(Error::NotDone(_)) => sleep(Duration::from_millis(50)).await,
            Err(error) => panic!("cannot write to {id}: {error}"),
        }
    }
}

/// Waits until the copy is back, and votes.
async fn await_vote(host: Host, id: GroupId) {
    let member: Member<Numbers> = loop {
        match host.get(id) {
            Some(member) => break member,
            None => sleep(Duration::from_millis(100)).await,
        }
    };
    member.ready().await.expect("the copy gets its vote");
}

async fn check(host: Host, id: GroupId) {
    let member = host.get(id).expect("the copy runs");
    let read = member.read(ReadLevel::Anywhere, |numbers, _| numbers.0.clone());
    let numbers = read.await.expect("the copy answers");
    assert_eq!(numbers, [1, 2, 3], "the writes of {id} on {}", host.id());
    let members = member.status().raft.membership;
    assert_eq!(members.voters().members(), HOSTS, "the voters of {id}");
}

async fn measure<T>(groups: u64, step: &str, work: impl Future<Output = T>) -> T {
    let used = processor_seconds();
    let began = Instant::now();
    let result = work.await;
    let wall = began.elapsed().as_secs_f64();
    let processor = processor_seconds() - used;
    let each = |seconds: f64| 1e3 * seconds / groups as f64;
    println!(
        "| {groups} | {step} | {wall:.2} | {processor:.2} | {:.2} | {:.2} |",
        each(wall),
        each(processor)
    );
    result
}

/// The processor time of this process, also of its threads that have ended. NaN except on Linux.
fn processor_seconds() -> f64 {
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let Some((_, after_name)) = stat.rsplit_once(") ") else {
        return f64::NAN;
    };
    // `utime` and `stime`, in proc_pid_stat(5).
    let ticks = after_name.split(' ').skip(11).take(2);
    let ticks = ticks.map(|it| it.parse().unwrap_or(f64::NAN));
    ticks.sum::<f64>() / TICKS_PER_SECOND
}
