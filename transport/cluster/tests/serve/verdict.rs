//! The verdict on a cluster of processes, and whether its failure tolerance holds.

use std::collections::BTreeMap;
use std::fs;

use quorate_test_kit::{eventually, is_thorough};
use serde_json::Value;

use super::processes::{Cluster, Node, put, quorate};
use super::support::nowhere;

struct Scene {
    nodes: BTreeMap<u64, Node>,
    voters: Vec<u64>,
    founding: &'static str,
    cluster: Cluster,
}

impl Scene {
    /// Starts the first `running` of the initial voters.
    fn new(voters: u64, running: u64) -> Self {
        let mut scene = Self {
            nodes: BTreeMap::new(),
            voters: (1..=voters).collect(),
            founding: if running < voters { "auto" } else { "all" },
            cluster: Cluster::new(),
        };
        (1..=running).for_each(|id| scene.start(id));
        scene
    }

    async fn healthy(voters: u64) -> Self {
        let scene = Self::new(voters, voters);
        scene.settles((voters - 1) / 2, &[]).await;
        scene.write().await;
        for node in scene.nodes.values() {
            node.has_applied("written").await;
        }
        scene
    }

    fn start(&mut self, id: u64) {
        let options = ["--snapshot-every", "20", "--found", self.founding];
        let node = self.cluster.start_founder(id, &self.voters, &options);
        self.nodes.insert(id, node);
    }

    fn kill(&mut self, id: u64) {
        self.nodes.remove(&id);
    }

    fn mark(&mut self, id: u64) {
        self.kill(id);
        fs::write(self.cluster.data(id).join("log/diverged"), "index=2\n").unwrap();
        self.start(id);
    }

    async fn write(&self) {
        put(&Vec::from_iter(self.nodes.values()), "written").await;
    }

    /// Waits until the command, its exit code, and the leader's JSON and metrics have this verdict.
    async fn settles(&self, tolerance: u64, warnings: &[&str]) {
        let ails = !warnings.is_empty();
        let is_expected = |verdict: &Value| {
            let findings = verdict["findings"].to_string();
            verdict["failure_tolerance"] == tolerance
                && verdict["needs_attention"] == ails
                && warnings.iter().all(|it| findings.contains(it))
        };
        let gauges = [
            format!("\nquorate_failure_tolerance {tolerance}\n"),
            format!("\nquorate_needs_attention {}\n", u8::from(ails)),
            "\nquorate_disk_free_bytes ".to_owned(),
        ];
        let leader = eventually(&format!("{tolerance} and {warnings:?}"), async || {
            for node in self.nodes.values() {
                let status: Value = node.http.get("/v1/status").await.json();
                if status["role"] == "leader" && is_expected(&status["verdict"]) {
                    let metrics = node.http.get("/metrics").await;
                    return gauges
                        .iter()
                        .all(|it| metrics.text().contains(it))
                        .then_some(node);
                }
            }
            None
        })
        .await;
        eventually("the same verdict from the command", async || {
            let mut status = quorate(&["status", "--json", "--server", leader.http.address()]);
            let output = status.output().unwrap();
            let said: Value = serde_json::from_slice(&output.stdout).ok()?;
            let code = if ails { 4 } else { 0 };
            (is_expected(&said["verdict"]) && output.status.code() == Some(code)).then_some(())
        })
        .await;
    }

    /// Kills each running voter in turn, as soon as the verdict says that one may fail.
    async fn survives_any_failure(&mut self, warnings: &[&str]) {
        for id in self.voters.clone() {
            if self.nodes.contains_key(&id) {
                self.settles(1, warnings).await;
                self.kill(id);
                self.write().await;
                self.start(id);
            }
        }
    }

    fn add_unreachable_learner(&self) {
        self.cluster
            .members_after(1, &["add", "9", "--address", &nowhere()]);
    }
}

#[derive(Clone, Copy, Debug)]
enum Situation {
    Healthy,
    Marked,
    StuckLearner,
    AbsentReplica,
    SilentVoter,
    SilentAndMarked,
    NeverSeated,
}

