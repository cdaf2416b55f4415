//! The jobs of `quorate lease run` beside the last release.

use std::process::Stdio;

use quorate::api::LeaseState;
use quorate_test_kit::{Process, block_until};

use super::nodes::Nodes;
use super::nodes::Program::{self, New, Old};
use crate::serve::process::failure;
use crate::serve::processes::{Cluster, Node, put};

/// Runs a job, and lets the old command release its lease. Returns whether the lease stays held.
fn release_waits(program: Program, servers: &str) -> bool {
    let run = ["lease", "run", "--server", servers, "--ttl=600", "job"];
    let mut run = program.command(&run);
    run.args(["sh", "-c", "echo begun; cat"]);
    let mut wrapper = Process::start(run.stdin(Stdio::piped()).stdout(Stdio::piped()));
    assert_eq!(wrapper.line().unwrap(), "begun");
    let list = || Old.done(&["lease", "list", "--json", "--server", servers]);
    let held: LeaseState = serde_json::from_str(&list()).unwrap();
    Old.done(&[
        "lease",
        "release",
        &format!("job:{}", held.token),
        "--server",
        servers,
    ]);
    let waits = !list().is_empty();
    drop(wrapper.child().stdin.take());
    assert!(wrapper.wait().success());
    assert_eq!(list(), "");
    waits
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn a_release_waits_only_for_a_new_job_in_an_upgraded_cluster() {
    let mut nodes = Nodes::found_old(&["--snapshot-every", "4"]).await;
    let servers = &nodes.servers();
    assert!(!release_waits(New, servers));
    for id in [1, 2] {
        nodes.restart(id, New).await;
    }
    nodes.elect(New).await;
    assert!(!release_waits(New, servers));
    nodes.restart(1, Old).await;
    for id in [1, 3] {
        nodes.restart(id, New).await;
    }
    block_until("a release that waits", || release_waits(New, servers));
    assert!(!release_waits(Old, servers));
    nodes.stop();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn after_the_first_job_an_old_node_is_told_that_it_cannot_take_part() {
    let cluster = Cluster::steady();
    let servers = [1, 2].map(|id| cluster.http(id)).join(",");
    let mut first = cluster.start(1, &[]);
    put(&[&first], "1").await;
    assert!(release_waits(New, &cluster.http(1)));
    first.stop();
    let serve = |id| cluster.command(id, &["--join", &servers]);
    first = Node::start(serve(1));
    put(&[&first], "2").await;

    let (code, said) = failure(Old.with_arguments_of(&serve(2)));
    assert!(code == Some(7) && said.contains("Upgrade node 2"), "{said}");
    let mut second = Node::start(serve(2));
    first.sees_voters(&[1, 2]).await;
    second.http.ready().await;

    // The attempt to roll back damages nothing.
    second.stop();
    let mut rollback = Old.with_arguments_of(&serve(2));
    let log = tempfile::NamedTempFile::new().unwrap();
    rollback.stderr(log.reopen().unwrap());
    assert!(!Process::start(&mut rollback).wait().success());
    let said = std::fs::read_to_string(log).unwrap();
    assert!(said.contains("cannot read format version 5"), "{said}");
    second = Node::start(serve(2));
    put(&[&first, &second], "3").await;
}
