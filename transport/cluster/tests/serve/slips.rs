//! Slips of operators: old directories, empty volumes and new addresses.

use std::fs;

use axum::http::Method;
use quorate::api::{Members, ProblemKind};
use quorate::client::{Client, Outcome, WriteOptions};
use quorate_test_kit::{block_for, copy_directory, eventually};

use super::processes::{Cluster, Node, get, leader, put, quorate};
use super::support::REQUEST_TIMEOUT;

const IDS: [u64; 3] = [1, 2, 3];

impl Cluster {
    /// Returns when all three founders have taken part, and have the value `kept`.
    async fn found(&self, more: &[&str]) -> [Node; 3] {
        let nodes = IDS.map(|id| self.start_founder(id, &IDS, more));
        put(&nodes.each_ref(), "kept").await;
        for node in &nodes {
            node.has_applied("kept").await;
            let is_seated = async || node.members().await.open_seats.is_empty().then_some(());
            eventually("that all seats are taken", is_seated).await;
        }
        nodes
    }

    /// Exchanges the directory of a node with its spare one, which is empty at first.
    fn swap_volume(&self, id: u64) {
        let [spare, aside] = ["spare", "aside"].map(|name| self.data(id).with_extension(name));
        fs::create_dir_all(&spare).unwrap();
        fs::rename(self.data(id), &aside).unwrap();
        fs::rename(&spare, self.data(id)).unwrap();
        fs::rename(aside, spare).unwrap();
    }

    /// Waits until `quorate status` has all these words, and returns its exit code.
    fn status_says(&self, id: u64, words: &[&str]) -> Option<i32> {
        block_for(&format!("{words:?} in the status"), || {
            let output = quorate(&["status", "--server", &self.http(id)])
                .output()
                .unwrap();
            let said = String::from_utf8_lossy(&output.stdout);
            words
                .iter()
                .all(|word| said.contains(word))
                .then(|| output.status.code())
        })
    }
}

