//! The errors of [`KeyStore`](crate::KeyStore), one for each call. A call that fails changes
//! nothing.

use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_clocks::codec::Truncated;
use thiserror::Error;

use super::{AttemptToken, PolicyError};

/// Why [`KeyStore::claim`](crate::KeyStore::claim) failed. The request must not run.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ClaimError {
    /// The store has no room for another attempt. `resource` is the limit that was reached first,
    /// also if the store then found no room for a tombstone.
    #[error(
        "the store is full: {used} of {limit} {resource} are in use. Retry later, or raise \
         `Limits::{resource}`"
    )]
    Full {
        resource: Resource,
        used: u64,
        limit: u64,
    },
    #[error("the lease is zero; set the time after which another request may take over")]
    ZeroLease,
    /// The lease is longer than [`Limits::lease`](crate::Limits::lease).
    #[error(
        "the lease of {lease:?} is longer than `Limits::lease`, {limit:?}. Use a shorter one, and \
         extend it"
    )]
    LeaseTooLong { lease: Duration, limit: Duration },
    /// The creation time of the key is further in the future than
    /// [`Policy::key_skew`](crate::Policy::key_skew) allows.
    ///
    /// Correct the client's clock, or let the client create a new key. If this happens to all keys,
    /// correct the server's wall clock, and pass it to
    /// [`Request::aged_at`](crate::Request::aged_at).
    #[error(
        "the key was created at {born_at}, but the latest allowed time is {latest}. Correct the \
         client's clock, or pass the correct wall time to `Request::aged_at`"
    )]
    BornInTheFuture { born_at: Instant, latest: Instant },
    #[error("all 2^64 - 1 attempt tokens are used up")]
    TokensExhausted,
}

/// What a [`KeyStore`](crate::KeyStore) can run out of: a setting of [`Limits`](crate::Limits),
/// whose name it displays.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Resource {
    /// [`Limits::keys`](crate::Limits::keys).
    Keys,
    /// [`Limits::keys_per_scope`](crate::Limits::keys_per_scope).
    KeysOfScope,
    /// [`Limits::key_bytes`](crate::Limits::key_bytes).
    KeyBytes,
    /// [`Limits::all_response_bytes`](crate::Limits::all_response_bytes).
    ResponseBytes,
    /// [`Limits::response_bytes_per_scope`](crate::Limits::response_bytes_per_scope).
    ResponseBytesOfScope,
    /// [`Limits::scopes`](crate::Limits::scopes).
    Scopes,
    /// [`Limits::tombstones`](crate::Limits::tombstones). Only in errors that release 0.1.4 or
    /// older has serialised.
    Tombstones,
    /// [`Limits::tombstones_per_scope`](crate::Limits::tombstones_per_scope). Only in errors that
    /// release 0.1.4 or older has serialised.
    TombstonesOfScope,
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Keys => "keys",
            Self::KeysOfScope => "keys_per_scope",
            Self::KeyBytes => "key_bytes",
            Self::ResponseBytes => "all_response_bytes",
            Self::ResponseBytesOfScope => "response_bytes_per_scope",
            Self::Scopes => "scopes",
            Self::Tombstones => "tombstones",
            Self::TombstonesOfScope => "tombstones_per_scope",
        })
    }
}

/// Why [`KeyStore::complete`](crate::KeyStore::complete) failed.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum CompleteError {
    /// Another attempt took over. Do not send this response to the client: the other attempt's
    /// response counts.
    #[error("{by} took over. Claim the key again to get the response that counts")]
    Superseded { by: AttemptToken },
    /// The attempt failed, its record has expired, or it belongs to another key.
    #[error(
        "{token} is unknown for this key: it failed, its record has expired, or it belongs to \
         another key"
    )]
    Unknown { token: AttemptToken },
    /// The request ran, in this attempt or in another one, and its response is not kept.
    #[error("the request of {token} has run already, and its response is not kept")]
    Applied { token: AttemptToken },
    /// The response is larger than [`Limits::response_bytes`](crate::Limits::response_bytes). The
    /// attempt still runs.
    #[error(
        "the response has {} bytes, and `Limits::response_bytes` is {limit}. Complete the attempt \
         with a shorter one",
        response.len()
    )]
    ResponseTooLarge { limit: u64, response: Bytes },
}

