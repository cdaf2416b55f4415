//! Directories that the commit 30c7e66 has written keep opening. They are in `format-1`, and never
//! change.
//!
//! Each member is n1, the only voter. It has added the learners n2 and n3, removed n3, and applied
//! [`commands`].

mod release_0_1_2;
mod shared_log_2;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_node::{
    Bytes, Config, Durable, GroupId, Host, HostOptions, Index, Memory, Node, NodeId, ReadLevel,
    Replicated, RestoreError, StateMachine,
};
use quorate_test_kit::soon;
use tempfile::TempDir;

use crate::common::{Lines, alone};

const ID: NodeId = NodeId(1);

/// A snapshot that begins with this text is in a file, however small it is.
const IN_A_FILE: &str = "QRTSTATE";

/// All commands, one in each line.
#[derive(Default)]
struct Text {
    text: String,
    is_restored: bool,
}

impl StateMachine for Text {
    type Response = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        self.text += &format!("{}\n", String::from_utf8_lossy(command));
    }

    fn snapshot(&self) -> Bytes {
        self.text.clone().into()
    }

    fn restore(&mut self, snapshot: &Bytes) -> Result<(), RestoreError> {
        self.text = String::from_utf8_lossy(snapshot).into();
        self.is_restored = true;
        Ok(())
    }
}

fn durable() -> Durable<Lines> {
    Durable::new(|place: &Path| Lines::open(place, Arc::default()))
}

fn commands(first: &str) -> Vec<String> {
    let others = (1..12).map(|number| format!("command {number}"));
    [first.to_owned()].into_iter().chain(others).collect()
}

fn copy_of(name: &str) -> TempDir {
    fn copy(from: &Path, to: &Path) {
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            let to = to.join(entry.file_name());
            if entry.path().is_dir() {
                fs::create_dir(&to).unwrap();
                copy(&entry.path(), &to);
            } else {
                fs::copy(entry.path(), to).unwrap();
            }
        }
    }
    let directory = tempfile::tempdir().unwrap();
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    copy(&written.join(name), directory.path());
    directory
}

/// Checks a member in its `start`-th start. The release has made the first one.
async fn check<S: Replicated>(node: &Node<S>, start: u64) {
    let status = node.fresh_status().await.unwrap().raft;
    assert_eq!(status.term.0, start);
    let members = status.membership;
    assert_eq!(members.to_string(), "voters n1, learners n2");
    assert_eq!(members.removed(), [NodeId(3)]);
    let learner = members.contact(NodeId(2)).unwrap();
    assert_eq!(learner.address, "n2:7000");
    assert_eq!(learner.client_address, "n2:80");
    assert!(members.contact(ID).unwrap().disk.is_some());
}

async fn check_text(node: &Node<Text>, first: &str, start: u64) {
    elect(node).await;
    let text = node.read(ReadLevel::Linearizable, |state, _| {
        (state.text.clone(), state.is_restored)
    });
    let (text, is_restored) = soon("a read", text).await.unwrap();
    assert_eq!(is_restored, first != "no snapshot");
    assert_eq!(text.lines().collect::<Vec<_>>(), commands(first));
    check(node, start).await;
}

async fn check_durable(node: &Node<Durable<Lines>>, start: u64) {
    elect(node).await;
    let lines = node.read(ReadLevel::Linearizable, |state, _| state.lines.clone());
    assert_eq!(soon("a read", lines).await.unwrap(), commands("on disk"));
    check(node, start).await;
}

/// A restarted member may wait for an election timeout. Only [`elect`] starts an election, so each
/// start adds exactly one term.
fn short_timeouts(config: &mut Config) {
    config.election_timeout = Duration::from_millis(100);
    config.heartbeat_interval = Duration::from_millis(20);
    config.election_delay = Duration::from_secs(3_600);
}

async fn elect<S: Replicated>(node: &Node<S>) {
    soon("a campaign", node.campaign()).await.unwrap();
    soon("a leader", node.leader()).await.unwrap();
}

fn reopen<S: Replicated>(directory: &TempDir, state: S) -> Node<S> {
    let transport = alone(ID);
    let mut config = Config::new(ID, [ID]);
    short_timeouts(&mut config);
    Node::reopen(directory.path(), config, transport, state).unwrap()
}

#[tokio::test]
async fn a_node_with_a_snapshot_in_files_keeps_everything() {
    let directory = copy_of("format-1/files");
    // The last start reads what the one before has written.
    for start in 2..4 {
        let node = reopen(&directory, Text::default());
        check_text(&node, IN_A_FILE, start).await;
        node.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_node_with_a_durable_state_keeps_everything() {
    let directory = copy_of("format-1/durable");
    for start in 2..4 {
        let node = reopen(&directory, durable());
        check_durable(&node, start).await;
        node.shutdown().await.unwrap();
    }
}

/// The host has removed its group 5.
#[tokio::test]
async fn a_host_keeps_everything() {
    let directory = copy_of("format-1/host");
    for start in 2..4 {
        let mut options = HostOptions::new(ID);
        short_timeouts(&mut options.groups.raft);
        let host = Host::open(directory.path(), options, Memory::mesh([ID], 64).remove(0)).unwrap();
        assert_eq!(host.groups(), [1, 2, 3, 4].map(GroupId));
        for (group, first) in [(1, IN_A_FILE), (2, "in the log"), (4, "no snapshot")] {
            let node = host.group(GroupId(group), [ID], Text::default()).unwrap();
            check_text(&node, first, start).await;
        }
        check_durable(&host.group(GroupId(3), [ID], durable()).unwrap(), start).await;
        host.shutdown().await;
    }
}
