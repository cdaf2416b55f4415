//! A host whose process is killed again and again, while its groups commit commands, and while it creates and removes others.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{env, io, thread};

use quorate_clocks::SplitMix64;
use quorate_raft_node::{Durable, GroupId, Host, HostOptions, Node, NodeId, Parcel, ReadLevel};
use quorate_tcp::{TcpOptions, TcpTransport};
use tokio::task::JoinSet;

use crate::cluster::{FOUNDERS, propose, until};
use crate::common::{LONG, soon};
use crate::durable::Ledger;

const KILLED: NodeId = FOUNDERS[2];
const KILLS: usize = 14;
const GROUPS: u64 = 12;
/// The killed host alone creates, fills and removes this group, again and again.
const SCRATCH: GroupId = GroupId(99);
const SCRATCH_COMMANDS: usize = 10;

// The environment of the process.
const PLACE: &str = "QUORATE_HOST_PLACE";
const ADDRESSES: &str = "QUORATE_HOST_ADDRESSES";

type Member = Node<Durable<Ledger>>;

async fn open(
    id: NodeId,
    place: &Path,
    listener: TcpListener,
    addresses: &str,
) -> (Host, Vec<Member>) {
    let addresses = FOUNDERS
        .into_iter()
        .zip(addresses.split(' ').map(String::from));
    let mut tcp = TcpOptions::new(id, 77, listener.local_addr().unwrap(), addresses.collect());
    tcp.listener = Some(listener);
    let mut options = HostOptions::new(id);
    options.groups.raft.election_timeout = Duration::from_millis(400);
    options.groups.raft.heartbeat_interval = Duration::from_millis(50);
    options.groups.snapshot_every = 40;
    options.groups.keep_entries = 20;
    options.log.segment_bytes = 16 << 10;
    let transport = TcpTransport::<Parcel>::bind(tcp).await.unwrap();
    let host = Host::open(place, options, transport).unwrap();
    let start = |group| host.group(GroupId(group), FOUNDERS, Durable::new(Ledger::open));
    let members = (0..GROUPS).map(|group| start(group).unwrap()).collect();
    (host, members)
}

/// The code of the process. As a normal test, it does nothing. It prints each step of [`SCRATCH`] when that is durable.
#[test]
fn host() {
    let Some(place) = env::var_os(PLACE).map(PathBuf::from) else {
        return;
    };
    let listener = io::stdin().as_fd().try_clone_to_owned().unwrap().into();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (host, members) = open(KILLED, &place, listener, &env::var(ADDRESSES).unwrap()).await;
        loop {
            let scratch = host.group(SCRATCH, [KILLED], Durable::new(Ledger::open));
            let scratch = [scratch.unwrap()];
            let mut count = 0;
            while count < SCRATCH_COMMANDS {
                count = propose(&scratch, "x").await.response;
                println!("\nscratch {count}");
            }
            scratch[0].shutdown().await.unwrap();
            host.remove(SCRATCH).unwrap();
            println!("\nscratch 0");
            assert!(members.iter().all(|member| !member.status().stopped));
        }
    });
}

/// Dropping it kills the process.
struct Process {
    child: Child,
    /// The commands in [`SCRATCH`] after each step.
    counts: mpsc::Receiver<usize>,
}

impl Process {
    fn start(place: &Path, listener: &TcpListener, addresses: &str) -> Self {
        let mut child = Command::new(env::current_exe().unwrap())
            .args(["--exact", "kills::host", "--nocapture"])
            .env(PLACE, place)
            .env(ADDRESSES, addresses)
            // The process inherits the listener, so that no other program can take its port between two starts.
            .stdin(OwnedFd::from(listener.try_clone().unwrap()))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let (said, counts) = mpsc::channel();
        thread::spawn(move || {
            let count = |line: String| line.strip_prefix("scratch ")?.parse().ok();
            let mut counts = lines.map_while(Result::ok).filter_map(count);
            counts.try_for_each(|count| said.send(count))
        });
        Self { child, counts }
    }