impl Node {
    pub(super) async fn members(&self) -> Members {
        self.http.get("/v1/members").await.json()
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replaced_directory_is_refused_after_a_restart_of_all_nodes() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    nodes.pop();
    cluster.members_after(1, &["remove", "3"]);
    cluster.swap_volume(3);
    nodes.push(cluster.join(3, 1));
    cluster.members_after(1, &["promote", "3"]);
    put(&Vec::from_iter(&nodes), "kept").await;
    for node in &nodes {
        node.has_applied("kept").await;
    }
    drop(nodes);
    cluster.swap_volume(3);
    // The others meet the old directory before they have a leader.
    let old = cluster.join(3, 1);
    let one = cluster.resume(1, &[]);
    let two = cluster.join(2, 1);
    let (code, said) = old.fails();
    assert_eq!(code, Some(7), "{said}");
    assert_eq!(get(&[&one, &two], "/v1/kv/a").await.text(), "kept");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_second_founding_pauses_until_the_open_seat_is_removed() {
    let cluster = Cluster::new();
    drop(cluster.found(&[]).await);
    let empty = [1, 2].map(|id| {
        cluster.swap_volume(id);
        cluster.start_founder(id, &IDS, &["--found", "auto"])
    });
    put(&empty.each_ref(), "second").await;
    cluster.status_says(1, &["node 3 has never taken part"]);

    let _three = cluster.start_founder(3, &IDS, &[]);
    let code = cluster.status_says(1, &["There are two clusters", "is paused"]);
    assert_eq!(code, Some(1));
    cluster.status_says(3, &["There are two clusters", "has no leader"]);
    eventually("a leader that names the pause", async || {
        let leader = leader(&empty).await;
        let answers = [
            leader.get("/readyz").await,
            leader.get("/v1/kv/a").await,
            leader.put("/v1/kv/a", "paused").await,
        ];
        answers
            .iter()
            .all(|answer| answer.text().contains("members remove 3"))
            .then_some(())
    })
    .await;
    for node in &empty {
        assert_eq!(node.http.get("/readyz").await.status, 503);
    }
    cluster.members_after(1, &["remove", "3"]);
    put(&empty.each_ref(), "resumed").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_sole_founder_on_an_empty_volume_or_a_backup_pauses_when_its_old_cluster_returns() {
    let cluster = Cluster::new();
    let nodes = cluster.grow_to_three(&[]).await;
    let backup = cluster.data(1).with_extension("jsonl");
    let backup = backup.to_str().unwrap();
    let run = |arguments: &[&str]| assert!(quorate(arguments).output().unwrap().status.success());
    run(&["backup", backup, "--server", &cluster.http(1)]);
    drop(nodes);
    for is_restored in [false, true] {
        let data = cluster.data(1);
        fs::remove_dir_all(&data).unwrap();
        if is_restored {
            let data = data.to_str().unwrap();
            run(&[
                "restore",
                backup,
                "--id",
                "1",
                "--cluster",
                "quorate",
                "--data",
                data,
            ]);
        }
        let one = cluster.start_first(1, &[]).await;
        put(&[&one], "second").await;

        let two = cluster.resume(2, &[]);
        cluster.status_says(1, &["is paused"]);
        // The messages come from the published status, which is a moment behind.
        eventually("a node that names the pause", async || {
            let answer = one.http.get("/readyz").await;
            answer.text().contains("is paused").then_some(())
        })
        .await;
        for answer in [
            one.http.get("/readyz").await,
            one.http.get("/v1/kv/a").await,
            one.http.put("/v1/kv/a", "paused").await,
            one.http
                .post("/v1/members", r#"{"id":4,"address":"127.0.0.1:1"}"#)
                .await,
        ] {
            let text = answer.text();
            assert_eq!(answer.status, 503, "{text}");
            assert!(text.contains("node 2 belongs to another cluster"), "{text}");
            assert!(!text.contains("members remove"), "{text}");
        }
        drop(two);
        put(&[&one], "resumed").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn two_empty_founders_wait_if_all_are_needed_or_none_may_found() {
    let clusters = ["all", "never", "auto"].map(|found| (found, Cluster::new()));
    let [all, never, auto] = clusters.each_ref().map(|(found, cluster)| {
        [1, 2].map(|id| cluster.start_founder(id, &IDS, &["--found", found]))
    });
    // These started last, so the others have had time enough.
    put(&auto.each_ref(), "1").await;
    for node in all.iter().chain(&never) {
        assert_eq!(node.members().await.cluster_id, None);
    }
    let three = clusters[0].1.start_founder(3, &IDS, &["--found", "all"]);
    put(&[&all[0], &all[1], &three], "1").await;
}

/// Writes until a node accepts it.
async fn write(client: &mut Client, value: &'static str) {
    let options = WriteOptions::default();
    eventually("a write", async || {
        client.put("a", value, &options).await.ok()
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_client_stays_with_its_first_cluster() {
    let cluster = Cluster::new();
    let first = cluster.start(1, &[]);
    first.http.ready().await;
    let mut client = Client::new([cluster.http(1), cluster.http(2)], REQUEST_TIMEOUT);
    write(&mut client.clone(), "first").await;
    let ours = first.members().await.cluster_id.unwrap();
    drop(first);
    cluster.swap_volume(1);
    let second = cluster.start(1, &[]);
    put(&[&second], "second").await;
    let theirs = second.members().await.cluster_id.unwrap();

    for _ in 0..2 {
        eventually("a refusal", async || {
            match client.put("a", "astray", &WriteOptions::default()).await {
                Outcome::Failed(failure) => failure
                    .problem()
                    .filter(|kind| *kind == ProblemKind::OtherCluster),
                Outcome::Unknown(_) => None,
                answered => panic!("{answered:?}"),
            }
        })
        .await;
    }
    for (id, code, words) in [
        (&*ours, 3, &*theirs),
        (&theirs, 0, ""),
        ("x", 2, "--cluster-id"),
    ] {
        let timeout = if code == 0 { "60" } else { "3" };
        let mut command = quorate(&["kv", "get", "a", "--timeout", timeout, "--cluster-id", id]);
        let output = command
            .args(["--server", &cluster.http(1)])
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(words),
            "{output:?}"
        );
    }

    // The first cluster returns at the client's other address.
    let data = cluster.data(1).with_extension("spare");
    let first = super::processes::start(&data, &["--http", &cluster.http(2)]);
    write(&mut client, "again").await;
    assert_eq!(get(&[&first], "/v1/kv/a").await.text(), "again");
    assert_eq!(get(&[&second], "/v1/kv/a").await.text(), "second");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_client_follows_its_cluster_through_recoveries() {
    let cluster = Cluster::new();
    let one = cluster.start_first(1, &[]).await;
    let mut client = Client::new([cluster.http(1)], REQUEST_TIMEOUT);
    write(&mut client, "1").await;
    let first = one.members().await.cluster_id.unwrap();
    for (lost, status) in [(2, 200), (3, 503)] {
        let node = cluster.join(lost, 1);
        one.sees_voters(&[1, lost]).await;
        drop(node);
        let recovered = cluster.members_after(1, &["recover", "--accept-data-loss"]);
        eventually("the new id in the answers", async || {
            let answer = one.http.get("/healthz").await;
            let id = recovered.cluster_id.as_ref();
            id.filter(|id| *id == answer.header("quorate-cluster-id"))
        })
        .await;
        write(&mut client, "2").await;
        let pin = [("quorate-cluster-id", &*first)];
        let answer = one.http.send(Method::GET, "/v1/status", &pin, "").await;
        assert_eq!(answer.status, status);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn joined_nodes_find_each_other_at_new_addresses() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "kept").await;
    let with_join = |id| cluster.start(id, &["--join", &cluster.servers().join(",")]);
    let with_peers = |id| cluster.start_founder(id, &IDS, &[]);
    for start in [&with_join as &dyn Fn(u64) -> Node, &with_peers] {
        nodes.clear();
        for id in IDS {
            cluster.relocate(id);
        }
        nodes.extend(IDS.map(start));
        for node in &nodes {
            node.http.ready().await;
            node.has_applied("kept").await;
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_older_copy_without_its_disk_file_loses_no_write() {
    let cluster = Cluster::new();
    let [one, mut two, three] = cluster.found(&[]).await;
    two.stop();
    let copy = cluster.data(2).with_extension("spare");
    copy_directory(&cluster.data(2), &copy);
    fs::remove_file(copy.join("log/disk")).unwrap();
    drop(three);
    let two = cluster.start_founder(2, &IDS, &[]);
    put(&[&one, &two], "newer").await;
    drop((one, two));

    // The copy and node 3 would be a majority without the write.
    cluster.swap_volume(2);
    let [copy, mut three] = [2, 3].map(|id| cluster.start_founder(id, &IDS, &[]));
    three.logs("does not count").await;
    let one = cluster.start_founder(1, &IDS, &[]);
    assert_eq!(copy.fails().0, Some(7));
    assert_eq!(get(&[&one, &three], "/v1/kv/a").await.text(), "newer");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_wrong_number_neither_shrinks_nor_stops_the_cluster() {
    let cluster = Cluster::steady();
    let mut nodes = cluster
        .grow_to_three(&["--request-timeout-ms", "5000"])
        .await;
    put(&Vec::from_iter(&nodes), "1").await;
    for voter in ["/v1/members/1", "/v1/members/3"] {
        let replaced = nodes[0].http.post(voter, r#"{"replaces":2}"#).await;
        replaced.problem(ProblemKind::MembershipConflict);
    }
    // The leader has heard from node 3 a moment ago.
    nodes[2].process.signal(quorate_test_kit::Signal::STOP);
    let removed = nodes[0]
        .http
        .send(Method::DELETE, "/v1/members/2", &[], "")
        .await;
    assert!(!removed.status.is_success(), "{removed:?}");
    put(&[&nodes[0], &nodes[1]], "2").await;
    nodes[0].sees_voters(&IDS).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_founder_that_never_ran_is_replaced() {
    let cluster = Cluster::new();
    let [one, two] = [1, 2].map(|id| cluster.start_founder(id, &IDS, &["--found", "auto"]));
    let four = cluster.join(4, 1);
    assert!(
        cluster
            .members_after(1, &["replace", "3", "4"])
            .open_seats
            .is_empty()
    );
    drop(one);
    put(&[&two, &four], "1").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_that_has_joined_with_a_wrong_address_corrects_it() {
    let cluster = Cluster::new();
    let first = cluster.start_first(1, &[]).await;
    let wrong = ["--join", &cluster.http(1), "--advertise", &cluster.raft(3)];
    drop(cluster.start(2, &wrong));
    let _second = cluster.join(2, 1);
    first.sees_voters(&[1, 2]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn an_empty_node_learns_of_its_removal_although_its_only_seed_follows() {
    let cluster = Cluster::new();
    let first = cluster.start_first(1, &[]).await;
    let _second = cluster.join(2, 1);
    first.sees_voters(&[1, 2]).await;
    cluster.members_after(1, &["transfer", "2"]);
    let seeds = ["--init", "manual", "--join", &cluster.http(1)];
    let unreachable = ["--advertise", &cluster.raft(4)];
    let mut third = cluster.start(3, &[&seeds[..], &unreachable].concat());
    eventually("a learner", async || {
        let members: Members = first.http.get("/v1/members").await.json();
        (members.members.len() == 3).then_some(())
    })
    .await;
    cluster.members_after(1, &["remove", "3"]);
    third.logs("the cluster does not list this node").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_single_node_reports_a_peer_that_has_a_cluster_of_its_own() {
    let cluster = Cluster::new();
    put(&[&cluster.start(1, &[])], "first").await;
    let mut first = cluster.start_founder(1, &[1, 2], &["--replaces-itself"]);
    let _second = cluster.start(2, &[]);
    first.logs("name a node of another cluster").await;
    drop(first);
    let (code, said) = super::process::failure(cluster.founder(1, &[1, 2], &["--replaces-itself"]));
    assert!(code == Some(7) && said.contains("of its own"), "{said}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_wiped_sole_founder_joins_after_a_start_without_that_option() {
    let cluster = Cluster::new();
    drop(cluster.grow_to_three(&[]).await);
    fs::remove_dir_all(cluster.data(1)).unwrap();
    drop(cluster.start(1, &["--found", "never"]));
    let others = [2, 3].map(|id| cluster.join(id, 1));
    put(&others.each_ref(), "later").await;
    let join = [
        "--join",
        &cluster.http(2),
        "--replaces-itself",
        "--found",
        "never",
    ];
    cluster.start(1, &join).has_applied("later").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovered_sole_founder_starts_although_join_leads_to_a_lost_node() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    nodes.truncate(1);
    quorate_test_kit::until("a recovery", || {
        cluster
            .members(1, &["recover", "--accept-data-loss"])
            .status
            .success()
    })
    .await;
    put(&[&nodes.remove(0)], "later").await;
    let _lost = cluster.join(2, 1);
    cluster.join(1, 2).has_applied("later").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_sole_founder_that_is_alone_again_does_not_ignore_join() {
    let cluster = Cluster::new();
    let first = cluster.start_first(1, &[]).await;
    let other = cluster.start(3, &[]);
    cluster.members_after(1, &["add", "2", "--address", &cluster.raft(2)]);
    cluster.members_after(1, &["remove", "2"]);
    other.http.ready().await;
    drop(first);
    let (code, said) = super::process::failure(cluster.command(1, &["--join", &cluster.http(3)]));
    assert!(code == Some(7) && said.contains("of its own"), "{said}");
}
