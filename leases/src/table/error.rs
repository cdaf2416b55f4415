//! Why a lease table refuses a command.

use alloc::string::String;
use core::time::Duration;

use quorate_clocks::Instant;
use thiserror::Error;

use super::{Holder, SessionId, StealPolicy};
use crate::FencingToken;

/// Why a lease was not granted. The table is unchanged.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{AcquireError, LeaseTable, Limits};
///
/// let mut table = LeaseTable::new(Limits::default());
/// let now = Instant::from_millis(0);
/// let ttl = Duration::from_secs(10);
/// table.acquire(now, "disk", "ann", ttl)?;
/// let refused = table.acquire(Instant::from_millis(4_000), "disk", "bob", ttl).unwrap_err();
/// assert_eq!(
///     refused.to_string(),
///     "lease \"disk\" is held by \"ann\" with #1 for another 6s, until 10.000000s. Retry then",
/// );
/// let AcquireError::Held { holder, .. } = refused else { panic!("{refused}") };
/// assert_eq!(holder.remaining, Duration::from_secs(6));
/// # Ok::<(), AcquireError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AcquireError {
    /// Somebody holds the lease. That can be the same owner, by another request.
    #[error("lease {name:?} is held by {holder}. Retry then")]
    Held { name: String, holder: Holder },
    /// This request was granted before, and that grant has ended. Stop, or send a new request.
    #[error(
        "this request was granted lease {name:?} with {token} before, and that grant has ended. \
         Use a new request number"
    )]
    Ended { name: String, token: FencingToken },
    /// The lease could be shared or is free, but other requests wait for it.
    #[error(
        "{ahead} requests wait for lease {name:?}. Join the queue with `Acquire::wait`, or retry \
         later"
    )]
    Waiting {
        name: String,
        /// The number of requests that are served first.
        ahead: u32,
    },
    /// The last holder did not release the lease, and its lock delay is running.
    #[error(
        "lease {name:?} was not released by its last holder and is blocked for another \
         {remaining:?}, until {until}. Retry then"
    )]
    Delayed {
        name: String,
        /// The end of the delay, on the table's clock.
        until: Instant,
        /// The time from the command to `until`.
        remaining: Duration,
    },
    /// The queue of this name, or all queues together, are full.
    #[error(
        "cannot queue for lease {name:?}: {waiting} requests wait, the limit is {max}. Retry \
         later, or raise `max_waiting` or `max_waiting_per_name`"
    )]
    QueueFull {
        name: String,
        waiting: usize,
        max: usize,
    },
    /// The session for the lease has ended or never existed.
    #[error(
        "cannot bind lease {name:?} to {session}, which has ended or never existed. Open a new \
         session"
    )]
    NoSession { name: String, session: SessionId },
    /// [`Acquire::wait`](super::Acquire::wait) is longer than
    /// [`Limits::max_wait`](super::Limits::max_wait).
    #[error("cannot wait for {asked:?}: the limit is {max:?}. Wait for less, and retry")]
    Wait { asked: Duration, max: Duration },
    /// The lock delay is longer than [`Limits::max_lock_delay`](super::Limits::max_lock_delay).
    #[error("a lock delay of {asked:?} is too long: the limit is {max:?}")]
    LockDelay { asked: Duration, max: Duration },
    /// The time to live is outside the limits.
    #[error("a time to live of {ttl:?} is outside the limits: use {min:?} to {max:?}")]
    Ttl {
        ttl: Duration,
        min: Duration,
        max: Duration,
    },
    /// The name is empty or too long.
    #[error("the name of the lease has {bytes} bytes: use 1 to {max}")]
    Name { bytes: usize, max: usize },
    /// The owner is empty or too long.
    #[error("the owner of the lease has {bytes} bytes: use 1 to {max}")]
    Owner { bytes: usize, max: usize },
    /// The table is full of leases that are held or waited for.
    #[error(
        "no room for lease {name:?}: {max} leases are held or waited for, which is the limit. \
         Release one, or raise `max_leases`"
    )]
    Full { name: String, max: usize },
    /// The table has granted the largest token, and cannot grant anything more.
    #[error(
        "cannot grant lease {name:?}: the last fencing token, {}, is used. Start a new table, and \
         new fences",
        FencingToken(u64::MAX)
    )]
    TokensExhausted { name: String },
}

