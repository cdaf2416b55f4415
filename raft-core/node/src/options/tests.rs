//! The limits of the log on a small volume.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_log::files::{Fate, Simulated};
use quorate_test_kit::eventually;

use crate::env::{Env, System};
use crate::snapshots::crashes::on_simulated;
use crate::{
    Config, GroupId, Host, HostOptions, Index, Log, LogOptions, Memory, Node, NodeId, NodeOptions,
    RestoreError, StateMachine,
};

const ID: NodeId = NodeId(1);

struct Nothing;

impl StateMachine for Nothing {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }
}

fn small_volume() -> Arc<dyn Env> {
    let disk = Simulated::new(0);
    disk.set_capacity(64 << 20);
    on_simulated(
        System::current().unwrap(),
        disk.start(|_, _| Fate::Succeeds),
    )
}

/// Writes a little more than a quarter of the volume, and waits for a snapshot.
async fn takes_a_snapshot(node: &Node<Nothing>) {
    node.campaign().await.unwrap();
    node.leader().await.unwrap();
    let command = Bytes::from(vec![7; 512 << 10]);
    for _ in 0..36 {
        node.propose(command.clone()).await.unwrap();
    }
    eventually("a snapshot", async || {
        let status = node.fresh_status().await.unwrap();
        (status.snapshot > Index::ZERO).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_node_takes_a_snapshot_before_its_log_fills_a_small_volume() {
    let env = small_volume();
    let files = Arc::clone(env.files());
    let (log, opened) = Log::open_in(files, Path::new("/node"), LogOptions::default()).unwrap();
    let options = NodeOptions::new(Config::new(ID, [ID]));
    let transport = Memory::mesh([ID], 8).remove(0);
    let node = Node::start_in(env, options, log, opened, transport, Nothing).unwrap();
    takes_a_snapshot(&node).await;
}

#[tokio::test]
async fn a_host_takes_a_snapshot_before_its_log_fills_a_small_volume() {
    let transport = Memory::mesh([ID], 8).remove(0);
    let options = HostOptions::new(ID);
    let host = Host::open_in(small_volume(), Path::new("/host"), options, transport).unwrap();
    takes_a_snapshot(&host.group(GroupId(7), [ID], Nothing).unwrap()).await;
}

#[test]
fn a_small_volume_lowers_no_limit_that_was_given() {
    let mut options = NodeOptions::new(Config::new(ID, [ID]));
    options.snapshot_every_bytes = 1 << 30;
    options.fit_log(400);
    assert_eq!(options.snapshot_every_bytes, 1 << 30);
    assert_eq!(options.keep_bytes, 100);
    assert_eq!(options.keep_bytes_for_followers, 400);
    options.keep_bytes = 1 << 20;
    options.fit_log(400);
    assert_eq!(options.keep_bytes, 1 << 20);
}
