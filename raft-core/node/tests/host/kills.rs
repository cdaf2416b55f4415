//! A host whose process is killed again and again, while its groups commit commands, and while it
//! creates and removes others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, io, iter};

use quorate_clocks::SplitMix64;
use quorate_raft_node::{
    Durable, Founding, GroupId, Host, HostOptions, Node, NodeId, Parcel, ReadLevel, StartError,
};
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{Process, bound, is_thorough, soon, this_test, until};
use tokio::task::JoinSet;

use super::cluster::{FOUNDERS, propose};
use crate::kills::ledger::Ledger;

const KILLED: NodeId = FOUNDERS[2];
const KILLS: usize = 14;
const GROUPS: u64 = 12;
/// The killed host alone creates, fills and removes one group after the other, from this id on.
const SCRATCH: u64 = 99;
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
    // The host that is killed starts after the founding.
    options.groups.raft.founding = Founding::Auto;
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

/// Prints each step of [`SCRATCH`] when that is durable.
#[test]
#[ignore = "the body of a child process"]
fn host() {
    let place = PathBuf::from(env::var_os(PLACE).unwrap());
    let listener = io::stdin().as_fd().try_clone_to_owned().unwrap().into();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (host, members) = open(KILLED, &place, listener, &env::var(ADDRESSES).unwrap()).await;
        for group in (SCRATCH..).map(GroupId) {
            let scratch = match host.group(group, [KILLED], Durable::new(Ledger::open)) {
                Err(StartError::Removed { .. }) => continue,
                scratch => [scratch.unwrap()],
            };
            let mut count = 0;
            while count < SCRATCH_COMMANDS {
                count = propose(&scratch, "x").await.response;
                println!("\nscratch {count}");
            }
            scratch[0].shutdown().await.unwrap();
            host.remove(group).unwrap();
            println!("\nscratch 0");
            assert!(members.iter().all(|member| !member.status().stopped));
        }
    });
}

/// Runs [`host`] in a process, and kills it after some steps. Returns the number of commands in
/// [`SCRATCH`] after each step.
fn run_and_kill(place: &Path, listener: &TcpListener, addresses: &str, steps: usize) -> Vec<usize> {
    let mut process = Process::start(
        this_test("host::kills::host")
            .env(PLACE, place)
            .env(ADDRESSES, addresses)
            // The process inherits the listener, so that no other program can take its port between
            // two starts.
            .stdin(OwnedFd::from(listener.try_clone().unwrap()))
            .stdout(Stdio::piped()),
    );
    let count = |line: String| line.strip_prefix("scratch ")?.parse::<usize>().ok();
    let mut counts: Vec<_> = iter::from_fn(|| process.line())
        .filter_map(count)
        .take(steps)
        .collect();
    assert_eq!(counts.len(), steps, "the host ended by itself");
    process.kill();
    counts.extend(iter::from_fn(|| process.line()).filter_map(count));
    counts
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
    let mut count = 0;
    let mut removals = 0;
    for _ in 0..bound(4, KILLS) {
        let steps = run_and_kill(&place(KILLED), &killed, &addresses, 1 + random.index(14));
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
    if is_thorough() {
        assert!(removals >= 3, "{removals} removals");
    }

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
