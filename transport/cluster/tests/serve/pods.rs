//! The variables of the `StatefulSet` in `deploy` serve every pod, for good.

use std::ops::Range;
use std::path::Path;
use std::process::{Command, Output};
use std::{fs, thread};

use axum::http::Method;
use quorate::api::{LeaseGranted, ProblemKind};
use quorate_test_kit::{Process, block_until, eventually, until, variables_in};

use super::backup::backup;
use super::guides::{Terminal, commands};
use super::processes::{Cluster, Node, leader, put, quorate};
use super::support::{Answer, Http, fresh_key};

const GUIDE: &str = include_str!("../../../../docs/operations.md");

const MANIFESTS: [&str; 2] = [
    include_str!("../../deploy/kubernetes/base/statefulset.yaml"),
    include_str!("../../deploy/kubernetes/pod.yaml"),
];

/// The variables of the manifests, with this cluster's addresses and directories. The addresses of
/// `replicas` pods stand for the name of the headless Service.
fn all_variables(cluster: &Cluster, id: u64, replicas: u64) -> Vec<(&'static str, String)> {
    let seeds = Vec::from_iter((0..replicas).map(|id| cluster.http(id))).join(",");
    let local = |(name, value): (&'static str, &str)| {
        let value = match value {
            "$(POD)" => format!("quorate-{id}"),
            "/data" => cluster.data(id).display().to_string(),
            "[::]:7101" | "$(POD).quorate.$(NAMESPACE).svc:7101" => cluster.raft(id),
            "[::]:8101" => cluster.http(id),
            "https://$(POD).quorate.$(NAMESPACE).svc:8101" => {
                format!("https://{}", cluster.http(id))
            }
            "quorate.$(NAMESPACE).svc:8101" => seeds.clone(),
            path if path.starts_with('/') => format!("{}{path}", cluster.dir.path().display()),
            plain => {
                assert!(!plain.contains([':', '$']), "{plain}");
                plain.to_owned()
            }
        };
        (name, value)
    };
    // The manifest takes this value from the secret, if that has the key.
    let (_, key) = MANIFESTS[1].split_once("quorate-tokens, key: ").unwrap();
    let (key, _) = key.split_once(", optional: true").unwrap();
    let optional = fs::read_to_string(cluster.dir.path().join("tokens").join(key));
    let optional = optional
        .iter()
        .map(|path| ("QUORATE_METRICS_TOKEN_FILE", &**path));
    let fixed = MANIFESTS.into_iter().flat_map(variables_in).map(local);
    Vec::from_iter(fixed.chain(optional.map(local)))
}

/// Without TLS, HTTPS and tokens, so that the tests can use their plain client.
fn variables(cluster: &Cluster, id: u64, replicas: u64) -> Vec<(&'static str, String)> {
    let mut variables = all_variables(cluster, id, replicas);
    variables.retain(|(name, value)| {
        let is_secret = value.starts_with('/') && *name != "QUORATE_DATA";
        !is_secret && *name != "QUORATE_CLUSTER"
    });
    variables
}

fn pod(cluster: &Cluster, id: u64, replicas: u64) -> Command {
    let mut command = quorate(&["serve", "--election-timeout-ms", "300"]);
    command.envs(variables(cluster, id, replicas));
    command
}

fn deploy(cluster: &Cluster, ids: Range<u64>, replicas: u64) -> Vec<Node> {
    let start = |id| Node::listening(pod(cluster, id, replicas), &cluster.http(id));
    ids.map(start).collect()
}

fn init_of_the_guide() -> &'static str {
    let (_, rest) = GUIDE
        .split_once("$ kubectl exec quorate-0 -- quorate ")
        .unwrap();
    rest.lines().next().unwrap()
}

/// Runs the guide's `quorate init` in the first pod.
fn init(cluster: &Cluster, more: &[&str]) -> Output {
    let mut command = quorate(&Vec::from_iter(init_of_the_guide().split(' ')));
    command.args(more).envs(variables(cluster, 0, 3));
    command.env("QUORATE_SERVER", cluster.http(0));
    command.output().unwrap()
}

