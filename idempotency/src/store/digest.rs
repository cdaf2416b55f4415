//! A short hash of a snapshot.

use core::fmt;

use crate::context::Context;
use crate::fingerprint::first_half;

/// A hash of a snapshot. Replicas that agree have the same one.
///
/// It is the first 16 bytes, little-endian, of BLAKE3 over the snapshot, in key derivation mode
/// with the context `quorate-idempotency 2026 snapshot v1`.
///
/// ```
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{Claim, Fingerprint, Key, KeyStore, Limits, Request};
///
/// let mut one = KeyStore::new(Limits::default());
/// let mut other = one.clone();
/// let key = Key::new("tenant-7", "order-4711")?;
/// let claim = one.claim(Instant::from_millis(1), Request::new(&key, Fingerprint(7)))?;
/// assert!(matches!(claim, Claim::Run(_)));
/// assert_ne!(one.digest(), other.digest());
/// let claim = other.claim(Instant::from_millis(1), Request::new(&key, Fingerprint(7)))?;
/// assert!(matches!(claim, Claim::Run(_)));
/// assert_eq!(one.digest(), other.digest());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct SnapshotDigest(
    /// Serde writes it as 32 hexadecimal digits.
    #[cfg_attr(feature = "serde", serde(with = "quorate_clocks::internal::as_hex"))]
    pub u128,
);

impl SnapshotDigest {
    /// Hashes a snapshot of a [`KeyStore`](crate::KeyStore) or of
    /// [`ClientSessions`](crate::ClientSessions).
    pub fn of(snapshot: &[u8]) -> Self {
        let mut hasher = Context::SNAPSHOT.hasher();
        hasher.update(snapshot);
        Self(u128::from_le_bytes(first_half(&hasher)))
    }
}

impl fmt::Display for SnapshotDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}
