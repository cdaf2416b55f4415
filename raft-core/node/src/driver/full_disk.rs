//! Two voters on simulated disks. The disk of one is full, or becomes full.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_log::files::{Fate, Operation, Simulated};
use quorate_raft_log::{LogStore, SharedLog};
use quorate_test_kit::{eventually, soon, until};

use crate::env::{Env, System};
use crate::snapshots::crashes::{on_simulated, with_reserve};
use crate::{
    Config, GroupId, Host, HostOptions, Index, Log, LogOptions, Memory, Node, NodeId, NodeOptions,
    RestoreError, StateMachine,
};

const IDS: [NodeId; 2] = [NodeId(0), NodeId(1)];
const DIRECTORY: &str = "/data";
const RESERVED_BYTES: u64 = 2 << 20;

struct Empty;

impl StateMachine for Empty {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }
}

/// `attempts` counts the operations on the next version of the file `disk`.
fn process(disk: &Simulated, attempts: &Arc<AtomicUsize>) -> Arc<dyn Env> {
    let attempts = Arc::clone(attempts);
    let files = disk.start(move |_, path| {
        attempts.fetch_add(path.ends_with("disk.tmp").into(), Ordering::Relaxed);
        Fate::Succeeds
    });
    on_simulated(System::current().unwrap(), files)
}

const fn hasten(config: &mut Config) {
    config.heartbeat_interval = Duration::from_millis(20);
    config.election_timeout = Duration::from_millis(200);
}

/// Each commit needs both voters.
async fn commit(voters: [&Node<Empty>; 2]) {
    eventually("a commit", async || {
        for node in voters {
            assert!(!node.status().stopped, "{} has stopped", node.id());
            if node.propose(Bytes::new()).await.is_ok() {
                return Some(());
            }
        }
        None
    })
    .await;
}

#[tokio::test]
async fn a_node_keeps_working_and_saves_the_start_of_its_peer_when_it_has_room() {
    let disks = [0, 1].map(Simulated::new);
    let attempts: [Arc<AtomicUsize>; 2] = Default::default();
    let network = Memory::mesh([0, 1, 2].map(NodeId), 1_024).remove(2);
    let start = |at: usize| {
        let env = process(&disks[at], &attempts[at]);
        let files = Arc::clone(env.files());
        let (log, opened) = Log::open_in(files, DIRECTORY.as_ref(), LogOptions::default()).unwrap();
        let mut options = NodeOptions::new(Config::new(IDS[at], IDS));
        hasten(&mut options.raft);
        let transport = network.rejoin(IDS[at]).unwrap();
        Node::start_in(env, options, log, opened, transport, Empty).unwrap()
    };
    let saved = || disks[0].bytes(&Path::new(DIRECTORY).join("disk"));
    let mut nodes = [0, 1].map(start);
    commit(nodes.each_ref()).await;
    commit(nodes.each_ref()).await;
    let before = saved();
    disks[0].set_capacity(disks[0].used_bytes());

    // The full node must also greet, stop and start while its record waits.
    for at in [1, 1, 0] {
        soon("a shutdown", nodes[at].shutdown()).await.unwrap();
        attempts[0].store(0, Ordering::Relaxed);
        nodes[at] = start(at);
        until("an attempt", || attempts[0].load(Ordering::Relaxed) > 0).await;
        commit(nodes.each_ref()).await;
    }
    // If the node had told a start that it has not saved, it would now pass for an older copy. Two
    // voters would then commit nothing.
    soon("a shutdown", nodes[0].shutdown()).await.unwrap();
    nodes[0] = start(0);
    commit(nodes.each_ref()).await;
    assert_eq!(saved(), before);

    disks[0].set_capacity(u64::MAX);
    until("the new record", || saved() != before).await;
}

#[tokio::test]
async fn a_host_saves_the_start_of_its_peer_in_the_room_that_its_log_has() {
    let (disk, before, _hosts) = restart_hosts(1, LogOptions::default().segment_bytes, 0).await;
    until("the new record", || identities(&disk) != before).await;
}

#[tokio::test]
async fn a_host_keeps_working_if_its_log_has_no_room_for_the_records() {
    // The file of such a segment grows by 1 KiB at a time.
    let (disk, before, _hosts) = restart_hosts(16, 4 << 10, 400 << 10).await;
    disk.set_capacity(u64::MAX);
    let are_new = || identities(&disk).iter().all(|it| !before.contains(it));
    until("the new records", are_new).await;
}

/// `looks` counts the measurements of the host itself. A group measures at its own folder.
fn measuring(disk: &Simulated, looks: &Arc<AtomicUsize>) -> Arc<dyn Env> {
    let looks = Arc::clone(looks);
    let files = disk.start(move |operation, path| {
        let is_of_host = operation == Operation::Look && path == Path::new(DIRECTORY);
        looks.fetch_add(is_of_host.into(), Ordering::Relaxed);
        Fate::Succeeds
    });
    with_reserve(System::current().unwrap(), files, RESERVED_BYTES)
}