fn printed(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Asks for the lease `disk` until a leader grants or refuses it.
async fn acquire(pods: &[Node], owner: &str) -> Answer {
    let body = serde_json::json!({ "owner": owner, "ttl_ms": 600_000 }).to_string();
    let key = fresh_key();
    eventually("an answer about the lease", async || {
        let headers = [("idempotency-key", &*key)];
        let leader = leader(pods).await;
        let answer = leader
            .send(Method::POST, "/v1/leases/disk", &headers, body.clone())
            .await;
        (![307, 503, 504].contains(&answer.status.as_u16())).then_some(answer)
    })
    .await
}

/// A pod with a list of initial members in place of `quorate init`.
fn listed_pod(cluster: &Cluster, id: u64) -> Command {
    let founders = [0, 1, 2].map(|id| format!("{id}={},{}", cluster.raft(id), cluster.http(id)));
    let mut command = pod(cluster, id, 3);
    command
        .env_remove("QUORATE_JOIN")
        .env_remove("QUORATE_INIT");
    command.env("QUORATE_FOUNDER", founders.join(" "));
    command.env("QUORATE_FOUND", "all");
    command
}

/// Starts pods in parallel, because a founder may wait for the others.
fn start_listed(cluster: &Cluster, ids: &[u64]) -> Vec<Node> {
    let commands = ids.iter().map(|id| listed_pod(cluster, *id));
    let starts = Vec::from_iter(commands.map(|command| thread::spawn(|| Node::start(command))));
    Vec::from_iter(starts.into_iter().map(|start| start.join().unwrap()))
}

async fn all_vote_and_have_the_data(pods: &[Node]) {
    for pod in pods {
        pod.http.ready().await;
        pod.sees_voters(&Vec::from_iter(0..pods.len() as u64)).await;
        pod.has_applied("kept").await;
    }
}

/// Runs the block of a guide that makes secrets, with files in place of the mounted ones.
pub(super) fn create_secrets(directory: &Path, guide: &str, words: &str) {
    let kubectl = r#"kubectl() {
        test $1 = replace && { cat; return; }
        case $3 in tls) to=tls ;; generic) to=tokens ;; *) to=ca ;; esac
        mkdir -p $to
        for word; do pair=${word#*=}; case $word in
            --cert=*) cp "$pair" tls/tls.crt ;;
            --key=*) cp "$pair" tls/tls.key ;;
            --from-file=*) cp "${pair#*=}" "$to/${pair%=*}" ;;
            --from-literal=*) printf %s "${pair#*=}" > "$to/${pair%=*}" ;;
        esac; done
    }"#;
    let mut terminal = Terminal::new(directory);
    terminal.replace("all=", "all=127.0.0.1,");
    for command in commands(guide, words) {
        terminal.run(&format!("{kubectl}\n{command}"));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn pods_with_the_secrets_of_the_guide_serve_its_commands() {
    let cluster = Cluster::steady();
    create_secrets(cluster.dir.path(), "operations.md", "secret generic");
    let in_pod = |id, line: &str| {
        let mut command = quorate(&Vec::from_iter(line.split(' ')));
        command.envs(all_variables(&cluster, id, 3));
        command.env("RUST_LOG", "info");
        command
    };
    let pods = [0, 1, 2].map(|id| Node::listening(in_pod(id, "serve"), &cluster.http(id)));
    let exec = |id, line| printed(in_pod(id, line).output().unwrap());
    assert!(exec(0, init_of_the_guide()).starts_with("Created"));
    exec(1, "kv put a kept");
    exec(1, "members transfer");
    assert_eq!(exec(2, "kv get a").trim(), "kept");
    assert!(exec(2, "status").contains("leads the cluster quorate.internal"));
    for pod in &pods {
        let plain = pod.http.get("/readyz").await;
        plain.problem(ProblemKind::HttpsRequired);
        assert!(!pod.log().contains("unknown environment"), "{}", pod.log());
    }
    Terminal::new(cluster.dir.path()).run(&format!(
        "sed 's/^/Authorization: Bearer /' secrets/metrics.token | \
         curl --fail --cacert secrets/ca.pem -H @- https://{}/metrics",
        cluster.http(0)
    ));

    create_secrets(cluster.dir.path(), "recovery.md", "kubectl replace");
    for pod in &pods {
        until("the renewal", || {
            pod.log().contains("loaded the certificates")
        })
        .await;
    }
    assert_eq!(exec(2, "kv get a").trim(), "kept");
}

/// Imitates a command of `kubectl`, and returns its output. Only the first pod has a `/tmp`.
fn kubectl(cluster: &Cluster, pods: &mut Vec<Node>, line: &str) -> String {
    let directory = cluster.dir.path();
    let tmp = directory.join("tmp");
    let in_pod = |id, arguments: &[&str]| {
        let local = |word: &&str| word.replace("/tmp", tmp.to_str().unwrap());
        let mut command = quorate(&[]);
        command.args(arguments.iter().map(local));
        command.envs(all_variables(cluster, id, 3));
        command
    };
    match Vec::from_iter(line.strip_prefix("kubectl ").unwrap().split(' '))[..] {
        ["exec", "quorate-0", "--", "quorate", ref arguments @ ..] => {
            return printed(in_pod(0, arguments).output().unwrap());
        }
        ["apply", "-k", "transport/cluster/deploy/kubernetes"]
        | ["scale", "statefulset/quorate", "--replicas=3"] => {
            fs::create_dir(&tmp).unwrap();
            pods.extend(
                (0..3).map(|id| Node::listening(in_pod(id, &["serve"]), &cluster.http(id))),
            );
        }
        ["scale", "statefulset/quorate", "--replicas=0"] => {
            pods.clear();
            fs::remove_dir_all(&tmp).unwrap();
        }
        ["cp", from, to] => {
            let local = |path: &str| directory.join(path.trim_start_matches("quorate-0:/"));
            fs::copy(local(from), local(to)).unwrap();
        }
        // The claim stays until its pod is gone.
        ["delete", "pvc", "data-quorate-2", "--wait=false"] => {}
        ["delete", "pod", "quorate-2"] => {
            pods.truncate(2);
            fs::remove_dir_all(cluster.data(2)).unwrap();
            pods.push(Node::listening(in_pod(2, &["serve"]), &cluster.http(2)));
            block_until("a healthy cluster", || {
                in_pod(0, &["status"]).output().unwrap().status.success()
            });
        }
        ["delete", "pvc", ref claims @ ..] => {
            for claim in claims {
                let id = claim.strip_prefix("data-quorate-").unwrap();
                fs::remove_dir_all(cluster.data(id.parse().unwrap())).unwrap();
            }
        }
        _ => panic!("cannot imitate {line}"),
    }
    String::new()
}

#[test]
#[ignore = "slow"]
fn the_commands_of_the_guide_back_up_and_restore_the_pods() {
    let cluster = Cluster::new();
    create_secrets(cluster.dir.path(), "operations.md", "secret generic");
    // The pods also run without a token for metrics.
    for key in ["metrics", "metrics-file"] {
        fs::remove_file(cluster.dir.path().join("tokens").join(key)).unwrap();
    }
    let kv = |words| vec![format!("kubectl exec quorate-0 -- quorate kv {words}")];
    let steps = [
        commands("operations.md", "apply -k transport/cluster"),
        kv("put a kept"),
        commands("recovery.md", "quorate backup /tmp/backup"),
        kv("put a lost"),
        commands("recovery.md", "statefulset/quorate"),
        commands("recovery.md", "--from /tmp/backup"),
        commands("recovery.md#lost-disk", "kubectl"),
        kv("get a"),
    ];
    let mut pods = Vec::new();
    let mut last_output = String::new();
    for line in steps.concat() {
        last_output = kubectl(&cluster, &mut pods, &line);
    }
    assert_eq!(last_output, "kept");
}

#[tokio::test]
#[ignore = "slow"]
async fn pods_are_initialized_grow_lose_a_majority_shrink_move_and_are_restored() {
    let cluster = Cluster::new();
    let wipe = |id| fs::remove_dir_all(cluster.data(id)).unwrap();
    let mut pods = deploy(&cluster, 0..3, 3);
    pods[2].logs("quorate init --nodes N").await;
    assert!(printed(init(&cluster, &[])).starts_with("Created"));
    let held: LeaseGranted = acquire(&pods, "ann").await.ok().json();
    put(&Vec::from_iter(&pods), "kept").await;
    assert!(printed(init(&cluster, &[])).contains("Nothing was changed"));
    pods.extend(deploy(&cluster, 3..5, 5));
    all_vote_and_have_the_data(&pods).await;

    // A minority replaces itself.
    pods.drain(..2);
    (0..2).for_each(wipe);
    pods.splice(..0, deploy(&cluster, 0..2, 5));
    all_vote_and_have_the_data(&pods).await;

    // Only the pods that have joined later keep their data.
    pods.drain(..3);
    (0..3).for_each(wipe);
    pods.splice(..0, deploy(&cluster, 0..3, 5));
    for pod in &mut pods[..3] {
        pod.logs("members recover").await;
    }
    until("that init finds the cluster", || {
        let output = init(&cluster, &["--timeout", "1"]);
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).contains("a cluster exists")
    })
    .await;
    for pod in &pods[..3] {
        pod.http.get("/healthz").await.ok();
        for path in ["/readyz", "/v1/kv/a"] {
            pod.http.get(path).await.problem(ProblemKind::NotReady);
        }
    }
    // Only a survivor with the longest log may recover.
    until("a recovery", || {
        let recover = ["recover", "--lost", "0,1,2", "--accept-data-loss"];
        let recovers = |id| cluster.members(id, &recover).status.success();
        recovers(3) || recovers(4)
    })
    .await;
    all_vote_and_have_the_data(&pods).await;
    acquire(&pods, "bob").await.problem(ProblemKind::LeaseHeld);

    for id in [4, 3] {
        cluster.members_after(0, &["remove", &id.to_string()]);
        pods.pop();
        wipe(id);
        all_vote_and_have_the_data(&pods).await;
    }

    drop(pods);
    (0..3).for_each(|id| cluster.relocate(id));
    let pods = deploy(&cluster, 0..3, 3);
    all_vote_and_have_the_data(&pods).await;

    let file = cluster.dir.path().join("backup.jsonl");
    backup(&cluster.http(0), &file);
    let from = ["--from", file.to_str().unwrap()];
    assert_eq!(init(&cluster, &from).status.code(), Some(1));
    drop(pods);
    (0..3).for_each(wipe);
    let pods = deploy(&cluster, 0..3, 3);
    assert!(printed(init(&cluster, &from)).starts_with("Restored"));
    all_vote_and_have_the_data(&pods).await;
    let granted: LeaseGranted = acquire(&pods, "bob").await.ok().json();
    assert!(granted.token > held.token);
}

