//! The spreading of leaders avoids the members that other hand-overs avoid.

use std::sync::{Arc, RwLock};
use std::time::Duration;

use quorate_raft_node::health::Condition;
use quorate_raft_node::{Node, NodeId, ReadLevel};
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
