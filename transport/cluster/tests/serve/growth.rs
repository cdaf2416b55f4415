//! No default start creates a second cluster beside the data of another node.

use std::fs;

use quorate_test_kit::{Signal, block_until};

use super::guides::{Terminal, commands};
use super::process::failure;
use super::processes::{Cluster, Node, get, put, voters};

const IDS: [u64; 3] = [1, 2, 3];

#[tokio::test]
#[ignore = "slow"]
async fn two_empty_initial_members_name_the_third_and_wait_for_it() {
    let cluster = Cluster::new();
    let [mut one, two] = [1, 2].map(|id| cluster.start_founder(id, &IDS, &[]));
    one.logs("waits for n3. A new cluster begins only").await;
    let refused = one.http.put("/v1/kv/a", "early").await;
    assert_eq!(refused.status, 503, "{refused:?}");
    assert!(refused.text().contains("waits for n3."), "{refused:?}");
    let three = cluster.start_founder(3, &IDS, &[]);
    put(&[&one, &two, &three], "1").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_without_seeds_tells_everybody_why_it_takes_no_member() {
    let cluster = Cluster::new();
    let mut one = cluster.start(1, &[]);
    put(&[&one], "1").await;
    let seed = cluster.http(1);
    let is_advice = |said: &str| said.contains("n1 has no seeds") && said.contains("--join");
    for more in [&[][..], &["--read-replica"], &["--replaces-itself"]] {
        let (code, said) = failure(cluster.command(2, &[&["--join", &seed], more].concat()));
        assert!(code == Some(7) && is_advice(&said), "{more:?}: {said}");
    }
    let added = cluster.members(1, &["add", "3", "--address", &cluster.raft(3)]);
    let said = String::from_utf8_lossy(&added.stderr);
    assert!(added.status.code() == Some(1) && is_advice(&said), "{said}");
    one.logs("n1 cannot add n3").await;
    assert_eq!(one.members().await.members.len(), 1);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_first_node_of_a_grown_cluster_needs_its_seeds_and_never_bootstraps_with_them() {
    let cluster = Cluster::new();
    put(&[&cluster.start(1, &[])], "kept").await;
    let seeds = IDS.map(|id| cluster.http(id)).join(",");
    let options = ["--join", &seeds, "--replaces-itself"];
    let nodes = IDS.map(|id| cluster.start(id, &options));
    for node in &nodes {
        node.sees_voters(&IDS).await;
    }
    drop(nodes);
    for id in [1, 2] {
        let (code, said) = failure(cluster.command(id, &[]));
        assert!(code == Some(2) && said.contains("QUORATE_JOIN"), "{said}");
    }

    fs::remove_dir_all(cluster.data(1)).unwrap();
    let mut empty = Node::listening(cluster.command(1, &options), &cluster.http(1));
    empty.logs("cannot join the cluster yet").await;
    assert_eq!(empty.http.get("/v1/kv/a").await.status, 503);
    let others = [2, 3].map(|id| cluster.start(id, &options));
    assert_eq!(get(&others.each_ref(), "/v1/kv/a").await.text(), "kept");
    empty.has_applied("kept").await;
}

#[test]
#[ignore = "slow"]
fn the_guide_grows_one_node_to_three() {
    let cluster = Cluster::new();
    let mut terminal = Terminal::new(cluster.dir.path());
    for id in IDS {
        terminal.replace(&format!("127.0.0.1:710{id}"), &cluster.raft(id));
        terminal.replace(&format!("127.0.0.1:810{id}"), &cluster.http(id));
    }
    terminal.run("export QUORATE_SERVER=127.0.0.1:8101");
    for command in commands("command.md", "--data ./three") {
        // Each command has a new shell, which does not know the jobs of the earlier ones.
        if command == "kill $! && wait $!" {
            let mut alone = terminal.jobs.pop().unwrap();
            alone.signal(Signal::TERM);
            assert!(alone.wait().success());
        } else {
            terminal.run(&command);
        }
    }
    block_until("three voters", || {
        voters(&cluster.members_after(1, &[])) == IDS
    });
    assert_eq!(terminal.run("quorate kv get greeting"), "hello");
}
