//! The alert rules in `deploy`: their own tests, their metrics, and a real Prometheus.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::process::{Command, Stdio};

use futures_util::future::join_all;
use quorate_test_kit::{Process, eventually, not_tested};
use serde_json::Value;

use super::bad_machine::with_bad_disk;
use super::digests::falsify;
use super::processes::{Cluster, Node, leader, put};
use super::support::{Http, directory, nowhere, single};

const RULES: &str = include_str!("../../deploy/alerts.yml");
/// In the test with Prometheus, a minute of the rules lasts this many seconds.
const MINUTE: u32 = 4;

fn values_of(key: &'static str) -> impl Iterator<Item = &'static str> {
    (RULES.lines()).filter_map(move |line| line.trim_start().strip_prefix(key))
}

#[test]
#[ignore = "slow"]
fn each_rule_has_a_test_that_passes() {
    let tests = include_str!("../../deploy/alerts.test.yml");
    assert!(values_of("- alert: ").count() > 10);
    for alert in values_of("- alert: ") {
        assert!(tests.contains(&format!("alertname=\"{alert}\"")), "{alert}");
    }
    promtool(&["test", "rules", "deploy/alerts.test.yml"]);
}

#[test]
#[ignore = "needs Linux and its tools"]
fn prometheus_accepts_the_configuration_for_kubernetes() {
    // Debian's build lacks the discovery for Kubernetes.
    let config = include_str!("../../deploy/prometheus.yml");
    let config = config.replace("kubernetes_sd_configs:", "#");
    let dir = directory();
    let file = dir.path().join("prometheus.yml");
    fs::write(&file, config).unwrap();
    promtool(&["check", "config", "--syntax-only", file.to_str().unwrap()]);
}

fn promtool(arguments: &[&str]) {
    match Command::new("promtool").args(arguments).output() {
        Err(error) if error.kind() == ErrorKind::NotFound => not_tested("promtool is missing"),
        output => assert!(output.as_ref().unwrap().status.success(), "{output:?}"),
    }
}

#[tokio::test]
#[ignore = "needs Linux and its tools"]
async fn each_metric_in_the_rules_exists() {
    let dir = directory();
    let node = single(dir.path()).await;
    let metrics = node.http.get("/metrics").await;
    let is_separator = |letter: char| !letter.is_ascii_lowercase() && letter != '_';
    let words = values_of("expr: ").flat_map(|rule| rule.split(is_separator));
    let mut names = BTreeSet::from_iter(words.filter(|word| word.starts_with("quorate_")));
    // Only a host of groups has these, as a test of `quorate-raft` shows.
    assert!(names.remove("quorate_groups") && names.remove("quorate_groups_without_leader"));
    for name in names {
        let head = format!("# TYPE {name} ");
        assert!(metrics.text().contains(&head), "{name}");
    }
}

struct Prometheus {
    _process: Process,
    http: Http,
}

impl Prometheus {
    async fn watching(cluster: &Cluster) -> Self {
        let mut rules = RULES.replace("[7m:15s]", &format!("[{}s:{}s]", 7 * MINUTE, MINUTE / 4));
        rules = rules.replace("[1m]", &format!("[{MINUTE}s]"));
        for duration in values_of("for: ") {
            let minutes: u32 = duration.strip_suffix('m').unwrap().parse().unwrap();
            let short = format!("for: {}s", minutes * MINUTE);
            rules = rules.replace(&format!("for: {duration}"), &short);
        }
        let directory = cluster.dir.path();
        fs::write(directory.join("alerts.yml"), rules).unwrap();
        let config = serde_json::json!({
            "global": { "scrape_interval": "1s", "evaluation_interval": "1s" },
            "rule_files": ["alerts.yml"],
            "scrape_configs": [
                { "job_name": "quorate", "static_configs": [{ "targets": cluster.servers() }] }
            ],
        });
        fs::write(directory.join("prometheus.yml"), config.to_string()).unwrap();
        let address = nowhere();
        let mut command = Command::new("prometheus");
        command.current_dir(directory).stderr(Stdio::null());
        command.args(["--config.file=prometheus.yml", "--storage.tsdb.path=series"]);
        let process = Process::start(command.args(["--web.listen-address", &address]));
        let http = Http::new(&address);
        eventually("Prometheus", async || {
            tokio::net::TcpStream::connect(&address).await.ok()?;
            http.get("/-/ready").await.status.is_success().then_some(())
        })
        .await;
        Self {
            _process: process,
            http,
        }
    }

    async fn query(&self, query: &str) -> Vec<Value> {
        let query = String::from_iter(query.bytes().map(|byte| format!("%{byte:02x}")));
        let answer = self.http.get(&format!("/api/v1/query?query={query}")).await;
        let answer: Value = serde_json::from_slice(&answer.ok().body).unwrap();
        answer["data"]["result"].as_array().unwrap().clone()
    }

    async fn alerts(&self, query: &str) -> Vec<String> {
        let series = self.query(query).await.into_iter();
        let names = series.map(|it| it["metric"]["alertname"].as_str().unwrap().to_owned());
        Vec::from_iter(BTreeSet::from_iter(names))
    }

    /// Waits until exactly these alerts fire, in the order of their names.
    async fn fires(&self, expected: &[&str]) {
        eventually(&format!("the alerts {expected:?}"), async || {
            let firing = self.alerts("ALERTS{alertstate='firing'}").await;
            println!("{firing:?}");
            (firing == expected).then_some(())
        })
        .await;
    }

    /// Waits until all nodes have answered for longer than an alert about them takes.
    async fn assert_quiet(&self) {
        let range = 3 * MINUTE;
        let answers = format!("sum_over_time(up[{range}s]) >= {}", range - 1);
        eventually("a row of scrapes", async || {
            (self.query(&answers).await.len() == 3).then_some(())
        })
        .await;
        let ever = "max_over_time(ALERTS{alertstate='firing'}[1h])";
        assert_eq!(self.alerts(ever).await, [""; 0]);
    }
}

#[tokio::test]
#[ignore = "needs Prometheus, and takes three minutes"]
async fn prometheus_raises_the_right_alert_for_each_trouble() {
    let cluster = Cluster::steady();
    let slow = cluster.dir.path().join("slow");
    let start = |id| {
        let mut command = cluster.founder(id, &[1, 2, 3], &[]);
        with_bad_disk(&mut command, cluster.dir.path());
        command.envs((id == 3).then_some(("IS_SLOW_WHILE", &slow)));
        Node::start(command)
    };
    let mut nodes = Vec::from([1, 2, 3].map(start));
    put(&Vec::from_iter(&nodes), "cyan").await;
    let prometheus = Prometheus::watching(&cluster).await;
    prometheus.assert_quiet().await;

    for (id, node) in (1..).zip(&mut nodes) {
        node.stop();
        *node = start(id);
        node.http.ready().await;
    }
    prometheus.assert_quiet().await;

    nodes.pop();
    let dead = [
        "QuorateMemberDown",
        "QuorateNeedsAttention",
        "QuorateNoFailureTolerance",
    ];
    prometheus.fires(&dead).await;
    nodes.pop();
    let lost = ["QuorateMemberDown", "QuorateNoLeader"];
    prometheus.fires(&lost).await;
    nodes.extend([2, 3].map(start));
    prometheus.fires(&[]).await;

    fs::write(&slow, "").unwrap();
    let write = async {
        loop {
            put(&Vec::from_iter(&nodes), "cyan").await;
        }
    };
    tokio::select! {
        () = prometheus.fires(&["QuorateNeedsAttention"]) => {}
        () = write => {}
    }
    fs::remove_file(&slow).unwrap();

    let written = leader(&nodes).await.put("/v1/kv/b", "cyan").await;
    let revision = written.ok().revision();
    let has_it = |status: &quorate::api::Status| status.durable >= revision;
    nodes[2].http.wait_for("the write", &has_it).await;
    nodes[2].stop();
    falsify(&cluster.data(3), revision);
    nodes[2] = start(3);
    nodes[2].http.ready().await;
    let leader = leader(&nodes).await;
    for _ in 0..128 {
        join_all((0..64).map(|_| leader.put("/v1/kv/a", "cyan"))).await;
    }
    eventually("the alert about different data", async || {
        let alert = "ALERTS{alertname='QuorateMemberDiverged',alertstate='firing'}";
        prometheus.query(alert).await.pop()
    })
    .await;
}
