//! A request for a lease, and its answer.

use core::time::Duration;

use quorate_clocks::Instant;

use super::{Grant, SessionId};
use crate::Mode;

/// A request for a lease, for [`LeaseTable::acquire_with`](crate::LeaseTable::acquire_with).
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{Acquire, Acquired, LeaseTable, Limits};
///
/// let mut table = LeaseTable::new(Limits::default());
/// let at = Instant::from_millis;
/// let ttl = Duration::from_secs(10);
///
/// // Ann and Bob read at the same time. Cid wants to write, and waits for both.
/// let ann = table.acquire_with(at(0), &Acquire::new("disk", "ann", ttl).shared())?;
/// let bob = table.acquire_with(at(0), &Acquire::new("disk", "bob", ttl).shared())?;
/// let writer = Acquire::new("disk", "cid", ttl).wait(Duration::from_secs(60));
/// let queued = table.acquire_with(at(1), &writer)?;
/// let Acquired::Queued(place) = queued else { panic!("two are reading") };
/// assert_eq!(place.ahead, 0);
///
/// table.expire(at(10_000));
/// // Cid repeats the request, and learns that it was granted.
/// let again = writer.request(place.request);
/// let granted = table.acquire_with(at(10_001), &again)?.grant().expect("both have expired");
/// assert!(granted.token > bob.grant().unwrap().token);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Acquire<'a> {
    pub name: &'a str,
    pub owner: &'a str,
    /// A number that makes the request safe to retry. By default the table chooses one, which is
    /// enough if the answer cannot get lost.
    ///
    /// Over a network, choose a number and use it for every attempt. **Never use it for another
    /// request of the same owner name**, even after a restart: the second request would get the
    /// grant of the first, or be told that it has ended. Draw the number at random, like a UUID, or
    /// combine a counter with the incarnation of the owner, as [`RequestId`](crate::RequestId)
    /// does. The last 2⁶⁵ numbers are reserved for the table.
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::optional_number"))]
    pub request: Option<u128>,
    /// By default [`Mode::Exclusive`].
    pub mode: Mode,
    pub term: Term,
    /// For how long to wait in the queue if the lease is not free. By default the request does not
    /// wait.
    ///
    /// Each retry with the [same number](Place::request) starts this time again, so a client that
    /// waits has to show that it is alive.
    pub wait: Option<Duration>,
    /// For how long nobody gets the lease after it ended without a release. By default zero. Others
    /// that shared the lease keep it, and more can still join them.
    ///
    /// This gives writes of the old holder time to arrive before those of the new one, at resources
    /// without a fence. It is Chubby's lock-delay (Burrows, OSDI 2006, section 2.4).
    pub lock_delay: Duration,
}

/// How long a lease lasts.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Term {
    /// For this time, or longer if it is renewed.
    Ttl(Duration),
    /// As long as this session.
    Session(SessionId),
}

impl<'a> Acquire<'a> {
    /// Requests `name` for `ttl`, exclusively and without waiting.
    pub const fn new(name: &'a str, owner: &'a str, ttl: Duration) -> Self {
        Self {
            name,
            owner,
            request: None,
            mode: Mode::Exclusive,
            term: Term::Ttl(ttl),
            wait: None,
            lock_delay: Duration::ZERO,
        }
    }

    /// Requests `name` for as long as `session` lasts, exclusively and without waiting.
    pub const fn in_session(name: &'a str, owner: &'a str, session: SessionId) -> Self {
        Self {
            term: Term::Session(session),
            ..Self::new(name, owner, Duration::ZERO)
        }
    }

    /// Sets the [number](Self#structfield.request) that makes the request safe to retry.
    #[must_use]
    pub const fn request(self, request: u128) -> Self {
        Self {
            request: Some(request),
            ..self
        }
    }

    /// Shares the lease with other [`Mode::Shared`] holders.
    #[must_use]
    pub const fn shared(self) -> Self {
        Self {
            mode: Mode::Shared,
            ..self
        }
    }

    /// Waits in the queue for up to `wait`.
    #[must_use]
    pub const fn wait(self, wait: Duration) -> Self {
        Self {
            wait: Some(wait),
            ..self
        }
    }

    /// Sets the [lock delay](Self#structfield.lock_delay).
    #[must_use]
    pub const fn lock_delay(self, lock_delay: Duration) -> Self {
        Self { lock_delay, ..self }
    }
}

/// The answer to [`LeaseTable::acquire_with`](crate::LeaseTable::acquire_with).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[must_use = "the lease is not held if this is `Queued`"]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Acquired {
    Granted(Grant),
    Queued(Place),
}

impl Acquired {
    /// The grant, unless the request waits.
    pub const fn grant(self) -> Option<Grant> {
        match self {
            Self::Granted(grant) => Some(grant),
            Self::Queued(_) => None,
        }
    }
}

/// A place in the queue.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Place {
    /// The number of the request, to [retry](Acquire::request) or
    /// [cancel](crate::LeaseTable::cancel) it.
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::number"))]
    pub request: u128,
    /// The number of requests that are served first.
    pub ahead: u32,
    /// When the request stops waiting unless it is retried, on the table's clock.
    pub until: Instant,
}
