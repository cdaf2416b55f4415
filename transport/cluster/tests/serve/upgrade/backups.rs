//! Backups and the first fencing tokens beside the last release.

use quorate::api::CounterValue;
use quorate_test_kit::eventually;
use tempfile::NamedTempFile;

use super::nodes::Nodes;
use super::nodes::Program::{self, New, Old};
use super::{acquire, metric, write_many};
use crate::serve::backup::micros;
use crate::serve::backup::retries::{LACKS_KEYS, add_5};
use crate::serve::processes::{Cluster, Node, put};

/// Returns the file, and what the command has said.
fn backup(program: Program, server: &str) -> (NamedTempFile, String) {
    let file = NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    let said = program.done(&["backup", path, "--server", server]);
    (file, said)
}

/// Whether the retry of [`add_5`] is replayed after `program` has restored the file.
async fn replays(program: Program, file: &NamedTempFile) -> bool {
    let cluster = Cluster::steady();
    let name = ["--cluster", "new"];
    let data = cluster.data(1);
    let path = file.path().to_str().unwrap();
    let restore = [
        "restore",
        path,
        "--id",
        "1",
        "--data",
        data.to_str().unwrap(),
    ];
    program.done(&[&restore[..], &name].concat());
    let node = Node::start(program.with_arguments_of(&cluster.command(1, &name)));
    node.http.ready().await;
    let retry = add_5(&node.http).await;
    let is_replayed = retry.header("idempotent-replayed") == "true";
    let sum = retry.json::<CounterValue>().value;
    assert_eq!(sum, if is_replayed { 5 } else { 10 });
    is_replayed
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn only_the_new_command_gets_idempotency_keys_and_only_from_an_upgraded_cluster() {
    let mut nodes = Nodes::found_old(&[]).await;
    add_5(nodes.leader().await).await;
    let servers = nodes.servers();
    let servers = Vec::from_iter(servers.split(','));
    for id in [1, 2] {
        nodes.restart(id, New).await;
    }
    // From a node of each program.
    for server in [servers[0], servers[2]] {
        let (file, said) = backup(New, server);
        assert!(said.contains(LACKS_KEYS), "{said}");
        assert!(!replays(Old, &file).await);
    }

    nodes.restart(3, New).await;
    let (file, _) = backup(Old, servers[0]);
    for program in [Old, New] {
        assert!(!replays(program, &file).await);
    }
    let (file, said) = backup(New, servers[0]);
    assert!(!said.contains(LACKS_KEYS), "{said}");
    assert!(replays(New, &file).await);

    // After a rollback of one member, the others forget that it was upgraded.
    nodes.restart(3, Old).await;
    let (file, _) = backup(New, servers[0]);
    assert!(!replays(Old, &file).await);
    nodes.stop();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn an_old_cluster_with_data_goes_on_counting_and_a_rollback_keeps_the_floor() {
    for (first, second) in [(Old, New), (New, Old)] {
        let cluster = Cluster::new();
        let start =
            |program: Program| Node::start(program.with_arguments_of(&cluster.command(1, &[])));
        let before = micros();
        let mut node = start(first);
        put(&[&node], "1").await;
        node.stop();
        let expected = if first == Old { 1..2 } else { before..micros() };
        node = start(second);
        node.http.ready().await;
        let token = acquire(&node.http, "job").await.token;
        assert!(expected.contains(&token), "{token}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn old_members_apply_the_floor_of_a_new_leader() {
    let before = micros();
    let mut nodes = Nodes::found_old(&["--snapshot-every", "100"]).await;
    nodes.restart(1, New).await;
    nodes.elect(New).await;
    let first = acquire(nodes.leader().await, "job").await.token;
    assert!(first > before, "{first}");
    // Only members of one version compare their states. So the old program takes over the snapshot
    // of the state that the new one has computed.
    write_many(nodes.leader().await, 512).await;
    nodes.restart(1, Old).await;
    eventually("a comparison of the states", async || {
        let leader = nodes.leader().await;
        write_many(leader, 256).await;
        (metric(leader, "quorate_digests_compared_total").await >= 2).then_some(())
    })
    .await;
    let diverged = metric(nodes.leader().await, "quorate_diverged_members");
    assert_eq!(diverged.await, 0);
    assert_eq!(
        acquire(nodes.leader().await, "other").await.token,
        first + 1
    );
    nodes.stop();
}
