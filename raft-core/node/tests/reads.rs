//! Reads at each consistency level, and the reported age of the state.

use std::sync::atomic::Ordering;
use std::time::Instant;

use quorate_raft_core::Role;
use quorate_raft_node::{Node, NodeStatus, ReadAt, ReadFailed, ReadLevel};
use quorate_test_kit::{eventually, soon};

use crate::common::{Cluster, Ledger};

async fn read(node: &Node<Ledger>, level: ReadLevel) -> Result<(usize, ReadAt), ReadFailed> {
    let read = node.read(level, |ledger, at| (ledger.0.len(), at));
    soon("a read", read).await
}

#[tokio::test]
async fn a_linearizable_read_sees_all_acknowledged_commands() {
    let cluster = Cluster::calm(3, |_| {}).await;
    for count in 1..20 {
        let applied = cluster.propose("x").await;
        let (seen, at) = read(cluster.node(0), ReadLevel::Linearizable)
            .await
            .unwrap();
        assert_eq!(seen, count);
        assert!(at.applied >= applied.position.index);
        assert_eq!(at.level_served, ReadLevel::Linearizable);
        assert!(at.staleness.is_some());
    }
}

#[tokio::test]
async fn the_first_lease_read_is_linearizable_and_starts_a_lease() {
    let cluster = Cluster::calm(3, |_| {}).await;
    cluster.propose("x").await;
    let asked_at = Instant::now();
    let (seen, at) = read(cluster.node(0), ReadLevel::Lease).await.unwrap();
    assert_eq!((seen, at.level_served), (1, ReadLevel::Linearizable));
    // The request for promises has left before the round of that read, so the promises have arrived
    // too. The lease lasts for most of the long election timeout.
    let (seen, at) = read(cluster.node(0), ReadLevel::Lease).await.unwrap();
    assert_eq!((seen, at.level_served), (1, ReadLevel::Lease));
    assert!(at.staleness.unwrap() <= asked_at.elapsed());
    let status = cluster.node(0).fresh_status().await.unwrap();
    assert_eq!(status.counters.lease_fallbacks, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_confirms_a_read_whose_lease_expires() {
    let cluster = Cluster::start(3);
    cluster.propose("x").await;
    let longer_than_a_lease = cluster.options(0).raft.election_timeout * 2;
    let confirmed = async {
        loop {
            let leader = cluster.node(cluster.leader().await);
            let read = leader.read(ReadLevel::Lease, move |ledger, at| {
                std::thread::sleep(longer_than_a_lease);
                (ledger.0.len(), at.level_served)
            });
            let read = soon("a slow read", read).await;
            let status = soon("a status", leader.fresh_status()).await.unwrap();
            if read == Ok((1, ReadLevel::Lease)) {
                return status;
            }
        }
    };
    let status = soon("a slow lease read", confirmed).await;
    assert!(status.counters.lease_fallbacks > 0);
    assert!(status.counters.reads_confirmed > 0);
}

#[tokio::test]
async fn a_leader_that_is_cut_off_serves_only_local_reads_and_reports_their_age() {
    let cluster = Cluster::start(3);
    cluster.propose("x").await;
    let old = soon("proof of a majority", async {
        loop {
            let leader = cluster.leader().await;
            let (_, at) = read(cluster.node(leader), ReadLevel::Local).await.unwrap();
            if at.staleness.is_some() {
                return leader;
            }
        }
    })
    .await;
    cluster.cut(old);
    let node = cluster.node(old);
    assert!(matches!(
        read(node, ReadLevel::Linearizable).await,
        Err(ReadFailed::NotLeader { .. })
    ));
    cluster
        .wait_status(old, "a leader to step down", |status| {
            status.raft.role != Role::Leader
        })
        .await;
    assert!(matches!(
        read(node, ReadLevel::Lease).await,
        Err(ReadFailed::NotLeader { .. })
    ));
    let (_, first) = read(node, ReadLevel::Local).await.unwrap();
    // The others elect a new leader.
    let applied = cluster.propose("y").await;
    let (seen, later) = read(node, ReadLevel::Local).await.unwrap();
    assert_eq!(seen, 1);
    assert!(later.staleness >= first.staleness);
    assert!(later.staleness > Some(cluster.options(0).raft.election_timeout / 2));
    // The old leader catches up when it is connected again.
    cluster.mend(old);
    assert_eq!(cluster.ledger(old, applied.position.index).await.len(), 2);
}

#[tokio::test]
async fn a_follower_reports_the_age_of_its_state() {
    let cluster = Cluster::start(3);
    let applied = cluster.propose("x").await;
    let follower = (cluster.leader().await + 1) % 3;
    cluster.ledger(follower, applied.position.index).await;
    let since = Instant::now();
    let at = eventually("a proof from a later heartbeat", async || {
        let passed = since.elapsed();
        let (_, at) = read(cluster.node(follower), ReadLevel::Local)
            .await
            .unwrap();
        (at.staleness? < passed).then_some(at)
    })
    .await;
    assert_eq!(at.level_served, ReadLevel::Local);
    assert!(at.applied >= applied.position.index);
}

#[tokio::test]
async fn a_panic_in_a_read_reaches_the_caller_and_does_not_stop_the_node() {
    let cluster = Cluster::start(1);
    cluster.propose("x").await;
    let node = cluster.node(0).clone();
    let read = node.read(ReadLevel::Local, |_, _| panic!("a bug in the closure"));
    let panicked = tokio::spawn(read).await.unwrap_err();
    assert!(panicked.is_panic());
    assert_eq!(cluster.propose("y").await.response, 2);
}

#[tokio::test]
async fn reads_over_the_limit_are_refused() {
    let cluster = Cluster::start_with(3, |options| options.max_open_reads = 1);
    cluster.propose("x").await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader);
    let first = node.read(ReadLevel::Linearizable, |_, _| ());
    let second = node.read(ReadLevel::Local, |_, _| ());
    assert_eq!(soon("a refusal", second).await, Err(ReadFailed::Overloaded));
    let _ = soon("the first", first).await;
    assert!(read(node, ReadLevel::Local).await.is_ok());
}

/// The leader has confirmed the read, but the member is cut off before it receives the entries that
/// the read must see.
#[tokio::test]
async fn a_read_that_waits_for_entries_ends_when_the_leader_is_lost() {
    let cluster = Cluster::start(3);
    cluster.propose("a").await;
    let behind = (cluster.leader().await + 1) % 3;
    let node = cluster.node(behind);
    soon("a leader", node.leader()).await.unwrap();
    cluster.tricks.loses_entries[behind].store(true, Ordering::Relaxed);
    cluster.propose("b").await;
    let read = tokio::spawn(node.read(ReadLevel::Anywhere, |ledger, _| ledger.0.len()));
    let answered = |status: &NodeStatus| status.counters.reads_confirmed > 0;
    cluster.wait_status(behind, "an answer", answered).await;
    cluster.cut(behind);
    let ended = soon("the end of a read", read).await.unwrap();
    assert_eq!(ended, Err(ReadFailed::NoLeader));
}

#[tokio::test]
async fn a_read_whose_caller_has_gone_does_not_run() {
    let cluster = Cluster::calm(1, |_| {}).await;
    let node = cluster.node(0);
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (begin, begun) = tokio::sync::oneshot::channel();
    tokio::spawn(node.read(ReadLevel::Local, move |_, _| {
        begin.send(()).unwrap();
        let _ = released.recv();
    }));
    soon("the first read", begun).await.unwrap();

    let (run, runs) = std::sync::mpsc::channel();
    for level in [ReadLevel::Local, ReadLevel::Lease, ReadLevel::Linearizable] {
        let run = run.clone();
        tokio::select! {
            biased;
            _ = node.read(level, move |_, _| run.send(level)) => panic!("the thread is not busy"),
            () = async {} => {}
        }
    }
    drop(release);
    read(node, ReadLevel::Linearizable).await.unwrap();
    assert_eq!(Vec::from_iter(runs.try_iter()), []);
}
