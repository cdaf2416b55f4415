//! The flight recorder: after a fault, its file can be replayed.

use quorate_raft_core::Role;
use quorate_raft_core::recording::Recording;
use quorate_raft_node::FlightRecorder;
use quorate_test_kit::soon;

use crate::common::{Cluster, commands};

#[tokio::test]
async fn a_fault_leaves_a_recording_that_replays_to_the_same_state() {
    let cluster = Cluster::start_with(1, |options| {
        // No other test run uses this name.
        let path = std::env::temp_dir().join(format!("quorate-{}.flight", std::process::id()));
        options.flight_recorder = Some(FlightRecorder::new(path, 8 << 10));
    });
    let path = cluster.options(0).flight_recorder.unwrap().path;
    cluster.propose_each(commands(200)).await;
    let node = cluster.node(0);
    let asked = soon("a recording", node.recording()).await.unwrap();
    let recording = Recording::decode(asked.unwrap()).unwrap();
    assert!(
        recording.start().applied().0 > 0,
        "the oldest calls are dropped"
    );
    let replayed = recording.replay(|_| {});
    assert_eq!(
        (replayed.differs_at, replayed.raft.role()),
        (None, Role::Leader)
    );

    // A panic in the state machine ends the node with a fault.
    assert!(!path.exists());
    let _ = soon("the last proposal", node.propose("panic".into())).await;
    assert!(soon("the fault", node.failed()).await.is_some());
    let recording = Recording::decode(std::fs::read(&path).unwrap().into()).unwrap();
    std::fs::remove_file(&path).unwrap();
    let mut steps = String::new();
    let replayed = recording.replay(|step| steps += &format!("{step}\n"));
    assert_eq!(replayed.differs_at, None);
    assert!(steps.contains("Propose(b\"panic\")"), "{steps}");
}
