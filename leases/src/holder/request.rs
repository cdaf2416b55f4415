//! Requests of a holder, and their answers.

use core::fmt;
use core::time::Duration;

use quorate_clocks::Incarnation;

use crate::{AcquireError, FencingToken, RenewError};

/// The number of an attempt. Pass it back with the answer.
///
/// A retry is the same request with a new ticket. The deadline of the lease counts from when the
/// answered attempt was sent, so a mix-up would make the lease too long. A holder's tickets start
/// at a random number below 2<sup>30</sup>, and only grow.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{Incarnation, Instant};
/// use quorate_leases::{HolderConfig, LeaseHolder};
///
/// let config = HolderConfig::new(Duration::from_secs(10));
/// let mut holder = LeaseHolder::new(config, Incarnation(1), 7)?;
/// holder.acquire(Instant::from_millis(0));
/// let first = holder.poll_transmit(Instant::from_millis(0)).expect("it wants the lease");
/// let retry = holder.poll_transmit(Instant::from_millis(200)).expect("there was no answer");
/// assert_eq!(first.ask, retry.ask);
/// assert_ne!(first.ticket, retry.ticket);
/// # Ok::<(), quorate_leases::HolderConfigError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Ticket(pub u64);

/// The identity of a request to acquire the lease. All attempts of one request have the same.
///
/// By this id the lock service recognizes a retry, and answers it with the same grant.
///
/// ```
/// use quorate_clocks::Incarnation;
/// use quorate_leases::RequestId;
///
/// let request = RequestId { incarnation: Incarnation(3), number: 1 };
/// assert_eq!(request.as_u128(), (3 << 64) + 1);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RequestId {
    /// The incarnation of the holder.
    pub incarnation: Incarnation,
    /// The number of the request in that incarnation.
    pub number: u64,
}

impl RequestId {
    /// The id as one number, for [`LeaseTable::acquire_once`](crate::LeaseTable::acquire_once).
    pub const fn as_u128(self) -> u128 {
        ((self.incarnation.0 as u128) << 64) | self.number as u128
    }
}

/// A request to send to the lock service now.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct HolderRequest {
    /// Pass it back with the answer.
    pub ticket: Ticket,
    #[allow(missing_docs)]
    pub ask: Ask,
}

/// What a holder requests from the lock service.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Ask {
    Acquire {
        request: RequestId,
        ttl: Duration,
    },
    /// Extend this grant to `ttl` from when the request arrives.
    Renew {
        token: FencingToken,
        ttl: Duration,
    },
    /// End this grant. No work is running under it.
    Release {
        token: FencingToken,
    },
}

/// Why a request of a holder failed.
///
/// It can be converted from the errors of a [`LeaseTable`](crate::LeaseTable). Errors that no retry
/// can solve, such as a name that is too long, become [`Unavailable`](Self::Unavailable), and the
/// holder retries. Check for them before the conversion.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{LeaseTable, Limits, Refusal};
///
/// let mut table = LeaseTable::new(Limits::default());
/// let ttl = Duration::from_secs(10);
/// table.acquire(Instant::from_millis(0), "disk", "ann", ttl)?;
/// let refused = table.acquire(Instant::from_millis(4_000), "disk", "bob", ttl).unwrap_err();
/// let remaining = Duration::from_secs(6);
/// assert_eq!(Refusal::from(&refused), Refusal::Held { remaining });
/// # Ok::<(), quorate_leases::AcquireError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Refusal {
    /// Another grant holds the lease, or a lock delay is running.
    Held {
        /// For how long, unless the other grant is renewed. Zero if that is unknown.
        remaining: Duration,
    },
    /// The grant of this request has ended: it expired, was released or was revoked.
    Ended,
    /// The lock service did not decide: no connection, a timeout, or a full table. The request may
    /// have been executed.
    Unavailable,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Held { remaining } => {
                write!(f, "the lease is held by another grant for {remaining:?}")
            }
            Self::Ended => f.write_str("the grant has ended"),
            Self::Unavailable => f.write_str("the lease service did not decide"),
        }
    }
}

impl From<&AcquireError> for Refusal {
    fn from(error: &AcquireError) -> Self {
        match error {
            AcquireError::Held { holder, .. } => Self::Held {
                remaining: holder.remaining,
            },
            AcquireError::Delayed { remaining, .. } => Self::Held {
                remaining: *remaining,
            },
            AcquireError::Ended { .. } => Self::Ended,
            // This includes requests in the queue: a retry gets the lease when it is their turn.
            _ => Self::Unavailable,
        }
    }
}

impl From<&RenewError> for Refusal {
    fn from(error: &RenewError) -> Self {
        match error {
            RenewError::Superseded { holder, .. } => Self::Held {
                remaining: holder.remaining,
            },
            RenewError::Ended { .. } => Self::Ended,
            _ => Self::Unavailable,
        }
    }
}
