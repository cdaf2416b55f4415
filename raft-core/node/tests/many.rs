//! Several proposals in one call.

use bytes::Bytes;
use quorate_raft_node::{Applied, Index, NodeId, ProposeFailed, Role};
use quorate_test_kit::{eventually, soon};
use tokio::task::{JoinHandle, JoinSet};

use crate::common::{Cluster, NEVER_ARRIVES, commands};

type Results = Vec<Result<Applied<usize>, ProposeFailed>>;

async fn responses(results: impl Future<Output = Results>) -> Vec<Result<usize, ProposeFailed>> {
    let results = soon("the results of a batch", results).await.into_iter();
    results.map(|result| Ok(result?.response)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_batches_become_consecutive_entries_in_order() {
    let cluster = Cluster::calm(3, |_| {}).await;
    let mut batches = JoinSet::new();
    for batch in commands(600).chunks(150) {
        let results = cluster.node(0).propose_many(batch.to_vec());
        let batch = batch.to_vec();
        batches.spawn(async { (batch, results.await) });
    }
    for (batch, results) in soon("all batches", batches.join_all()).await {
        let applied: Vec<_> = results.into_iter().map(Result::unwrap).collect();
        let first = applied[0];
        let last = applied[149];
        assert_eq!(last.position.index.0, first.position.index.0 + 149);
        let ledger = cluster.ledger(1, last.position.index).await;
        let ran = applied.iter().map(|applied| &ledger[applied.response - 1]);
        assert!(ran.eq(&batch) && applied.is_sorted_by_key(|applied| applied.position));
    }
    assert_eq!(responses(cluster.node(0).propose_many(vec![])).await, []);
}

#[tokio::test]
async fn a_follower_and_a_stopped_node_refuse_all_commands() {
    let mut cluster = Cluster::calm(3, |_| {}).await;
    let node = cluster.node(1).clone();
    let leader = Some(NodeId(0));
    let refused = vec![Err(ProposeFailed::NotLeader { leader }); 3];
    assert_eq!(responses(node.propose_many(commands(3))).await, refused);
    cluster.stop_node(1).await;
    let refused = vec![Err(ProposeFailed::Stopped); 3];
    assert_eq!(responses(node.propose_many(commands(3))).await, refused);
}

#[tokio::test]
async fn no_command_runs_after_a_refused_one() {
    let cluster = Cluster::calm(1, |options| {
        options.max_open_proposals = 3;
        options.raft.max_command_bytes = 4_000;
        options.raft.max_uncommitted_bytes = 6_000;
    })
    .await;
    let sized = |sizes: &[usize]| {
        let commands = sizes.iter().map(|bytes| Bytes::from(vec![7; *bytes]));
        responses(cluster.node(0).propose_many(commands.collect()))
    };
    let overloaded = || Err(ProposeFailed::Overloaded);
    let by_count = [Ok(1), Ok(2), Ok(3), overloaded(), overloaded()];
    assert_eq!(sized(&[1; 5]).await, by_count);
    // The last command would fit.
    let by_bytes = [Ok(4), overloaded(), overloaded()];
    assert_eq!(sized(&[4_000, 4_000, 1]).await, by_bytes);
    let too_large = ProposeFailed::TooLarge {
        bytes: 4_001,
        limit_bytes: 4_000,
    };
    let by_size = [Ok(5), Err(too_large), Err(ProposeFailed::Skipped)];
    assert_eq!(sized(&[1, 4_001, 1]).await, by_size);
    assert_eq!(sized(&[1]).await, [Ok(6)]);
    assert!(ProposeFailed::Skipped.is_retryable());
}

/// Node 0 proposes four commands, and only the first two reach the others. Returns when all nodes
/// have applied these.
async fn half_replicated() -> (Cluster, JoinHandle<Results>) {
    let cluster = Cluster::calm(3, |options| options.raft.max_append_bytes = 1).await;
    let commands = vec!["a".into(), "b".into(), NEVER_ARRIVES, NEVER_ARRIVES];
    let batch = tokio::spawn(cluster.node(0).propose_many(commands));
    for at in 0..3 {
        let has_two = async || (cluster.ledger(at, Index::ZERO).await.len() == 2).then_some(());
        eventually("two commands", has_two).await;
    }
    (cluster, batch)
}

#[tokio::test]
async fn a_new_leader_keeps_the_first_commands_and_the_others_are_lost() {
    let (cluster, batch) = half_replicated().await;
    for at in [1, 2] {
        cluster.await_no_promise(at).await;
    }
    cluster.cut(0);
    // A heartbeat that is on its way can undo an attempt.
    eventually("a new leader", async || {
        let role = cluster.node(1).fresh_status().await.unwrap().raft.role;
        if matches!(role, Role::Follower | Role::PreCandidate) {
            cluster.node(2).forget_leader().await.unwrap();
            cluster.node(1).campaign().await.unwrap();
        }
        (role == Role::Leader).then_some(())
    })
    .await;
    cluster.propose("after").await;
    cluster.mend(0);
    let lost = || Err(ProposeFailed::Lost);
    let results = responses(async { batch.await.unwrap() }).await;
    assert_eq!(results, [Ok(1), Ok(2), lost(), lost()]);
}

#[tokio::test]
async fn a_node_that_stops_returns_the_responses_that_it_has() {
    let (mut cluster, batch) = half_replicated().await;
    // A shutdown would wait an election timeout for the open proposals.
    cluster.nodes[0] = None;
    let unknown = || Err(ProposeFailed::Unknown);
    let results = responses(async { batch.await.unwrap() }).await;
    assert_eq!(results, [Ok(1), Ok(2), unknown(), unknown()]);
}
