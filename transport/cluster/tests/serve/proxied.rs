//! Three processes, each with a proxy in front of its port for Raft. So a port can close while its
//! node runs.

use std::process::Command;
use std::time::Duration;

use quorate_test_kit::eventually;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use super::processes::{Cluster, Node, put, quorate};
use super::support::{Answer, nowhere};

const IDS: [u64; 3] = [1, 2, 3];

/// How a node starts.
#[derive(Clone, Copy)]
pub(crate) struct Start {
    pub(crate) election_timeout: Duration,
    pub(crate) read_leases: bool,
    /// Can replace the program of the command.
    pub(crate) program: fn(Command) -> Command,
}

impl Start {
    pub(crate) fn with(election_timeout: Duration) -> Self {
        Self {
            election_timeout,
            read_leases: true,
            program: |command| command,
        }
    }
}

/// The node at the place `at` has the id `at + 1`.
pub(crate) struct Proxied {
    pub(crate) nodes: Vec<Node>,
    cluster: Cluster,
    fronts: [String; 3],
    proxies: [Option<JoinHandle<()>>; 3],
}

impl Proxied {
    /// The first node leads, and `a` is "old".
    pub(crate) async fn start(starts: [Start; 3]) -> Self {
        let mut this = Self {
            nodes: Vec::new(),
            cluster: Cluster::steady(),
            fronts: IDS.map(|_| nowhere()),
            proxies: [None, None, None],
        };
        for at in 0..3 {
            this.open_port(at).await;
        }
        let mut alone = Node::start(this.command(0, starts[0], &[]));
        put(&[&alone], "old").await;
        alone.stop();
        for (at, start) in starts.into_iter().enumerate() {
            let node = this.join(at, start);
            node.http.ready().await;
            this.nodes.push(node);
            for node in &this.nodes {
                node.sees_voters(&IDS[..=at]).await;
            }
        }
        // A node withholds its vote after its start, which would hide what a closed port causes.
        let timeouts = starts.map(|start| start.election_timeout);
        sleep(timeouts.into_iter().max().unwrap()).await;
        this.elect_the_first().await;
        this
    }

    fn command(&mut self, at: usize, start: Start, more: &[&str]) -> Command {
        self.cluster.election_timeout = start.election_timeout;
        let mut command = self.cluster.command(IDS[at], more);
        command.args(["--advertise", &self.fronts[at], "--allow-faults"]);
        if !start.read_leases {
            command.args(["--read-leases", "false"]);
        }
        (start.program)(command)
    }

    fn join(&mut self, at: usize, start: Start) -> Node {
        let servers = self.servers();
        Node::start(self.command(at, start, &["--join", &servers]))
    }

    pub(crate) async fn restart(&mut self, at: usize, start: Start) {
        self.nodes[at].stop();
        self.nodes[at] = self.join(at, start);
        self.nodes[at].http.ready().await;
    }

    fn servers(&self) -> String {
        IDS.map(|id| self.cluster.http(id)).join(",")
    }

    pub(crate) async fn elect_the_first(&self) {
        eventually("the first node as the leader", async || {
            if self.settled().await.0 == 0 {
                return Some(());
            }
            let transfer = ["members", "transfer", "1", "--server", &self.servers()];
            let mut transfer = tokio::process::Command::from(quorate(&transfer));
            transfer.output().await.unwrap();
            None
        })
        .await;
    }

    /// Waits until both followers have answered a new entry of the leader. Returns the leader's
    /// place and term.
    pub(crate) async fn settled(&self) -> (usize, u64) {
        eventually("a leader that all nodes follow", async || {
            for (at, node) in self.nodes.iter().enumerate() {
                let written = node.http.put("/v1/kv/settled", "").await;
                if !written.status.is_success() {
                    continue;
                }
                // Each read is a round trip, after which the followers know more about the
                // leader's leases.
                for _ in 0..3 {
                    node.http.get("/v1/kv/settled").await;
                }
                let status = node.http.status().await;
                let mut peers = status.peers.iter();
                let has_all = peers.all(|peer| peer.matched >= written.revision());
                return (status.is_leader() && has_all).then_some((at, status.term));
            }
            None
        })
        .await
    }

    async fn open_port(&mut self, at: usize) {
        let listener = TcpListener::bind(&self.fronts[at]).await.unwrap();
        let behind = self.cluster.raft(IDS[at]);
        self.proxies[at] = Some(tokio::spawn(async move {
            // The connections end with this task.
            let mut connections = JoinSet::new();
            loop {
                let (mut peer, _) = listener.accept().await.unwrap();
                let behind = behind.clone();
                connections.spawn(async move {
                    let mut node = TcpStream::connect(behind).await?;
                    peer.set_nodelay(true)?;
                    node.set_nodelay(true)?;
                    copy_bidirectional(&mut peer, &mut node).await
                });
            }
        }));
    }

    /// Stops all messages from and to a node, and closes its port. The node itself runs on.
    pub(crate) async fn cut_off(&mut self, at: usize) {
        let others = Vec::from_iter(IDS.into_iter().filter(|id| *id != IDS[at]));
        let faults = format!("{{\"cut\":{others:?}}}");
        self.nodes[at].http.put("/v1/faults", faults).await.ok();
        let proxy = self.proxies[at].take().unwrap();
        proxy.abort();
        assert!(proxy.await.unwrap_err().is_cancelled());
    }

    pub(crate) async fn reconnect(&mut self, at: usize) {
        self.open_port(at).await;
        self.nodes[at].http.put("/v1/faults", "{}").await.ok();
    }

    /// Reads `a` on the first node.
    pub(crate) async fn lease_read(&self) -> Answer {
        self.nodes[0].http.get("/v1/kv/a?consistency=lease").await
    }

    /// Waits until the first node serves a lease read at this level.
    pub(crate) async fn await_level(&self, level: &str) {
        eventually(&format!("a read at the level {level}"), async || {
            self.elect_the_first().await;
            // The first read asks for a lease.
            self.lease_read().await;
            (self.lease_read().await.header("consistency-served") == level).then_some(())
        })
        .await;
    }

    /// Cuts the first node off, and checks that it serves no lease read once the others have
    /// acknowledged a write.
    pub(crate) async fn assert_no_stale_read(&mut self) {
        self.cut_off(0).await;
        put(&[&self.nodes[1], &self.nodes[2]], "new").await;
        let answer = self.lease_read().await;
        assert!(!answer.status.is_success(), "{answer:?}");
    }
}
