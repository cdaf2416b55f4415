//! A new member that receives the whole log instead of a snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{Config, Index};
use quorate_raft_core::{DiskId, DiskRecord};
use quorate_raft_node::{
    Log, LogOptions, Membership, Memory, Node, NodeOptions, QuorumSet, RestoreError, StateMachine,
};
use quorate_test_kit::soon;

use crate::common::{AnyState, AnyTransport, commands};

/// Counts its snapshots.
struct SnapshotCount(Arc<AtomicUsize>);

impl StateMachine for SnapshotCount {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        self.0.fetch_add(1, Ordering::Relaxed);
        Bytes::new()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }
}

/// A snapshot contains the membership. A new member knows it only after it has received the entry
/// that added it.
#[tokio::test]
async fn no_snapshot_is_taken_before_the_membership_is_known() {
    let directory = tempfile::tempdir().unwrap();
    let founder = NodeId(1);
    let joining = NodeId(2);
    let taken = Arc::new(AtomicUsize::new(0));
    // The founder has an old directory, and the other one never starts. So the log gets no
    // membership with the id of the cluster.
    let path = directory.path().join(founder.to_string());
    let (mut log, _) = Log::open(&path, LogOptions::default()).unwrap();
    log.remember(&DiskRecord::of_member(DiskId(1))).unwrap();
    drop(log);
    let absent = NodeId(3);
    let mut first = Config::joining(founder);
    first.founders = Membership::new(QuorumSet::weighted([(founder, 2), (absent, 1)]).unwrap());
    let configs = [
        (first, Arc::default()),
        (Config::joining(joining), Arc::clone(&taken)),
    ];
    let mut mesh = Memory::mesh([founder, joining, absent], 1_024);
    mesh.pop();
    let nodes = configs.into_iter().zip(mesh);
    let nodes: Vec<_> = nodes
        .map(|((mut config, taken), transport)| {
            // Send and apply each command separately.
            config.max_append_bytes = 1;
            config.max_committed_bytes = 1;
            let path = directory.path().join(config.id.to_string());
            let mut options = NodeOptions::new(config);
            options.snapshot_every = 10;
            Node::open(
                &path,
                options,
                AnyTransport::new(transport),
                AnyState::new(SnapshotCount(taken)),
            )
            .unwrap()
        })
        .collect();
    let leader = &nodes[0];
    soon("a leader", leader.leader()).await.unwrap();
    for command in commands(100) {
        soon("a proposal", leader.propose(command)).await.unwrap();
    }
    let learner = leader.change().learner(joining);
    let added = soon("a change", leader.change_membership(learner)).await;
    let added = added.unwrap().index;
    soon("the log", nodes[1].wait_applied(added)).await.unwrap();
    // One snapshot can be due since then.
    assert!(taken.load(Ordering::Relaxed) <= 1, "{taken:?}");
}
