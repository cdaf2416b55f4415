//! etcd over gRPC. The numbers of the fields are those of its `rpc.proto`.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes};
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_compare_system::{Addresses, Place, Store};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

/// etcd's default.
const HEARTBEAT_MS: u64 = 100;

fn election_timeout_ms(is_default: bool) -> u64 {
    if is_default { 1_000 } else { 500 }
}

pub fn timeouts(are_default: bool) -> String {
    let shortest = election_timeout_ms(are_default);
    // etcd counts in heartbeats, and stays below twice the timeout.
    let longest = 2 * shortest - HEARTBEAT_MS;
    format!("election timeout {shortest}–{longest} ms")
}

pub fn command(place: &Place) -> Command {
    let Addresses {
        listen,
        advertised,
        clients,
        ..
    } = place.own();
    let all = [1, 2, 3].map(|id| format!("{id}=http://{}", place.of(id).advertised));
    // etcd keeps all old values, and would refuse writes beyond 2 GB.
    let options = format!(
        "--name {} --initial-cluster {} --election-timeout {} --quota-backend-bytes 8589934592 \
         --listen-peer-urls http://{listen} --initial-advertise-peer-urls http://{advertised} \
         --listen-client-urls http://{clients} --advertise-client-urls http://{clients} \
         --logger zap --log-level error --data-dir",
        place.id,
        all.join(","),
        election_timeout_ms(place.has_default_timeouts)
    );
    let mut command = Command::new("etcd");
    command.args(options.split(' ')).arg(&place.folder);
    command
}

/// All callers share a connection, which is fastest for etcd.
pub struct Client {
    address: SocketAddr,
    shared: Mutex<Option<SendRequest<Full<Bytes>>>>,
}

impl Client {
    pub fn new(address: SocketAddr) -> Self {
        let shared = Mutex::default();
        Self { address, shared }
    }

    async fn connection(&self) -> Result<SendRequest<Full<Bytes>>> {
        let mut shared = self.shared.lock().await;
        if let Some(sender) = shared.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(sender.clone());
        }
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(shared.insert(sender).clone())
    }

    async fn call(&self, method: &str, message: &[u8]) -> Result<Bytes> {
        // Not compressed, and the length.
        let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
        let request = Request::post(format!("http://localhost/etcdserverpb.{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Full::from(frame))?;
        let (head, body) = self
            .connection()
            .await?
            .send_request(request)
            .await?
            .into_parts();
        let body = body.collect().await?;
        let trailers = body.trailers().unwrap_or(&head.headers);
        ensure!(
            trailers
                .get("grpc-status")
                .is_some_and(|status| status == "0"),
            "{trailers:?}"
        );
        Ok(body.to_bytes().slice(5..))
    }
}

impl Store for Client {
    async fn leads(&self) -> Result<bool> {
        let status = self.call("Maintenance/Status", &[]).await?;
        let member = find(find(status.clone(), 1)?, 2)?;
        Ok(find(status, 4)? == member)
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        self.call("KV/Put", &put(key, &value)).await.map(drop)
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        let mut request = field(1, key.to_string().as_bytes());
        // `serializable`
        request.extend([7 << 3, u8::from(!is_linearizable)]);
        find(find(self.call("KV/Range", &request).await?, 2)?, 5)
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        let puts: Vec<_> = pairs
            .iter()
            .map(|(key, value)| field(2, &field(2, &put(*key, value))))
            .collect();
        self.call("KV/Txn", &puts.concat()).await.map(drop)
    }
}

fn put(key: u64, value: &[u8]) -> Vec<u8> {
    [field(1, key.to_string().as_bytes()), field(2, value)].concat()
}

fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = Vec::with_capacity(bytes.len() + 8);
    field.push(number << 3 | 2);
    let mut length = bytes.len();
    while length > 0x7f {
        field.push(length as u8 | 0x80);
        length >>= 7;
    }
    field.push(length as u8);
    field.extend(bytes);
    field
}

/// The content of a field, in a message that has only varints and fields with a length.
fn find(mut message: Bytes, number: u8) -> Result<Bytes> {
    loop {
        let tag = message
            .try_get_u8()
            .context("etcd's answer lacks a field")?;
        let last = message
            .iter()
            .position(|&byte| byte < 0x80)
            .context("etcd's answer is cut")?;
        let mut content = message.split_to(last + 1);
        if tag & 7 == 2 {
            let length = content
                .iter()
                .rfold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f));
            content = message.split_to(length);
        }
        if tag >> 3 == number {
            return Ok(content);
        }
    }
}
