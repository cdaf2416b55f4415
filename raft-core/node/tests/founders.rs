//! A node refuses the directory of another member, and a changed list of founders.

use std::path::Path;

use quorate_clocks::NodeId;
use quorate_raft_core::Config;
use quorate_raft_log::ClaimError;
use quorate_raft_node::{Node, StartError};
use quorate_test_kit::soon;

use crate::common::{Ledger, alone};

fn open(directory: &Path, config: Config) -> Result<Node<Ledger>, StartError> {
    let transport = alone(config.id);
    Node::open(directory, config, transport, Ledger::default())
}

fn founding(id: u64, founders: impl IntoIterator<Item = u64>) -> Config {
    Config::new(NodeId(id), founders.into_iter().map(NodeId))
}

async fn lead_once(node: Node<Ledger>) {
    soon("a leader", node.leader()).await.unwrap();
    soon("an answer", node.propose("x".into())).await.unwrap();
    soon("a shutdown", node.shutdown()).await.unwrap();
}

#[tokio::test]
async fn a_changed_list_of_founders_is_refused_and_an_empty_one_is_accepted() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    lead_once(open(directory, founding(1, [1])).unwrap()).await;

    let refused = open(directory, founding(1, 1..=5)).unwrap_err();
    let message = refused.to_string();
    assert!(message.contains("voters n1 n2 n3 n4 n5"), "{message}");
    assert!(message.contains("Node::change_membership"), "{message}");
    let typed = StartError::Claim(ClaimError::OtherFounders {
        directory: directory.join(""),
        id: NodeId(1),
        found: founding(1, [1]).founders,
        asked: founding(1, 1..=5).founders,
    });
    assert_eq!(typed.to_string(), message);

    // No entry contains the members. The node can lead because its directory stores the founders.
    lead_once(open(directory, Config::joining(NodeId(1))).unwrap()).await;
    lead_once(open(directory, founding(1, [1])).unwrap()).await;
}

#[tokio::test]
async fn the_directory_of_another_member_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let node = open(directory.path(), founding(1, [1, 2])).unwrap();
    soon("a shutdown", node.shutdown()).await.unwrap();
    match open(directory.path(), founding(2, [1, 2])) {
        Err(StartError::Claim(ClaimError::OtherMember { found, asked, .. })) => {
            assert_eq!((found, asked), (NodeId(1), NodeId(2)))
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_start_with_invalid_settings_does_not_claim_the_directory() {
    let directory = tempfile::tempdir().unwrap();
    open(directory.path(), founding(1, [2, 3])).unwrap_err();
    lead_once(open(directory.path(), founding(1, [1])).unwrap()).await;
}

#[tokio::test]
async fn a_directory_without_an_owner_file_is_claimed_by_the_next_start() {
    let directory = tempfile::tempdir().unwrap();
    lead_once(open(directory.path(), founding(1, [1])).unwrap()).await;
    std::fs::remove_file(directory.path().join("owner")).unwrap();
    lead_once(open(directory.path(), founding(1, [1])).unwrap()).await;
    open(directory.path(), founding(1, [1, 2, 3])).unwrap_err();
}
