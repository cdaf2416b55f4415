//! Quorate's TCP transport.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::TcpListener;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_transport::{Lane, Pieces, Transmit, Transport, Wire, WireError};

use super::{Echo, Responder};

struct Payload(Bytes);

impl Wire for Payload {
    const VERSION: u8 = 1;

    fn kind(&self) -> u8 {
        0
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&self.0);
    }

    fn encode_pieces(&self, _: u8, out: &mut Pieces) {
        out.put_shared(&self.0);
    }

    fn decode(_: u8, _: u8, body: Bytes) -> Result<Self, WireError> {
        Ok(Self(body))
    }
}

pub(super) struct Quorate {
    node: TcpTransport<Payload>,
    payload: Bytes,
}

/// Retries until the queue has room.
async fn send(node: &mut TcpTransport<Payload>, to: NodeId, message: Payload) {
    let lane = Lane::Log;
    let mut transmit = Transmit { to, lane, message };
    while let Err(refused) = node.send(transmit) {
        transmit = refused.into_transmit();
        tokio::task::yield_now().await;
    }
}

impl Echo for Quorate {
    fn start(bytes: usize) -> (Self, Responder) {
        let [one, two] =
            [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port is free"));
        let address = |listener: &TcpListener| listener.local_addr().expect("a bound address");
        let peers: BTreeMap<_, _> = [(1, &one), (2, &two)]
            .map(|(id, listener)| (NodeId(id), address(listener).to_string()))
            .into();
        let options = |id, listener: TcpListener| {
            let mut options = TcpOptions::new(NodeId(id), 1, address(&listener), peers.clone());
            options.listener = Some(listener);
            options.queue_frames = 4_096;
            options
        };
        let one = options(1, one);
        let two = options(2, two);
        let responder = Responder::start(move || async move {
            let node = TcpTransport::<Payload>::bind(two).await;
            let mut node = node.expect("the transport starts");
            loop {
                let received = poll_fn(|cx| node.poll_recv(cx)).await;
                send(&mut node, received.from, received.message).await;
            }
        });
        let node = responder.runtime.block_on(async {
            let node = TcpTransport::bind(one).await.expect("the transport starts");
            while node.connected().is_empty() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            node
        });
        let payload = Bytes::from(vec![7; bytes]);
        (Self { node, payload }, responder)
    }

    async fn round(&mut self, messages: usize) {
        for _ in 0..messages {
            send(&mut self.node, NodeId(2), Payload(self.payload.clone())).await;
        }
        for _ in 0..messages {
            poll_fn(|cx| self.node.poll_recv(cx)).await;
        }
    }
}
