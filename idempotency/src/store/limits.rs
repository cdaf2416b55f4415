//! The limits of a store.

use core::time::Duration;

use quorate_clocks::internal::nanos;

/// How much a [`KeyStore`](crate::KeyStore) may hold.
///
/// At a limit the store makes room as [`Policy::pressure`](crate::Policy::pressure) says, or
/// refuses the new key with [`ClaimError::Full`](crate::ClaimError::Full).
///
/// All replicas must have the same limits. A snapshot contains them.
///
/// ```
/// use quorate_idempotency::{KeyStore, Limits};
///
/// let store = KeyStore::new(Limits { keys: 1_000, keys_per_scope: 100, ..Limits::default() });
/// assert_eq!(store.limits().keys, 1_000);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(default, deny_unknown_fields)
)]
pub struct Limits {
    /// Number of keys, without tombstones. Default: 1,000,000.
    pub keys: u64,
    /// Number of keys in one scope. Default: 100,000.
    pub keys_per_scope: u64,
    /// Size of all scopes and names, in bytes. Default: 128 MiB.
    pub key_bytes: u64,
    /// Size of the largest response, in bytes. This much is reserved for each attempt while its
    /// lease lasts. Default: 64 KiB.
    pub response_bytes: u64,
    /// Size of all responses in bytes, including the room reserved for running attempts.
    /// Default: 256 MiB.
    pub all_response_bytes: u64,
    /// Size of the responses of one scope in bytes, including the room reserved for running
    /// attempts. Default: 64 MiB.
    ///
    /// Divided by [`response_bytes`](Self::response_bytes), this is the number of attempts of one
    /// scope that can run at once: 1,024 by default.
    pub response_bytes_per_scope: u64,
    /// Number of scopes with a key, a tombstone or a horizon. Default: 1,000,000.
    pub scopes: u64,
    /// Number of tombstones. A tombstone takes 40 bytes and records that a request ran.
    /// Default: 4,000,000.
    pub tombstones: u64,
    /// Number of tombstones in one scope. Default: 400,000.
    pub tombstones_per_scope: u64,
    /// Longest lease of an attempt. Default: 1 hour. At most 584 years.
    pub lease: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            keys: 1_000_000,
            keys_per_scope: 100_000,
            key_bytes: 128 << 20,
            response_bytes: 64 << 10,
            all_response_bytes: 256 << 20,
            response_bytes_per_scope: 64 << 20,
            scopes: 1_000_000,
            tombstones: 4_000_000,
            tombstones_per_scope: 400_000,
            lease: Duration::from_secs(60 * 60),
        }
    }
}

impl Limits {
    pub(super) fn cut(self) -> Self {
        Self {
            lease: cut(self.lease),
            ..self
        }
    }
}

/// The longest duration that fits a snapshot, 2^64 - 1 nanoseconds, if `duration` is longer.
pub(crate) fn cut(duration: Duration) -> Duration {
    Duration::from_nanos(nanos(duration))
}
