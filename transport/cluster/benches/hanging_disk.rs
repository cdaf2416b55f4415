//! The longest gap between two writes after the leader's disk hangs, with three processes and the
//! default settings. Fails above 3 s. Needs Linux and `cc`.
//!
//! `cargo test -p quorate --bench hanging_disk`
// why: it starts processes, and measures real time.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used
)]

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

use quorate_raft::{
    App, Client, ClientSettings, GroupId, Groups, Member, NodeId, Settings, StoreError,
};
use quorate_test_kit::{Process, eventually, nowhere, until};
use serde::{Deserialize, Serialize};
use tempfile::{TempDir, tempdir};
use tokio::time::sleep;

const LIMIT: Duration = Duration::from_secs(3);
/// Longer than the lease of the job.
const HANG: Duration = Duration::from_secs(11);
const PAUSE: Duration = Duration::from_millis(50);
const IDS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
const GROUP: GroupId = GroupId(1);
const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

#[derive(Default, Deserialize, Serialize)]
struct Sum(u64);

impl App for Sum {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, amount: u64) -> Result<u64, StoreError> {
        self.0 += amount;
        Ok(self.0)
    }
}

#[tokio::main]
async fn main() {
    if let Ok(kind) = env::var("EMBEDS") {
        return embed(&kind).await;
    }
    let gaps = [
        ("service", service().await),
        ("Member", embedded("Member").await),
        ("Groups", embedded("Groups").await),
    ];
    for (kind, gap) in gaps {
        println!("{kind:<8} {gap:.2?}");
    }
    assert!(gaps.iter().all(|(_, gap)| *gap <= LIMIT));
}

/// Also checks that a job keeps its lease, and that the stall is reported until it ends.
async fn service() -> Duration {
    let raft = IDS.map(|_| nowhere());
    let http = IDS.map(|_| nowhere());
    let cluster = Cluster::start(QUORATE.as_ref(), |node, id| {
        node.args(["serve", "--listen", &raft[id], "--http", &http[id]]);
        node.args([0, 1, 2].map(|id| format!("--founder={id}={},{}", raft[id], http[id])));
    });
    let quorate = |words: &str| {
        let mut command = Command::new(QUORATE);
        command
            .args(words.split(' '))
            .env("QUORATE_SERVER", http.join(","));
        command
    };
    let run = |words| quorate(words).output().unwrap();
    until("a leader", || run("status").status.success()).await;
    let mut job = Process::start(&mut quorate("lease run job --ttl 10 -- sleep 60"));
    let leader = || {
        let status: serde_json::Value =
            serde_json::from_slice(&run("status --json").stdout).ok()?;
        status["leader"].as_u64()
    };
    let write = async || assert!(run("kv put a 1").status.success());
    let (gap, switch) = cluster.measure(leader, write).await;
    assert_eq!(job.status(), None, "the job has lost its lease");
    let status = run("status");
    assert_eq!(status.status.code(), Some(4), "{status:?}");
    assert!(String::from_utf8_lossy(&status.stdout).contains("its disk hangs"));
    fs::remove_file(switch).unwrap();
    until("the end of the stall", || run("status").status.success()).await;
    gap
}

async fn embedded(kind: &str) -> Duration {
    let addresses = IDS.map(|_| nowhere());
    let founders = [0, 1, 2].map(|id| format!("{id}={}", addresses[id]));
    let cluster = Cluster::start(&env::current_exe().unwrap(), |node, id| {
        node.env("EMBEDS", kind)
            .env("QUORATE_LISTEN", &addresses[id]);
        node.env("QUORATE_FOUNDERS", founders.join(","));
    });
    let mut client = Client::<Sum>::new(ClientSettings::new(&addresses)).unwrap();
    if kind == "Groups" {
        client = client.group(GROUP);
    }
    let leader = || {
        std::iter::from_fn(|| cluster.nodes[0].try_line())
            .last()?
            .parse()
            .ok()
    };
    let write = async || assert!(client.write(1).await.unwrap() > 0);
    cluster.measure(leader, write).await.0
}

/// Runs a member or a host, which keeps printing the id of the leader.
async fn embed(kind: &str) {
    let settings = Settings::from_env().unwrap();
    let host;
    let member = if kind == "Member" {
        Member::<Sum>::start(settings).await.unwrap()
    } else {
        host = Groups::<Sum>::open(settings).await.unwrap();
        if host.id() == IDS[0] {
            host.create(GROUP, &IDS, Sum(0)).await.unwrap();
        }
        eventually("the group", async || host.get(GROUP)).await
    };
    loop {
        if let Some(leader) = member.status().raft.leader {
            println!("{}", leader.0);
        }
        sleep(PAUSE).await;
    }
}

struct Cluster {
    nodes: [Process; 3],
    directory: TempDir,
}

impl Cluster {
    fn start(program: &Path, configure: impl Fn(&mut Command, usize)) -> Self {
        let directory = tempdir().unwrap();
        let library = directory.path().join("hanging_disk.so");
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "tests/serve/bad_disk.c", "-o"]);
        assert!(cc.arg(&library).status().unwrap().success());
        let nodes = [0, 1, 2].map(|id| {
            let mut node = Command::new(program);
            node.env("LD_PRELOAD", &library)
                .env("HANGS_WHILE", directory.path().join(format!("{id}.hangs")))
                .env("QUORATE_DATA", directory.path().join(id.to_string()))
                .env("QUORATE_ID", id.to_string())
                .env("RUST_LOG", "error");
            configure(&mut node, id);
            Process::start(node.stdout(Stdio::piped()))
        });
        Self { nodes, directory }
    }

    /// Lets the leader's disk hang. Returns the longest gap, and the file whose removal ends that.
    async fn measure(
        &self,
        leader: impl Fn() -> Option<u64>,
        write: impl AsyncFn(),
    ) -> (Duration, PathBuf) {
        let leader = async || eventually("a leader", async || leader()).await;
        leader().await;
        for _ in 0..40 {
            write().await;
            sleep(PAUSE).await;
        }
        let first = leader().await;
        let switch = self.directory.path().join(format!("{first}.hangs"));
        fs::write(&switch, "").unwrap();
        let began = Instant::now();
        let mut last = began;
        let mut gap = Duration::ZERO;
        while began.elapsed() < HANG {
            write().await;
            (last, gap) = (Instant::now(), gap.max(last.elapsed()));
            sleep(PAUSE).await;
        }
        assert_ne!(leader().await, first, "the leader has not handed over");
        (gap, switch)
    }
}