#[tokio::test]
async fn a_host_without_groups_keeps_measuring_a_volume_that_is_short_of_space() {
    let disk = Simulated::new(0);
    let looks = Arc::default();
    let transport = Memory::mesh(IDS, 1_024).remove(0);
    let options = HostOptions::new(IDS[0]);
    let env = measuring(&disk, &looks);
    let _host = Host::open_in(env, DIRECTORY.as_ref(), options, transport).unwrap();
    disk.set_most_free_bytes(RESERVED_BYTES - 1);
    looks.store(0, Ordering::Relaxed);
    until("further measurements", || looks.load(Ordering::Relaxed) > 2).await;
}

#[tokio::test]
async fn an_idle_host_notices_that_others_have_taken_its_reserve() {
    let disks = [0, 1].map(Simulated::new);
    let looks: [Arc<AtomicUsize>; 2] = Default::default();
    let network = Memory::mesh([0, 1, 2].map(NodeId), 1_024).remove(2);
    let hosts = [0, 1].map(|at| {
        let env = measuring(&disks[at], &looks[at]);
        let mut options = HostOptions::new(IDS[at]);
        hasten(&mut options.groups.raft);
        let transport = network.rejoin(IDS[at]).unwrap();
        let host = Host::open_in(env, DIRECTORY.as_ref(), options, transport).unwrap();
        let member = host.group(GroupId(1), IDS, Empty).unwrap();
        (host, vec![member])
    });
    commit_in_each_group(&hosts).await;
    let findings = async || {
        let status = hosts[0].1[0].fresh_status().await;
        status.unwrap().verdict().findings.concat()
    };
    disks[0].set_capacity(disks[0].used_bytes() + 2 * RESERVED_BYTES);
    looks[0].store(0, Ordering::Relaxed);
    until("measurements of the idle host", || {
        looks[0].load(Ordering::Relaxed) > 3
    })
    .await;
    assert!(!findings().await.contains("disk space"));
    for (free_bytes, is_short) in [(RESERVED_BYTES - 1, true), (2 * RESERVED_BYTES, false)] {
        disks[0].set_capacity(disks[0].used_bytes() + free_bytes);
        eventually("the finding, or its end", async || {
            (findings().await.contains("until 2 MiB are free") == is_short).then_some(())
        })
        .await;
    }
}

fn identities(disk: &Simulated) -> Vec<Bytes> {
    let copy = disk.fork(0);
    copy.set_capacity(u64::MAX);
    let end = copy.sizes().into_keys().find(|it| it.ends_with("end"));
    let files = copy.start(|_, _| Fate::Succeeds);
    let log = SharedLog::open_in(files, end.unwrap().parent().unwrap(), LogOptions::default());
    let log = log.unwrap();
    let identity = |group| log.group(group).unwrap().identity().unwrap();
    log.groups().into_iter().map(identity).collect()
}

type Hosts = [(Host, Vec<Node<Empty>>); 2];

async fn commit_in_each_group([(_, first), (_, second)]: &Hosts) {
    for voters in first.iter().zip(second) {
        commit(voters.into()).await;
    }
}

/// Returns the disk that has only `free_bytes`, its identities before the restarts, and the hosts.
async fn restart_hosts(
    groups: u64,
    segment_bytes: u64,
    free_bytes: u64,
) -> (Simulated, Vec<Bytes>, Hosts) {
    let disks = [0, 1].map(Simulated::new);
    let network = Memory::mesh([0, 1, 2].map(NodeId), 1_024).remove(2);
    let start = |at: usize| {
        let env = process(&disks[at], &Arc::default());
        let mut options = HostOptions::new(IDS[at]);
        options.log.segment_bytes = segment_bytes;
        hasten(&mut options.groups.raft);
        let transport = network.rejoin(IDS[at]).unwrap();
        let host = Host::open_in(env, DIRECTORY.as_ref(), options, transport).unwrap();
        let member = |group| host.group(GroupId(group), IDS, Empty).unwrap();
        let members = Vec::from_iter((1..=groups).map(member));
        (host, members)
    };
    let mut hosts = [0, 1].map(start);
    commit_in_each_group(&hosts).await;
    commit_in_each_group(&hosts).await;
    let before = identities(&disks[0]);
    disks[0].set_capacity(disks[0].used_bytes() + free_bytes);

    for at in [1, 1, 0, 0] {
        soon("a shutdown", hosts[at].0.shutdown()).await;
        hosts[at] = start(at);
        commit_in_each_group(&hosts).await;
    }
    let [disk, _] = disks;
    (disk, before, hosts)
}