/// Why [`KeyStore::fail`](crate::KeyStore::fail) failed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum FailError {
    /// Another attempt took over, so the key is in use.
    #[error("{by} took over; nothing is left to do for this attempt")]
    Superseded { by: AttemptToken },
    /// The attempt is unknown. This is also the answer if a successful call is repeated.
    #[error(
        "{token} is unknown for this key: it failed, its record has expired, or it belongs to \
         another key"
    )]
    Unknown { token: AttemptToken },
    /// The attempt has completed, and its response may have been sent.
    #[error("the attempt has completed and cannot fail any more")]
    Completed,
}

/// Why [`KeyStore::step`](crate::KeyStore::step) failed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum StepError {
    #[error("{by} took over; stop this attempt")]
    Superseded { by: AttemptToken },
    #[error(
        "{token} is unknown for this key: it failed, its record has expired, or it belongs to \
         another key"
    )]
    Unknown { token: AttemptToken },
    #[error("the attempt has completed; it has no more steps")]
    Completed,
    /// A later step was recorded before.
    #[error("step {step} is before step {reached}, which is done. Continue after step {reached}")]
    Back { step: u64, reached: u64 },
}

/// Why [`KeyStore::extend`](crate::KeyStore::extend) failed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ExtendError {
    #[error("{by} took over; stop this attempt")]
    Superseded { by: AttemptToken },
    #[error(
        "{token} is unknown for this key: it failed, its record has expired, or it belongs to \
         another key"
    )]
    Unknown { token: AttemptToken },
    #[error("the attempt has completed and needs no lease")]
    Completed,
    /// The lease had expired, and the room for the response is in use. The attempt can still
    /// complete.
    #[error(
        "the lease has expired, and the store is full: {used} of {limit} {resource} are in use. \
         Complete the attempt, or retry later"
    )]
    Full {
        resource: Resource,
        used: u64,
        limit: u64,
    },
    #[error("the lease is zero. To end the attempt, call `complete` or `fail`")]
    ZeroLease,
    /// The lease is longer than [`Limits::lease`](crate::Limits::lease).
    #[error("the lease of {lease:?} is longer than `Limits::lease`, {limit:?}. Use a shorter one")]
    LeaseTooLong { lease: Duration, limit: Duration },
}

/// Why [`KeyStore::acknowledge`](crate::KeyStore::acknowledge) failed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AcknowledgeError {
    #[error("the request has not completed, so it has no response to acknowledge")]
    NotCompleted,
    #[error("the key belongs to another request: the fingerprints differ")]
    Mismatch,
    #[error("the key is unknown: it was never claimed, or its record has expired")]
    Unknown,
}

/// Why [`KeyStore::restore`](crate::KeyStore::restore) failed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum RestoreError {
    #[error(
        "the snapshot has version {version}, but this program reads versions up to {newest}. Use \
         a newer program"
    )]
    UnknownVersion { version: u8, newest: u8 },
    #[error(
        "the snapshot is truncated: {needed} bytes are needed at byte {at}, and {left} are left"
    )]
    Truncated { at: usize, needed: u64, left: usize },
    #[error("{left} bytes follow the end of the snapshot")]
    Trailing { left: usize },
    /// [`KeyStore::snapshot_without_settings`](crate::KeyStore::snapshot_without_settings) wrote
    /// the bytes.
    #[error("the snapshot has no limits and no policy; pass them to `KeyStore::restore_with`")]
    WithoutSettings,
    /// The policy for [`KeyStore::restore_with`](crate::KeyStore::restore_with) is refused.
    #[error(transparent)]
    Policy(#[from] PolicyError),
    /// A field has a value that no store writes.
    #[error("the snapshot is damaged before byte {at}: {what}")]
    Invalid {
        at: usize,
        /// The rule that is broken.
        what: &'static str,
    },
}

#[doc(hidden)]
impl From<Truncated> for RestoreError {
    fn from(truncated: Truncated) -> Self {
        let Truncated { at, needed, left } = truncated;
        Self::Truncated { at, needed, left }
    }
}
