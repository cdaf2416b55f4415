//! Other users of the machine cannot read the files of a node.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_raft_node::{Config, Durable, FlightRecorder, Node, NodeId, NodeOptions};
use quorate_test_kit::{share, shared_in, soon, until};

use crate::common::{Cluster, Ledger, Lines, alone, no_elections, propose};

#[tokio::test]
async fn a_copy_of_a_state_is_private_on_its_sender_and_on_its_receiver() {
    let directory = tempfile::tempdir().unwrap();
    for at in ["0", "1", "2"] {
        fs::create_dir(directory.path().join(at)).unwrap();
    }
    share(directory.path());
    let adjust = |options: &mut NodeOptions| {
        no_elections(options);
        options.snapshot_every = 20;
        options.keep_entries = 0;
        options.keep_bytes_for_followers = 0;
    };
    let state = |_| Durable::new(|place: &Path| Lines::open(place, Arc::default()));
    let mut cluster = Cluster::in_directory(directory, 3, Box::new(adjust), Box::new(state));
    cluster.elect().await;
    cluster.stop_node(1).await;
    let mut last = cluster.propose("first").await.position.index;
    let first = last;
    while cluster.node(0).status().raft.start.index <= first {
        last = cluster.propose("another").await.position.index;
    }
    cluster.tricks.chunks[1].store(0, Ordering::Relaxed);
    cluster.start_node(1);
    let received = cluster.log_dir(1).join("snapshots");
    until("a transfer", || received.exists()).await;
    let sent = cluster.log_dir(0).join("snapshots");
    assert_ne!(fs::read_dir(&sent).unwrap().count(), 0);
    assert_eq!(shared_in(&sent), [""; 0]);

    cluster.tricks.chunks[1].store(usize::MAX, Ordering::Relaxed);
    cluster.applied(1, last).await;
    for at in 0..3 {
        // The engine chooses the modes of its own files, which are in a private folder.
        let is_of_engine = |path: &str| path.starts_with("states/") && path.split('/').count() == 3;
        let mut shared = shared_in(&cluster.log_dir(at));
        shared.retain(|path| !is_of_engine(path));
        assert_eq!(shared, [""; 0]);
    }
}

#[tokio::test]
async fn a_large_snapshot_and_a_recording_are_private_and_become_private_again() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let id = NodeId(1);
    let open = || {
        let mut options = NodeOptions::new(Config::new(id, [id]));
        options.flight_recorder = Some(FlightRecorder::new(path.join("n1.flight"), 8 << 10));
        Node::open(path, options, alone(id), Ledger::default()).unwrap()
    };
    share(path);
    let node = open();
    let members = std::slice::from_ref(&node);
    for _ in 0..40 {
        propose(members, vec![7; 64 << 10].into()).await;
    }
    let applied = node.status().applied;
    node.request_snapshot();
    until("a snapshot", || node.status().snapshot >= applied).await;
    let _ = soon("the last proposal", node.propose("panic".into())).await;
    assert!(soon("the fault", node.failed()).await.is_some());
    let _ = soon("a shutdown", node.shutdown()).await;
    assert!(path.join("snapshots").exists() && path.join("n1.flight").exists());
    assert_eq!(shared_in(path), [""; 0]);

    fs::write(path.join("notes"), "").unwrap();
    share(path);
    let _node = open();
    assert_eq!(shared_in(path), ["notes"]);
}
