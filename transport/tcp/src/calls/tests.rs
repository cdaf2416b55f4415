//! What happens at each limit. The limits are small here.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use quorate_clocks::NodeId;
use quorate_test_kit::{PATIENCE, eventually, soon, until};
use quorate_transport::bulk::BulkMessage;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::hello::Verdict;
use super::limits::{CALL_BYTES, REQUEST_BYTES};
use super::message::{Kind, split};
use super::*;
use crate::handshake::{read_hello, write_hello};
use crate::liveness::{Activity, PERIOD};
use crate::stream::Stream;
use crate::{TcpOptions, TcpTransport};

const SHORT: Duration = Duration::from_millis(50);

/// No test reaches these timeouts.
const PATIENT: Limits = Limits {
    idle: PATIENCE.saturating_mul(25),
    handshake_timeout: PATIENCE.saturating_mul(25),
    write_timeout: PATIENCE.saturating_mul(25),
    ..Limits::DEFAULT
};

/// Two calls for each connection, and three in total.
const SMALL: Limits = Limits {
    connection_bytes: 2 * CALL_BYTES,
    total_bytes: 3 * CALL_BYTES,
    ..PATIENT
};

/// Never answers `hold`. Answers a number with that many bytes, and everything else with nothing.
struct Server {
    node: TcpTransport<BulkMessage>,
    address: String,
    handled: Arc<AtomicUsize>,
}

impl Server {
    async fn start(limits: Limits) -> Self {
        let options = TcpOptions::new(NodeId(1), 7, "127.0.0.1:0".parse().unwrap(), [].into());
        let node = TcpTransport::bind(options).await.unwrap();
        let handled = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&handled);
        let calls = TcpCalls::of(&node.calls().transport.unwrap(), limits);
        tokio::spawn(calls.serve(move |_, request| {
            counted.fetch_add(1, Relaxed);
            async move {
                if request == "hold" {
                    pending::<()>().await;
                }
                vec![0; String::from_utf8_lossy(&request).parse().unwrap_or(0)].into()
            }
        }));
        Self {
            address: node.local_addr().to_string(),
            node,
            handled,
        }
    }

    async fn call(&self, calls: &TcpCalls, request: impl Into<Bytes>) -> Result<usize, CallError> {
        let answer = soon("a result", calls.call(&self.address, request.into())).await;
        answer.map(|answer| answer.len())
    }

    /// Returns when the server has the call.
    async fn hold(&self, calls: &TcpCalls) -> JoinHandle<Result<Bytes, CallError>> {
        let calls = calls.clone();
        let address = self.address.clone();
        let before = self.handled.load(Relaxed);
        let held = tokio::spawn(async move { calls.call(&address, "hold".into()).await });
        until("a held call", || self.handled.load(Relaxed) > before).await;
        held
    }

    async fn assert_busy(&self, calls: &TcpCalls, request: impl Into<Bytes>, who: &str) {
        let before = self.handled.load(Relaxed);
        let busy = self.call(calls, request).await;
        let is_busy = matches!(&busy, Err(CallError::NotSent(why)) if why.contains(who));
        assert!(is_busy, "{busy:?}");
        assert_eq!(self.handled.load(Relaxed), before);
    }

    async fn await_room(&self) {
        let client = client(PATIENT);
        eventually("room", async || self.call(&client, "").await.ok()).await;
    }

    /// A client's connection after the handshake.
    async fn connect(&self) -> Stream {
        let mut stream = Stream::Plain(TcpStream::connect(&self.address).await.unwrap());
        let hello = CallHello::new(7, Origin::Client).encode();
        write_hello(&mut stream, &hello).await.unwrap();
        read_hello(&mut stream).await.unwrap();
        stream
    }
}

fn client(limits: Limits) -> TcpCalls {
    TcpCalls::client(7, Security::default(), limits)
}

#[tokio::test]
async fn a_node_refuses_calls_beyond_its_limits_and_keeps_room_for_nodes() {
    let server = Server::start(SMALL).await;
    let one = client(PATIENT);
    let two = client(PATIENT);
    let large = vec![0; 2 * CALL_BYTES + 1];
    server.assert_busy(&one, large, "the node is busy").await;
    let held = [server.hold(&one).await, server.hold(&one).await];
    server.assert_busy(&one, "", "the node is busy").await;
    server.hold(&two).await;
    server.assert_busy(&two, "", "the node is busy").await;
    assert_eq!(server.call(&server.node.calls(), "").await, Ok(0));

    // The end of a connection frees its room.
    held.iter().for_each(JoinHandle::abort);
    drop(one);
    server.await_room().await;
}

