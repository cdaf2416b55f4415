//! The spreading of leaders avoids the members that other hand-overs avoid.

use std::sync::{Arc, RwLock};
use std::time::Duration;

use quorate_raft_node::health::Condition;
use quorate_raft_node::{Founding, Node, NodeId, ReadLevel};
use quorate_test_kit::{eventually, soon, until};

use super::LONG_QUEUES;
use super::cluster::{Cluster, FOUNDERS, propose};
use crate::common::{Ledger, leader};

/// It ranks first in [`GROUP`].
const AVOIDED: NodeId = FOUNDERS[2];
const GROUP: u64 = 6;

/// Whether a hand-over to the avoided host begins in the time in which a leader tries to spread.
async fn spreads(cluster: &Cluster, members: &[Node<Ledger>]) -> bool {
    let handed_over = || {
        cluster
            .wires
            .values()
            .map(|it| it.handed_over.lock().unwrap())
    };
    handed_over().for_each(|mut it| it.clear());
    cluster.outlast(members, 11).await;
    handed_over().any(|it| it.iter().any(|(_, to)| *to == AVOIDED))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_group_does_not_spread_to_a_host_with_an_election_delay() {
    let cluster = Cluster::with_queues(LONG_QUEUES, |options| {
        options.spread_leaders = true;
        options.groups.raft.founding = Founding::Auto;
        if options.groups.raft.id == AVOIDED {
            options.groups.raft.election_delay = Duration::from_secs(3_600);
        }
    });
    // It comes late, so the leader binds it to its disk after its first report.
    cluster.cut(AVOIDED);
    let members = cluster.group_of(GROUP, Ledger::default);
    propose(&members, "x").await;
    cluster.mend(AVOIDED);
    assert!(!spreads(&cluster, &members).await);
}

#[tokio::test(flavor = "multi_thread")]
#[allow(clippy::await_holding_lock, reason = "it holds up the state machine")]
async fn a_group_spreads_to_a_stalled_host_only_after_the_stall() {
    let cluster = Cluster::with_queues(LONG_QUEUES, |options| {
        options.spread_leaders = true;
        options.groups.raft.stall_timeout = Duration::from_millis(200);
    });
    let members = cluster.group_of(GROUP, Ledger::default);
    let avoided = &members[2];
    let first = propose(&members, "x").await.position.index;
    soon("a command", avoided.wait_applied(first))
        .await
        .unwrap();

    let brake = Arc::new(RwLock::new(()));
    let held = brake.write().unwrap();
    let shared = Arc::clone(&brake);
    let (has_begun, begun) = tokio::sync::oneshot::channel();
    tokio::spawn(avoided.read(ReadLevel::Local, move |_, _| {
        has_begun.send(()).unwrap();
        drop(shared.read());
    }));
    soon("the read", begun).await.unwrap();
    tokio::spawn(leader(&members).await.propose("waits".into()));
    eventually("another leader that knows of the stall", async || {
        let known = leader(&members[..2]).await.status().conditions(AVOIDED);
        known.contains(Condition::StateMachineStalls).then_some(())
    })
    .await;
    assert!(!spreads(&cluster, &members).await);

    drop(held);
    until("the spreading", || {
        avoided.status().raft.leader == Some(AVOIDED)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_group_knows_the_troubles_of_its_hosts() {
    let cluster = Cluster::with_queues(LONG_QUEUES, |options| options.spread_leaders = true);
    let members = cluster.group_of(GROUP, Ledger::default);
    propose(&members, "x").await;
    let has_verdict = async |tolerance, words: &str| {
        eventually(words, async || {
            let status = leader(&members).await.fresh_status().await;
            let verdict = status.unwrap().verdict();
            let is_found = verdict.findings.concat().contains(words);
            (verdict.failure_tolerance == Some(tolerance) && is_found).then_some(())
        })
        .await;
    };
    until("the spreading", || {
        members[2].status().raft.leader == Some(AVOIDED)
    })
    .await;
    let wire = &cluster.wires[&FOUNDERS[0]];
    *wire.loses_all_to.lock().unwrap() = Some(FOUNDERS[1]);
    has_verdict(0, "nodes 1 and 2 cannot reach each other").await;
    *wire.loses_all_to.lock().unwrap() = None;
    has_verdict(1, "").await;

    let certificate = &cluster.wires[&AVOIDED].has_expired_certificate;
    certificate.store(true, std::sync::atomic::Ordering::Relaxed);
    eventually("another leader", async || {
        (leader(&members).await.id() != AVOIDED).then_some(())
    })
    .await;
    has_verdict(0, "node 3 has an expired certificate").await;
    assert!(!spreads(&cluster, &members).await);
}
