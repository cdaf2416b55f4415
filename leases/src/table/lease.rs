//! What a lease table answers.

use alloc::string::String;
use core::fmt;
use core::time::Duration;

use quorate_clocks::Instant;

use crate::{FencingToken, Mode};

/// The answer when a lease was granted or renewed.
///
/// A holder does not use `expires_at`, which is on the clock of the table. It computes a deadline
/// on its own clock from `remaining`: see [`SafeUntil`](crate::SafeUntil).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Grant {
    /// The number of this grant. Send it with every write under the lease.
    pub token: FencingToken,
    /// When the lease ends unless it is renewed, on the table's clock.
    pub expires_at: Instant,
    /// The time from the command to `expires_at`.
    pub remaining: Duration,
}

impl Grant {
    pub(super) const fn new(token: FencingToken, expires_at: Instant, now: Instant) -> Self {
        Self {
            token,
            expires_at,
            remaining: expires_at.since(now),
        }
    }
}

/// A lease that is held.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Lease<'a> {
    pub name: &'a str,
    pub owner: &'a str,
    pub token: FencingToken,
    /// The [number of the request](crate::Acquire::request) that was granted. If a table goes back
    /// to an earlier state, it can grant a token twice, and only this number tells the two grants
    /// apart.
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::number"))]
    pub request: u128,
    pub mode: Mode,
    /// When the lease ends unless it is renewed, on the table's clock.
    pub expires_at: Instant,
    /// The time from the query to `expires_at`.
    pub remaining: Duration,
    /// The holder was [asked](crate::LeaseTable::request_yield) to give the lease up.
    pub asked_to_yield: bool,
}

/// The holder of a lease that somebody else asked for.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Holder {
    pub owner: String,
    pub token: FencingToken,
    /// When the lease ends unless it is renewed, on the table's clock.
    pub expires_at: Instant,
    /// The time from the command to `expires_at`. Retry after that.
    pub remaining: Duration,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} with {} for another {:?}, until {}",
            self.owner, self.token, self.remaining, self.expires_at
        )
    }
}

/// A lease that has expired.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Expired {
    pub name: String,
    pub owner: String,
    pub token: FencingToken,
    /// On the table's clock.
    pub expired_at: Instant,
}

/// The state that a request was in when it was [cancelled](crate::LeaseTable::cancel).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Cancelled {
    /// The request was waiting, and has left the queue.
    Left,
    /// The request had been granted, and the grant is released.
    Released(FencingToken),
    /// The request neither waits nor holds the lease: it never arrived, has ended, or was cancelled
    /// before.
    Nothing,
}
