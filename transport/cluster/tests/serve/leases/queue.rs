//! Waiters for a lease, and leases while other clients use up the idempotency keys.

use std::path::Path;
use std::process::{Command, Stdio};

use axum::http::{Method, StatusCode};
use quorate::api::{LeaseGranted, ProblemKind};
use quorate::serve::{Founding, Server};
use quorate_raft_node::ReadLevel;
use quorate_test_kit::{Process, Signal, eventually, free_address};

use crate::serve::backup::{cluster_in, restore};
use crate::serve::commands::done;
use crate::serve::processes::quorate;
use crate::serve::support::{
    Answer, Http, Running, directory, founders, fresh_key, options, settled, single, single_with,
    three,
};

/// The owner is also the idempotency key.
async fn queue(http: &Http, owner: &str) -> Answer {
    let body = format!("{{\"owner\":\"{owner}\",\"ttl_ms\":600000}}");
    let headers = [("idempotency-key", owner)];
    http.send(Method::POST, "/v1/leases/job?queue=true", &headers, body)
        .await
}

/// `printed` is the output of `quorate lease acquire`.
fn token_in(printed: &str) -> u64 {
    printed.trim().rsplit_once(':').unwrap().1.parse().unwrap()
}

async fn wait_for_waiters(node: &Running, count: usize) {
    eventually("the waiters", async || {
        let waiters = node.server.node().read(ReadLevel::Local, |replica, _| {
            replica.service().waiters("job")
        });
        (waiters.await.unwrap() == count).then_some(())
    })
    .await;
}

