//! A node comes back on an older copy of its directory.

use std::fs;
use std::path::PathBuf;

use quorate::api::ProblemKind;
use quorate_test_kit::{copy_directory, eventually, until};

use super::processes::{Cluster, Node, get, put, quorate};

fn copy_of(cluster: &Cluster, id: u64) -> PathBuf {
    let data = cluster.data(id);
    let copy = data.with_extension("copy");
    copy_directory(&data, &copy);
    copy
}

/// Runs the copy of node 2 beside node 3. Both lack the last write, which only node 1 has.
async fn copy_beside_lagging_node(cluster: &Cluster) -> [Node; 2] {
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "old").await;
    nodes[1].stop();
    let copy = copy_of(cluster, 2);

    let record = || fs::read(cluster.data(3).join("log/disk")).unwrap();
    let before = record().len();
    nodes[1] = cluster.join(2, 1);
    until("node 3 to save the start", || record().len() > before).await;
    nodes.pop();
    put(&Vec::from_iter(&nodes), "new").await;
    nodes.clear();

    copy_directory(&copy, &cluster.data(2));
    let mut nodes = [2, 3].map(|id| cluster.join(id, 1));
    for node in &mut nodes {
        node.logs("n2 runs on an older copy").await;
    }
    nodes
}

#[tokio::test]
#[ignore = "slow"]
async fn an_older_copy_loses_no_write_and_is_repaired() {
    let cluster = Cluster::new();
    let [copy, lagging] = copy_beside_lagging_node(&cluster).await;
    eventually("the older copy in /readyz", async || {
        let answer = copy.http.get("/readyz").await;
        let problem = answer.problem(ProblemKind::NotReady);
        problem.detail.contains("older copy").then_some(())
    })
    .await;
    until("the older copy in the status", || {
        let status = quorate(&["status", "--server", &cluster.http(3)]).output();
        let status = String::from_utf8(status.unwrap().stdout).unwrap();
        println!("{status}");
        status.contains("node 2 runs on an older copy")
    })
    .await;

    let first = cluster.resume(1, &[]);
    copy.http.ready().await;
    let status = copy.http.get("/v1/status").await;
    assert!(!status.text().contains("may be lost"), "{}", status.text());
    // No write follows, so only a comparison on request can end the doubt about the copy.
    await_status(&cluster, 0, &["Failure tolerance: 1"]).await;
    assert!(copy.log().contains("no longer in doubt"), "{}", copy.log());
    drop(first);
    assert_eq!(get(&[&copy, &lagging], "/v1/kv/a").await.text(), "new");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_plan_offers_a_recovery_beside_an_older_copy() {
    let cluster = Cluster::new();
    let [copy, lagging] = copy_beside_lagging_node(&cluster).await;
    let command = eventually("a plan that gives up only node 1", async || {
        let plan = quorate(&["members", "recover", "--server", &cluster.http(3)]).output();
        let plan = plan.unwrap();
        let plan = String::from_utf8([plan.stdout, plan.stderr].concat()).unwrap();
        println!("{plan}");
        let command = plan
            .lines()
            .find_map(|it| it.trim().strip_prefix("quorate "))?;
        command.contains("--lost 1 ").then(|| command.to_owned())
    })
    .await;
    let arguments = Vec::from_iter(command.split(' '));
    until("the recovery", || {
        let recovered = quorate(&arguments).output().unwrap();
        println!("{recovered:?}");
        recovered.status.success()
    })
    .await;
    put(&[&copy, &lagging], "later").await;
    copy.http.ready().await;
}

/// The copy has fewer starts than the process that the peers knew last.
#[tokio::test]
#[ignore = "slow"]
async fn an_older_copy_at_a_new_address_is_repaired() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    nodes[2].stop();
    let copy = copy_of(&cluster, 3);
    for value in ["first", "second"] {
        nodes[2] = cluster.join(3, 1);
        put(&Vec::from_iter(&nodes), value).await;
        nodes[2].has_applied(value).await;
        nodes[2].stop();
    }
    copy_directory(&copy, &cluster.data(3));
    cluster.relocate(3);
    cluster.join(3, 1).has_applied("second").await;
}

