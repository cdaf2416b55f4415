//! `--join` and the commands with HTTPS, tokens and proxies.

use std::process::Command;

use axum::Router;
use axum::http::StatusCode;
use quorate::api::{Members, Status};
use quorate::serve::Server;
use quorate_test_kit::{eventually, free_address};

use super::access::{ADMIN, Secrets};
use super::processes::{Cluster, Node, quorate, voters};
use super::support::{STEADY, directory, nowhere, options, single_with};

fn run(mut command: Command, code: i32) -> String {
    let output = command.output().unwrap();
    let said = [&output.stdout[..], &output.stderr].concat();
    let said = String::from_utf8_lossy(&said).into_owned();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {said}");
    assert!(!said.contains("s3cret"), "{said}");
    said
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_join_and_commands_work_with_https_and_both_tokens() {
    let cluster = Cluster::steady();
    let secrets = Secrets::new();
    let options = secrets.options();
    let options = options.each_ref().map(String::as_str);
    let url = |id| format!("https://{}", cluster.http(id));
    let join = |id, through: &str, options: &[&str]| {
        cluster.command(id, &[&["--join", through], options].concat())
    };
    let mut alone = cluster.start(1, &options);
    let mut bootstrapped = quorate(&["kv", "put", "a", "0", "--server", &url(1)]);
    bootstrapped
        .env("QUORATE_CA_FILE", secrets.path("http-ca"))
        .env("QUORATE_TOKEN_FILE", secrets.path("data-token-file"));
    run(bootstrapped, 0);
    alone.stop();
    let one = Node::start(join(1, &url(2), &options));
    // Without a scheme, a node with a certificate uses HTTPS.
    let two = Node::start(join(
        2,
        &format!("{},{}", nowhere(), cluster.http(1)),
        &options,
    ));
    let at_follower = |token: &str, arguments: &[&str]| {
        let mut command = quorate(arguments);
        command
            .env("QUORATE_SERVER", url(2))
            .env("QUORATE_CA_FILE", secrets.path("http-ca"))
            .env("QUORATE_TOKEN_FILE", secrets.path(token));
        command
    };
    let data = "data-token-file";
    let admin = "admin-token-file";
    run(at_follower(data, &["kv", "put", "a", "1"]), 0);

    let without = |option: &str| -> Vec<_> {
        let others = options.into_iter();
        others.filter(|other| !other.starts_with(option)).collect()
    };
    let refused = run(join(3, &url(2), &without("--admin")), 2);
    assert!(refused.contains("--admin-token-file"), "{refused}");
    let refused = run(join(3, &url(2), &without("--http-ca")), 6);
    assert!(refused.contains("--http-ca"), "{refused}");
    let three = Node::start(join(3, &url(2), &options));
    eventually("three voters", async || {
        let answer = secrets
            .send(&cluster.http(1), "GET /v1/members", ADMIN, b"")
            .await;
        let members: Members = serde_json::from_str(answer.split_once("\r\n\r\n")?.1).unwrap();
        (voters(&members) == [1, 2, 3]).then_some(())
    })
    .await;

    assert_eq!(run(at_follower(admin, &["kv", "get", "a"]), 0).trim(), "1");
    run(at_follower(data, &["lease", "run", "job", "--", "true"]), 0);
    let status = run(at_follower(data, &["status"]), 0);
    assert!(status.contains(&cluster.http(3)), "{status}");
    let refused = run(at_follower(data, &["members", "remove", "3"]), 2);
    assert!(refused.contains("--token-file"), "{refused}");
    run(at_follower(admin, &["members", "remove", "3"]), 0);
    for node in [one, two, three] {
        assert!(!node.log().contains("s3cret"));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_and_commands_reach_the_leader_although_its_proxy_denies_access() {
    // The proxy of the guide refuses administration.
    let proxy = tokio::net::TcpListener::bind(free_address()).await.unwrap();
    let proxy_url = format!("http://{}", proxy.local_addr().unwrap());
    let refuses = Router::new().fallback(async || StatusCode::FORBIDDEN);
    tokio::spawn(axum::serve(proxy, refuses).into_future());
    let dir = directory();
    let member = |id: u64, through: Option<&Server>| {
        let mut options = options(id, dir.path().join(id.to_string()));
        options.election_timeout = STEADY;
        options.advertise_http = Some(format!("{proxy_url}/{id}"));
        options.join = through.map(|server| server.http_address().to_string());
        options
    };
    let alone = single_with(member(1, None)).await.server;
    alone.shutdown().await.unwrap();
    let mut first = member(1, None);
    first.founding = quorate::serve::Founding::Never;
    let mut nodes = vec![single_with(first).await.server];
    for id in 2..=4 {
        // A program may start a node in a task.
        let joined = tokio::spawn(Server::start(member(id, nodes.last())));
        nodes.push(joined.await.unwrap().unwrap());
    }
    // The commands get past the proxy if they know the leader, too.
    let servers = nodes
        .iter()
        .rev()
        .map(|node| node.http_address().to_string());
    let servers = servers.collect::<Vec<_>>().join(",");
    let put = quorate(&["kv", "put", "a", "1", "--server", &servers]);
    tokio::task::spawn_blocking(|| run(put, 0)).await.unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_joins_through_a_founder_although_the_proxy_is_down() {
    let cluster = Cluster::new();
    let proxy = format!("https://{}", nowhere());
    let start = |id| cluster.start_founder(id, &[1, 2], &["--advertise-http", &proxy]);
    let nodes = [start(1), start(2)];
    let is_redirecting =
        |status: &Status| !status.is_leader() && status.leader_http.as_ref() == Some(&proxy);
    let follower = eventually("a follower that redirects to the proxy", async || {
        for node in &nodes {
            let status = node.http.status().await;
            if is_redirecting(&status) {
                return Some(status.id);
            }
        }
        None
    })
    .await;
    cluster.join(3, follower).sees_voters(&[1, 2, 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_first_start_lacked_join_does_not_go_on_alone() {
    let dir = directory();
    let other = directory();
    let cluster = single_with(options(1, dir.path())).await;
    let alone = single_with(options(2, other.path())).await;
    let both = format!("{},{}", cluster.http.address(), alone.http.address());
    run(quorate(&["status", "--server", &both]), 4);
    alone.server.shutdown().await.unwrap();
    let mut member = options(2, other.path());
    member.join = Some(cluster.http.address().to_owned());
    let error = Server::start(member).await.map(drop).unwrap_err();
    assert!(
        error.to_string().contains("a cluster of its own"),
        "{error}"
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn a_healthy_join_logs_no_advice_about_the_transport() {
    let cluster = Cluster::steady();
    for node in cluster.grow_to_three(&[]).await {
        assert!(!node.log().contains("transport's peers"));
    }
}
