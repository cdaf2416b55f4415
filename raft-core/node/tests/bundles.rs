//! The limits of a node count the commands in an entry, if the layer above says how many it has.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_raft_node::{
    Batch, Bytes, Index, NodeOptions, NodeStatus, ProposeFailed, RestoreError, StateMachine,
    StoreError,
};
use quorate_test_kit::soon;

use crate::common::{Cluster, no_elections};

/// Each byte stands for a command.
fn count_bytes(options: &mut NodeOptions) -> &mut NodeOptions {
    no_elections(options);
    options.commands_in = Some(|entry| entry.len() as u64);
    options
}

fn bundles(count: usize, commands: usize) -> Vec<Bytes> {
    vec![vec![7; commands].into(); count]
}

async fn restart<S: StateMachine>(cluster: &mut Cluster<S>) {
    cluster.stop_node(0).await;
    cluster.start_node(0);
    cluster.elect().await;
}

#[tokio::test]
async fn a_snapshot_comes_after_its_commands_also_across_a_restart() {
    let mut cluster = Cluster::calm(1, |it| count_bytes(it).snapshot_every = 1_000).await;
    let before = cluster.propose_each(bundles(7, 100)).await;
    restart(&mut cluster).await;
    cluster.propose_each(bundles(3, 100)).await;
    let is_saved = |status: &NodeStatus| status.snapshot > Index::ZERO;
    let status = cluster.wait_status(0, "a snapshot", is_saved).await;
    assert!(status.snapshot > before);
}

#[tokio::test]
async fn the_log_keeps_whole_bundles_for_its_commands_also_across_a_restart() {
    let mut cluster = Cluster::calm(1, |it| count_bytes(it).keep_entries = 950).await;
    let kept_after = async |cluster: &Cluster, count| {
        let start = cluster.node(0).status().raft.start;
        let last = cluster.propose_each(bundles(count, 100)).await;
        cluster.node(0).request_snapshot();
        let is_cut = |status: &NodeStatus| status.snapshot >= last && status.raft.start > start;
        let status = cluster.wait_status(0, "a shorter log", is_cut).await;
        last.0 - status.raft.start.index.0
    };
    assert_eq!(kept_after(&cluster, 30).await, 10);
    restart(&mut cluster).await;
    // Six of them, the entry of the election, and four or five older ones.
    let kept = kept_after(&cluster, 6).await;
    assert!((11..=12).contains(&kept), "{kept}");
}

#[tokio::test]
async fn open_proposals_count_their_commands() {
    let cluster = Cluster::calm(3, |it| count_bytes(it).max_open_proposals = 250).await;
    for at in [0, 1] {
        // One call is one turn, so no proposal ends in between.
        for _ in 0..2 {
            let call = (cluster.node(at)).propose_each(bundles(5, 100), std::future::pending());
            let results = soon("the results", call).await;
            assert!(results[..3].iter().all(Result::is_ok), "{results:?}");
            let is_refused = |it| matches!(it, &Err(ProposeFailed::Overloaded));
            assert!(results[3..].iter().all(is_refused), "{results:?}");
        }
    }
}

/// Notes the most commands that a batch has had.
struct Largest(Arc<AtomicUsize>);

impl StateMachine for Largest {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn try_apply_batch(&mut self, batch: Batch<'_>) -> Result<Vec<()>, StoreError> {
        let commands = batch.commands().map(|(_, bundle)| bundle.len()).sum();
        self.0.fetch_max(commands, Ordering::Relaxed);
        Ok(batch.commands().map(drop).collect())
    }

    fn snapshot(&self) -> Bytes {
        "state".into()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }
}

#[tokio::test]
async fn a_batch_has_a_limited_number_of_commands() {
    let largest = Arc::new(AtomicUsize::new(0));
    let noted = Arc::clone(&largest);
    let state = Box::new(move |_| Largest(Arc::clone(&noted)));
    let cluster = Cluster::of(1, Box::new(|it| _ = count_bytes(it)), state);
    cluster.elect().await;
    let results = soon(
        "the results",
        cluster.node(0).propose_many(bundles(20, 1_000)),
    )
    .await;
    assert!(results.iter().all(Result::is_ok));
    assert_eq!(largest.load(Ordering::Relaxed), 5_000);
}