#[tokio::test]
async fn a_node_refuses_connections_beyond_its_limit_and_keeps_room_for_nodes() {
    let mut limits = PATIENT;
    limits.client_connections = 1;
    let server = Server::start(limits).await;
    let first = server.connect().await;
    let second = client(PATIENT);
    server.assert_busy(&second, "", "many connections").await;
    assert_eq!(server.call(&server.node.calls(), "").await, Ok(0));
    assert_eq!(
        server.call(&second.for_operator(String::new()), "").await,
        Ok(0)
    );
    drop(first);
    server.await_room().await;
}

#[tokio::test]
async fn a_caller_refuses_calls_and_connections_beyond_its_limits() {
    let mut limits = SMALL;
    limits.connections = 2;
    let client = client(limits);
    let start = || Server::start(PATIENT);
    let one = start().await;
    let two = start().await;
    let three = start().await;
    one.hold(&client).await;
    let held = one.hold(&client).await;
    one.assert_busy(&client, "", "this process is busy").await;
    two.hold(&client).await;
    two.assert_busy(&client, "", "this process is busy").await;
    three.assert_busy(&client, "", "many addresses").await;
    drop(one);
    soon("an error", held).await.unwrap().unwrap_err();
    eventually("room", async || three.call(&client, "").await.ok()).await;
}

#[tokio::test]
async fn an_answer_without_room_is_reported_as_lost() {
    let server = Server::start(SMALL).await;
    let client = client(PATIENT);
    let lost = server.call(&client, "65537").await;
    assert!(matches!(lost, Err(CallError::Unanswered(why)) if why.contains("65537 bytes")));
    assert_eq!(server.call(&client, "65536").await, Ok(2 * CALL_BYTES));
}

#[tokio::test]
async fn a_caller_that_never_reads_loses_its_connection() {
    let mut limits = PATIENT;
    limits.client_connections = 1;
    limits.write_timeout = SHORT;
    let server = Server::start(limits).await;
    let heard = Activity::default();
    let (_reader, mut writer) = split(server.connect().await, PATIENCE, &heard);
    writer.put(1, Kind::Request, &REQUEST_BYTES.to_string().into());
    writer.put(2, Kind::Request, &REQUEST_BYTES.to_string().into());
    writer.write().await.unwrap();
    server.await_room().await;
}

#[tokio::test]
async fn a_caller_that_sends_a_byte_now_and_then_loses_its_connection() {
    let mut limits = PATIENT;
    limits.write_timeout = SHORT;
    let server = Server::start(limits).await;
    let mut stream = server.connect().await;
    let mut header = [0; 17];
    header[..4].copy_from_slice(&(REQUEST_BYTES as u32).to_le_bytes());
    stream.write_all(&header).await.unwrap();
    eventually("the end", async || stream.write_u8(0).await.err()).await;
}

#[tokio::test]
async fn a_node_ends_an_idle_connection_but_not_one_with_an_open_call() {
    let mut limits = PATIENT;
    limits.idle = 4 * SHORT;
    let server = Server::start(limits).await;
    // The request waits behind the hello, so the connection is never idle before it.
    let mut busy = Stream::Plain(TcpStream::connect(&server.address).await.unwrap());
    let hello = CallHello::new(7, Origin::Client).encode();
    write_hello(&mut busy, &hello).await.unwrap();
    let heard = Activity::default();
    let (_reader, mut writer) = split(busy, PATIENCE, &heard);
    writer.put(1, Kind::Request, &"hold".into());
    writer.write().await.unwrap();
    for _ in 0..3 {
        let mut idle = server.connect().await;
        soon("the end", idle.read_to_end(&mut Vec::new()))
            .await
            .unwrap();
    }
    writer.put(2, Kind::Request, &"hold".into());
    writer.write().await.unwrap();
    until("both calls", || server.handled.load(Relaxed) == 2).await;
}

#[tokio::test]
async fn a_caller_ends_a_connection_only_when_nobody_waits() {
    let mut limits = PATIENT;
    limits.client_connections = 1;
    let server = Server::start(limits).await;
    limits.idle = SHORT;
    let client = client(limits);
    let held = server.hold(&client).await;
    sleep(2 * PERIOD).await;
    assert!(!held.is_finished());
    held.abort();
    server.await_room().await;
}

#[tokio::test]
async fn a_node_that_never_reads_fails_the_written_call_and_not_the_queued_one() {
    let mut limits = PATIENT;
    limits.write_timeout = SHORT;
    let client = client(limits);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = async {
        let mut stream = Stream::Plain(listener.accept().await.unwrap().0);
        let hello = CallHello::answer(7, Verdict::Accepted).encode();
        write_hello(&mut stream, &hello).await.unwrap();
        stream
    };
    let large = Bytes::from(vec![0; REQUEST_BYTES]);
    let call = || client.call(&address, large.clone());
    let all = async { tokio::join!(biased; call(), call(), call(), node) };
    let (written, _, queued, _stream) = soon("the end of the calls", all).await;
    assert!(matches!(written, Err(CallError::Unanswered(_))));
    assert!(matches!(queued, Err(CallError::NotSent(_))));
}