#[tokio::test]
#[ignore = "slow"]
async fn pods_found_grow_lose_volumes_move_and_are_restored() {
    let cluster = Cluster::new();
    let wipe = |id| fs::remove_dir_all(cluster.data(id)).unwrap();
    let mut pods = start_listed(&cluster, &[0, 1, 2]);
    put(&Vec::from_iter(&pods), "kept").await;
    pods.extend(start_listed(&cluster, &[3]));
    all_vote_and_have_the_data(&pods).await;

    for id in [0, 3] {
        pods[id as usize].process.kill();
        wipe(id);
        pods[id as usize] = Node::start(listed_pod(&cluster, id));
        all_vote_and_have_the_data(&pods).await;
    }

    drop(pods);
    for id in 0..=3 {
        cluster.relocate(id);
    }
    let pods = start_listed(&cluster, &[0, 1, 2, 3]);
    all_vote_and_have_the_data(&pods).await;

    let file = cluster.dir.path().join("backup.jsonl");
    backup(&cluster.http(0), &file);
    drop(pods);
    (0..=3).for_each(wipe);
    let mut restore = quorate(&["restore", "--id", "0", "--cluster", "quorate", "--data"]);
    assert!(
        restore
            .args([cluster.data(0), file])
            .output()
            .unwrap()
            .status
            .success()
    );
    all_vote_and_have_the_data(&start_listed(&cluster, &[0, 1, 2])).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn two_pods_without_volumes_wait_for_a_recovery() {
    let cluster = Cluster::new();
    let pods = start_listed(&cluster, &[0, 1, 2]);
    put(&Vec::from_iter(&pods), "kept").await;
    all_vote_and_have_the_data(&pods).await;
    drop(pods);
    let log = |id| cluster.data(id).with_extension("log");
    let _empty = [0, 1].map(|id| {
        fs::remove_dir_all(cluster.data(id)).unwrap();
        let log = fs::File::create(log(id)).unwrap();
        Process::start(listed_pod(&cluster, id).env("RUST_LOG", "info").stderr(log))
    });
    let both_log = |words| {
        [0, 1]
            .iter()
            .all(|id| fs::read_to_string(log(*id)).unwrap().contains(words))
    };
    until("that both wait", || {
        both_log("waits for the other initial members")
    })
    .await;
    let waiting = Http::new(cluster.http(0));
    waiting.get("/healthz").await.ok();
    waiting.get("/readyz").await.problem(ProblemKind::NotReady);

    let two = Node::start(listed_pod(&cluster, 2));
    until("the advice", || both_log("members recover")).await;
    cluster.members_after(2, &["recover", "--accept-data-loss"]);
    two.sees_voters(&[0, 1, 2]).await;
    two.has_applied("kept").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_answers_is_not_replaced() {
    let cluster = Cluster::steady();
    let nodes = cluster
        .grow_to_three(&["--request-timeout-ms", "1000"])
        .await;
    let request =
        serde_json::json!({ "id": 3, "address": cluster.raft(4), "replaces_itself": true });
    eventually("a refusal", async || {
        let answer = leader(&nodes)
            .await
            .post("/v1/members", request.to_string())
            .await;
        assert!(!answer.status.is_success(), "{answer:?}");
        answer.text().contains("still answers").then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_founder_that_was_refused_replaces_itself_at_its_next_start() {
    let cluster = Cluster::new();
    let mut pods = start_listed(&cluster, &[0, 1, 2]);
    put(&Vec::from_iter(&pods), "kept").await;
    all_vote_and_have_the_data(&pods).await;
    pods[0].process.kill();
    fs::remove_dir_all(cluster.data(0)).unwrap();
    let mut refused = listed_pod(&cluster, 0);
    refused.env_remove("QUORATE_REPLACES_ITSELF");
    assert_eq!(Node::start(refused).fails().0, Some(7));
    pods[0] = Node::start(listed_pod(&cluster, 0));
    all_vote_and_have_the_data(&pods).await;
}