/// Why a lease was not renewed. The table is unchanged.
///
/// After [`Ended`](Self::Ended) or [`Superseded`](Self::Superseded) the caller holds nothing. It
/// must stop its work under the lease. To go on, it needs a new grant with a new token.
#[derive(Clone, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum RenewError {
    /// This grant expired, was released or never existed. Nobody holds the lease.
    #[error(
        "lease {name:?} with {token} has ended, and nobody holds it. Stop, and acquire it again"
    )]
    Ended { name: String, token: FencingToken },
    /// Another grant holds the lease.
    #[error("lease {name:?} with {token} is lost: it is held by {holder}. Stop")]
    Superseded {
        name: String,
        /// The token that was presented.
        token: FencingToken,
        holder: Holder,
    },
    /// The lease belongs to a session. Keep the session alive instead.
    #[error(
        "lease {name:?} with {token} lasts as long as {session}. Call `keep_alive` for that \
         session"
    )]
    OfSession {
        name: String,
        token: FencingToken,
        session: SessionId,
    },
    /// The time to live is outside the limits.
    #[error("a time to live of {ttl:?} is outside the limits: use {min:?} to {max:?}")]
    Ttl {
        ttl: Duration,
        min: Duration,
        max: Duration,
    },
}

/// Why there was nothing to release. The table is unchanged, and the caller holds nothing.
#[derive(Clone, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum ReleaseError {
    /// This grant expired or never existed. Nobody holds the lease.
    #[error(
        "lease {name:?} with {token} has ended, and nobody holds it. Stop, and acquire it again"
    )]
    Ended { name: String, token: FencingToken },
    /// Another grant holds the lease, and keeps it.
    #[error("lease {name:?} with {token} is lost: it is held by {holder}. Stop")]
    Superseded {
        name: String,
        /// The token that was presented.
        token: FencingToken,
        holder: Holder,
    },
}

/// Why a session was not opened, kept alive or closed. The table is unchanged.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionError {
    /// The session has ended with all its leases, or never existed.
    #[error(
        "{session} has ended with all its leases, or never existed. Stop, open a new session, and \
         acquire again"
    )]
    Ended { session: SessionId },
    /// There are too many sessions.
    #[error("cannot open a session: the limit is {max}. Close one, or raise `max_sessions`")]
    Full { max: usize },
    /// The time to live is outside the limits.
    #[error("a time to live of {ttl:?} is outside the limits: use {min:?} to {max:?}")]
    Ttl {
        ttl: Duration,
        min: Duration,
        max: Duration,
    },
}

/// Why a lease was not stolen. The table is unchanged.
#[derive(Clone, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum StealError {
    /// The grant `seen` does not hold the lease.
    #[error("lease {name:?} is not held with {seen}, but {}", current(holder.as_ref()))]
    NotHeldBy {
        name: String,
        /// The token that was presented.
        seen: FencingToken,
        /// The current holder, if there is one.
        holder: Option<Holder>,
    },
    /// The policy of the table does not allow it.
    #[error("{owner:?} may not steal lease {name:?}: `Limits::steal` is {policy:?}")]
    NotAllowed {
        name: String,
        /// Who tried to steal the lease.
        owner: String,
        policy: StealPolicy,
    },
    /// The request would fail even if the lease were free.
    #[error(transparent)]
    Refused(#[from] AcquireError),
}

fn current(holder: Option<&Holder>) -> String {
    match holder {
        Some(holder) => alloc::format!("by {holder}. Decide again with that token"),
        None => "is free. Acquire it".into(),
    }
}

/// There was nothing to revoke: this grant does not hold the lease.
#[derive(Clone, Debug, Eq, PartialEq, Error)]
#[error("nothing to revoke: lease {name:?} is not held with {token}")]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RevokeError {
    pub name: String,
    pub token: FencingToken,
}

/// Why a name is not watched. The table is unchanged.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum WatchError {
    /// The session has ended or never existed.
    #[error("cannot watch with {session}, which has ended or never existed. Open a new session")]
    NoSession { session: SessionId },
    /// The name is empty or too long.
    #[error("the name of the lease has {bytes} bytes: use 1 to {max}")]
    Name { bytes: usize, max: usize },
    /// There are too many watches.
    #[error("cannot watch: the limit is {max} watches. End one, or raise `max_watches`")]
    Full { max: usize },
}
