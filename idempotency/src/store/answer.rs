//! The answers of a store.

use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;

use crate::Fingerprint;

/// What to do with a request. Returned by [`KeyStore::claim`](crate::KeyStore::claim).
///
/// ```
/// use quorate_idempotency::Claim;
///
/// fn http_status(claim: &Claim) -> u16 {
///     match claim {
///         Claim::Run(_) | Claim::TakeOver(_) => 200, // or the status that the work returns
///         Claim::Replay(_) => 200,                   // or the status of the first response
///         Claim::AlreadyApplied => 204,
///         Claim::InProgress { .. } => 409, // with `Retry-After`
///         Claim::Mismatch { .. } => 422,
///         Claim::TooOld { .. } => 410,
///     }
/// }
/// # let _ = http_status;
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[must_use = "the request may run only if this is `Run` or `TakeOver`"]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Claim {
    /// Run the request, then call [`complete`](crate::KeyStore::complete) with the attempt's token.
    Run(Attempt),
    /// An earlier attempt did not report its outcome and may have taken effect. Run the request
    /// only if that is safe.
    TakeOver(InDoubt),
    /// The request has run. Answer with this response.
    Replay(Bytes),
    /// The request has run, and its response is not kept. Do not run it again. Tell the client that
    /// it is done.
    AlreadyApplied,
    /// Another attempt runs the request. Tell the client to retry later.
    InProgress {
        /// The other attempt.
        token: AttemptToken,
        /// When the lease of the other attempt expires, unless it is extended.
        until: Instant,
        /// Time until the lease expires. The answer may be there sooner.
        retry_after: Duration,
    },
    /// The key was used for another request: the fingerprints differ. Do not run this one.
    Mismatch {
        /// The fingerprint of the other request.
        stored: Fingerprint,
        /// Whether the other request has completed. If `false`, it may have taken effect or not.
        applied: bool,
    },
    /// The request may have run and been forgotten. Do not run it.
    ///
    /// This happens only to requests that carry the [creation time of their
    /// key](crate::Request::born_at).
    ///
    /// With [`aged_at`](crate::Request::aged_at), this answer is not final. If the server's wall
    /// clock was ahead, a request that never ran can still run once that clock is corrected.
    TooOld {
        /// The earliest creation time with which an unknown key can still run.
        horizon: Instant,
    },
}

/// Permission to run a request.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Attempt {
    /// Identifies the attempt in later calls. It is also a fencing token for the resources that the
    /// request changes: a later attempt has a larger one.
    pub token: AttemptToken,
    /// The number of this attempt at the key, from 1.
    pub number: u32,
    /// The highest step that an earlier attempt recorded with
    /// [`KeyStore::step`](crate::KeyStore::step), or 0. Continue after it.
    pub reached: u64,
    /// When the lease expires. From then on another request with this key may take over.
    pub until: Instant,
}

/// Permission to run a request that may have taken effect already.
///
/// An earlier attempt let its lease expire or reported
/// [`Class::Indeterminate`](crate::Class::Indeterminate). Its recorded steps are done. All after
/// them may be done, half done or not done, and the attempt may still be at work.
///
/// Call [`accept`](Self::accept) only if one of these holds:
///
/// * every call to another service carries an idempotency key that is the same in all attempts,
///   such as [`Key::downstream`](crate::Key::downstream);
/// * every resource that the request changes checks the attempt's token, so the earlier attempt is
///   refused;
/// * you have checked that the work is not done, and the earlier attempt has certainly ended.
///
/// Otherwise let the attempt [fail](crate::KeyStore::fail), and have a person look at the request.
/// The next request with this key is in doubt again.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{Claim, Fingerprint, Key, KeyStore, Limits, Request};
///
/// let mut store = KeyStore::new(Limits::default());
/// let key = Key::new("tenant-7", "order-4711")?;
/// let request = Request::new(&key, Fingerprint(7)).lease(Duration::from_secs(10));
/// assert!(matches!(store.claim(Instant::from_millis(0), request)?, Claim::Run(_)));
///
/// // The attempt crashes, and its lease expires.
/// let Claim::TakeOver(in_doubt) = store.claim(Instant::from_millis(10_000), request)? else {
///     panic!("nobody completed the request")
/// };
/// // Every attempt sends this key to the bank, which charges it once.
/// let bank_key = key.downstream(1);
/// let attempt = in_doubt.accept();
/// assert_eq!(attempt.number, 2);
/// # let _ = bank_key;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[must_use]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct InDoubt {
    pub(crate) attempt: Attempt,
}

impl InDoubt {
    /// Returns the attempt. Call this only if it is safe to do the work twice: see [`InDoubt`].
    pub const fn accept(self) -> Attempt {
        self.attempt
    }

    /// The highest recorded step, or 0. The work is done up to this step and in doubt after it.
    pub const fn reached(&self) -> u64 {
        self.attempt.reached
    }

    /// The attempt's token, to fence off the earlier attempts before you [`accept`](Self::accept),
    /// or to let this one [fail](crate::KeyStore::fail).
    pub const fn token(&self) -> AttemptToken {
        self.attempt.token
    }
}

/// What the store kept of an outcome. Returned by
/// [`KeyStore::complete`](crate::KeyStore::complete).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Completion {
    /// Retries get the response, or [`Claim::AlreadyApplied`].
    Kept {
        /// The end of the retention. A key that carries its creation time may be kept longer.
        until: Instant,
    },
    /// The attempt had completed before. Nothing has changed, and the first response counts.
    Repeated,
    /// A retry can run at once. It continues after the recorded steps.
    Resumes,
    /// The key is free. A retry can run at once.
    Freed,
    /// A retry can take over at once, in doubt.
    InDoubt,
}

/// What [`KeyStore::expire_some`](crate::KeyStore::expire_some) did.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Forgotten {
    /// Number of keys and tombstones whose memory was freed.
    pub forgotten: u64,
    /// Whether all expired memory is freed. If `false`, call again.
    pub is_done: bool,
}

/// Identifies an attempt. Later attempts have larger tokens, and a store never issues one twice,
/// even after it was restored from a snapshot.
///
/// ```
/// use quorate_idempotency::AttemptToken;
///
/// assert!(AttemptToken(7) < AttemptToken(8));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct AttemptToken(pub u64);

impl fmt::Display for AttemptToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "attempt {}", self.0)
    }
}
