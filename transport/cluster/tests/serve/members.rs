//! Processes that join and leave a cluster.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Output;

use axum::http::{Method, StatusCode};
use quorate::api::header::SEEN_INDEX;
use quorate::api::{Members, ProblemKind};
use quorate_test_kit::{block_for, block_until, copy_directory, eventually, nowhere};

use super::backup::{backup, cluster_in, restore};
use super::processes::{self, Cluster, Node, put, quorate, voters};

impl Cluster {
    /// Runs `quorate members` at a node.
    pub(super) fn members(&self, id: u64, arguments: &[&str]) -> Output {
        let mut command = quorate(&["members"]);
        command
            .args(arguments)
            .args(["--json", "--server", &self.http(id)]);
        command.output().unwrap()
    }

    /// Runs `quorate members` until it succeeds.
    pub(super) fn members_after(&self, id: u64, arguments: &[&str]) -> Members {
        block_for(
            &format!("`quorate members` succeed with {arguments:?}"),
            || {
                let output = self.members(id, arguments);
                // The runner shows this if the test fails.
                eprint!("{}", String::from_utf8_lossy(&output.stderr));
                let members = || serde_json::from_slice(&output.stdout).unwrap();
                output.status.success().then(members)
            },
        )
    }

    /// Runs `quorate members` until it is refused with these words. It must never succeed.
    pub(super) fn is_refused(&self, id: u64, arguments: &[&str], words: &str) {
        block_until(words, || {
            let output = self.members(id, arguments);
            assert_eq!(output.status.code(), Some(1), "{output:?}");
            String::from_utf8_lossy(&output.stderr).contains(words)
        });
    }

    fn voters_after(&self, id: u64, arguments: &[&str]) -> Vec<u64> {
        voters(&self.members_after(id, arguments))
    }
}

impl Node {
    /// Waits until the node itself has the last value.
    pub(super) async fn has_applied(&self, value: &str) {
        eventually(&format!("the value {value:?}"), async || {
            let answer = self.http.get("/v1/kv/a?consistency=eventual").await;
            (answer.status.is_success() && answer.text() == value).then_some(())
        })
        .await;
    }
}

/// Reads the key `a` at whichever node leads.
async fn get(nodes: &[&Node]) -> String {
    processes::get(nodes, "/v1/kv/a").await.text().to_owned()
}

