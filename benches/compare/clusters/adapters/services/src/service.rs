//! `quorate serve` with its default settings, over HTTP/1.1.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::http::request::Builder;
use hyper_util::rt::TokioIo;
use quorate_compare_system::harness::Task;
use quorate_compare_system::{Addresses, Place, Store};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

/// The default. The command names it, so that [`timeouts`] is true for any build of the program.
const ELECTION_TIMEOUT_MS: u64 = 500;
const LOCK: &str = "/v1/leases/held";
const LOCK_TTL_MS: u64 = 30_000;

pub fn timeouts(_are_default: bool) -> String {
    let longest = 2 * ELECTION_TIMEOUT_MS;
    format!("election timeout {ELECTION_TIMEOUT_MS}–{longest} ms")
}

pub fn command(program: &Path, place: &Place) -> Command {
    let mut command = Command::new(program);
    let Addresses {
        listen, clients, ..
    } = place.own();
    let options = format!(
        "serve --id {} --listen {listen} --http {clients} \
         --election-timeout-ms {ELECTION_TIMEOUT_MS} --data",
        place.id
    );
    command.args(options.split(' ')).arg(&place.folder);
    for (id, node) in (1..).zip(place.all) {
        command.arg(format!(
            "--founder={id}={},{}",
            node.advertised, node.clients
        ));
    }
    command
}

/// Has a connection for each open call.
pub struct Client {
    address: SocketAddr,
    idle: Mutex<Vec<SendRequest<Full<Bytes>>>>,
}

impl Client {
    pub fn new(address: SocketAddr) -> Self {
        let idle = Mutex::default();
        Self { address, idle }
    }

    async fn connection(&self) -> Result<SendRequest<Full<Bytes>>> {
        while let Some(mut sender) = { self.idle.lock().await.pop() } {
            if sender.ready().await.is_ok() {
                return Ok(sender);
            }
        }
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(sender)
    }

    async fn call(&self, request: Builder, body: Bytes) -> Result<Bytes> {
        let request = request.header("host", "localhost").body(Full::new(body))?;
        let mut sender = self.connection().await?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        self.idle.lock().await.push(sender);
        ensure!(head.status.is_success(), "{}: {body:?}", head.status);
        Ok(body)
    }
}

impl Store for Client {
    async fn leads(&self) -> Result<bool> {
        let status = self.call(Request::get("/v1/status"), Bytes::new()).await?;
        Ok(serde_json::from_slice::<Value>(&status)?["role"] == "leader")
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        let request = Request::put(format!("/v1/kv/{key}"));
        self.call(request, value).await.map(drop)
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        let level = if is_linearizable {
            "linearizable"
        } else {
            "eventual"
        };
        let request = Request::get(format!("/v1/kv/{key}?consistency={level}"));
        self.call(request, Bytes::new()).await
    }

    async fn perform(&self, task: Task) -> Result<()> {
        let (request, body) = match task {
            Task::TakeLock => {
                let body = json!({ "owner": "harness", "ttl_ms": LOCK_TTL_MS });
                (Request::post(LOCK), body)
            }
            Task::RenewLock => {
                let lock = self.call(Request::get(LOCK), Bytes::new()).await?;
                let lock: Value = serde_json::from_slice(&lock)?;
                let body = json!({ "token": lock["token"], "ttl_ms": LOCK_TTL_MS });
                (Request::put(LOCK), body)
            }
            _ => bail!("the service cannot perform {task:?}"),
        };
        let request = request.header("content-type", "application/json");
        self.call(request, body.to_string().into()).await.map(drop)
    }
}
