//! Three nodes of a service on free ports of this machine.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::Service;

/// Its nodes end when it is dropped.
pub(super) struct Cluster {
    service: Service,
    nodes: Vec<Node>,
    _data: TempDir,
}

struct Node {
    process: Child,
    clients: SocketAddr,
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Cluster {
    pub(super) async fn start(service: Service, program: &Path) -> Result<Self, String> {
        let data = tempfile::tempdir().map_err(|error| error.to_string())?;
        let addresses = free_addresses().map_err(|error| format!("no free port: {error}"))?;
        let mut nodes = Vec::new();
        for id in 1..=addresses.len() {
            let mut command = Command::new(program);
            let directory = data.path().join(id.to_string());
            match service {
                Service::Quorate => quorate(&mut command, id, &directory, &addresses),
                Service::Etcd => etcd(&mut command, id, &directory, &addresses),
            }
            command.stdout(Stdio::null()).stderr(Stdio::null());
            let process = command.spawn();
            let process = process.map_err(|error| {
                format!("cannot start {}: {error}. See --help", program.display())
            })?;
            nodes.push(Node {
                process,
                clients: addresses[id - 1].clients,
            });
        }
        let cluster = Self {
            service,
            nodes,
            _data: data,
        };
        cluster.leader().await?;
        Ok(cluster)
    }

    pub(super) fn service(&self) -> Service {
        self.service
    }

    /// Waits for a leader. Returns its address for clients.
    pub(super) async fn leader(&self) -> Result<SocketAddr, String> {
        for _ in 0..600 {
            for node in &self.nodes {
                if self.leads(node.clients).await == Some(true) {
                    return Ok(node.clients);
                }
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Err(format!(
            "the nodes of {:?} have no leader after 30 s",
            self.service
        ))
    }

    /// `None` if the node does not answer.
    async fn leads(&self, node: SocketAddr) -> Option<bool> {
        let request = match self.service {
            Service::Quorate => Request::get("/v1/status").body(Full::default()),
            Service::Etcd => Request::post("/v3/maintenance/status").body(Full::new("{}".into())),
        };
        let status = ask(node, request.ok()?).await?;
        Some(match self.service {
            Service::Quorate => status["role"] == "leader",
            Service::Etcd => status["leader"] == status["header"]["member_id"],
        })
    }

    /// The sum of the largest resident memory that each node has had since its start, in bytes.
    pub(super) fn peak_memory(&self) -> Result<u64, String> {
        let kib = self.sum("status", |text| {
            let (_, rest) = text.split_once("VmHWM:")?;
            rest.split_whitespace().next()?.parse().ok()
        })?;
        Ok(kib << 10)
    }

    /// The processor time that all nodes have used.
    pub(super) fn processor_time(&self) -> Result<Duration, String> {
        let ticks = self.sum("stat", |text| {
            // In user mode and in the kernel. The name of the program has no spaces.
            let fields = text.split(' ').skip(13).take(2);
            fields.map(|field| field.parse::<u64>().ok()).sum()
        })?;
        let per_second = rustix::param::clock_ticks_per_second();
        Ok(Duration::from_millis(ticks * 1_000 / per_second))
    }

    /// Adds up a number from a file that the kernel has for each process.
    fn sum(&self, file: &str, number: fn(&str) -> Option<u64>) -> Result<u64, String> {
        let mut sum = 0;
        for node in &self.nodes {
            let path = format!("/proc/{}/{file}", node.process.id());
            let text = fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
            sum += number(&text).ok_or_else(|| format!("{path} has an unknown format: {text}"))?;
        }
        Ok(sum)
    }
}

async fn ask(node: SocketAddr, mut request: Request<Full<Bytes>>) -> Option<Value> {
    let stream = TokioIo::new(TcpStream::connect(node).await.ok()?);
    let (mut client, connection) = http1::handshake(stream).await.ok()?;
    tokio::spawn(connection);
    let host = node.to_string().parse().ok()?;
    request.headers_mut().insert("host", host);
    let answer = client.send_request(request).await.ok()?;
    let answer = answer.into_body().collect().await.ok()?;
    serde_json::from_slice(&answer.to_bytes()).ok()
}

/// Where a node listens.
struct Addresses {
    nodes: SocketAddr,
    clients: SocketAddr,
}

fn free_addresses() -> std::io::Result<Vec<Addresses>> {
    // All at once, so that they differ.
    let listeners: Vec<_> = (0..6)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<_, _>>()?;
    let addresses: Vec<_> = listeners
        .iter()
        .map(TcpListener::local_addr)
        .collect::<Result<_, _>>()?;
    let pairs = addresses.chunks_exact(2).map(|pair| Addresses {
        nodes: pair[0],
        clients: pair[1],
    });
    Ok(pairs.collect())
}

fn quorate(command: &mut Command, id: usize, directory: &Path, all: &[Addresses]) {
    command.args(["serve", "--id", &id.to_string(), "--data"]);
    command.arg(directory);
    // As long as etcd's.
    command.args(["--election-timeout-ms", "1000"]);
    for (peer, Addresses { nodes, clients }) in (1..).zip(all) {
        if peer == id {
            command.args([
                "--listen",
                &nodes.to_string(),
                "--http",
                &clients.to_string(),
            ]);
        } else {
            command.args(["--peer", &format!("{peer}={nodes},{clients}")]);
        }
    }
}

fn etcd(command: &mut Command, id: usize, directory: &Path, all: &[Addresses]) {
    let own = &all[id - 1];
    let (nodes, clients) = (
        format!("http://{}", own.nodes),
        format!("http://{}", own.clients),
    );
    let cluster = (1..)
        .zip(all)
        .map(|(id, it)| format!("{id}=http://{}", it.nodes));
    let cluster: Vec<String> = cluster.collect();
    command
        .args(["--name", &id.to_string(), "--data-dir"])
        .arg(directory);
    command.args([
        "--listen-peer-urls",
        &nodes,
        "--initial-advertise-peer-urls",
        &nodes,
    ]);
    command.args([
        "--listen-client-urls",
        &clients,
        "--advertise-client-urls",
        &clients,
    ]);
    command.args(["--initial-cluster", &cluster.join(",")]);
    // It keeps all old values, and would refuse writes beyond 2 GB.
    command.args(["--quota-backend-bytes", "8589934592"]);
}
