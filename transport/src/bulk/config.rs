//! The limits of bulk transfers.

use core::time::Duration;

/// The largest chunk that any setting allows: 16 MiB.
pub const CHUNK_LIMIT_BYTES: u32 = 16 << 20;

/// The largest window that any setting allows. An acknowledgement has one bit for each chunk of the
/// window.
pub const WINDOW_LIMIT_CHUNKS: u8 = 64;

/// The limits of bulk transfers.
///
/// ```
/// use quorate_transport::bulk::BulkConfig;
///
/// let config = BulkConfig { window_chunks: 8, ..BulkConfig::default() };
/// // The most memory that all incoming transfers together need:
/// let bytes = u64::from(config.max_chunk_bytes) * 8 * config.max_incoming as u64;
/// assert_eq!(bytes, 8 << 20 << 3);
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct BulkConfig {
    /// The size of the chunks that this node sends: 64 KiB by default. From 1 to
    /// [`CHUNK_LIMIT_BYTES`]. At most the `max_chunk_bytes` of the receivers and the largest
    /// message of the transport.
    pub chunk_bytes: u32,
    /// The largest chunk that this node accepts: 1 MiB by default. From 1 to [`CHUNK_LIMIT_BYTES`].
    pub max_chunk_bytes: u32,
    /// For each incoming transfer, how many chunks may be in flight or not yet durable: 32 by
    /// default. From 1 to [`WINDOW_LIMIT_CHUNKS`].
    pub window_chunks: u8,
    /// The longest transfer that this node accepts, in bytes: 1 TiB by default.
    pub max_length_bytes: u64,
    /// How many transfers this node sends at once: 16 by default. From 1 to 4,096.
    pub max_outgoing: usize,
    /// How many transfers this node receives at once: 8 by default. From 1 to 4,096. Further offers
    /// get no answer, so their senders retry.
    pub max_incoming: usize,
    /// How many transfers this node receives from one peer at once: 4 by default. From 1 to 4,096.
    pub max_incoming_per_peer: usize,
    /// How long a sender waits for an acknowledgement before it offers the transfer again: 200 ms
    /// by default. More than zero. Doubles with each offer that gets no answer.
    pub retry_base: Duration,
    /// The longest wait between two offers: 5 s by default. At least `retry_base`.
    pub retry_cap: Duration,
    /// Both sides give up after this time without progress: 60 s by default. At least `retry_cap`.
    pub patience: Duration,
}

impl Default for BulkConfig {
    fn default() -> Self {
        Self {
            chunk_bytes: 64 << 10,
            max_chunk_bytes: 1 << 20,
            window_chunks: 32,
            max_length_bytes: 1 << 40,
            max_outgoing: 16,
            max_incoming: 8,
            max_incoming_per_peer: 4,
            retry_base: Duration::from_millis(200),
            retry_cap: Duration::from_secs(5),
            patience: Duration::from_secs(60),
        }
    }
}

impl BulkConfig {
    pub(super) fn check(&self) -> Result<(), BulkConfigError> {
        let window = u64::from(WINDOW_LIMIT_CHUNKS);
        let chunk = u64::from(CHUNK_LIMIT_BYTES);
        for (option, value, max) in [
            ("chunk_bytes", self.chunk_bytes.into(), chunk),
            ("max_chunk_bytes", self.max_chunk_bytes.into(), chunk),
            ("window_chunks", self.window_chunks.into(), window),
            ("max_outgoing", self.max_outgoing as u64, TRANSFER_LIMIT),
            ("max_incoming", self.max_incoming as u64, TRANSFER_LIMIT),
            (
                "max_incoming_per_peer",
                self.max_incoming_per_peer as u64,
                TRANSFER_LIMIT,
            ),
        ] {
            if !(1..=max).contains(&value) {
                return Err(BulkConfigError::OutOfRange { option, value, max });
            }
        }
        if self.retry_base.is_zero()
            || self.retry_cap < self.retry_base
            || self.patience < self.retry_cap
        {
            return Err(BulkConfigError::Spans {
                retry_base: self.retry_base,
                retry_cap: self.retry_cap,
                patience: self.patience,
            });
        }
        Ok(())
    }
}

/// Missing fields get their defaults. Unknown fields and invalid settings are errors.
#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for BulkConfig {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(serde::Deserialize)]
        #[serde(remote = "BulkConfig", rename = "BulkConfig")]
        #[serde(default = "BulkConfig::default", deny_unknown_fields)]
        struct Unchecked {
            chunk_bytes: u32,
            max_chunk_bytes: u32,
            window_chunks: u8,
            max_length_bytes: u64,
            max_outgoing: usize,
            max_incoming: usize,
            max_incoming_per_peer: usize,
            retry_base: Duration,
            retry_cap: Duration,
            patience: Duration,
        }

        let config = Unchecked::deserialize(deserializer)?;
        config.check().map_err(serde::de::Error::custom)?;
        Ok(config)
    }
}

/// The upper limit for numbers of transfers. A [`Bulk`](super::Bulk) loops over all of them.
const TRANSFER_LIMIT: u64 = 4_096;

/// Why a [`BulkConfig`] is invalid.
///
/// ```
/// use quorate_transport::bulk::{Bulk, BulkConfig};
///
/// let config = BulkConfig { window_chunks: 65, ..BulkConfig::default() };
/// let error = Bulk::new(config, 1).unwrap_err();
/// assert_eq!(error.to_string(), "window_chunks is 65; it must be between 1 and 64");
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum BulkConfigError {
    /// An option is zero or too large.
    #[error("{option} is {value}; it must be between 1 and {max}")]
    OutOfRange {
        /// The field of [`BulkConfig`].
        option: &'static str,
        value: u64,
        max: u64,
    },
    /// The durations are zero or in the wrong order.
    #[error(
        "retry_base is {retry_base:?}, retry_cap is {retry_cap:?} and patience is {patience:?}; \
         each must be more than zero and at least as long as the one before"
    )]
    Spans {
        retry_base: Duration,
        retry_cap: Duration,
        patience: Duration,
    },
}
