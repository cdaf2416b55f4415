//! Requests and answers on the port of a transport.

use std::future::pending;
use std::sync::Arc;
use std::thread;

use bytes::Bytes;
use quorate_tcp::{CallError, Origin, TcpCalls};
use quorate_test_kit::{soon, until};
use quorate_transport::{HELLO_BYTES, Hello, HelloError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Barrier, Semaphore, oneshot};
use tokio::task::JoinSet;

use crate::common::*;

const LARGEST: usize = 16 << 20;

/// The hello of a client of cluster 77, and the node's answer.
const CLIENT_HELLO: &[u8; HELLO_BYTES] = b"quorate\n\x01\x02\x02\x02\x4d\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xac\x44\x57\x0d";
const NODE_HELLO: &[u8; HELLO_BYTES] = b"quorate\n\x01\x02\x02\x02\x4d\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x8b\x21\x72\x8c";
/// The same two with only version 1, which has no probes.
const CLIENT_HELLO_1: &[u8; HELLO_BYTES] = b"quorate\n\x01\x01\x01\x02\x4d\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xd2\xd4\x58\xfc";
const NODE_HELLO_1: &[u8; HELLO_BYTES] = b"quorate\n\x01\x01\x01\x02\x4d\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xf5\xb1\x7d\x7d";
/// The same two from 0.1.4, with the versions 1 to 2.
const CLIENT_HELLO_2: &[u8; HELLO_BYTES] = b"quorate\n\x01\x01\x02\x02\x4d\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\xa1\x5f\x63\xc4";
const NODE_HELLO_2: &[u8; HELLO_BYTES] = b"quorate\n\x01\x01\x02\x02\x4d\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x86\x3a\x46\x45";
const PROBE: &[u8; 17] = b"\0\0\0\0\0\0\0\0\0\0\0\0\x04\x9b\x82\x19\x08";
/// The first call of a connection.
const REQUEST: &[u8; 21] = b"\x04\0\0\0\x01\0\0\0\0\0\0\0\0\x16\xed\xe0\x63ping";
const ANSWER: &[u8; 21] = b"\x04\0\0\0\x01\0\0\0\0\0\0\0\x01\xa6\xc4\x80\x5eping";

pub(crate) async fn call(
    calls: &TcpCalls,
    node: &Node,
    request: impl Into<Bytes>,
) -> Result<Bytes, CallError> {
    let address = node.local_addr().to_string();
    soon("the end of a call", calls.call(&address, request.into())).await
}

async fn echo(_: Origin, request: Bytes) -> Bytes {
    request
}

async fn echoing() -> Node {
    let node = Ports::new(1).node(1).await;
    tokio::spawn(node.calls().serve(echo));
    node
}

async fn greeted(node: &Node) -> TcpStream {
    let mut stream = TcpStream::connect(node.local_addr()).await.unwrap();
    stream.write_all(CLIENT_HELLO_2).await.unwrap();
    expect(&mut stream, NODE_HELLO).await;
    stream
}

/// Skips the probes before a message.
async fn expect_message(stream: &mut TcpStream, expected: &[u8]) {
    let mut header = *PROBE;
    while header == *PROBE {
        soon("bytes", stream.read_exact(&mut header)).await.unwrap();
    }
    let (first, rest) = expected.split_at(header.len());
    assert_eq!(header, first);
    expect(stream, rest).await;
}

async fn expect(stream: &mut TcpStream, expected: &[u8]) {
    let mut found = vec![0; expected.len()];
    soon("bytes", stream.read_exact(&mut found)).await.unwrap();
    assert_eq!(found, expected);
}

#[tokio::test]
async fn open_calls_share_one_connection_and_each_gets_its_own_answer() {
    let node = Ports::new(1).node(1).await;
    let all_open = Arc::new(Barrier::new(500));
    tokio::spawn(node.calls().serve(move |origin, request| {
        assert_eq!(origin, Origin::Node, "there is no TLS");
        let all_open = Arc::clone(&all_open);
        async move {
            all_open.wait().await;
            request
        }
    }));
    let client = TcpCalls::new(CLUSTER);
    let mut calls = JoinSet::new();
    for number in 0..500 {
        let client = client.clone();
        let address = node.local_addr().to_string();
        let request = Bytes::from(number.to_string().repeat(number * 3));
        calls.spawn(async move { client.call(&address, request.clone()).await == Ok(request) });
    }
    assert_eq!(soon("all answers", calls.join_all()).await, [true; 500]);
    assert_eq!(node.stats().counts().connections_accepted, 1);
}

#[tokio::test]
async fn nodes_call_each_other_and_themselves_beside_their_messages() {
    let (_ports, mut nodes) = cluster(2).await;
    for node in &nodes {
        tokio::spawn(node.calls().serve(echo));
    }
    for (from, to) in [(0, 1), (1, 0), (0, 0)] {
        let answer = call(&nodes[from].calls(), &nodes[to], "ping").await;
        assert_eq!(answer.unwrap(), "ping");
    }
    let (one, two) = nodes.split_at_mut(1);
    exchange((1, &mut one[0]), (2, &mut two[0])).await;
}