#[tokio::test]
#[ignore = "slow"]
async fn at_a_tolerance_of_one_any_voter_can_fail() {
    use Situation::*;
    let table = [
        (Healthy, 3, &[][..]),
        (Marked, 3, &["node 3 has different data"]),
        (Healthy, 4, &[]),
        (StuckLearner, 3, &["node 9 does not vote yet"]),
        (AbsentReplica, 3, &["node 9 is silent"]),
        (SilentVoter, 5, &["node 5 is silent"]),
        (SilentAndMarked, 5, &["5 is silent", "3 has different data"]),
        (NeverSeated, 5, &["node 5 has never taken part"]),
    ];
    let rows = if is_thorough() { table.len() } else { 2 };
    for &(situation, voters, warnings) in &table[..rows] {
        eprintln!("{situation:?} with {voters} voters");
        let mut scene = match situation {
            NeverSeated => Scene::new(voters, voters - 1),
            _ => Scene::healthy(voters).await,
        };
        match situation {
            Healthy | NeverSeated => {}
            Marked => scene.mark(3),
            StuckLearner => scene.add_unreachable_learner(),
            AbsentReplica => {
                let options = ["--read-replica", "--join", &scene.cluster.http(1)];
                scene
                    .cluster
                    .start(9, &options)
                    .has_applied("written")
                    .await;
            }
            SilentVoter => scene.kill(5),
            SilentAndMarked => {
                scene.kill(5);
                scene.mark(3);
            }
        }
        scene.survives_any_failure(warnings).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_stuck_replacement_and_a_recovery_need_attention_until_a_voter_joins() {
    let mut scene = Scene::healthy(3).await;
    scene.kill(3);
    scene.settles(0, &["node 3 is silent"]).await;
    scene.cluster.members_after(1, &["remove", "3"]);
    scene.add_unreachable_learner();
    scene.settles(0, &["node 9 does not vote yet"]).await;

    scene.kill(2);
    scene
        .cluster
        .members_after(1, &["recover", "--accept-data-loss"]);
    scene.settles(0, &["only one voter left"]).await;
    scene.nodes.insert(4, scene.cluster.join(4, 1));
    scene.settles(0, &[]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_verdict_names_the_way_out_for_a_marked_leader() {
    let mut scene = Scene::healthy(3).await;
    scene.mark(1);
    let last = scene.nodes[&2].http.status().await.last;
    scene.kill(2);
    // Node 1 takes snapshots, and drops the entries that node 2 lacks.
    for _ in 0..60 {
        scene.write().await;
    }
    eventually("a snapshot far beyond the log of node 2", async || {
        scene.write().await;
        let metrics = scene.nodes[&1].http.get("/metrics").await;
        let (_, rest) = metrics.text().split_once("\nquorate_snapshot_index ")?;
        let index: u64 = rest.lines().next()?.parse().unwrap();
        (index > last + 40).then_some(())
    })
    .await;
    scene.kill(3);
    scene.start(2);
    let warnings = [
        "no sound voter can take over",
        "node 2 needs a snapshot, which the marked leader withholds",
        "clear-diverged 1",
    ];
    scene.settles(0, &warnings).await;
    scene.cluster.members_after(1, &["clear-diverged", "1"]);
    scene.write().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_last_voter_that_may_lead_stays_but_a_repair_is_not_refused() {
    let mut scene = Scene::healthy(3).await;
    scene.mark(1);
    scene.settles(1, &["node 1 has different data"]).await;
    scene.cluster.members_after(2, &["remove", "3"]);
    scene.kill(3);
    scene.settles(0, &["keep its data until"]).await;
    for verb in ["remove", "demote"] {
        scene
            .cluster
            .is_refused(2, &[verb, "2"], "clear-diverged 1");
    }
    scene.cluster.members_after(2, &["remove", "1"]);
    scene.kill(1);
    scene.write().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn without_a_majority_the_status_advises_keeping_all_data() {
    let mut scene = Scene::healthy(3).await;
    scene.kill(1);
    scene.kill(2);
    let said = eventually("a status without a leader", async || {
        let server = scene.nodes[&3].http.address();
        let output = quorate(&["status", "--server", server]).output().unwrap();
        let said = String::from_utf8(output.stdout).unwrap();
        said.contains("has no leader").then_some(said)
    })
    .await;
    assert_eq!(
        said.matches("Start it, and keep its data").count(),
        2,
        "{said}"
    );
    assert!(!said.contains("replace"), "{said}");
}