fn waiter(servers: &str, owner: &str) -> Command {
    let mut command = quorate(&[
        "lease", "run", "job", "--server", servers, "--wait", "600", "--owner", owner,
    ]);
    command
        .args([
            "--timeout",
            "1",
            "--",
            "sh",
            "-c",
            "echo ${QUORATE_LEASE#job:}",
        ])
        .stdin(Stdio::null());
    command
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn waiters_keep_their_order_across_a_change_of_the_leader() {
    let dir = directory();
    let mut nodes = three(dir.path(), |_| {}).await;
    let servers: Vec<_> = nodes.iter().map(|node| node.http.address()).collect();
    let servers = servers.join(",");
    let held = done(&nodes[0], &["lease", "acquire", "job", "--ttl", "600"]).await;
    let mut waiters = Vec::new();
    for owner in ["ann", "bob", "eve", "joe"] {
        waiters.push(Process::start(&mut waiter(&servers, owner)));
        wait_for_waiters(&nodes[0], waiters.len()).await;
    }
    let mut impatient = waiters.remove(1);
    impatient.signal(Signal::TERM);
    assert_eq!(impatient.wait().code(), Some(143));

    // The next leader never learns the version of this node.
    nodes.remove(0).server.shutdown().await.unwrap();
    settled(&mut nodes).await;
    waiters.push(Process::start(&mut waiter(&servers, "sue")));
    wait_for_waiters(&nodes[0], 4).await;
    done(&nodes[0], &["lease", "release", held.trim()]).await;
    // The tokens show the order, and that the waiter who left got no grant.
    let tokens: Vec<_> = waiters
        .iter()
        .map(|waiter| waiter.line().unwrap())
        .collect();
    let first = token_in(&held);
    assert_eq!(
        tokens,
        [1, 2, 3, 4].map(|later| (first + later).to_string())
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_log_records_without_a_write_that_all_members_read_version_4() {
    let dir = directory();
    // A restored cluster needs no floor for its tokens, which would be a command of version 4.
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/backup-format-1.jsonl");
    let (said, _) = restore(&file, "1", &dir.path().join("1"));
    let of_node = |id: u64| {
        let mut options = options(id, dir.path().join(id.to_string()));
        cluster_in(&said).clone_into(&mut options.cluster);
        options
    };
    let mut first = of_node(1);
    first.founding = Founding::Never;
    let first = single_with(first).await;
    let mut second = of_node(2);
    second.join = Some(first.http.address().to_owned());
    let _second = Server::start(second).await.unwrap();
    eventually("a state of version 4", async || {
        let version = first.server.node().read(ReadLevel::Local, |replica, _| {
            replica.service().snapshot()[0]
        });
        (version.await.unwrap() == 4).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_waiter_queues_although_a_member_has_never_run() {
    let dir = directory();
    let nodes = founders(dir.path(), 2, |_| {}).await;
    let leader = &nodes[0];
    let held = done(leader, &["lease", "acquire", "job", "--ttl", "600"]).await;
    let waiter = Process::start(&mut waiter(leader.http.address(), "ann"));
    wait_for_waiters(leader, 1).await;
    done(leader, &["lease", "release", held.trim()]).await;
    assert_eq!(waiter.line().unwrap(), (token_in(&held) + 1).to_string());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_waiter_outlasts_an_outage_that_is_longer_than_its_timeout() {
    let dir = directory();
    let mut options = options(1, dir.path());
    options.http = free_address();
    let node = single_with(options.clone()).await;
    let address = node.http.address().to_owned();
    let held = done(&node, &["lease", "acquire", "job", "--ttl", "600"]).await;
    let waiter = Process::start(&mut waiter(&address, "ann"));
    wait_for_waiters(&node, 1).await;
    node.server.shutdown().await.unwrap();
    // This command gives up after more time than the waiter's --timeout.
    let mut impatient = Process::start(&mut quorate(&[
        "lease",
        "show",
        "job",
        "--server",
        &address,
        "--timeout",
        "2",
    ]));
    assert_eq!(impatient.wait().code(), Some(3));
    let node = single_with(options).await;
    done(&node, &["lease", "release", held.trim()]).await;
    assert_eq!(waiter.line().unwrap(), (token_in(&held) + 1).to_string());
}

#[tokio::test]
async fn a_request_that_does_not_wait_cannot_overtake() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    let ann: LeaseGranted = queue(http, "ann").await.ok().json();
    queue(http, "bob").await.problem(ProblemKind::LeaseHeld);
    let release = format!("/v1/leases/job?token={}", ann.token);
    http.send(Method::DELETE, &release, &[], "").await.ok();
    let body = "{\"owner\":\"eve\",\"ttl_ms\":1000}";
    let refused = http
        .post("/v1/leases/job", body)
        .await
        .problem(ProblemKind::LeaseHeld);
    assert_eq!(refused.holder.unwrap(), "bob");
    assert_eq!(
        queue(http, "bob").await.ok().json::<LeaseGranted>().ttl_ms,
        600_000
    );
    for query in ["queue=true", "wait=5"] {
        let refused = http.post(&format!("/v1/leases/job?{query}"), body).await;
        refused.problem(ProblemKind::MalformedRequest);
    }
}

#[tokio::test]
async fn a_busy_writer_blocks_no_lease_and_no_deletion() {
    let dir = directory();
    let mut options = options(1, dir.path());
    options.max_idempotency_keys = Some(3);
    let node = single_with(options).await;
    let once = async |method, path, body: &str| {
        let key = fresh_key();
        let headers = [("idempotency-key", &key[..])];
        node.http
            .send(method, path, &headers, body.to_owned())
            .await
            .status
    };
    eventually("the limit", async || {
        (once(Method::PUT, "/v1/kv/a", "1").await == StatusCode::SERVICE_UNAVAILABLE).then_some(())
    })
    .await;
    done(&node, &["lease", "run", "job", "true"]).await;
    let held = done(&node, &["lease", "acquire", "job"]).await;
    let renewal = format!("{{\"token\":{},\"ttl_ms\":1000}}", token_in(&held));
    let renewed = once(Method::PUT, "/v1/leases/job", &renewal).await;
    assert_eq!(renewed, StatusCode::OK);
    done(&node, &["lease", "release", held.trim()]).await;
    assert_eq!(done(&node, &["kv", "delete", "a"]).await, "deleted\n");
}

#[tokio::test]
async fn a_printed_lease_has_no_control_characters_and_can_be_released() {
    let dir = directory();
    let node = single(dir.path()).await;
    let held = done(&node, &["lease", "acquire", "\x1b[2J\n\u{202e}\\n"]).await;
    let name = "\\u{1b}[2J\\u{a}\\u{202e}\\n";
    assert_eq!(held, format!("{name}:{}\n", token_in(&held)));
    done(&node, &["lease", "release", held.trim()]).await;
}
