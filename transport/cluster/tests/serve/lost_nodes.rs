//! Nodes that come back to a cluster that has changed without them.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_raft_core::{HardState, Membership, Persist, Term};
use quorate_raft_log::files::System;
use quorate_raft_log::{Log, LogOptions, set_aside};

use super::process::failure;
use super::processes::{Cluster, get, put, quorate, start};

fn undo(data: &Path) -> Option<i32> {
    let output = quorate(&["members", "undo-recovery"]).arg(data).output();
    output.unwrap().status.code()
}

#[track_caller]
fn assert_superseded((code, said): (Option<i32>, String)) {
    let names_both = said.contains("empty directory") && said.contains("undo-recovery");
    assert!(code == Some(7) && names_both, "{code:?}: {said}");
}

#[tokio::test]
#[ignore = "slow"]
async fn lost_nodes_whose_ids_were_reused_stay_stopped_until_the_recovery_is_undone() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "before").await;
    for node in &nodes {
        node.has_applied("before").await;
    }
    nodes.drain(..2);
    cluster.members_after(3, &["recover", "--accept-data-loss"]);
    for id in [1, 2] {
        let options = ["--id", &id.to_string(), "--join", &cluster.http(3)];
        nodes.push(start(&cluster.data(10 + id), &options));
    }
    nodes[0].sees_voters(&[1, 2, 3]).await;
    put(&Vec::from_iter(&nodes), "after").await;

    // Only their logs have the address of node 3.
    for old in [1, 2].map(|id| cluster.resume(id, &[])) {
        assert_superseded(old.fails());
    }
    let value = get(&Vec::from_iter(&nodes), "/v1/kv/a").await;
    assert_eq!(value.text(), "after");

    nodes.clear();
    for id in [1, 2] {
        assert_superseded(failure(cluster.command(id, &["--replaces-itself"])));
        let file = cluster.data(id).join("log/superseded");
        assert_eq!(fs::read(file).unwrap(), b"");
        assert_eq!(undo(&cluster.data(id)), Some(0));
    }
    let old = [1, 2].map(|id| cluster.resume(id, &[]));
    assert_eq!(get(&old.each_ref(), "/v1/kv/a").await.text(), "before");
}

#[test]
fn an_undo_works_on_the_directories_of_programs_and_refuses_others() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path();
    assert_eq!(undo(data), Some(2));
    assert_eq!(undo(&data.join("missing")), Some(2));
    fs::write(data.join("owner"), "").unwrap();
    for name in ["superseded", "superseded-7"] {
        fs::write(data.join(name), "").unwrap();
        assert_eq!([undo(data), undo(data)], [Some(0); 2]);
        assert!(!data.join(name).exists());
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_damaged_node_with_outdated_seeds_asks_the_members_in_its_log() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "kept").await;
    nodes.pop().unwrap().has_applied("kept").await;
    fs::write(cluster.data(3).join("log/disk"), "rubbish").unwrap();
    let replaced = cluster.start(3, &["--join", &cluster.http(9), "--replaces-itself"]);
    replaced.has_applied("kept").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_that_has_set_its_log_aside_asks_the_members_in_it_after_a_restart() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "kept").await;
    nodes.pop().unwrap().has_applied("kept").await;
    begin_new_log(&cluster.data(3).join("log"), NodeId(3));
    let replaced = cluster.start(3, &["--join", &cluster.http(9), "--replaces-itself"]);
    replaced.has_applied("kept").await;
}

/// Leaves the files of a node that is killed right after it has set its log aside.
fn begin_new_log(directory: &Path, id: NodeId) {
    set_aside(Arc::new(System), directory).unwrap();
    let (mut log, _) = Log::open(directory, LogOptions::default()).unwrap();
    log.disk_record().unwrap();
    log.claim(id, &Membership::default()).unwrap();
    let first = Persist {
        hard_state: Some(HardState {
            term: Term(1),
            vote: None,
        }),
        ..Persist::default()
    };
    log.write(&first).unwrap();
    log.sync().unwrap();
}
