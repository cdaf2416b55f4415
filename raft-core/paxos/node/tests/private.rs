//! Other users of the machine cannot read the files of a node.
#![allow(clippy::disallowed_methods, reason = "writes a file")]

use quorate_paxos_node::{Changed, Config, Expected, Memory, Node, NodeId};
use quorate_test_kit::{PATIENCE, share, shared_in};

#[tokio::test]
async fn new_files_are_private_and_a_start_closes_old_ones() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    std::fs::write(path.join("notes"), "").unwrap();
    let id = NodeId(1);
    for key in ["first", "second"] {
        share(path);
        let transport = Memory::mesh([id], 64).remove(0);
        let node = Node::open(path, Config::new(id, [id]), transport).unwrap();
        let created = node.swap(key, Expected::Missing, "ann", PATIENCE);
        assert!(matches!(created.await, Ok(Changed::Applied(_))));
        node.shutdown().await.unwrap();
        assert_eq!(shared_in(path), ["notes"]);
    }
}