/// Only node 2 has seen the later start of node 1, and it is down when the copy returns. Returns
/// the nodes 1 and 3, if they have written "later" at the index and in the term of node 2's "lost".
async fn reuse_term(cluster: &Cluster) -> Option<[Node; 2]> {
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "old").await;
    nodes[2].has_applied("old").await;
    nodes.pop();
    // A graceful stop would hand over, so that node 2 alone would know a later term.
    nodes.clear();
    let copy = copy_of(cluster, 1);
    let record = || fs::read(cluster.data(2).join("log/disk")).unwrap();
    let before = record();
    let write = async |nodes: &[Node; 2], value| {
        put(&Vec::from_iter(nodes), value).await;
        nodes[1].has_applied(value).await;
        let status: serde_json::Value = nodes[1].http.get("/v1/status").await.json();
        (status["term"].clone(), status["last"].clone())
    };
    let nodes = [cluster.resume(1, &[]), cluster.join(2, 1)];
    let lost = write(&nodes, "lost").await;
    until("node 2 to save the start", || record() != before).await;
    drop(nodes);

    copy_directory(&copy, &cluster.data(1));
    let nodes = [cluster.resume(1, &[]), cluster.join(3, 1)];
    let later = write(&nodes, "later").await;
    println!("the writes are at {lost:?} and {later:?}");
    (lost == later).then_some(nodes)
}

/// Waits until `quorate status` exits with this code, and prints all these texts.
async fn await_status(cluster: &Cluster, code: i32, texts: &[&str]) {
    until(&format!("{texts:?} in the status"), || {
        let status = quorate(&["status", "--server", &cluster.http(3)]).output();
        let status = status.unwrap();
        let text = String::from_utf8(status.stdout).unwrap();
        println!("{text}");
        status.status.code() == Some(code) && texts.iter().all(|it| text.contains(it))
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_that_has_kept_a_write_which_a_late_copy_has_lost_is_reported_at_once() {
    // A split vote gives one of the two writes a later term.
    for _ in 0..10 {
        let cluster = Cluster::new();
        let Some(mut nodes) = reuse_term(&cluster).await else {
            continue;
        };
        let absent = cluster.join(2, 1);
        let report = [
            "Failure tolerance: 0",
            "Acknowledged writes may be lost",
            "node 2 has different data",
        ];
        await_status(&cluster, 4, &report).await;
        assert_eq!(
            get(&Vec::from_iter(&nodes), "/v1/kv/a").await.text(),
            "later"
        );

        // The steps of the runbook.
        drop(absent);
        fs::remove_dir_all(cluster.data(2)).unwrap();
        let _new = cluster.start(2, &["--join", &cluster.http(3), "--replaces-itself"]);
        await_status(&cluster, 4, &["Failure tolerance: 1"]).await;
        nodes[0].stop();
        nodes[0] = cluster.resume(1, &[]);
        return await_status(&cluster, 0, &["Failure tolerance: 1"]).await;
    }
    panic!("the two writes never had the same position");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replica_exits_if_its_snapshot_has_writes_that_an_older_copy_has_lost() {
    let cluster = Cluster::new();
    let voter = cluster.start_first(1, &[]).await;
    let seed = cluster.http(1);
    let options = ["--join", &seed, "--read-replica", "--snapshot-every", "8"];
    let replica = cluster.start(2, &options);
    replica.http.ready().await;
    put(&[&voter], "old").await;
    replica.has_applied("old").await;
    // The counts of starts do not reveal a copy that is made while the node runs.
    let copy = copy_of(&cluster, 1);
    for _ in 0..60 {
        put(&[&voter], "lost").await;
    }
    put(&[&voter], "last").await;
    replica.has_applied("last").await;
    drop(voter);

    copy_directory(&copy, &cluster.data(1));
    let _voter = cluster.resume(1, &[]);
    let (code, error) = replica.fails();
    assert!(error.contains("is committed here"), "{error}");
    assert_eq!(code, Some(6), "{error}");
}
