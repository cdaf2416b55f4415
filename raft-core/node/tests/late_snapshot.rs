//! A member that writes a snapshot for so long that it receives a newer one from the leader
//! meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_raft_node::{
    Bytes, Frozen, Index, NodeOptions, NodeStatus, RestoreError, StateMachine,
};
use quorate_test_kit::{block_until, soon, until};

use crate::common::{AnyState, Cluster, no_elections};

/// A follower.
const SLOW: usize = 1;

#[derive(Default)]
pub(super) struct Gate {
    is_writing: AtomicBool,
    /// The member may not finish its snapshot.
    pub(super) is_held: AtomicBool,
}

pub(super) struct Nothing(pub(super) Arc<Gate>);

impl StateMachine for Nothing {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }

    fn freeze(&self) -> Frozen {
        let gate = Arc::clone(&self.0);
        Frozen::new(move |_| {
            gate.is_writing.store(true, Ordering::Relaxed);
            block_until("an open gate", || !gate.is_held.load(Ordering::Relaxed));
            Ok(())
        })
    }
}

#[tokio::test]
async fn an_own_snapshot_does_not_replace_a_newer_one_from_the_leader() {
    let gates: [Arc<Gate>; 3] = Default::default();
    let gate = Arc::clone(&gates[SLOW]);
    let adjust = |options: &mut NodeOptions| {
        no_elections(options);
        options.snapshot_every = 20;
        options.keep_entries = 0;
        options.keep_bytes_for_followers = 0;
    };
    let state = move |at: usize| AnyState::new(Nothing(Arc::clone(&gates[at])));
    let cluster = Cluster::of(3, Box::new(adjust), Box::new(state));
    cluster.elect().await;
    let slow = cluster.node(SLOW);

    gate.is_held.store(true, Ordering::Relaxed);
    // The member applies each command before the next, so it needs no snapshot from the leader yet.
    for _ in 0..25 {
        let last = cluster.propose(Bytes::new()).await;
        cluster.applied(SLOW, last.position.index).await;
    }
    until("a begun snapshot", || {
        gate.is_writing.load(Ordering::Relaxed)
    })
    .await;
    cluster.cut(SLOW);
    let last = cluster.propose_each(vec![Bytes::new(); 40]).await;
    // If the leader were still saving a snapshot, the member could need that one too.
    cluster.compact(0, last, last).await;
    cluster.mend(SLOW);
    let has_restored = |status: &NodeStatus| status.counters.snapshots_restored == 1;
    let restored = cluster
        .wait_status(SLOW, "the leader's snapshot", has_restored)
        .await;
    assert_eq!(restored.counters.snapshots_saved, 0);

    gate.is_held.store(false, Ordering::Relaxed);
    let saved = soon("the next snapshot", async {
        loop {
            cluster.propose(Bytes::new()).await;
            let status = slow.fresh_status().await.unwrap();
            if status.snapshot > restored.snapshot {
                return status.counters.snapshots_saved;
            }
        }
    });
    assert_eq!(saved.await, 1);
}
