//! A witness: a member that votes, but stores no commands.

use std::pin::pin;
use std::task::{Context, Waker};

use quorate_clocks::NodeId;
use quorate_raft_core::Membership;
use quorate_raft_node::{Index, NodeOptions, NodeStatus, ProposeFailed, ReadLevel};
use quorate_test_kit::soon;

use crate::common::{Cluster, commands};

const WITNESS: usize = 2;

fn two_and_a_witness(options: &mut NodeOptions) {
    let voters = Membership::of_voters([0, 1, 2].map(NodeId)).unwrap();
    options.raft.founders = voters.with_witnesses([NodeId(WITNESS as u64)]).unwrap();
    options.snapshot_every = 20;
    options.keep_entries = 0;
}

#[tokio::test]
async fn a_witness_compacts_its_log_and_catches_up_after_a_restart() {
    let mut cluster = Cluster::start_with(3, two_and_a_witness);
    cluster.propose_each(commands(100)).await;
    // The witness applies nothing, but must compact its log, too.
    let compacted = |status: &NodeStatus| status.raft.start.index.0 >= 60;
    cluster.wait_status(WITNESS, "a short log", compacted).await;

    cluster.stop_node(WITNESS).await;
    let last = cluster.propose_each(commands(100)).await;
    for at in 0..WITNESS {
        let compacted = |status: &NodeStatus| status.raft.start.index.0 >= 160;
        cluster.wait_status(at, "a short log", compacted).await;
    }
    cluster.start_node(WITNESS);
    let up = |status: &NodeStatus| status.raft.last.index >= last;
    cluster.wait_status(WITNESS, "all positions", up).await;
    cluster.stop_node(WITNESS).await;
    cluster.start_node(WITNESS);

    // Its snapshot contains entries, but no state does.
    let applied = pin!(cluster.node(WITNESS).wait_applied(Index(1)));
    let mut cx = Context::from_waker(Waker::noop());
    assert!(applied.poll(&mut cx).is_pending());

    // It has no state machine that could answer.
    let refused = cluster.node(WITNESS).propose_anywhere("x".into());
    assert!(matches!(
        soon("a refusal", refused).await,
        Err(ProposeFailed::NotLeader { .. })
    ));

    // The witness and one other member are a majority.
    cluster.stop_node(0).await;
    assert_eq!(cluster.propose("last").await.response, 201);
    let held = cluster
        .node(WITNESS)
        .read(ReadLevel::Local, |ledger, _| ledger.0.len());
    assert_eq!(soon("a local read", held).await, Ok(0));
}
