//! A transport on UDP, for a trusted network: it believes the address of each sender.
//!
//! A datagram has the version, the kind and the body of one message, and a CRC-32 of them.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use std::{io, thread};

use quorate_transport::{Bytes, BytesMut, NodeId, Received, Refused, Transmit, Transport, Wire};

/// macOS sends at most 9,216 bytes by default.
const DATAGRAM_BYTES: usize = 8_192;
/// A sender that is not a peer gets an id above this one, so that it can be answered.
const GUEST_IDS: u64 = 1 << 63;
/// Only the senders of the newest messages can be answered. The others retry.
const MAX_GUESTS: u64 = 16_384;

pub struct Udp<M> {
    socket: Arc<UdpSocket>,
    peers: BTreeMap<NodeId, SocketAddr>,
    guests: BTreeMap<NodeId, SocketAddr>,
    last_guest: u64,
    inbox: mpsc::Receiver<(SocketAddr, M)>,
    waker: Arc<Mutex<Waker>>,
}

impl<M: Wire + Send + 'static> Udp<M> {
    /// Starts a thread that reads the socket. It ends soon after the transport is dropped.
    pub fn new(socket: UdpSocket, peers: BTreeMap<NodeId, SocketAddr>) -> io::Result<Self> {
        socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        socket.set_write_timeout(Some(Duration::from_millis(1)))?;
        let (arrivals, inbox) = mpsc::sync_channel(4_096);
        let udp = Self {
            socket: Arc::new(socket),
            peers,
            guests: BTreeMap::new(),
            last_guest: GUEST_IDS,
            inbox,
            waker: Arc::new(Mutex::new(Waker::noop().clone())),
        };
        let socket = Arc::downgrade(&udp.socket);
        let waker = Arc::clone(&udp.waker);
        thread::Builder::new().spawn(move || {
            let mut buffer = [0; DATAGRAM_BYTES];
            while let Some(socket) = socket.upgrade() {
                // An error is the timeout, or an ICMP report about an earlier datagram.
                if let Ok((length, sender)) = socket.recv_from(&mut buffer)
                    && let Some(message) = decode(&buffer[..length])
                    && arrivals.try_send((sender, message)).is_ok()
                {
                    waker.lock().unwrap().wake_by_ref();
                }
            }
        })?;
        Ok(udp)
    }
}

impl<M: Wire> Transport for Udp<M> {
    type Message = M;

    fn max_message_bytes(&self) -> usize {
        DATAGRAM_BYTES - 6 // the version, the kind and the checksum
    }

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        let to = transmit.to;
        let Some(address) = self.peers.get(&to).or_else(|| self.guests.get(&to)) else {
            return Err(Refused::UnknownPeer(transmit));
        };
        let mut datagram = BytesMut::from_iter([M::VERSION, transmit.message.kind()]);
        transmit.message.encode(&mut datagram);
        datagram.extend(crc32fast::hash(&datagram).to_le_bytes());
        if datagram.len() > DATAGRAM_BYTES {
            return Err(Refused::TooLarge(transmit));
        }
        let sent = self.socket.send_to(&datagram, address);
        sent.map(drop).map_err(|_| Refused::Unreachable(transmit))
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Received<M>> {
        // Set the waker first, or a message that arrives between the two steps wakes nobody.
        self.waker.lock().unwrap().clone_from(context.waker());
        let Ok((sender, message)) = self.inbox.try_recv() else {
            return Poll::Pending;
        };
        if let Some((&from, _)) = self.peers.iter().find(|(_, address)| **address == sender) {
            return Poll::Ready(Received { from, message });
        }
        self.last_guest += 1;
        let from = NodeId(self.last_guest);
        self.guests.insert(from, sender);
        self.guests.remove(&NodeId(from.0 - MAX_GUESTS));
        Poll::Ready(Received { from, message })
    }
}

fn decode<M: Wire>(datagram: &[u8]) -> Option<M> {
    let (content, checksum) = datagram.split_last_chunk()?;
    let (&[version, kind], body) = content.split_first_chunk()?;
    if crc32fast::hash(content) != u32::from_le_bytes(*checksum) {
        return None;
    }
    M::decode(version, kind, Bytes::copy_from_slice(body)).ok()
}
