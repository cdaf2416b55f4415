//! Nodes of different releases talk to each other during a rolling upgrade.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_tcp::TcpTransport;
use quorate_test_kit::{soon, until};
use quorate_transport::{Hello, Lane, Refused, Transmit, Transport, Wire, WireError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::common::log::Log;
use crate::common::*;

/// A message of a release whose newest version is `NEWEST`. Only version 2 has a tag, and can send
/// [`NEEDS_TAG`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Memo<const NEWEST: u8> {
    number: u64,
    tag: u32,
}

impl<const NEWEST: u8> Wire for Memo<NEWEST> {
    const VERSION: u8 = NEWEST;
    const OLDEST: u8 = 1;

    fn kind(&self) -> u8 {
        0
    }

    fn since(&self) -> u8 {
        if self.tag == NEEDS_TAG { 2 } else { 1 }
    }

    fn encoded_len(&self) -> usize {
        if NEWEST == 1 { 8 } else { 12 }
    }

    fn encode(&self, out: &mut BytesMut) {
        self.encode_version(NEWEST, out);
    }

    fn encode_version(&self, version: u8, out: &mut BytesMut) {
        out.put_u64_le(self.number);
        if version > 1 {
            out.put_u32_le(self.tag);
        }
    }

    fn decode(version: u8, kind: u8, mut body: Bytes) -> Result<Self, WireError> {
        match (version, kind, body.remaining()) {
            (1, 0, 8) => Ok(Self {
                number: body.get_u64_le(),
                tag: 0,
            }),
            (2, 0, 12) if NEWEST >= 2 => Ok(Self {
                number: body.get_u64_le(),
                tag: body.get_u32_le(),
            }),
            _ => Err(WireError::UnknownVersion {
                version,
                newest: NEWEST,
            }),
        }
    }
}

const MEMO: Memo<2> = Memo { number: 7, tag: 5 };

/// The tag of a message that makes no sense without it.
const NEEDS_TAG: u32 = 99;

// The bytes that the first release sends, and that the second one sends to it. The checksums were
// computed with Python's `zlib.crc32`. A change here breaks running clusters.

/// From node 2 to node 1 in cluster 77, for the prompt lanes, with versions 1 to 1.
const HELLO_OF_OLD: &str = "71756f726174650a010101004d00000000000000000000000000000002000000000000000100000000000000000000000000000068cb7001";
/// The same as an answer, which offers probes in the byte of the group.
const ANSWER_OF_OLD: &str = "71756f726174650a010101014d000000000000000000000000000000020000000000000001000000000000000000000000000000c95b67e9";
/// From node 1 to node 2, with versions 1 to 2.
const HELLO_OF_NEW: &str = "71756f726174650a010102004d000000000000000000000000000000010000000000000002000000000000000000000000000000c15d9d48";
/// The same as an answer.
const ANSWER_OF_NEW: &str = "71756f726174650a010102014d00000000000000000000000000000001000000000000000200000000000000000000000000000060cd8aa0";
/// Number 7 in version 1, in the log lane.
const MEMO_IN_1: &str = "0800000052fa0ae1010001000700000000000000";
/// Number 7 with tag 5 in version 2.
const MEMO_IN_2: &str = "0c000000ce7b0a8502000100070000000000000005000000";

fn bytes_of(hex: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    (0..hex.len()).step_by(2).map(byte).collect()
}

async fn hears(stream: &mut tokio::net::TcpStream, hex: &str) {
    let mut heard = vec![0; hex.len() / 2];
    soon(hex, stream.read_exact(&mut heard)).await.unwrap();
    let heard: String = heard.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(heard, hex);
}

/// Skips the probes before a message. They are frames without a body.
async fn hears_message(stream: &mut tokio::net::TcpStream, hex: &str) {
    let mut header = [0; 12];
    while header[..4] == [0; 4] {
        soon(hex, stream.read_exact(&mut header)).await.unwrap();
    }
    let (first, rest) = hex.split_at(2 * header.len());
    assert_eq!(header[..], bytes_of(first));
    hears(stream, rest).await;
}