#[tokio::test]
async fn the_largest_messages_pass_and_larger_ones_fail_only_their_call() {
    let node = Ports::new(1).node(1).await;
    tokio::spawn(node.calls().serve(|_, request: Bytes| async move {
        assert_ne!(request, "panic", "the test requested this panic");
        if request == "more" {
            return vec![0; 2 * LARGEST + 1].into();
        }
        if request == "most" {
            return vec![0; 2 * LARGEST].into();
        }
        request
    }));
    let client = TcpCalls::new(CLUSTER);
    let refused = call(&client, &node, vec![0; LARGEST + 1]).await;
    assert!(matches!(refused, Err(CallError::Refused(why)) if why.contains("16777217 bytes")));
    for (request, reason) in [("more", "33554433 bytes"), ("panic", "panicked")] {
        let lost = call(&client, &node, request).await;
        assert!(matches!(lost, Err(CallError::Unanswered(why)) if why.contains(reason)));
    }
    let most = call(&client, &node, "most").await.unwrap();
    assert_eq!(most.len(), 2 * LARGEST);
    let largest = Bytes::from(b"0123456".repeat(LARGEST / 7 + 1)).slice(..LARGEST);
    assert!(call(&client, &node, largest.clone()).await == Ok(largest));
    assert_eq!(node.stats().counts().connections_accepted, 1);
}

#[tokio::test]
async fn a_transport_refuses_calls_unless_it_serves_them() {
    let node = Ports::new(1).node(1).await;
    let client = TcpCalls::new(CLUSTER);
    for _ in 0..2 {
        let refused = call(&client, &node, "ping").await;
        assert!(matches!(refused, Err(CallError::NotSent(why)) if why.contains("does not serve")));
        drop(node.calls().serve(echo));
    }
    let replaced = tokio::spawn(node.calls().serve(|_, _| pending()));
    tokio::spawn(node.calls().serve(echo));
    soon("the end of the first server", replaced).await.unwrap();
    assert_eq!(call(&client, &node, "ping").await.unwrap(), "ping");
    soon("the end without a transport", client.serve(echo)).await;
}

#[tokio::test]
async fn a_wrong_cluster_or_address_is_refused_and_a_missing_node_may_come() {
    let node = echoing().await;
    let refused = call(&TcpCalls::new(78), &node, "ping").await;
    assert!(matches!(refused, Err(CallError::Refused(why)) if why.contains("cluster 0x4d")));
    let client = TcpCalls::new(CLUSTER);
    let refused = client.call("127.0.0.1", Bytes::new()).await;
    assert!(matches!(refused, Err(CallError::Refused(_))));
    let missed = client.call(&nowhere(), Bytes::new()).await;
    assert!(matches!(missed, Err(CallError::NotSent(_))));
}

#[tokio::test]
async fn the_end_of_a_server_leaves_open_calls_unanswered_and_never_repeats_them() {
    let mut ports = Ports::new(1);
    let client = TcpCalls::new(CLUSTER);
    let handled = Arc::new(Semaphore::new(0));
    for (round, end) in ["abort", "close", "drop"].into_iter().enumerate() {
        let node = ports.node(1).await;
        let counted = Arc::clone(&handled);
        let serving = tokio::spawn(node.calls().serve(move |_, _| {
            counted.add_permits(1);
            pending()
        }));
        let address = node.local_addr().to_string();
        let stop = async {
            until("the request", || handled.available_permits() > round).await;
            if end == "abort" {
                serving.abort();
            }
            if end == "drop" {
                drop(node);
            } else {
                close(node).await;
            }
            assert_eq!(serving.await.is_ok(), end != "abort");
        };
        let both = async { tokio::join!(client.call(&address, Bytes::new()), stop) };
        let (lost, ()) = soon("the end of the call", both).await;
        assert!(matches!(lost, Err(CallError::Unanswered(_))), "{lost:?}");
        assert_eq!(handled.available_permits(), round + 1);
    }
}

#[tokio::test]
async fn the_late_answer_of_a_dropped_call_reaches_nobody() {
    let node = Ports::new(1).node(1).await;
    let client = TcpCalls::new(CLUSTER);
    let arrived = Arc::new(Semaphore::new(0));
    let both_open = Arc::new(Barrier::new(2));
    let counted = Arc::clone(&arrived);
    tokio::spawn(node.calls().serve(move |_, request| {
        counted.add_permits(1);
        let both_open = Arc::clone(&both_open);
        async move {
            both_open.wait().await;
            request
        }
    }));
    tokio::select! {
        _ = arrived.acquire() => {}
        ended = call(&client, &node, "dropped") => panic!("{ended:?}"),
    }
    assert_eq!(call(&client, &node, "next").await.unwrap(), "next");
    assert_eq!(node.stats().counts().connections_accepted, 1);
}

