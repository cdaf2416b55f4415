//! `quorate init`, and what a node answers before it has a Raft node.

use std::fs;
use std::net::TcpStream;
use std::process::{Command, Stdio};

use axum::http::Method;
use quorate::api::{LeaseGranted, ProblemKind};
use quorate_test_kit::{Process, eventually, until};

use super::process::failure;
use super::processes::{Cluster, get, leader, put, quorate};
use super::support::{Http, nowhere};

/// A node that may not be ready yet. Dropping it kills the process.
pub(super) struct Waiting {
    pub(super) process: Process,
    pub(super) http: Http,
}

impl Waiting {
    /// Returns when the node has answered `/healthz`.
    pub(super) async fn start(mut command: Command, address: &str) -> Self {
        let process = Process::start(command.stdout(Stdio::piped()).stderr(Stdio::null()));
        until("an open port", || TcpStream::connect(address).is_ok()).await;
        let http = Http::new(address);
        http.get("/healthz").await.ok();
        Self { process, http }
    }

    pub(super) async fn is_not_ready_because(&self, text: &str) {
        eventually(text, async || {
            let problem = self.http.get("/readyz").await;
            let problem = problem.problem(ProblemKind::NotReady);
            problem.detail.contains(text).then_some(())
        })
        .await;
    }
}

impl Cluster {
    /// Starts a node with the settings for production, and with the nodes 1 to `nodes` as seeds.
    pub(super) async fn start_manual(&self, id: u64, nodes: u64, more: &[&str]) -> Waiting {
        let seeds = Vec::from_iter((1..=nodes).map(|id| self.http(id))).join(",");
        let manual = ["--init", "manual", "--replaces-itself", "--join", &seeds];
        Waiting::start(self.command(id, &[&manual, more].concat()), &self.http(id)).await
    }

