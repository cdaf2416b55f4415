//! A new node with the id of a member.

use std::fs;

use quorate::api::ProblemKind;
use quorate_test_kit::Process;

use super::processes::{Cluster, Node, put, serve};
use super::support::{directory, single};

#[tokio::test]
async fn the_refusal_of_a_duplicate_names_the_running_member() {
    let dir = directory();
    let node = single(dir.path()).await;
    let request = r#"{"id":1,"address":"127.0.0.1:1","replaces_itself":true}"#;
    let refused = node.http.post("/v1/members", request).await;
    let problem = refused.problem(ProblemKind::MembershipConflict);
    assert_eq!(problem.running_member, Some(1), "{problem:?}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_duplicate_stays_refused_but_the_successor_of_a_crashed_member_joins() {
    let cluster = Cluster::steady();
    let mut nodes = cluster.grow_to_three(&[]).await;
    let seed = cluster.http(1);
    let data = |id: &str| cluster.dir.path().join(format!("second-{id}"));
    let second = |id: &str| {
        serve(
            &data(id),
            &["--id", id, "--join", &seed, "--replaces-itself"],
        )
    };
    let is_refused = |id: &str, expected: &str| {
        let log = data(id).with_extension("log");
        let status = Process::start(second(id).stderr(fs::File::create(&log).unwrap())).wait();
        let said = fs::read_to_string(log).unwrap();
        assert_eq!(status.code(), Some(7), "{said}");
        assert!(said.contains(expected), "{said}");
    };
    is_refused("1", "node 1 still answers");
    is_refused("3", "node 3 still answers");

    nodes.pop();
    is_refused("3", "duplicate-3");

    // The leader still counts the killed node as active.
    fs::remove_file(data("3").join("duplicate-3")).unwrap();
    let successor = Node::start(second("3"));
    put(&Vec::from_iter(&nodes), "kept").await;
    successor.has_applied("kept").await;
    nodes[0].sees_voters(&[1, 2, 3]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_refused_duplicate_joins_after_the_removal_of_the_member() {
    let cluster = Cluster::steady();
    let mut nodes = cluster.grow_to_three(&[]).await;
    let data = cluster.dir.path().join("second");
    let seed = cluster.http(1);
    let second = || serve(&data, &["--id", "3", "--join", &seed, "--replaces-itself"]);
    assert_eq!(Process::start(&mut second()).wait().code(), Some(7));
    assert!(data.join("duplicate-3").exists());

    nodes.pop();
    cluster.members_after(1, &["remove", "3"]);
    let _successor = Node::start(second());
    nodes[0].sees_voters(&[1, 2, 3]).await;
    assert!(!data.join("duplicate-3").exists());
}