#[tokio::test]
#[ignore = "slow"]
async fn one_node_grows_to_three_and_shrinks_to_one() {
    let cluster = Cluster::steady();
    let one = cluster.start_first(1, &[]).await;
    put(&[&one], "1").await;
    let two = cluster.join(2, 1);
    one.sees_voters(&[1, 2]).await;
    // Any member will do.
    let three = cluster.join(3, 2);
    for node in [&one, &two, &three] {
        node.sees_voters(&[1, 2, 3]).await;
    }
    put(&[&one, &two, &three], "2").await;

    // The new members know where the others are.
    let leader = one.http.status().await.leader.unwrap();
    for (id, node) in [(1, &one), (2, &two), (3, &three)] {
        if id != leader {
            let answer = node.http.put("/v1/kv/a", "x").await;
            answer.problem(ProblemKind::NotLeader);
            let location = format!("http://{}/v1/kv/a", cluster.http(leader));
            assert_eq!(answer.header("location"), location);
        }
    }

    // The leader can be removed, too.
    let mut nodes = vec![(1, one), (2, two), (3, three)];
    nodes.sort_by_key(|(id, _)| *id != leader);
    let (_, last) = nodes.pop().unwrap();
    let last_id = last.http.status().await.id;
    for (id, node) in nodes {
        cluster.voters_after(last_id, &["remove", &id.to_string()]);
        let (code, said) = node.fails();
        assert_eq!(code, Some(7), "{said}");
        assert!(said.contains("was removed from the cluster"), "{said}");
        // Its directory remembers that.
        let (code, said) = cluster.join(id, last_id).fails();
        assert_eq!(code, Some(7), "{said}");
        assert!(said.contains("was removed from the cluster"), "{said}");
    }
    last.sees_voters(&[last_id]).await;
    put(&[&last], "3").await;
    let output = cluster.members(last_id, &["remove", &last_id.to_string()]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("only voter"), "{said}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_removed_node_that_was_never_reached_joins_at_its_next_start() {
    let cluster = Cluster::steady();
    let one = cluster.start_first(1, &[]).await;
    put(&[&one], "1").await;
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let wrong = silent.local_addr().unwrap().to_string();
    let mut two = cluster.start(2, &["--join", &cluster.http(1), "--advertise", &wrong]);
    block_until("a learner", || {
        cluster.members_after(1, &[]).members.len() == 2
    });
    assert_eq!(cluster.members_after(1, &["remove", "2"]).members.len(), 1);
    two.stop();

    let two = cluster.join(2, 1);
    one.sees_voters(&[1, 2]).await;
    two.has_applied("1").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_joined_node_restarts_with_the_same_command_line() {
    let cluster = Cluster::new();
    let one = cluster.start_first(1, &[]).await;
    let two = cluster.join(2, 1);
    for node in [&one, &two] {
        node.sees_voters(&[1, 2]).await;
    }
    put(&[&one, &two], "1").await;
    for mut node in [two, one] {
        node.stop();
    }
    // Nobody answers at the address to join.
    let two = cluster.join(2, 1);
    let one = cluster.resume(1, &[]);
    put(&[&one, &two], "2").await;
    for node in [&one, &two] {
        node.sees_voters(&[1, 2]).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_founder_can_restart_with_join_in_place_of_its_peers() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let [mut one, two] = [1, 2].map(|id| cluster.start_founder(id, &ids, &["--found", "auto"]));
    put(&[&one, &two], "1").await;
    // An initial member that has never run does not stop a restart with the default rule.
    one.stop();
    let mut one = cluster.start_founder(1, &ids, &[]);
    one.http.ready().await;
    one.stop();
    let mut one = cluster.join(1, 2);
    one.http.ready().await;

    let three = cluster.start_founder(3, &ids, &[]);
    put(&[&one, &two, &three], "2").await;
    let four = cluster.join(4, 1);
    for node in [&one, &two, &three, &four] {
        node.sees_voters(&[1, 2, 3, 4]).await;
    }
    one.stop();
    let one = cluster.join(1, 2);
    put(&[&one, &two, &three, &four], "3").await;
    drop(two);
    put(&[&one, &three, &four], "4").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restored_copy_begins_a_cluster_of_its_own() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let [one, two, three] = ids.map(|id| cluster.start_founder(id, &ids, &[]));
    put(&[&one, &two, &three], "1").await;
    one.has_applied("1").await;
    for mut node in [two, three, one] {
        node.stop();
    }
    fs::remove_file(cluster.data(1).join("log/disk")).unwrap();
    let one = cluster.start_founder(1, &ids, &[]);
    let recover = ["recover", "--accept-data-loss"];
    assert_eq!(cluster.voters_after(1, &recover), [1]);
    assert_eq!(get(&[&one]).await, "1");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_from_a_backup_ignores_old_nodes_that_start_later() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let [one, two, three] = ids.map(|id| cluster.start_founder(id, &ids, &[]));
    put(&[&one, &two, &three], "old").await;
    let file = cluster.dir.path().join("backup.jsonl");
    backup(one.http.address(), &file);
    drop((one, two, three));
    remove(&cluster.data(1));
    let (said, _) = restore(&file, "1", &cluster.data(1));
    let mut one = cluster.start(1, &["--cluster", cluster_in(&said)]);
    put(&[&one], "new").await;

    let [two, three] = [2, 3].map(|id| cluster.start_founder(id, &ids, &[]));
    one.logs("the peer belongs to cluster").await;
    put(&[&two, &three], "old").await;
    put(&[&one], "newer").await;
    // The directory knows its name.
    drop(one);
    assert_eq!(get(&[&cluster.start(1, &[])]).await, "newer");
}

#[tokio::test]
#[ignore = "slow"]
async fn old_nodes_cannot_end_a_restored_node_with_their_name() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let [one, two, three] = ids.map(|id| cluster.start_founder(id, &ids, &[]));
    put(&[&one, &two, &three], "old").await;
    let file = cluster.dir.path().join("backup.jsonl");
    backup(one.http.address(), &file);
    drop(one);
    remove(&cluster.data(1));
    let mut restore = quorate(&["restore", "--id", "1", "--cluster", "quorate", "--data"]);
    assert!(
        restore
            .arg(cluster.data(1))
            .arg(&file)
            .output()
            .unwrap()
            .status
            .success()
    );
    let one = cluster.start(1, &[]);
    eventually("a pause", async || {
        let answer = one.http.get("/readyz").await;
        answer.text().contains("is paused").then_some(())
    })
    .await;
    put(&[&two, &three], "old").await;
    drop((two, three));
    put(&[&one], "new").await;
    assert_eq!(get(&[&one]).await, "new");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_lost_node_is_replaced() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let [one, two, three] = ids.map(|id| cluster.start_founder(id, &ids, &[]));
    put(&[&one, &two, &three], "1").await;
    drop(two);
    let four = cluster.join(4, 1);
    assert_eq!(cluster.voters_after(3, &["replace", "2", "4"]), [1, 3, 4]);
    // A repeated change does no harm.
    assert_eq!(cluster.voters_after(1, &["replace", "2", "4"]), [1, 3, 4]);
    assert_eq!(get(&[&one, &three, &four]).await, "1");
    // The new node counts: with the old members, two of three would be lost now.
    drop(three);
    put(&[&one, &four], "2").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_removal_that_would_stop_the_cluster_is_refused() {
    let cluster = Cluster::steady();
    let ids = [1, 2, 3];
    let [one, two, three] = ids.map(|id| cluster.start_founder(id, &ids, &[]));
    put(&[&one, &two, &three], "1").await;
    drop(three);
    block_until("that only node 3 is silent", || {
        let members = cluster.members_after(1, &[]).members.into_iter();
        let silent = members.filter(|member| member.progress.is_some_and(|it| !it.active));
        silent.map(|member| member.id).eq([3])
    });
    let output = cluster.members(1, &["remove", "2"]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("voters do not answer: 3"), "{said}");
    put(&[&one, &two], "2").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_last_node_recovers_a_cluster_without_a_majority() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let [one, two, three] = ids.map(|id| cluster.start_founder(id, &ids, &[]));
    put(&[&one, &two, &three], "1").await;
    three.has_applied("1").await;
    drop((one, two));
    let recover = ["recover", "--accept-data-loss"];
    assert_eq!(cluster.voters_after(3, &recover), [3]);
    assert_eq!(get(&[&three]).await, "1");
    put(&[&three], "2").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_does_not_repeat_the_tokens_of_the_lost_members() {
    async fn token(nodes: &[&Node], lease: &str) -> u64 {
        let granted = async || {
            for node in nodes {
                let body = r#"{"owner":"a","ttl_ms":60000}"#;
                let answer = node.http.post(&format!("/v1/leases/{lease}"), body).await;
                if answer.status.is_success() {
                    return Some(answer.json::<quorate::api::LeaseGranted>().token);
                }
            }
            None
        };
        quorate_test_kit::eventually("a lease", granted).await
    }
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let [one, two, three] = ids.map(|id| cluster.start_founder(id, &ids, &[]));
    put(&[&one, &two, &three], "1").await;
    three.has_applied("1").await;
    drop(three);
    put(&[&one, &two], "2").await;
    let lost = token(&[&one, &two], "lost").await;
    drop((one, two));
    let three = cluster.start_founder(3, &ids, &[]);
    cluster.members_after(3, &["recover", "--accept-data-loss"]);
    assert!(token(&[&three], "new").await > lost);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_recovery_keeps_the_writes_of_every_survivor() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3, 4, 5];
    let start = |id| cluster.start_founder(id, &ids, &[]);
    let [one, two, three, four, five] = ids.map(start);
    put(&[&one, &two, &three, &four, &five], "1").await;
    for node in [&one, &two, &three, &four, &five] {
        node.has_applied("1").await;
    }
    let recover = ["recover", "--accept-data-loss"];
    let without = |lost| [&recover[..], &["--lost", lost]].concat();
    cluster.is_refused(5, &without("9"), "a majority");
    drop(five);
    put(&[&one, &two, &three, &four], "2").await;
    four.has_applied("2").await;
    drop((one, two, three, four));
    let [four, five] = [4, 5].map(start);
    cluster.is_refused(5, &without("1,2,3"), "node 4 has newer writes");
    cluster.is_refused(4, &without("1,2"), "do not answer are: 1, 2, 3.");
    let members = cluster.members_after(4, &without("1,2,3"));
    assert_eq!(
        (voters(&members), members.recovery.unwrap().lost),
        (vec![4, 5], vec![1, 2, 3])
    );
    five.has_applied("2").await;

    for lost in [1, 2, 3].map(start) {
        let (_, said) = lost.fails();
        assert!(said.contains("recovered without this node"), "{said}");
    }
    put(&[&four, &five], "3").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn adding_a_node_of_another_cluster_ends_nobody() {
    let [ours, theirs] = [(); 2].map(|()| Cluster::new());
    let one = ours.start_first(1, &[]).await;
    let mut other = theirs.grow_to_three(&[]).await;
    put(&[&one], "ours").await;
    put(&Vec::from_iter(&other), "theirs").await;
    ours.members_after(1, &["add", "3", "--address", &theirs.raft(3)]);
    // Its transport refuses one of the two nodes with the id 1, or its core does.
    block_until("a refusal", || {
        ["belongs to the cluster", "incarnation"]
            .iter()
            .any(|words| other[2].log().contains(words))
    });
    other.remove(1);
    put(&Vec::from_iter(&other), "still theirs").await;
    assert_eq!(get(&[&one]).await, "ours");
    put(&[&one], "still ours").await;
    other[1].has_applied("still theirs").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_founder_can_move_but_its_copy_cannot_run_beside_it() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let [one, two, mut three] = ids.map(|id| cluster.start_founder(id, &ids, &[]));
    block_until("an id", || {
        cluster.members_after(3, &[]).cluster_id.is_some()
    });
    put(&[&one, &two, &three], "1").await;
    three.has_applied("1").await;
    three.stop();
    let elsewhere = Cluster::new();
    copy_directory(&cluster.data(3), &elsewhere.data(3));
    let mut three = cluster.start_founder(3, &ids, &[]);
    let output = elsewhere.founder(3, &ids, &[]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(7), "{said}");
    assert!(
        said.contains(&format!("which runs at {}", cluster.raft(3))),
        "{said}"
    );

    three.stop();
    cluster.relocate(3);
    let _three = cluster.start_founder(3, &ids, &[]);
    block_until("the new HTTP address", || {
        cluster.members_after(1, &[]).members[2].http == Some(cluster.http(3))
    });
}

#[tokio::test]
#[ignore = "slow"]
async fn a_replacement_waits_for_the_new_node() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let nodes = ids.map(|id| cluster.start_founder(id, &ids, &["--request-timeout-ms", "60000"]));
    put(&nodes.each_ref(), "2").await;
    let mut replace = quorate(&[
        "members",
        "replace",
        "2",
        "4",
        "--timeout",
        "100",
        "--server",
        &cluster.http(1),
    ]);
    let replace = std::thread::spawn(move || replace.output().unwrap());
    let four = cluster.join(4, 1);
    let output = replace.join().unwrap();
    assert!(output.status.success(), "{output:?}");
    four.sees_voters(&[1, 3, 4]).await;
}

#[tokio::test]
async fn redirects_use_the_url_of_a_proxy() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let proxy = format!("https://{}", super::support::nowhere());
    let nodes = ids.map(|id| {
        let url = format!("{proxy}/{id}/node");
        cluster.start_founder(id, &ids, &["--advertise-http", &url])
    });
    put(&[&nodes[0], &nodes[1], &nodes[2]], "1").await;
    for node in &nodes {
        let answer = eventually("a write or a redirect to a proxy", async || {
            let answer = node.http.put("/v1/kv/a", "2").await;
            let is_redirected = answer.header("location").starts_with(&proxy);
            (answer.status.is_success() || is_redirected).then_some(answer)
        })
        .await;
        let location = answer.header("location");
        assert!(location.is_empty() || location.ends_with("/node/v1/kv/a"));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn limits_change_although_a_member_has_never_run() {
    let cluster = Cluster::steady();
    let ids = [1, 2, 3];
    let limit = ["--max-leases", "1", "--found", "auto"];
    let mut nodes = [1, 2].map(|id| cluster.start_founder(id, &ids, &limit));
    put(&[&nodes[0], &nodes[1]], "1").await;
    let leader = processes::leader(&nodes).await.status().await.id;
    let leader = &mut nodes[leader as usize - 1];
    leader.logs("set the limits of the cluster").await;
    let body = "{\"owner\":\"ann\",\"ttl_ms\":600000}";
    leader.http.post("/v1/leases/a", body).await.ok();
    let refused = leader.http.post("/v1/leases/b", body).await;
    assert_eq!(refused.status, StatusCode::INSUFFICIENT_STORAGE);
}

#[tokio::test]
async fn nodes_with_other_peers_are_refused() {
    let cluster = Cluster::new();
    let one = cluster.start(1, &[]);
    put(&[&one], "1").await;
    let ids = [1, 2, 3];
    let others = [2, 3].map(|id| cluster.start_founder(id, &ids, &[]));
    for node in others {
        let (code, said) = node.fails();
        assert_eq!(code, Some(7), "{said}");
        for part in ["name the nodes 1, 2, 3", "started with 1.", "--join ADDR"] {
            assert!(said.contains(part), "{part}: {said}");
        }
    }
    assert_eq!(get(&[&one]).await, "1");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_that_lost_its_disk_is_refused() {
    let cluster = Cluster::new();
    let ids = [1, 2, 3];
    let [one, two, three] = ids.map(|id| cluster.start_founder(id, &ids, &[]));
    put(&[&one, &two, &three], "1").await;
    // A write needs only two nodes. The others can miss a disk only if they have met it.
    three.has_applied("1").await;
    drop(three);
    put(&[&one, &two], "2").await;
    remove(&cluster.data(3));
    let (code, said) = cluster.start_founder(3, &ids, &[]).fails();
    assert_eq!(code, Some(7), "{said}");
    assert!(said.contains("quorate members replace 3 NEW"), "{said}");
    assert_eq!(get(&[&one, &two]).await, "2");
}

fn remove(dir: &Path) {
    fs::remove_dir_all(dir).unwrap();
}

#[tokio::test]
async fn a_late_request_to_join_undoes_no_removal() {
    let cluster = Cluster::steady();
    let one = cluster.start_first(1, &[]).await;
    put(&[&one], "1").await;
    let join = async |members: &Members| {
        let index = members.last_entry.index.to_string();
        let headers = [(SEEN_INDEX, &*index), ("content-type", "application/json")];
        let body = format!(r#"{{"id":2,"address":"{}"}}"#, nowhere());
        one.http
            .send(Method::POST, "/v1/members", &headers, body)
            .await
    };
    let before: Members = one.http.get("/v1/members").await.json();
    assert_eq!(join(&before).await.json::<Members>().members.len(), 2);
    let after = cluster.members_after(1, &["remove", "2"]);
    join(&before).await.problem(ProblemKind::RevisionMismatch);
    assert_eq!(join(&after).await.json::<Members>().members.len(), 2);
}