    /// Runs `quorate init` at a node, and checks its exit code and its words.
    #[track_caller]
    fn init(&self, at: u64, arguments: &[&str], code: i32, words: &str) {
        let mut command = quorate(&["init", "--server", &self.http(at)]);
        let output = command.args(arguments).output().unwrap();
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        assert_eq!(output.status.code(), Some(code), "{said}");
        assert!(said.contains(words), "{said}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn init_needs_the_token_and_exactly_all_nodes_and_can_be_repeated() {
    let cluster = Cluster::new();
    let token = cluster.dir.path().join("token");
    fs::write(&token, "a-token-for-the-administrator").unwrap();
    let token = token.to_str().unwrap();
    let guarded = ["--admin-token-file", token, "--trusted-network", "http"];
    let init = |at, nodes, more: &[&str], code, words: &str| {
        let arguments = [&["--nodes", nodes, "--token-file", token], more].concat();
        cluster.init(at, &arguments, code, words);
    };
    let one = cluster.start_manual(1, 3, &guarded).await;
    let two = cluster.start_manual(2, 3, &guarded).await;
    one.is_not_ready_because("The empty nodes are n1, n2").await;
    let write = one.http.put("/v1/kv/a", "early").await;
    write.problem(ProblemKind::NotReady);
    let foreign = [("sec-fetch-site", "cross-site")];
    let forged = one.http.send(Method::POST, "/v1/init", &foreign, "").await;
    assert!(forged.text().contains("another site"), "{forged:?}");

    cluster.init(1, &["--nodes", "3"], 2, "--token-file");
    // A silent seed blocks a count that leaves it out, too.
    init(1, "2", &["--timeout", "2"], 3, &cluster.http(3));
    let three = cluster.start_manual(3, 3, &guarded).await;
    init(1, "2", &[], 1, "there are 3 nodes, not 2");
    init(3, "3", &["--from", token], 1, "Send the request to n1");
    init(1, "3", &["--from", token], 1, "is not a Quorate backup");
    init(1, "3", &["--from", "missing"], 1, "no such file");

    init(3, "3", &[], 0, "All 3 nodes vote");
    for node in [&one, &two, &three] {
        node.http.ready().await;
    }
    let has_file = || cluster.data(1).join("log/bootstrap").exists();
    until("the end of the bootstrap", || !has_file()).await;
    let identity = fs::read_to_string(cluster.data(1).join("identity")).unwrap();
    assert!(identity.contains("incarnation=1"), "{identity}");
    init(2, "3", &["--json"], 0, "\"created\":false");
    init(1, "3", &["--from", token], 1, "was not restored");
}

#[tokio::test]
#[ignore = "slow"]
async fn writes_wait_for_the_second_voter_also_after_a_restart() {
    let cluster = Cluster::new();
    let one = cluster.start_manual(1, 2, &[]).await;
    // It joins, but the leader cannot reach it.
    let two = cluster
        .start_manual(2, 2, &["--advertise", &nowhere()])
        .await;
    cluster.init(1, &["--nodes", "2", "--timeout", "5"], 4, "");
    one.is_not_ready_because("until a second member votes")
        .await;
    drop((one, two));

    let one = cluster.start_manual(1, 2, &[]).await;
    eventually("a refused write", async || {
        let problem = one.http.put("/v1/kv/a", "alone").await;
        assert_eq!(problem.status, 503, "{problem:?}");
        problem.text().contains("second member").then_some(())
    })
    .await;
    let two = cluster.start_manual(2, 2, &[]).await;
    two.http.ready().await;
    one.http.ready().await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_keeps_the_keys_and_raises_the_tokens() {
    let old = Cluster::new();
    let new = Cluster::new();
    let acquire = async |node: &Http| -> LeaseGranted {
        let request = r#"{"owner":"ann","ttl_ms":600000}"#;
        node.post("/v1/leases/job", request).await.json()
    };
    let nodes = [old.start(1, &[])];
    put(&[&nodes[0]], "kept").await;
    let before = acquire(leader(&nodes).await).await;
    let backup = old.dir.path().join("backup");
    let backup = backup.to_str().unwrap();
    let saved = quorate(&["backup", backup, "--server", &old.http(1)]).status();
    assert!(saved.unwrap().success());

    let restored = new.start_manual(1, 1, &[]).await;
    new.init(1, &["--nodes", "1", "--from", backup], 0, "Restored");
    drop(restored);
    let nodes = [new.start(1, &["--init", "manual", "--join", &new.http(1)])];
    assert_eq!(get(&[&nodes[0]], "/v1/kv/a").await.text(), "kept");
    assert!(acquire(leader(&nodes).await).await.token > before.token);
}

#[test]
fn init_needs_seeds_and_excludes_lists() {
    let cluster = Cluster::new();
    let peer = format!("2={},{}", nowhere(), nowhere());
    for (more, words) in [
        (&[][..], "needs --join"),
        (&["--peer", &peer], "excludes --peer"),
        (&["--founder", &peer], "excludes --peer"),
    ] {
        let mut command = cluster.command(1, more);
        command.env("QUORATE_INIT", "manual");
        let (code, said) = failure(command);
        assert!(code == Some(2) && said.contains(words), "{said}");
        assert!(!cluster.data(1).exists());
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_that_has_lost_all_small_files_replaces_itself() {
    let cluster = Cluster::new();
    let mut nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "kept").await;
    nodes.pop();
    for file in ["identity", "log/owner", "log/disk"] {
        fs::remove_file(cluster.data(3).join(file)).unwrap();
    }
    let three = cluster.start(3, &["--join", &cluster.http(1), "--replaces-itself"]);
    three.has_applied("kept").await;
}

/// The identity file is a pipe, so the node hangs where it first reads its directory.
#[tokio::test]
async fn a_node_is_healthy_while_it_loads_or_joins() {
    let cluster = Cluster::new();
    fs::create_dir(cluster.data(1)).unwrap();
    let identity = cluster.data(1).join("identity");
    let made = Command::new("mkfifo").arg(identity).status();
    assert!(made.unwrap().success());
    let loads = cluster.command(1, &["--cluster", "quorate"]);
    let loads = Waiting::start(loads, &cluster.http(1)).await;
    loads.is_not_ready_because("is starting").await;
    assert_eq!(loads.http.get("/healthz").await.header("quorate-empty"), "");

    let joins = cluster.command(2, &["--join", &nowhere()]);
    let mut joins = Waiting::start(joins, &cluster.http(2)).await;
    joins.is_not_ready_because("is starting").await;
    assert_eq!(joins.process.status(), None);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_read_replica_gets_a_vote_only_from_an_operator() {
    let cluster = Cluster::new();
    let start = async |id| {
        let more: &[_] = if id == 1 { &["--read-replica"] } else { &[] };
        cluster.start_manual(id, 3, more).await
    };
    let mut nodes = [start(1).await, start(2).await, start(3).await];
    cluster.init(1, &["--nodes", "2"], 0, "");
    let members = |arguments: &[&str]| {
        let mut command = quorate(&["members", "--server", &cluster.servers()[..3].join(",")]);
        let output = command.args(arguments).output().unwrap();
        let lines = String::from_utf8(output.stdout).unwrap();
        let replicas = lines.lines().filter(|line| line.contains("read replica"));
        let replicas = String::from_iter(replicas.map(|line| &line[..1]));
        (replicas, lines.matches("voter").count())
    };

    for is_wiped in [false, true] {
        nodes[0].process.kill();
        if is_wiped {
            fs::remove_dir_all(cluster.data(1)).unwrap();
        }
        nodes[0] = start(1).await;
        nodes[0].http.ready().await;
        // The leader looks for learners to promote after each of these changes.
        members(&["transfer"]);
        members(&["transfer"]);
        assert_eq!(members(&[]), ("1".to_owned(), 2));
    }
    let server = format!("--server={}", cluster.http(1));
    let put = quorate(&["kv", "put", "a", "1", &server]).output().unwrap();
    assert!(put.status.success(), "{put:?}");
    for level in ["linearizable", "lease", "eventual"] {
        let get = ["kv", "get", "a", &server, "--consistency", level];
        until(level, || {
            quorate(&get).output().unwrap().stdout.starts_with(b"1")
        })
        .await;
    }
    let status = quorate(&["status", &server]).output().unwrap();
    assert!(String::from_utf8_lossy(&status.stdout).contains("read replica"));

    assert_eq!(members(&["promote", "1"]), (String::new(), 3));
    members(&["transfer", "2"]);
    assert_eq!(members(&["demote", "2"]), ("2".to_owned(), 2));
    nodes[1].process.kill();
    fs::remove_dir_all(cluster.data(2)).unwrap();
    nodes[1] = start(2).await;
    nodes[1].http.ready().await;
    members(&["transfer"]);
    assert_eq!(members(&["transfer"]), ("2".to_owned(), 2));

    let (code, said) = failure(cluster.command(4, &["--read-replica"]));
    assert!(code == Some(2) && said.contains("needs --join"), "{said}");
}
