//! `quorate kv`, `quorate lease` and `quorate status` as processes.

mod client;
mod slow_link;

use std::process::{Output, Stdio};
use std::time::Duration;

use axum::http::Method;
use quorate::api::{KeyChange, KeyEntry, LeaseState, MAX_PAGE};
use quorate::client::{Client, Level, Outcome, Page};
use quorate_test_kit::{PATIENCE, eventually, free_address, soon};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

use super::support::{Events, Running, directory, options, settled, single, single_with, three};

fn quorate(servers: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command
        .arg(arguments[0])
        .args(["--timeout", &PATIENCE.as_secs().to_string()])
        .args(&arguments[1..])
        .env("QUORATE_SERVER", servers)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    command
}

pub(super) async fn run(node: &Running, arguments: &[&str]) -> Output {
    quorate(node.http.address(), arguments)
        .output()
        .await
        .unwrap()
}

/// The output of a command that must succeed.
pub(super) async fn done(node: &Running, arguments: &[&str]) -> String {
    let output = run(node, arguments).await;
    assert!(output.status.success(), "{arguments:?}: {output:?}");
    assert!(output.stderr.is_empty(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The error of a command that must fail with this exit code.
pub(super) async fn fails(node: &Running, arguments: &[&str], code: i32) -> String {
    let output = run(node, arguments).await;
    assert_eq!(
        output.status.code(),
        Some(code),
        "{arguments:?}: {output:?}"
    );
    assert!(output.stdout.is_empty(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[tokio::test]
async fn values_stay_whole() {
    let dir = directory();
    let node = single(dir.path()).await;
    let bytes: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let mut put = quorate(node.http.address(), &["kv", "put", "a/b c"]);
    let mut put = put.stdin(Stdio::piped()).spawn().unwrap();
    let mut input = put.stdin.take().unwrap();
    input.write_all(&bytes).await.unwrap();
    drop(input);
    assert!(put.wait().await.unwrap().success());
    let get = run(&node, &["kv", "get", "a/b c"]).await;
    assert_eq!(get.stdout, bytes);
    let json = done(&node, &["kv", "get", "a/b c", "--json"]).await;
    let entry: KeyEntry = serde_json::from_str(&json).unwrap();
    assert_eq!(entry.value.unwrap(), bytes);
}

#[tokio::test]
async fn conditions_have_exit_codes() {
    let dir = directory();
    let node = single(dir.path()).await;
    let missing = fails(&node, &["kv", "get", "a"], 1).await;
    assert!(missing.contains("no key \"a\""), "{missing}");
    let written = done(&node, &["kv", "put", "a", "-1", "--if-absent"]).await;
    let revision = written.trim().strip_prefix("revision ").unwrap();
    done(&node, &["kv", "put", "a", "2", "--if-revision", revision]).await;
    let changed = fails(
        &node,
        &["kv", "put", "a", "3", "--if-revision", revision],
        1,
    )
    .await;
    assert!(changed.contains("is at revision"), "{changed}");
    fails(&node, &["kv", "put", "a", "3", "--if-absent"], 1).await;
    assert_eq!(done(&node, &["kv", "get", "a"]).await, "2");
    assert_eq!(done(&node, &["kv", "delete", "a"]).await, "deleted\n");
    assert_eq!(
        done(&node, &["kv", "delete", "a"]).await,
        "there was no such key\n"
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn lists_have_all_pages_and_no_control_characters() {
    let dir = directory();
    let node = single(dir.path()).await;
    let count = MAX_PAGE + 50;
    for number in 0..count {
        node.http.put(&format!("/v1/kv/n{number}"), "x").await.ok();
    }
    let mut client = Client::new([node.http.address()], PATIENCE);
    let first = client.keys(&Page::default(), Level::Linearizable).await;
    assert!(matches!(first, Outcome::Ok(list) if list.entries.len() == MAX_PAGE));
    node.http.put("/v1/kv/m%1b%5b2J", "a\nb").await.ok();
    let keys = done(&node, &["kv", "list", "n", "--keys"]).await;
    assert_eq!(keys.lines().count(), count);
    let table = done(&node, &["kv", "list", "m"]).await;
    let row = table.lines().nth(1).unwrap();
    assert!(
        row.starts_with("m\\u{1b}[2J  ") && row.ends_with("  a\\nb"),
        "{table}"
    );
    // Like `head`: reads a little, and closes the pipe.
    let mut list = quorate(node.http.address(), &["kv", "list"])
        .spawn()
        .unwrap();
    let mut output = list.stdout.take().unwrap();
    output.read_u8().await.unwrap();
    drop(output);
    let ended = list.wait_with_output().await.unwrap();
    assert!(
        ended.status.success() && ended.stderr.is_empty(),
        "{ended:?}"
    );
}

#[tokio::test]
async fn a_dash_is_a_value_with_a_warning_and_json_has_no_control_characters() {
    let dir = directory();
    let node = single(dir.path()).await;
    let key = "a\u{7f}\u{9b}\u{202e}";
    let put = run(&node, &["kv", "put", key, "-"]).await;
    assert!(
        String::from_utf8_lossy(&put.stderr).contains("standard input"),
        "{put:?}"
    );
    let json = done(&node, &["kv", "list", "--json"]).await;
    assert!(json.contains("a\\u007f\\u009b\\u202e"), "{json}");
    let entry: KeyEntry = serde_json::from_str(&json).unwrap();
    assert_eq!(
        (&entry.key[..], &entry.value.unwrap()[..]),
        (key, &b"-"[..])
    );
}

#[tokio::test]
async fn a_lease_is_held_by_one_and_protects_writes() {
    let dir = directory();
    let node = single(dir.path()).await;
    let lease = done(&node, &["lease", "acquire", "disk", "--owner", "ann"]).await;
    let lease = lease.trim();
    let held = fails(&node, &["lease", "acquire", "disk"], 1).await;
    assert!(held.contains("\"ann\" holds the lease \"disk\""), "{held}");
    assert!(held.contains("--wait"), "{held}");
    done(&node, &["kv", "put", "a", "1", "--lease", lease]).await;
    done(&node, &["lease", "renew", lease, "--ttl", "600"]).await;
    let shown = done(&node, &["lease", "show", "disk", "--json"]).await;
    let shown: LeaseState = serde_json::from_str(&shown).unwrap();
    assert!(
        shown.owner == "ann" && shown.remaining_ms > 30_000,
        "{shown:?}"
    );
    assert!(done(&node, &["lease", "list"]).await.contains("ann"));
    done(&node, &["lease", "release", lease]).await;
    fails(&node, &["lease", "show", "disk"], 1).await;
    done(&node, &["lease", "acquire", "disk", "--wait", "60"]).await;
    fails(&node, &["kv", "put", "a", "2", "--lease", lease], 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_command_runs_while_its_lease_is_held() {
    let dir = directory();
    let node = single(dir.path()).await;
    let script = "test \"${QUORATE_LEASE%:*}\" = job && exit 7";
    let ended = run(&node, &["lease", "run", "job", "--", "sh", "-c", script]).await;
    assert_eq!(ended.status.code(), Some(7), "{ended:?}");
    fails(&node, &["lease", "show", "job"], 1).await;
    fails(&node, &["lease", "run", "job", "/does/not/exist"], 127).await;

    // Somebody takes the lease away. Neither the command nor what it has started may go on: the
    // output ends when both have. Each request gets a sixth of the TTL, and the renewal after a
    // third notices the loss.
    let arguments = ["lease", "run", "job", "--ttl", "15", "--"];
    let print = ["sh", "-c", "echo $QUORATE_LEASE; sleep 1000; true"];
    let mut running = quorate(node.http.address(), &[&arguments[..], &print].concat())
        .stdin(Stdio::null())
        .spawn()
        .unwrap();
    let mut lease = String::new();
    let output = running.stdout.as_mut().unwrap();
    while !lease.ends_with('\n') {
        lease.push(output.read_u8().await.unwrap().into());
    }
    fails(&node, &["lease", "run", "job", "true"], 124).await;
    let released = run(&node, &["lease", "release", lease.trim()]).await;
    assert_eq!(released.stdout, b"released\n", "{released:?}");
    assert!(released.status.success(), "{released:?}");
    let ended = running.wait_with_output().await.unwrap();
    assert_eq!(ended.status.code(), Some(124), "{ended:?}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_without_one_node_is_shown_and_written() {
    let dir = directory();
    // The leader needs an election timeout to notice the stop.
    let mut nodes = three(dir.path(), |options| options.election_timeout /= 2).await;
    let stopped = nodes.remove(0);
    let id = stopped.id();
    let address = stopped.http.address().to_owned();
    stopped.server.shutdown().await.unwrap();
    settled(&mut nodes).await;
    let servers = format!("{address},{}", nodes[0].http.address());
    let written = quorate(&servers, &["kv", "put", "a", "1"]).output().await;
    assert!(written.as_ref().unwrap().status.success(), "{written:?}");
    let status = eventually("a leader that reports the silent node", async || {
        settled(&mut nodes).await;
        let output = run(&nodes[0], &["status"]).await;
        println!("{output:?}");
        let status = String::from_utf8(output.stdout).unwrap();
        let metrics = nodes[0].http.get("/metrics").await;
        let is_reported = output.status.code() == Some(4)
            && status.contains(&format!("node {id} is silent"))
            && status.contains(&format!("\nNode {} leads", nodes[0].id()))
            && status.contains("all entries are committed")
            && metrics.text().contains("\nquorate_silent_voters 1\n");
        is_reported.then_some(status)
    })
    .await;
    let row = status.lines().find(|line| line.contains(&address)).unwrap();
    assert!(row.ends_with("does not answer"), "{status}");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_leadership_moves_on_request() {
    let dir = directory();
    let mut nodes = three(dir.path(), |_| {}).await;
    let wanted = nodes[2].id();
    for _ in 0..2 {
        done(&nodes[1], &["members", "transfer", &wanted.to_string()]).await;
        settled(&mut nodes).await;
        assert_eq!(nodes[0].id(), wanted);
    }
    done(&nodes[1], &["members", "transfer"]).await;
    settled(&mut nodes).await;
    assert_ne!(nodes[0].id(), wanted);
    let refused = fails(&nodes[1], &["members", "transfer", "9"], 1).await;
    assert!(refused.contains("n9"), "{refused}");
}

#[tokio::test]
async fn the_status_names_a_limit_that_is_reached() {
    let dir = directory();
    let mut limited = options(1, dir.path());
    limited.max_leases = Some(1);
    let node = single_with(limited).await;
    done(&node, &["lease", "acquire", "a", "--ttl", "600"]).await;
    eventually("the limit in the status", async || {
        let status = run(&node, &["status"]).await;
        let said = String::from_utf8_lossy(&status.stdout);
        let is_named = said.contains("the limit of leases is reached: 1 of 1");
        (is_named && status.status.code() == Some(4)).then_some(())
    })
    .await;
    let metrics = node.http.get("/metrics").await;
    assert!(metrics.text().contains("\nquorate_needs_attention 1\n"));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_watcher_goes_on_at_another_node() {
    let dir = directory();
    let mut nodes = three(dir.path(), |_| {}).await;
    let servers: Vec<_> = nodes.iter().map(|node| node.http.address()).collect();
    let servers = servers.join(",");
    let first = nodes[0].http.put("/v1/kv/a/1", "x").await.ok().revision();
    let since = (first - 1).to_string();
    let arguments = ["kv", "watch", "a/", "--json", "--since", &since];
    let mut watch = quorate(&servers, &arguments).spawn().unwrap();
    let mut changes = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut next = async || -> KeyChange {
        let line = soon("the next change", changes.next_line()).await;
        let line = line.unwrap().expect("it has ended");
        serde_json::from_str(&line).unwrap()
    };
    assert_eq!(next().await.revision, first);
    nodes.remove(0).server.shutdown().await.unwrap();
    settled(&mut nodes).await;
    let second = nodes[0].http.put("/v1/kv/a/2", "y").await.ok().revision();
    let change = next().await;
    assert_eq!((&change.key[..], change.revision), ("a/2", second));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_watcher_leaves_a_node_that_is_cut_off() {
    let dir = directory();
    let mut nodes = three(dir.path(), |options| {
        options.allow_faults = true;
        options.election_timeout = Duration::from_millis(500);
        options.session_wait = Duration::from_millis(100);
    })
    .await;
    let written = done(&nodes[0], &["kv", "put", "a", "1"]).await;
    let first: u64 = written["revision ".len()..].trim().parse().unwrap();
    let lone = nodes.remove(2);
    let servers = format!("{},{}", lone.http.address(), nodes[0].http.address());
    let arguments = ["kv", "watch", "--since", &(first - 1).to_string()];
    let mut watch = quorate(&servers, &arguments).spawn().unwrap();
    let mut changes = BufReader::new(watch.stdout.take().unwrap()).lines();
    soon("the first change", changes.next_line()).await.unwrap();
    let cut = format!("{{\"cut\":[{},{}]}}", nodes[0].id(), nodes[1].id());
    lone.http.put("/v1/faults", cut).await.ok();
    settled(&mut nodes).await;
    done(&nodes[0], &["kv", "put", "a", "after"]).await;
    let change = soon("the next change", changes.next_line()).await;
    assert!(change.unwrap().unwrap().ends_with("after"));

    let path = format!("/v1/watch/kv?since={first}");
    eventually("a refused watch", async || {
        let opened = Events::open(lone.http.address(), &path, &[]).await;
        opened.is_none().then_some(())
    })
    .await;
    // After another status than 200, a browser would never connect again.
    let accept = [("accept", "text/event-stream")];
    let empty = lone.http.send(Method::GET, &path, &accept, "").await.ok();
    assert!(empty.text().starts_with("retry: "), "{}", empty.text());
}

#[tokio::test]
async fn a_cluster_that_does_not_answer_is_no_refusal() {
    let dir = directory();
    let mut changed = options(1, dir.path());
    changed.http = free_address();
    let node = single_with(changed).await;
    let address = node.http.address().to_owned();
    node.server.shutdown().await.unwrap();
    let mut get = Command::new(env!("CARGO_BIN_EXE_quorate"));
    get.args(["kv", "get", "a", "--timeout", "1", "--server", &address]);
    let get = get.output().await.unwrap();
    assert_eq!(get.status.code(), Some(3), "{get:?}");
    let said = String::from_utf8(get.stderr).unwrap();
    for part in ["cannot connect to 127.0.0.1:", "refused", "QUORATE_SERVER"] {
        assert!(said.contains(part), "{part}: {said}");
    }
}
