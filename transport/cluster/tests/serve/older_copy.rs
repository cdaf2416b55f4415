//! A node comes back on an older copy of its directory.

use std::fs;
use std::process::Command;

use quorate::api::ProblemKind;
use quorate_test_kit::{eventually, until};

use super::processes::{Cluster, Node, get, put, quorate};

/// Runs the copy of node 2 beside node 3. Both lack the last write, which only node 1 has.
async fn copy_beside_lagging_node(cluster: &Cluster) -> [Node; 2] {
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "old").await;
    nodes[1].stop();
    let data = cluster.data(2);
    let copy = data.with_extension("copy");
    let copying = Command::new("cp").arg("-R").args([&data, &copy]).status();
    assert!(copying.unwrap().success());

    let record = || fs::read(cluster.data(3).join("log/disk")).unwrap();
    let before = record().len();
    nodes[1] = cluster.join(2, 1);
    until("node 3 to save the start", || record().len() > before).await;
    nodes.pop();
    put(&Vec::from_iter(&nodes), "new").await;
    nodes.clear();

    fs::remove_dir_all(&data).unwrap();
    fs::rename(copy, data).unwrap();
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

    let first = cluster.start(1, &[]);
    copy.http.ready().await;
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
