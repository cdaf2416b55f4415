//! What bulk transfers report to the application.

use bytes::Bytes;
use quorate_clocks::NodeId;

use super::{Manifest, TransferId};

/// Something that the application should know or do.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_transport::bulk::{BulkEvent, TransferId};
///
/// let event = BulkEvent::Delivered { to: NodeId(2), id: TransferId(7) };
/// assert!(matches!(event, BulkEvent::Delivered { .. }));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum BulkEvent {
    /// The sender needs `length` bytes from `offset` on. Pass them to
    /// [`Bulk::supply`](super::Bulk::supply), or call [`Bulk::cancel`](super::Bulk::cancel) if they
    /// no longer exist.
    Wanted {
        to: NodeId,
        id: TransferId,
        offset: u64,
        length: u32,
    },
    /// The receiver has made all bytes durable.
    Delivered { to: NodeId, id: TransferId },
    /// The sender gave up.
    Failed {
        to: NodeId,
        id: TransferId,
        why: SendFailure,
    },
    /// A peer offers a transfer. Answer with [`Bulk::accept`](super::Bulk::accept) or
    /// [`Bulk::refuse`](super::Bulk::refuse).
    Offered { from: NodeId, manifest: Manifest },
    /// All bytes have arrived here and are durable.
    Received { from: NodeId, id: TransferId },
    /// The receiver gave up, because the sender was silent for too long. Keep the bytes: if the
    /// sender offers the transfer again, it can continue from there.
    Abandoned {
        from: NodeId,
        id: TransferId,
        /// All bytes before this offset are durable.
        received: u64,
    },
}

/// Bytes to write at an offset of the received data.
///
/// ```
/// use bytes::Bytes;
/// use quorate_clocks::NodeId;
/// use quorate_transport::bulk::{BulkWrite, TransferId};
///
/// let write = BulkWrite { from: NodeId(1), id: TransferId(7), offset: 64, bytes: Bytes::new() };
/// assert!(write.bytes.is_empty());
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct BulkWrite {
    pub from: NodeId,
    pub id: TransferId,
    pub offset: u64,
    pub bytes: Bytes,
}

/// How often things happened to a [`Bulk`](super::Bulk).
///
/// ```
/// use quorate_transport::bulk::BulkCounts;
///
/// assert_eq!(BulkCounts::default().bad_chunks, 0);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct BulkCounts {
    /// Chunks that were sent, repeated ones included.
    pub chunks_sent: u64,
    /// Chunks that were lost on the way, and are sent again.
    pub chunks_lost: u64,
    /// Chunks that arrived, valid and for the first time.
    pub chunks_received: u64,
    /// Chunks that had already arrived.
    pub duplicates: u64,
    /// Dropped chunks with a wrong offset, length or checksum, or outside of the window.
    pub bad_chunks: u64,
    /// Dropped chunks of transfers that this node does not receive.
    pub unknown_chunks: u64,
    /// Dropped chunks that arrived while too many writes were pending.
    pub held_back: u64,
    /// Refused offers: the transfer is too long, its chunks are too large, or it differs from the
    /// offer before.
    pub bad_offers: u64,
    /// Dropped offers that arrived while this node received as many transfers as it may.
    pub busy_offers: u64,
    /// Dropped acknowledgements with impossible values.
    pub bad_progress: u64,
    /// Dropped answers to transfers that this node does not send, or that it sent before a restart.
    pub stale_answers: u64,
}

/// Why a sender gave up.
///
/// ```
/// use quorate_transport::bulk::SendFailure;
///
/// assert_eq!(SendFailure::Refused.to_string(), "the receiver refused the transfer");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum SendFailure {
    /// The receiver's application refused the transfer, or it exceeds the receiver's
    /// `max_length_bytes` or `max_chunk_bytes`.
    #[error("the receiver refused the transfer")]
    Refused,
    /// There was no progress within [`BulkConfig::patience`](super::BulkConfig::patience).
    #[error("the transfer made no progress for too long; offer it again")]
    Silent,
    /// The receiver reported too often that it has fewer bytes than before.
    #[error("the receiver keeps losing durable bytes; check its disk")]
    Shrunk,
}
