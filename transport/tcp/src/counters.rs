//! Counters of what the transport did.

use std::sync::atomic::{AtomicU64, Ordering};

/// The counters of a transport since its start.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct TcpCounts {
    /// Frames that were written to a socket. Some of them may not have arrived.
    pub frames_sent: u64,
    /// The bytes of these frames, and of the probes that watch a connection.
    pub bytes_sent: u64,
    /// Writes to sockets. `frames_sent / writes` tells how many frames one write contains.
    pub writes: u64,
    /// Messages that arrived.
    pub frames_received: u64,
    /// Bytes that arrived.
    pub bytes_received: u64,
    /// Messages that `send` refused.
    pub frames_refused: u64,
    /// Messages that `send` accepted, but whose connection broke before they were written.
    pub frames_lost: u64,
    /// Invalid frames that arrived. Each closed its connection.
    pub frames_bad: u64,
    /// Dropped frames for a machine that this node does not have, as from a newer node.
    pub frames_unknown: u64,
    /// Connections that this node opened.
    pub connections_opened: u64,
    /// Failed attempts to connect to a peer.
    pub connections_failed: u64,
    /// Incoming connections that passed the handshake.
    pub connections_accepted: u64,
    /// Incoming connections that were refused.
    pub connections_refused: u64,
}

/// Nothing depends on the order of these numbers, so all accesses are `Relaxed`.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) frames_sent: AtomicU64,
    pub(crate) bytes_sent: AtomicU64,
    pub(crate) writes: AtomicU64,
    pub(crate) frames_received: AtomicU64,
    pub(crate) bytes_received: AtomicU64,
    pub(crate) frames_refused: AtomicU64,
    pub(crate) frames_lost: AtomicU64,
    pub(crate) frames_bad: AtomicU64,
    pub(crate) frames_unknown: AtomicU64,
    pub(crate) connections_opened: AtomicU64,
    pub(crate) connections_failed: AtomicU64,
    pub(crate) connections_accepted: AtomicU64,
    pub(crate) connections_refused: AtomicU64,
}

impl Counters {
    pub(crate) fn read(&self) -> TcpCounts {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        TcpCounts {
            frames_sent: read(&self.frames_sent),
            bytes_sent: read(&self.bytes_sent),
            writes: read(&self.writes),
            frames_received: read(&self.frames_received),
            bytes_received: read(&self.bytes_received),
            frames_refused: read(&self.frames_refused),
            frames_lost: read(&self.frames_lost),
            frames_bad: read(&self.frames_bad),
            frames_unknown: read(&self.frames_unknown),
            connections_opened: read(&self.connections_opened),
            connections_failed: read(&self.connections_failed),
            connections_accepted: read(&self.connections_accepted),
            connections_refused: read(&self.connections_refused),
        }
    }
}

pub(crate) fn count(counter: &AtomicU64, by: usize) {
    counter.fetch_add(by as u64, Ordering::Relaxed);
}