    /// Kills the process after some steps, and returns all its steps.
    fn kill_after(mut self, steps: u64) -> Vec<usize> {
        let next = |_| {
            self.counts
                .recv_timeout(LONG)
                .expect("the host makes progress")
        };
        let mut counts: Vec<_> = (0..steps).map(next).collect();
        assert_eq!(
            self.child.try_wait().unwrap(),
            None,
            "the host ended by itself"
        );
        self.child.kill().unwrap();
        counts.extend(self.counts.iter());
        counts
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// Proposes different commands, each once. Returns those that were acknowledged.
async fn propose_until(member: Member, is_done: Arc<AtomicBool>) -> BTreeSet<String> {
    let mut acknowledged = BTreeSet::new();
    for command in (0..).map(|number: u64| number.to_string()) {
        if member
            .propose_anywhere(command.clone().into())
            .await
            .is_ok()
        {
            acknowledged.insert(command);
        }
        if is_done.load(Ordering::Relaxed) && !acknowledged.is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_host_has_every_command_once_and_no_removed_group() {
    let directory = tempfile::tempdir().unwrap();
    let place = |id: NodeId| directory.path().join(id.to_string());
    let listeners = FOUNDERS.map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = listeners
        .each_ref()
        .map(|listener| listener.local_addr().unwrap().to_string());
    let addresses = addresses.join(" ");
    let [first, second, killed] = listeners;
    let (_first, first) = open(FOUNDERS[0], &place(FOUNDERS[0]), first, &addresses).await;
    let (_second, second) = open(FOUNDERS[1], &place(FOUNDERS[1]), second, &addresses).await;
    let is_done = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    for (group, member) in first.iter().enumerate() {
        let proposed = propose_until(member.clone(), Arc::clone(&is_done));
        clients.spawn(async move { (group, proposed.await) });
    }
    until("the founding", || {
        first
            .iter()
            .all(|member| member.status().raft.leader.is_some())
    })
    .await;

    let mut random = SplitMix64::new(1);
    let (mut count, mut removals) = (0, 0);
    for _ in 0..KILLS {
        let process = Process::start(&place(KILLED), &killed, &addresses);
        let steps = process.kill_after(1 + random.below(14));
        // The step in which the last process was killed may have happened without being printed.
        let goes_on = (count + 1..=count + 2).contains(&steps[0])
            || count >= SCRATCH_COMMANDS && steps[0] == 1;
        assert!(goes_on, "after {count} came {steps:?}");
        for pair in steps.windows(2) {
            assert!(pair[1] == pair[0] + 1 || pair[1] == 0, "{steps:?}");
        }
        removals += steps.iter().filter(|count| **count == 0).count();
        count = steps[steps.len() - 1];
    }
    assert!(removals >= 3, "{removals} removals");

    let (_killed, killed) = open(KILLED, &place(KILLED), killed, &addresses).await;
    is_done.store(true, Ordering::Relaxed);
    let acknowledged = BTreeMap::from_iter(soon("the clients", clients.join_all()).await);
    for (group, acknowledged) in acknowledged {
        let members = [&first, &second, &killed].map(|members| members[group].clone());
        let last = propose(&members, "last").await;
        let mut ledgers = BTreeSet::new();
        for member in &members {
            soon("the last command", member.wait_applied(last.position.index))
                .await
                .unwrap();
            let read = member.read(ReadLevel::Local, move |ledger, _| {
                ledger.commands[..last.response].to_vec()
            });
            ledgers.insert(read.await.unwrap());
        }
        assert_eq!(ledgers.len(), 1, "the members of group {group} differ");
        let mut commands = ledgers.pop_first().unwrap();
        commands.retain(|command| command != "last");
        let once = BTreeSet::from_iter(commands.iter().cloned());
        assert_eq!(once.len(), commands.len());
        assert!(
            acknowledged.is_subset(&once),
            "group {group} has lost commands"
        );
    }
}
