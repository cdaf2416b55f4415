//! What callers learn when no quorum answers in time.

use std::path::Path;
use std::time::Duration;

use quorate_paxos_node::{
    Changed, Config, Expected, Failed, Founding, Memory, Message, Node, NodeId, Read, Version,
};
use quorate_test_kit::{PATIENCE, eventually, run_with_small_files};

const SHORT: Duration = Duration::from_millis(50);

fn start(directory: &Path, transport: Memory<Message>) -> Node {
    let id = transport.id();
    let config = Config::new(id, [1, 2, 3].map(NodeId));
    // The third member never runs.
    let directory = directory.join(id.to_string());
    Node::open_with(&directory, config, transport, Founding::Auto).unwrap()
}

#[tokio::test]
async fn a_failed_write_says_whether_it_can_still_happen() {
    let directory = tempfile::tempdir().unwrap();
    let mut mesh = Memory::mesh([1, 2, 3].map(NodeId), 1_024);
    let spare = mesh.remove(2);
    let first = start(directory.path(), mesh.remove(0));

    // Nobody has promised anything, so no value was proposed.
    let mut within = SHORT;
    let own_promise = async || {
        let alone = first.swap("key", Expected::Any, "alone", within).await;
        assert!(matches!(alone, Err(Failed::NotDone { .. })), "{alone:?}");
        within += SHORT;
        // The node lists itself, too, until its own promise is on the disk.
        Some(alone.unwrap_err().to_string()).filter(|why| !why.contains("quorum: n1"))
    };
    let why = eventually("the node's own promise", own_promise).await;
    assert!(
        why.contains("waits for a quorum: n2, n3 have not answered"),
        "{why}"
    );
    let alone = first.load("key", Read::Newest, SHORT).await;
    assert!(matches!(alone, Err(Failed::NotDone { .. })), "{alone:?}");

    let second = start(directory.path(), mesh.remove(0));
    let mut last = Version(0);
    for _ in 0..3 {
        let written = first.swap("key", Expected::Any, "both", PATIENCE).await;
        let Ok(Changed::Applied(version)) = written else {
            panic!("{written:?}");
        };
        assert!(version > last);
        last = version;
    }
    second.shutdown().await.unwrap();
    // This node has the promises for its next write, and proposes at once.
    let unknown = first
        .swap("key", Expected::Version(last), "late", SHORT)
        .await;
    assert!(
        matches!(unknown, Err(Failed::Unknown { .. })),
        "{unknown:?}"
    );

    let again = spare.rejoin(NodeId(2)).expect("its endpoint was closed");
    let _second = start(directory.path(), again);
    let settled = first.load("key", Read::Settled, PATIENCE).await.unwrap();
    let newest = first.load("key", Read::Newest, PATIENCE).await.unwrap();
    assert_eq!(settled, newest);
    assert!(settled.is_some_and(|cell| cell.value == "late" || cell.version == last));
}

#[tokio::test]
async fn a_stopped_node_refuses_and_frees_its_directory() {
    let directory = tempfile::tempdir().unwrap();
    let mut mesh = Memory::mesh([1, 2, 3].map(NodeId), 1_024);
    let spare = mesh.remove(2);
    let node = start(directory.path(), mesh.remove(0));
    let waits = tokio::spawn({
        let node = node.clone();
        async move { node.swap("key", Expected::Any, "value", PATIENCE).await }
    });
    // Meanwhile the write begins.
    let _ = node.load("key", Read::Newest, SHORT).await;
    node.shutdown().await.unwrap();
    assert!(matches!(waits.await.unwrap(), Err(Failed::NotDone { .. })));
    let stopped = node.load("key", Read::Newest, PATIENCE).await;
    assert!(matches!(stopped, Err(Failed::Stopped)), "{stopped:?}");
    // Leases and jobs must not wait for a node that never answers again.
    assert!(quorate_cells::CellError::from(stopped.unwrap_err()).is_permanent());
    start(directory.path(), spare.rejoin(NodeId(1)).unwrap());
}

#[test]
fn a_full_disk_ends_the_node_and_the_fault_says_what_to_do() {
    run_with_small_files("deadlines::fill_the_disk");
}

#[tokio::test]
#[ignore = "needs the limit that the previous test sets"]
async fn fill_the_disk() {
    let directory = tempfile::tempdir().unwrap();
    let id = NodeId(1);
    let open = || {
        let mut config = Config::new(id, [id]);
        config.max_value_bytes = 4 << 20;
        Node::open(directory.path(), config, Memory::mesh([id], 64).remove(0)).unwrap()
    };
    let write = async |node: &Node, key, bytes| {
        node.swap(key, Expected::Missing, vec![7; bytes], PATIENCE)
            .await
    };
    let node = open();
    let changed = write(&node, "before", 1).await.unwrap();
    assert!(matches!(changed, Changed::Applied(_)));
    write(&node, "large", 4 << 20).await.unwrap_err();
    let fault = node.failed().await.unwrap().to_string();
    assert!(fault.ends_with("open the node again"), "{fault}");

    let node = open();
    assert!(matches!(
        write(&node, "before", 1).await,
        Ok(Changed::Differs(_))
    ));
    assert!(matches!(
        write(&node, "after", 1).await,
        Ok(Changed::Applied(_))
    ));
}