#[tokio::test]
async fn a_new_node_talks_to_one_of_the_first_release() {
    let mut ports = Ports::new(2);
    let old = tokio::net::TcpListener::from_std({
        let listener = ports.listener(2);
        listener.set_nonblocking(true).unwrap();
        listener
    });
    let old = old.unwrap();
    let bound = TcpTransport::<Memo<2>>::bind(ports.options(1)).await;
    let mut new = bound.unwrap();

    // The old node dials.
    let mut dialed = tokio::net::TcpStream::connect(new.local_addr())
        .await
        .unwrap();
    dialed.write_all(&bytes_of(HELLO_OF_OLD)).await.unwrap();
    hears(&mut dialed, ANSWER_OF_NEW).await;
    dialed.write_all(&bytes_of(MEMO_IN_1)).await.unwrap();
    let received = receive(&mut new).await;
    let without_tag = Memo { number: 7, tag: 0 };
    assert_eq!((received.from, received.message), (NodeId(2), without_tag));

    // The old node is dialed, and gets messages in its version. The bulk lane has its own
    // connection.
    let mut held = Vec::new();
    for _ in 0..2 {
        let (mut stream, _) = old.accept().await.unwrap();
        let mut first = [0; 12];
        stream.peek(&mut first).await.unwrap();
        if first[11] == 0 {
            hears(&mut stream, HELLO_OF_NEW).await;
            stream.write_all(&bytes_of(ANSWER_OF_OLD)).await.unwrap();
        }
        held.push((first[11], stream));
    }
    let stats = new.stats();
    until("the connection", || stats.connected() == [NodeId(2)]).await;
    let transmit = Transmit {
        to: NodeId(2),
        lane: Lane::Log,
        message: MEMO,
    };
    new.send(transmit).unwrap();
    held.sort_by_key(|(group, _)| *group);
    hears_message(&mut held[0].1, MEMO_IN_1).await;
}

#[tokio::test]
async fn two_new_nodes_speak_the_new_version() {
    let mut ports = Ports::new(2);
    let peer = Puppet::new(ports.listener(2));
    let bound = TcpTransport::<Memo<2>>::bind(ports.options(1)).await;
    let mut new = bound.unwrap();
    let mut streams = Vec::new();
    for _ in 0..2 {
        let versions = 1..=2;
        streams.push(peer.accept_as(|answer| Hello { versions, ..answer }).await);
    }
    let stats = new.stats();
    until("the connection", || stats.connected() == [NodeId(2)]).await;
    let transmit = Transmit {
        to: NodeId(2),
        lane: Lane::Log,
        message: MEMO,
    };
    new.send(transmit).unwrap();
    streams.sort_by_key(|(group, _)| *group);
    hears_message(&mut streams[0].1, MEMO_IN_2).await;
}

#[tokio::test]
async fn real_nodes_of_two_releases_exchange_and_a_third_is_too_new() {
    let log = Log::capture();
    let mut ports = Ports::new(3);
    let old = TcpTransport::<Memo<1>>::bind(ports.options(1)).await;
    let new = TcpTransport::<Memo<2>>::bind(ports.options(2)).await;
    let mut old = old.unwrap();
    let mut new = new.unwrap();
    let of_old = old.stats();
    let of_new = new.stats();
    until("both connections", || {
        of_old.connected() == [NodeId(2)] && of_new.connected() == [NodeId(1)]
    })
    .await;
    for lane in Lane::ALL {
        let to = NodeId(1);
        let message = MEMO;
        send(&mut new, Transmit { to, lane, message }).await;
        let received = receive(&mut old).await.message;
        assert_eq!((received.number, received.tag), (7, 0));
        let to = NodeId(2);
        let message = received;
        send(&mut old, Transmit { to, lane, message }).await;
        assert_eq!(receive(&mut new).await.message, Memo { number: 7, tag: 0 });
    }

    // This release shares no version with the others.
    let too_new = Hello {
        versions: 3..=4,
        ..hello(3, 1, 0)
    };
    let (mut stream, answer) = knock(old.local_addr(), &too_new).await;
    assert_eq!(answer.unwrap().versions, 1..=1);
    closed(&mut stream).await;
    log.warns(&["the peer speaks versions 3 to 4, this node 1 to 1; upgrade the older one"])
        .await;
    assert!(!log.text().contains("upgrade the peer"));
}