#[tokio::test]
async fn calls_go_on_while_the_thread_of_the_transport_is_blocked() {
    let (bound, calls) = oneshot::channel();
    let (block, must_block) = oneshot::channel::<oneshot::Sender<()>>();
    let (release, released) = std::sync::mpsc::channel::<()>();
    let transport = thread::spawn(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(async {
            let node = Ports::new(1).node(1).await;
            let address = node.local_addr().to_string();
            bound.send((node.calls(), address)).unwrap();
            must_block.await.unwrap().send(()).unwrap();
            released.recv().unwrap_err();
        });
    });
    let (calls, address) = calls.await.unwrap();
    tokio::spawn(calls.serve(echo));
    let client = TcpCalls::new(CLUSTER);
    let ping = || soon("an answer", client.call(&address, "ping".into()));
    ping().await.unwrap();
    let (blocks, blocked) = oneshot::channel();
    block.send(blocks).unwrap();
    blocked.await.unwrap();
    assert_eq!(ping().await.unwrap(), "ping");
    drop(release);
    transport.join().unwrap();
}

#[tokio::test]
async fn both_sides_speak_version_2() {
    let node = echoing().await;
    let mut stream = greeted(&node).await;
    for byte in REQUEST {
        stream.write_all(&[*byte]).await.unwrap();
        tokio::task::yield_now().await;
    }
    expect_message(&mut stream, ANSWER).await;

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        expect(&mut stream, CLIENT_HELLO).await;
        stream.write_all(NODE_HELLO_2).await.unwrap();
        expect_message(&mut stream, REQUEST).await;
        stream.write_all(ANSWER).await.unwrap();
    };
    let client = TcpCalls::new(CLUSTER);
    let (answer, ()) = tokio::join!(client.call(&address, "ping".into()), node);
    assert_eq!(answer.unwrap(), "ping");
}

#[tokio::test]
async fn both_sides_refuse_version_1() {
    const ADVICE: &str = "to 0.1.4 first, or stop all nodes";
    let log = crate::common::log::Log::capture();
    let node = echoing().await;
    let mut stream = TcpStream::connect(node.local_addr()).await.unwrap();
    stream.write_all(CLIENT_HELLO_1).await.unwrap();
    closed(&mut stream).await;
    log.warns(&["refused a connection", "upgrade the client"])
        .await;

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        expect(&mut stream, CLIENT_HELLO).await;
        stream.write_all(NODE_HELLO_1).await.unwrap();
    };
    let client = TcpCalls::new(CLUSTER);
    let (answer, ()) = tokio::join!(client.call(&address, "ping".into()), node);
    let Err(CallError::Refused(why)) = answer else {
        panic!("{answer:?}");
    };
    assert!(why.contains(&address) && why.contains(ADVICE), "{why}");
}

#[tokio::test]
async fn version_2_has_probes() {
    let node = echoing().await;
    let mut stream = TcpStream::connect(node.local_addr()).await.unwrap();
    stream
        .write_all(&[&CLIENT_HELLO_2[..], PROBE].concat())
        .await
        .unwrap();
    expect(&mut stream, NODE_HELLO).await;
    expect(&mut stream, PROBE).await;
}

#[tokio::test]
async fn a_node_without_calls_refuses_the_hello_and_gets_no_request() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let old_node = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut hello = [0; HELLO_BYTES];
        stream.read_exact(&mut hello).await.unwrap();
        Hello::decode(&hello)
    };
    let client = TcpCalls::new(CLUSTER);
    let (refused, hello) = tokio::join!(client.call(&address, "ping".into()), old_node);
    assert_eq!(hello, Err(HelloError::UnknownGroup { group: 2 }));
    assert!(matches!(refused, Err(CallError::NotSent(_))));
}

#[tokio::test]
async fn an_invalid_message_ends_its_connection_without_an_answer() {
    let node = echoing().await;
    // A length above the limit, a damaged number, an unknown kind, a damaged body, and an answer.
    let damaged = [3, 4, 12, 20].map(|at| {
        let mut message = *REQUEST;
        message[at] ^= 0x80;
        message
    });
    for message in damaged.iter().chain([ANSWER]) {
        let mut stream = greeted(&node).await;
        stream.write_all(message).await.unwrap();
        let mut heard = Vec::new();
        let _ = soon("the end", stream.read_to_end(&mut heard)).await;
        assert!(heard.chunks(PROBE.len()).all(|it| it == PROBE));
    }
    let client = TcpCalls::new(CLUSTER);
    assert_eq!(call(&client, &node, "ping").await.unwrap(), "ping");
}
