//! The variables of the guide's `StatefulSet` serve every pod, for good.

use std::process::Command;
use std::{fs, thread};

use quorate::api::ProblemKind;
use quorate_test_kit::{Process, eventually, until};

use super::backup::backup;
use super::processes::{Cluster, Node, leader, put, quorate};
use super::support::Http;

/// Takes the variables from the guide, with this cluster's addresses and directories.
fn pod(cluster: &Cluster, id: u64) -> Command {
    let mut command = quorate(&["serve", "--election-timeout-ms", "300"]);
    for line in include_str!("../../OPERATIONS.md").lines() {
        let variable = line.trim().strip_prefix("- { name: ");
        let Some((name, value)) = variable.and_then(|rest| rest.split_once(", value: ")) else {
            continue;
        };
        let mut value = value
            .trim_matches(['"', ' ', '}'])
            .replace("0.0.0.0", "$(POD).quorate")
            .replace("$(POD)", &format!("quorate-{id}"))
            .replace("/data", cluster.data(id).to_str().unwrap());
        for id in 0..=3 {
            value = value
                .replace(&format!("quorate-{id}.quorate:7101"), &cluster.raft(id))
                .replace(&format!("quorate-{id}.quorate:8101"), &cluster.http(id));
        }
        assert!(!value.contains(".quorate"), "{value}");
        command.env(name, value);
    }
    command
}

/// Starts pods in parallel, because a founder may wait for the others.
fn start(cluster: &Cluster, ids: &[u64]) -> Vec<Node> {
    let commands = ids.iter().map(|id| pod(cluster, *id));
    let starts = Vec::from_iter(commands.map(|command| thread::spawn(|| Node::start(command))));
    Vec::from_iter(starts.into_iter().map(|start| start.join().unwrap()))
}

async fn all_vote_and_have_the_data(pods: &[Node]) {
    for pod in pods {
        pod.http.ready().await;
        pod.sees_voters(&Vec::from_iter(0..pods.len() as u64)).await;
        pod.has_applied("kept").await;
    }
}

#[tokio::test]
async fn pods_found_grow_lose_volumes_move_and_are_restored() {
    let cluster = Cluster::new();
    let wipe = |id| fs::remove_dir_all(cluster.data(id)).unwrap();
    let mut pods = start(&cluster, &[0, 1, 2]);
    put(&Vec::from_iter(&pods), "kept").await;
    pods.extend(start(&cluster, &[3]));
    all_vote_and_have_the_data(&pods).await;

    for id in [0, 3] {
        pods[id as usize].process.kill();
        wipe(id);
        pods[id as usize] = Node::start(pod(&cluster, id));
        all_vote_and_have_the_data(&pods).await;
    }

    drop(pods);
    for id in 0..=3 {
        cluster.relocate(id);
    }
    let pods = start(&cluster, &[0, 1, 2, 3]);
    all_vote_and_have_the_data(&pods).await;

    let file = cluster.dir.path().join("backup.jsonl");
    backup(&cluster.http(0), &file);
    drop(pods);
    (0..=3).for_each(wipe);
    let mut restore = quorate(&["restore", "--id", "0", "--cluster", "quorate", "--data"]);
    assert!(
        restore
            .args([cluster.data(0), file])
            .output()
            .unwrap()
            .status
            .success()
    );
    all_vote_and_have_the_data(&start(&cluster, &[0, 1, 2])).await;
}

#[tokio::test]
async fn two_pods_without_volumes_wait_for_a_recovery() {
    let cluster = Cluster::new();
    let pods = start(&cluster, &[0, 1, 2]);
    put(&Vec::from_iter(&pods), "kept").await;
    all_vote_and_have_the_data(&pods).await;
    drop(pods);
    let log = |id| cluster.data(id).with_extension("log");
    let _empty = [0, 1].map(|id| {
        fs::remove_dir_all(cluster.data(id)).unwrap();
        let log = fs::File::create(log(id)).unwrap();
        Process::start(pod(&cluster, id).env("RUST_LOG", "info").stderr(log))
    });
    let both_log = |words| {
        [0, 1]
            .iter()
            .all(|id| fs::read_to_string(log(*id)).unwrap().contains(words))
    };
    until("that both wait", || {
        both_log("waits for the other founders")
    })
    .await;
    let waiting = Http::new(cluster.http(0));
    waiting.get("/healthz").await.ok();
    waiting.get("/readyz").await.problem(ProblemKind::NotReady);

    let two = Node::start(pod(&cluster, 2));
    until("the advice", || both_log("members recover")).await;
    cluster.members_after(2, &["recover", "--accept-data-loss"]);
    two.sees_voters(&[0, 1, 2]).await;
    two.has_applied("kept").await;
}

#[tokio::test]
async fn a_member_that_answers_is_not_replaced() {
    let cluster = Cluster::steady();
    let nodes = cluster
        .grow_to_three(&["--request-timeout-ms", "1000"])
        .await;
    let request =
        serde_json::json!({ "id": 3, "address": cluster.raft(4), "replaces_itself": true });
    eventually("a refusal", async || {
        let answer = leader(&nodes)
            .await
            .post("/v1/members", request.to_string())
            .await;
        assert!(!answer.status.is_success(), "{answer:?}");
        answer.text().contains("still answers").then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_founder_that_was_refused_replaces_itself_at_its_next_start() {
    let cluster = Cluster::new();
    let mut pods = start(&cluster, &[0, 1, 2]);
    put(&Vec::from_iter(&pods), "kept").await;
    all_vote_and_have_the_data(&pods).await;
    pods[0].process.kill();
    fs::remove_dir_all(cluster.data(0)).unwrap();
    let mut refused = pod(&cluster, 0);
    refused.env_remove("QUORATE_REPLACES_ITSELF");
    assert_eq!(Node::start(refused).fails().0, Some(7));
    pods[0] = Node::start(pod(&cluster, 0));
    all_vote_and_have_the_data(&pods).await;
}
