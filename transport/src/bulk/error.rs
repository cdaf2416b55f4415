//! Why a call of [`Bulk`](super::Bulk) failed.

use bytes::Bytes;
use quorate_clocks::NodeId;

use super::TransferId;

/// Why [`Bulk::offer`](super::Bulk::offer) failed.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_transport::bulk::{Bulk, BulkConfig, Manifest, OfferError, TransferId};
///
/// let mut bulk = Bulk::new(BulkConfig::default(), 1).unwrap();
/// let manifest = Manifest { id: TransferId(7), length: 1, tag: 0 };
/// bulk.offer(NodeId(2), manifest, Instant::ORIGIN).unwrap();
/// let twice = bulk.offer(NodeId(2), manifest, Instant::ORIGIN);
/// assert_eq!(twice, Err(OfferError::Known { to: NodeId(2), id: TransferId(7) }));
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum OfferError {
    /// This node already sends as many transfers as it may.
    #[error(
        "this node already sends {limit} transfers; offer this one when another has ended, or \
         raise max_outgoing"
    )]
    TooMany { limit: usize },
    /// The transfer is in progress, or its last event was not polled yet.
    #[error("{id} to {to} is already in progress")]
    Known { to: NodeId, id: TransferId },
}

/// Why [`Bulk::supply`](super::Bulk::supply) did not accept the bytes. Contains them.
///
/// This can happen in normal operation: since the bytes were wanted, the transfer may have ended.
///
/// ```
/// use bytes::Bytes;
/// use quorate_clocks::NodeId;
/// use quorate_transport::bulk::{Bulk, BulkConfig, TransferId};
///
/// let mut bulk = Bulk::new(BulkConfig::default(), 1).unwrap();
/// let refused = bulk.supply(NodeId(2), TransferId(7), 0, Bytes::from("hello")).unwrap_err();
/// assert_eq!(refused.to_string(), "transfer 7 to n2 does not need the 5 bytes at offset 0; drop them");
/// assert_eq!(refused.into_bytes(), "hello");
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum SupplyError {
    /// The transfer does not need bytes at that offset, or no longer.
    #[error("{id} to {to} does not need the {} bytes at offset {offset}; drop them", bytes.len())]
    Unwanted {
        to: NodeId,
        id: TransferId,
        offset: u64,
        bytes: Bytes,
    },
    /// The transfer needs another number of bytes there.
    #[error("{id} needs {wanted} bytes at offset {offset}, but {} were supplied", bytes.len())]
    Length {
        id: TransferId,
        offset: u64,
        wanted: u32,
        bytes: Bytes,
    },
}

impl SupplyError {
    /// Returns the bytes.
    pub fn into_bytes(self) -> Bytes {
        match self {
            Self::Unwanted { bytes, .. } | Self::Length { bytes, .. } => bytes,
        }
    }
}

/// Why [`Bulk::accept`](super::Bulk::accept) failed.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_transport::bulk::{Bulk, BulkConfig, TransferId};
///
/// let mut bulk = Bulk::new(BulkConfig::default(), 1).unwrap();
/// let error = bulk.accept(NodeId(2), TransferId(7), 0, Instant::ORIGIN).unwrap_err();
/// assert_eq!(error.to_string(), "there is no open offer of transfer 7 from n2");
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum AcceptError {
    /// The peer did not offer that transfer, or the offer was already answered or has expired.
    #[error("there is no open offer of {id} from {from}")]
    NotOffered { from: NodeId, id: TransferId },
    /// `have` is larger than the transfer.
    #[error(
        "{id} has {length} bytes, so {have} bytes of it cannot be here: they belong to another \
         transfer"
    )]
    Beyond {
        id: TransferId,
        have: u64,
        length: u64,
    },
}
