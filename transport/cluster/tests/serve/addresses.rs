//! What `quorate status` finds at the advertised addresses: their nodes, others, or empty ones.

use std::fs;

use quorate::api::Members;
use quorate_test_kit::eventually;
use tokio::process::Command;

use super::processes::{Cluster, Node, quorate};
use super::support::nowhere;

/// Three voters, of which node 1 leads.
struct Scene {
    nodes: Vec<Node>,
    cluster: Cluster,
}

impl Scene {
    async fn new() -> Self {
        let cluster = Cluster::steady();
        let nodes = cluster.grow_to_three(&[]).await;
        let scene = Self { nodes, cluster };
        scene.says(&[], 0, &[]).await;
        scene
    }

    fn restart(&mut self, id: u64, option: &str, address: &str) {
        let node = &mut self.nodes[id as usize - 1];
        node.stop();
        let seeds = self.cluster.servers().join(",");
        *node = self.cluster.start(id, &["--join", &seeds, option, address]);
    }

    /// Waits until each node lists this HTTP address for the member `id`.
    async fn spread(&self, id: u64, address: &str) {
        for node in &self.nodes {
            eventually("the new address", async || {
                let view: Members = node.http.get("/v1/members").await.json();
                let member = view.members.iter().find(|it| it.id == id)?;
                (member.http.as_deref() == Some(address)).then_some(())
            })
            .await;
        }
    }

    /// Repeats `quorate status` until it exits with `code`, and prints all `words`. Without
    /// `servers`, it gets the addresses on which the nodes listen.
    async fn says(&self, servers: &[&str], code: i32, words: &[&str]) -> String {
        let servers = match servers {
            [] => self.cluster.servers().join(","),
            _ => servers.join(","),
        };
        eventually(&format!("exit {code} and {words:?}"), async || {
            let mut status = Command::from(quorate(&["status", "--server", &servers]));
            let output = status.output().await.unwrap();
            let said = String::from_utf8(output.stdout).unwrap();
            println!("{said}");
            let fits = words.iter().all(|it| said.contains(it));
            (fits && output.status.code() == Some(code)).then_some(said)
        })
        .await
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_wrong_raft_address_is_blamed_on_its_node() {
    let mut scene = Scene::new().await;
    for wrong in [nowhere(), scene.cluster.http(2), scene.cluster.raft(3)] {
        scene.restart(2, "--advertise", &wrong);
        let words = format!("node 2 advertises the Raft address {wrong}, at which another node");
        let said = scene.says(&[], 4, &[&words]).await;
        assert_eq!(said.matches("advertises").count(), 1, "{said}");
        scene.restart(2, "--advertise", &scene.cluster.raft(2));
        scene.says(&[], 0, &[]).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_http_address_must_lead_to_its_node_unless_all_share_a_proxy() {
    let mut scene = Scene::new().await;
    let dead = nowhere();
    scene.restart(2, "--advertise-http", &dead);
    let words = format!("node 2 advertises the HTTP address {dead}, at which it does not answer");
    scene.says(&[], 4, &[&words]).await;

    let first = scene.cluster.http(1);
    let words = format!("advertises the HTTP address {first}, which leads to node 1");
    for id in [2, 3] {
        scene.restart(id, "--advertise-http", &first);
        scene.says(&[], 4, &[&format!("node {id} {words}")]).await;
    }

    let proxy = nowhere();
    for id in [1, 2, 3] {
        scene.restart(id, "--advertise-http", &proxy);
    }
    for id in [1, 2, 3] {
        scene.spread(id, &proxy).await;
    }
    scene.says(&[], 0, &[&proxy]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn silent_followers_are_behind_a_proxy_only_if_their_addresses_are_not_listed() {
    let mut scene = Scene::new().await;
    let closed = [nowhere(), nowhere()];
    for (id, address) in (2..).zip(&closed) {
        scene.restart(id, "--advertise-http", address);
        scene.spread(id, address).await;
    }
    let leader = scene.cluster.http(1);
    scene.cluster.members_after(1, &["transfer", "1"]);
    scene.says(&[&leader], 0, &["Failure tolerance: 1"]).await;
    scene.says(&[&leader, &scene.cluster.http(2)], 0, &[]).await;
    scene.says(&[], 0, &[]).await;
    let words = [2, 3].map(|id| format!("node {id} answers the leader, but not this command"));
    for listed in [closed, [nowhere(), nowhere()]] {
        let servers = [&leader[..], &listed[0], &listed[1]];
        scene.says(&servers, 4, &[&words[0], &words[1]]).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_that_return_without_data_are_shown_as_empty() {
    let mut scene = Scene::new().await;
    scene.nodes.truncate(1);
    scene
        .says(&[], 1, &["has no leader", "keep its data"])
        .await;
    let cluster = &scene.cluster;
    for id in [2, 3] {
        fs::remove_dir_all(cluster.data(id)).unwrap();
        let command = cluster.command(
            id,
            &[
                "--init",
                "manual",
                "--replaces-itself",
                "--join",
                &cluster.http(1),
            ],
        );
        scene
            .nodes
            .push(Node::listening(command, &cluster.http(id)));
    }
    let words = [2, 3].map(|id| {
        format!("node {id} is silent, so the cluster survives one failure less. It is empty")
    });
    let said = scene.says(&[], 1, &[&words[0], &words[1]]).await;
    assert_eq!(
        said.lines().filter(|it| it.ends_with("  empty")).count(),
        2,
        "{said}"
    );
    assert!(
        !said.contains("keep its data") && !said.contains("replace it"),
        "{said}"
    );
}