#[tokio::test]
async fn an_old_peer_is_sent_everything_but_new_messages() {
    let mut ports = Ports::new(3);
    let old = TcpTransport::<Memo<1>>::bind(ports.options(1)).await;
    let new = TcpTransport::<Memo<2>>::bind(ports.options(2)).await;
    let newer = TcpTransport::<Memo<2>>::bind(ports.options(3)).await;
    let mut old = old.unwrap();
    let mut new = new.unwrap();
    let mut newer = newer.unwrap();
    for lane in Lane::ALL {
        let transmit = |to, message| Transmit {
            to: NodeId(to),
            lane,
            message,
        };
        let only_new = Memo {
            number: 1,
            tag: NEEDS_TAG,
        };
        send(&mut new, transmit(1, MEMO)).await;
        let refused = new.send(transmit(1, only_new));
        assert_eq!(refused, Err(Refused::Unsupported(transmit(1, only_new))));
        new.send(transmit(1, MEMO)).unwrap();
        for _ in 0..2 {
            assert_eq!(receive(&mut old).await.message.number, MEMO.number);
        }
        send(&mut new, transmit(3, only_new)).await;
        assert_eq!(receive(&mut newer).await.message, only_new);
    }
    assert_eq!(old.stats().counts().frames_received, 6);
}

#[tokio::test]
async fn a_peer_with_only_older_versions_is_named_in_both_directions() {
    const REFUSAL: &str = "n2 speaks versions 0 to 0, this node 1 to 1; upgrade the peer";
    let log = Log::capture();
    let mut ports = Ports::new(2);
    let peer = Puppet::new(ports.listener(2));
    let one = ports.node(1).await;
    let too_old = |hello| Hello {
        versions: 0..=0,
        ..hello
    };
    // The warning for another failure must not hide the refusal.
    let _misplaced = peer.accept_as(|_| hello(3, 1, 0)).await;
    log.warns(&["cannot connect", "n3 answers"]).await;
    assert!(!one.is_too_old(NodeId(2)));
    let (_, mut dialed) = peer.accept_as(too_old).await;
    closed(&mut dialed).await;
    log.warns(&["cannot connect", REFUSAL]).await;
    // The other connection, or a retry, can fail for another reason in between.
    while !one.is_too_old(NodeId(2)) {
        closed(&mut peer.accept_as(too_old).await.1).await;
    }

    let (mut dialing, _) = knock(one.local_addr(), &too_old(hello(2, 1, 0))).await;
    closed(&mut dialing).await;
    log.warns(&["refused a connection", REFUSAL]).await;
    assert!(!log.text().contains("0.1.4"));

    drop(peer);
    until("the old peer has stopped", || !one.is_too_old(NodeId(2))).await;
}

#[tokio::test]
async fn a_peer_without_probes_is_refused() {
    let log = Log::capture();
    let mut ports = Ports::new(2);
    let peer = Puppet::new(ports.listener(2));
    let one = ports.node(1).await;
    let repeat_group = |answer: Hello| Hello {
        group: other_group(answer.group),
        ..answer
    };
    let (_, mut stream) = peer.accept_as(repeat_group).await;
    closed(&mut stream).await;
    log.warns(&["peer=n2", "to 0.1.4 first, or stop all nodes"])
        .await;
    assert_eq!(one.stats().counts().connections_opened, 0);
}
