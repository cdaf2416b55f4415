//! Follows `docs/upgrading.md` with two programs: that of the last release, and this one.
//! `.ci/release upgrade` runs these tests.

mod backups;
mod jobs;
mod lease_reads;
mod load;
mod nodes;

use axum::http::{Method, StatusCode};
use futures_util::future::join_all;
use quorate::api::{LeaseGranted, Members};
use quorate_test_kit::{eventually, has_own_network};

use self::load::Load;
use self::nodes::Nodes;
use self::nodes::Program::{self, New, Old};
use super::init::Waiting;
use super::process::failure;
use super::processes::{Cluster, Node, get, put, serve, voters};
use super::support::{Http, directory, fresh_key};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn a_cluster_is_upgraded_under_load() {
    // Many snapshots, so that each program reads those of the other.
    let options = &["--max-idempotency-keys", "3000", "--snapshot-every", "500"];
    let mut nodes = Nodes::found_old(options).await;
    Old.done(&["status", "--server", &nodes.servers()]);
    let first_id = common_cluster_id(&nodes).await;
    await_version_4(&nodes).await;
    let mut load = Load::start(&nodes.servers());
    load.progresses().await;

    for id in [1, 2] {
        nodes.restart(id, New).await;
        for leader in [New, Old] {
            nodes.elect(leader).await;
            load.progresses().await;
            assert!(has_queues(nodes.leader().await).await);
        }
    }

    // A rollback before the last node, from a log and a snapshot that the new program wrote as
    // the leader.
    nodes.elect(New).await;
    write_many(nodes.leader().await, 512).await;
    load.advance_watchers(nodes.leader().await).await;
    nodes.restart(2, Old).await;
    nodes.restart(1, Old).await;
    load.progresses().await;
    nodes.restart(1, New).await;
    nodes.restart(2, New).await;

    fill_table(nodes.leader().await).await;
    load.advance_watchers(nodes.leader().await).await;
    for leader in [Old, New] {
        nodes.elect(leader).await;
        write_many(nodes.leader().await, 512).await;
        load.advance_watchers(nodes.leader().await).await;
        assert!(renews_with_key(nodes.leader().await).await);
        for node in nodes.all() {
            assert_eq!(cluster_id(node).await.as_ref(), Some(&first_id));
        }
    }

    nodes.restart(3, New).await;
    assert_eq!(common_cluster_id(&nodes).await, first_id);
    await_version_4(&nodes).await;
    load.end_old_holder();
    assert!(is_table_full(nodes.leader().await).await);
    load.finish(nodes.leader().await).await;

    // Only members of one version compare their states. An earlier difference would still be part
    // of them.
    eventually("a comparison of the states", async || {
        let leader = nodes.leader().await;
        write_many(leader, 256).await;
        (metric(leader, "quorate_digests_compared_total").await >= 2).then_some(())
    })
    .await;
    let diverged = metric(nodes.leader().await, "quorate_diverged_members");
    assert_eq!(diverged.await, 0);
    nodes.stop();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn a_cluster_rolls_back_after_the_last_node_and_each_program_restores_the_other() {
    assert_ne!(Old.done(&["--version"]), New.done(&["--version"]));
    let mut nodes = Nodes::found_old(&[]).await;
    for id in 1..=3 {
        nodes.restart(id, New).await;
    }
    common_cluster_id(&nodes).await;
    New.done(&["kv", "put", "a", "red", "--server", &nodes.servers()]);
    let mut token = acquire(nodes.leader().await, "job").await.token;

    // Back, forward again, and back from numbers that follow the clock.
    for to in [Old, New, Old] {
        let file = tempfile::NamedTempFile::new().unwrap();
        let backup = file.path().to_str().unwrap();
        // After the last upgrade, only the old command gets a backup in the old format.
        Old.done(&["backup", backup, "--server", &nodes.servers()]);
        if to == Old {
            // A rollback needs no backup: the old program opens the directories.
            for id in 1..=3 {
                nodes.restart(id, Old).await;
            }
            let value = Old.done(&["kv", "get", "a", "--server", &nodes.servers()]);
            assert_eq!(value, "red");
        }
        nodes.stop();
        nodes = Nodes::restore(to, backup).await;
        let value = to.done(&["kv", "get", "a", "--server", &nodes.servers()]);
        assert_eq!(value, "red");
        let next = acquire(nodes.leader().await, "job").await.token;
        assert!(next > token, "{next} follows {token}");
        token = next;
    }
    nodes.stop();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn a_plaintext_cluster_on_a_trusted_network_upgrades_and_rolls_back() {
    let name = "serve::upgrade::a_plaintext_cluster_on_a_trusted_network_upgrades_and_rolls_back";
    if !has_own_network(name, &[]) {
        return;
    }
    let dir = directory();
    let command = |id: u64, program: Program| {
        let [raft, http] = [7101, 8101].map(|port| format!("10.0.0.{id}:{port}"));
        let id = id.to_string();
        let mut options = vec!["--id", &id, "--listen", &raft, "--http", &http];
        options.extend(["--election-timeout-ms", "500"]);
        let mut serve = serve(&dir.path().join(&id), &options);
        serve.args([1, 2, 3].map(|n| format!("--founder={n}=10.0.0.{n}:7101,10.0.0.{n}:8101")));
        program.with_arguments_of(&serve)
    };
    let mut nodes = [1, 2, 3].map(|id| Node::start(command(id, Old)));
    put(&nodes.each_ref(), "first").await;
    for node in &nodes {
        node.http.ready().await;
    }

    // The operator has forgotten the variable.
    nodes[0].stop();
    let (code, said) = failure(command(1, New));
    assert_eq!(code, Some(2), "{said}");
    assert!(said.contains("QUORATE_TRUSTED_NETWORK=raft,http"), "{said}");
    nodes[0] = Node::start(command(1, Old));
    nodes[0].http.ready().await;

    for (program, value) in [(Old, "prepared"), (New, "upgraded"), (Old, "rolled back")] {
        for (at, id) in (1..=3).enumerate() {
            nodes[at].stop();
            let others = [1, 2].map(|offset| &nodes[(at + offset) % 3]);
            put(&others, value).await;
            let mut trusted = command(id, program);
            trusted.env("QUORATE_TRUSTED_NETWORK", "raft,http");
            nodes[at] = Node::start(trusted);
            nodes[at].http.ready().await;
            assert_eq!(get(&nodes.each_ref(), "/v1/kv/a").await.text(), value);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn each_program_joins_and_operates_a_cluster_of_the_other() {
    for (first, second) in [(Old, New), (New, Old)] {
        let cluster = Cluster::steady();
        let servers = [1, 2].map(|id| cluster.http(id)).join(",");
        let alone = Node::start(first.with_arguments_of(&cluster.command(1, &[])));
        put(&[&alone], "0").await;
        drop(alone);
        let seeded = cluster.command(1, &["--join", &servers]);
        let one = Node::start(first.with_arguments_of(&seeded));
        put(&[&one], "1").await;
        let join = cluster.command(2, &["--join", &cluster.http(1)]);
        let two = Node::start(second.with_arguments_of(&join));
        one.sees_voters(&[1, 2]).await;
        put(&[&one, &two], "2").await;

        // Each command addresses a leader of the other program.
        for (program, next_leader) in [(second, "2"), (first, "1")] {
            eventually("a healthy status", async || {
                let status = program.command(&["status", "--server", &servers]).output();
                status.unwrap().status.success().then_some(())
            })
            .await;
            program.done(&["members", "transfer", next_leader, "--server", &servers]);
        }
        second.done(&["members", "remove", "2", "--server", &cluster.http(1)]);
        one.sees_voters(&[1]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn a_cluster_switches_to_init_and_a_rollback_bootstraps_nothing() {
    let mut nodes = Nodes::found_old(&[]).await;
    Old.done(&["kv", "put", "a", "red", "--server", &nodes.servers()]);
    let first_id = common_cluster_id(&nodes).await;
    nodes.is_manual = true;
    nodes.restart(1, New).await;
    // An empty node finds its cluster among nodes of the old program.
    nodes.replace(1, New).await;
    for id in [2, 3] {
        nodes.restart(id, New).await;
    }
    let said = New.done(&["init", "--nodes", "3", "--server", &nodes.servers()]);
    assert!(said.contains(&format!("{first_id} exists")), "{said}");
    for id in 1..=3 {
        nodes.restart(id, Old).await;
    }
    let value = New.done(&["kv", "get", "a", "--server", &nodes.servers()]);
    assert_eq!(value, "red");
    assert_eq!(common_cluster_id(&nodes).await, first_id);
    nodes.stop();

    // Two directories have been used by a node that waits, and one is empty.
    for id in 1..=3 {
        let address = nodes.wipe(id);
        if id < 3 {
            let waits = Waiting::start(nodes.command(id, New), &address).await;
            let is_empty =
                async || waits.http.get("/healthz").await.header("quorate-empty") == "true";
            eventually("an empty node", async || is_empty().await.then_some(())).await;
        }
    }
    // The old program waits for `init`, too.
    let servers = nodes.servers();
    let mut waiting = Vec::new();
    for (id, address) in (1..).zip(servers.split(',')) {
        waiting.push(Waiting::start(nodes.command(id, Old), address).await);
    }
    for node in &waiting {
        node.is_not_ready_because("The empty nodes are n1, n2, n3")
            .await;
    }
    let said = New.done(&["init", "--nodes", "3", "--json", "--server", &servers]);
    assert!(said.contains(r#""created":true"#), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn the_old_program_opens_a_directory_that_the_new_one_has_bootstrapped() {
    let cluster = Cluster::new();
    let mut node = cluster.start(1, &[]);
    put(&[&node], "1").await;
    node.stop();

    node = Node::start(Old.with_arguments_of(&cluster.command(1, &[])));
    assert_eq!(get(&[&node], "/v1/kv/a").await.text(), "1");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn both_programs_execute_init_together_and_keep_a_read_replica() {
    for (first, second) in [(Old, New), (New, Old)] {
        let cluster = Cluster::new();
        let seeds = [1, 2, 3].map(|id| cluster.http(id)).join(",");
        let start = |id, program: Program, more: &[&str]| {
            let options = [&["--init", "manual", "--join", &seeds], more].concat();
            let command = program.with_arguments_of(&cluster.command(id, &options));
            Node::listening(command, &cluster.http(id))
        };
        let mut nodes = vec![
            start(1, first, &[]),
            start(2, second, &[]),
            start(3, first, &[]),
        ];
        second.done(&["init", "--nodes", "3", "--server", &seeds]);
        nodes.push(start(4, second, &["--read-replica"]));
        nodes[3].http.ready().await;

        for (program, value) in [(New, "upgraded"), (Old, "rolled back")] {
            put(&Vec::from_iter(&nodes), value).await;
            for (id, node) in (1..).zip(&mut nodes) {
                node.stop();
                *node = start(id, program, &[]);
                node.http.ready().await;
            }
            let read = nodes[3].http.get("/v1/kv/a?consistency=eventual").await;
            assert_eq!(read.text(), value);
            for node in &nodes {
                let members: Members = node.http.get("/v1/members").await.json();
                assert_eq!(voters(&members), [1, 2, 3]);
                assert!(members.members[3].read_replica, "{members:?}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn each_program_starts_on_the_spare_files_of_the_other() {
    let cluster = Cluster::steady();
    let has_file = |folder: &str, prefix: &str| {
        let files = std::fs::read_dir(cluster.data(1).join(folder));
        let mut files = files.into_iter().flatten().flatten();
        files.any(|file| file.file_name().to_string_lossy().starts_with(prefix))
    };
    let serve = cluster.command(1, &["--snapshot-every", "4"]);
    let mut node = Node::start(Old.with_arguments_of(&serve));
    node.http.ready().await;
    for (letter, next) in [("x", New), ("y", Old)] {
        // Two such values need a snapshot file, and nine fill a segment.
        let value = letter.repeat(1_000_000);
        let mut writes = 0;
        eventually("a spare segment and a spare snapshot", async || {
            writes += 1;
            let path = format!("/v1/kv/{}", writes % 2);
            node.http.put(&path, value.clone()).await.ok();
            let has_spares = has_file("log", "spare-")
                && has_file("log/snapshots", "unfinished-00000000000000000000");
            (writes > 18 && has_spares).then_some(())
        })
        .await;
        node.stop();
        node = Node::start(next.with_arguments_of(&serve));
        for path in ["/v1/kv/0", "/v1/kv/1"] {
            assert!(get(&[&node], path).await.text() == value, "{path}");
        }
        assert!(!has_file("log", "damaged-"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn a_duplicate_remembers_the_refusal_of_the_other_program() {
    for (first, second) in [(Old, New), (New, Old)] {
        let cluster = Cluster::steady();
        let leader = Node::start(first.with_arguments_of(&cluster.command(1, &[])));
        put(&[&leader], "1").await;
        let options = ["--id", "1", "--join", &cluster.http(1), "--replaces-itself"];
        let duplicate = serve(&cluster.data(2), &options);
        for (program, expected) in [(second, "still answers"), (first, "at an earlier start")] {
            let (code, said) = failure(program.with_arguments_of(&duplicate));
            assert_eq!(code, Some(7), "{said}");
            assert!(said.contains(expected), "{said}");
        }
    }
}

async fn cluster_id(node: &Http) -> Option<String> {
    node.get("/v1/members").await.json::<Members>().cluster_id
}

/// Waits until all nodes know the id of the cluster.
async fn common_cluster_id(nodes: &Nodes) -> String {
    let mut ids = Vec::new();
    for node in nodes.all() {
        ids.push(eventually("the id of the cluster", async || cluster_id(node).await).await);
    }
    assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    ids.remove(0)
}

/// An old leader writes commands of version 2 until it knows the version of each member.
async fn await_version_4(nodes: &Nodes) {
    eventually("the rules of version 4", async || {
        let leader = nodes.leader().await;
        (has_queues(leader).await && renews_with_key(leader).await).then_some(())
    })
    .await;
}

async fn metric(node: &Http, name: &str) -> u64 {
    let metrics = node.get("/metrics").await;
    let mut lines = metrics.text().lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.expect(name)
}

/// Writes without idempotency keys.
async fn write_many(leader: &Http, count: usize) {
    for _ in 0..count / 32 {
        join_all((0..32).map(|_| leader.put("/v1/kv/filler", ""))).await;
    }
}

async fn with_key(leader: &Http, method: Method, path: &str, body: String) -> StatusCode {
    let key = fresh_key();
    let headers = [("idempotency-key", &key[..])];
    leader.send(method, path, &headers, body).await.status
}

async fn is_table_full(leader: &Http) -> bool {
    let key = fresh_key();
    let headers = [("idempotency-key", &key[..])];
    let answer = leader.send(Method::PUT, "/v1/kv/filler", &headers, "");
    answer.await.text().contains("idempotency keys is reached")
}

async fn fill_table(leader: &Http) {
    eventually("a full table of idempotency keys", async || {
        let writes = join_all((0..32).map(|_| is_table_full(leader))).await;
        writes.contains(&true).then_some(())
    })
    .await;
}

fn request(owner: &str) -> String {
    format!("{{\"owner\":\"{owner}\",\"ttl_ms\":600000}}")
}

async fn acquire(leader: &Http, lease: &str) -> LeaseGranted {
    let path = format!("/v1/leases/{lease}");
    leader.post(&path, request("ann")).await.json()
}

/// Whether a released lease goes to its waiter, and not to the next request.
async fn has_queues(leader: &Http) -> bool {
    let held = acquire(leader, &fresh_key()).await;
    let path = format!("/v1/leases/{}", held.name);
    let queue = format!("{path}?queue=true");
    with_key(leader, Method::POST, &queue, request("bob")).await;
    let release = format!("{path}?token={}", held.token);
    leader.send(Method::DELETE, &release, &[], "").await.ok();
    leader.post(&path, request("eve")).await.status == StatusCode::CONFLICT
}

/// Whether a renewal with a new idempotency key succeeds.
async fn renews_with_key(leader: &Http) -> bool {
    let held = acquire(leader, &fresh_key()).await;
    let path = format!("/v1/leases/{}", held.name);
    let body = format!("{{\"token\":{},\"ttl_ms\":600000}}", held.token);
    with_key(leader, Method::PUT, &path, body).await == StatusCode::OK
}
