//! The plan of a recovery, and its refusals.

use std::fs;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{HeaderMap, Method};
use quorate::api::{ProblemKind, header};
use quorate_test_kit::{block_for, eventually};
use tokio::net::TcpListener;

use super::access::{ADMIN, bearer};
use super::bad_machine::{SEGMENT, flip};
use super::init::Waiting;
use super::processes::{Cluster, Node, get, put, quorate};
use super::support::Http;

const RECOVER: [&str; 2] = ["recover", "--accept-data-loss"];
const ACCEPT: &str = r#"{"accept_data_loss":true}"#;

/// Runs `quorate members` at a node. Returns the exit code, and standard output.
fn run(cluster: &Cluster, id: u64, arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = quorate(&["members", "--server", &cluster.http(id)]);
    let output = command.args(arguments).output().unwrap();
    // The runner shows this if the test fails.
    eprintln!("{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    (output.status.code(), text)
}

/// Asks for the plan until it has these words.
fn plan_with(cluster: &Cluster, id: u64, words: &str) -> String {
    block_for(words, || {
        let (code, plan) = run(cluster, id, &["recover"]);
        assert_eq!(code, Some(2));
        plan.contains(words).then_some(plan)
    })
}

/// Sends a plain request until it is refused with these words. It must never succeed.
async fn post_is_refused(http: &Http, words: &str) {
    eventually(words, async || {
        let answer = http.post("/v1/recover", ACCEPT).await;
        let problem = answer.problem(ProblemKind::MembershipConflict);
        problem.detail.contains(words).then_some(())
    })
    .await;
}

/// Three nodes that have all applied "precious".
async fn three(cluster: &Cluster, options: &[&str]) -> Vec<Node> {
    let nodes = cluster.grow_to_three(options).await;
    put(&Vec::from_iter(&nodes), "precious").await;
    for node in &nodes {
        node.has_applied("precious").await;
    }
    nodes
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_that_is_cut_off_gives_up_no_member_that_answers_over_http() {
    let cluster = Cluster::new();
    let mut nodes = three(&cluster, &["--allow-faults"]).await;
    let http = Http::new(cluster.http(1));
    http.put("/v1/faults", r#"{"cut":[2,3]}"#).await.ok();
    put(&[&nodes[1], &nodes[2]], "later").await;
    post_is_refused(&http, "a majority still works").await;
    cluster.is_refused(1, &RECOVER, "a majority still works");
    plan_with(&cluster, 1, "a majority still works");

    nodes.pop();
    let answers = "n2 would count as lost, but answers";
    post_is_refused(&http, answers).await;
    cluster.is_refused(1, &[&RECOVER[..], &["--lost", "2,3"]].concat(), answers);

    nodes.pop();
    let recovery = cluster.members_after(1, &RECOVER).recovery.unwrap();
    assert_eq!(recovery.lost, [2, 3]);
}

/// Opening a named pipe blocks, like a very slow disk.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_still_loads_its_data_is_not_given_up() {
    let cluster = Cluster::new();
    let mut nodes = three(&cluster, &[]).await;
    nodes.truncate(1);
    let identity = cluster.data(2).join("identity");
    fs::remove_file(&identity).unwrap();
    let made = std::process::Command::new("mkfifo").arg(identity).status();
    assert!(made.unwrap().success());
    let command = cluster.command(2, &["--cluster", "quorate"]);
    let loads = Waiting::start(command, &cluster.http(2)).await;

    plan_with(&cluster, 1, "n2  runs, but sends no report");
    let answers = "n2 would count as lost, but answers";
    post_is_refused(&Http::new(cluster.http(1)), answers).await;
    cluster.is_refused(1, &[&RECOVER[..], &["--lost", "2,3"]].concat(), answers);
    drop(loads);
    let recovery = cluster.members_after(1, &RECOVER).recovery.unwrap();
    assert_eq!(recovery.lost, [2, 3]);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_whose_whole_log_is_damaged_knows_its_members_and_recovers_nothing() {
    let cluster = Cluster::new();
    drop(three(&cluster, &[]).await);
    fs::write(cluster.data(1).join(SEGMENT), "rubbish").unwrap();
    let one = cluster.resume(1, &[]);
    cluster.is_refused(1, &RECOVER, "restore a backup");
    let members = one.members().await;
    assert!(members.members.iter().map(|member| member.id).eq(1..=3));
    assert_eq!(members.open_seats, [0; 0]);
    plan_with(&cluster, 1, "nothing is left");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_plan_names_the_longest_log_and_the_lost_entries_and_its_command_works() {
    let cluster = Cluster::new();
    let mut nodes = three(&cluster, &[]).await;
    drop(nodes.remove(1));
    for value in ["kept", "destroyed", "behind the damage"] {
        put(&Vec::from_iter(&nodes), value).await;
        nodes[1].has_applied(value).await;
    }
    nodes.clear();
    flip(&cluster.data(3).join(SEGMENT), "destroyed");
    let nodes = [2, 3].map(|id| cluster.join(id, 1));

    let plan = plan_with(&cluster, 2, "before damage");
    assert!(plan.contains("n1  silent"), "{plan}");
    assert!(plan.contains("damaged-* beside the log of n3"), "{plan}");
    let (_, json) = run(&cluster, 2, &["recover", "--json"]);
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["recover_on"], 3, "{json}");

    let command = plan.lines().last().unwrap().trim();
    let address = cluster.http(3);
    let expected = format!("members recover --server {address} --lost 1 --accept-data-loss");
    assert_eq!(command, format!("quorate {expected}"));
    let said = block_for("a recovery", || {
        let output = quorate(&Vec::from_iter(expected.split(' '))).output();
        String::from_utf8(output.unwrap().stdout)
            .ok()
            .filter(|said| said.contains("Lost members: 1."))
    });
    assert!(said.contains("Node 3 had entries up to"), "{said}");
    assert_eq!(get(&nodes.each_ref(), "/v1/kv/a").await.text(), "kept");
}

#[tokio::test]
#[ignore = "slow"]
async fn another_program_at_the_address_of_a_lost_member_gets_no_token() {
    let cluster = Cluster::new();
    drop(three(&cluster, &[]).await);
    let file = cluster.dir.path().join("token");
    fs::write(&file, ADMIN).unwrap();
    let file = file.to_str().unwrap();
    let one = cluster.start(1, &["--data-token-file", file, "--join", &cluster.http(2)]);

    let requests = Arc::new(Mutex::new(Vec::new()));
    let seen = requests.clone();
    let stranger = Router::new().fallback(async move |headers: HeaderMap| {
        seen.lock().unwrap().push(headers);
        let other = r#"{"id":0,"has_leader":true,"takes_writes":true,"voters":1}"#;
        let card = format!(r#"{{"id":2,"phase":{{"Member":{other}}}}}"#);
        [(header::NODE, "2".to_owned()), (header::CARD, card)]
    });
    let listener = TcpListener::bind(cluster.http(2)).await.unwrap();
    tokio::spawn(async move { axum::serve(listener, stranger).await });

    let mut plan = quorate(&["members", "recover", "--token-file", file]);
    plan.args(["--server", &cluster.http(1)]);
    let plan = tokio::process::Command::from(plan).output().await.unwrap();
    let plan = String::from_utf8(plan.stdout).unwrap();
    assert!(plan.contains("n2  belongs to another cluster"), "{plan}");
    let token = bearer(ADMIN);
    let token = [("authorization", &*token)];
    let answer = one.http.send(Method::POST, "/v1/recover", &token, ACCEPT);
    answer.await.ok();
    let has_token = |headers: &HeaderMap| headers.contains_key("authorization");
    assert!(!requests.lock().unwrap().iter().any(has_token));
}

/// Node 4 joins while the read replicas 2 and 3 are down.
#[tokio::test]
#[ignore = "slow"]
async fn the_seeds_of_another_survivor_lead_to_the_longest_log() {
    let cluster = Cluster::new();
    let first = cluster.start_first(1, &[]).await;
    let join = |id, seed| cluster.start(id, &["--read-replica", "--join", &cluster.http(seed)]);
    for (id, value) in [(3, "a"), (2, "b"), (4, "c")] {
        let replica = join(id, 1);
        put(&[&first], value).await;
        replica.has_applied(value).await;
    }
    drop(first);
    let _survivors = [join(4, 1), join(3, 4), join(2, 1)];
    plan_with(&cluster, 2, &format!("--server {}", cluster.http(4)));
}
