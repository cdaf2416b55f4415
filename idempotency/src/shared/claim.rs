//! The answers of a shared store.

use core::fmt;

use bytes::Bytes;
use quorate_clocks::Instant;

use super::{Running, Waiting};
use crate::{AttemptToken, Fingerprint, Key};

/// What to do with a request. Returned by [`SharedStore::claim`](crate::SharedStore::claim).
#[derive(Debug)]
#[must_use = "if this is dropped, the request counts as running until its lease expires"]
pub enum SharedClaim {
    /// Run the request, then [`complete`](Running::complete) it.
    Run(Running),
    /// An earlier attempt did not report its outcome and may have taken effect. Run the request
    /// only if that is safe.
    TakeOver(SharedInDoubt),
    /// The request has run. Answer with this response.
    Replay(Bytes),
    /// The request has run, and its response is not kept. Do not run it again. Tell the client that
    /// it is done.
    AlreadyApplied,
    /// Another attempt runs the request. Wait for its answer, or tell the client to retry later.
    InProgress(Waiting),
    /// The key was used for another request: the fingerprints differ. Do not run this one.
    Mismatch {
        /// The fingerprint of the other request.
        stored: Fingerprint,
        /// Whether the other request has completed. If `false`, it may have taken effect or not.
        applied: bool,
    },
    /// The request may have run and been forgotten. Do not run it. See
    /// [`Claim::TooOld`](crate::Claim::TooOld).
    TooOld {
        /// The earliest creation time with which an unknown key can still run.
        horizon: Instant,
    },
}

/// Permission to run a request that may have taken effect already.
///
/// Call [`accept`](Self::accept) only if it is safe to do the work twice:
/// [`InDoubt`](crate::InDoubt) says when. If you drop this instead, nothing runs, and the next
/// request can take over at once.
///
/// ```
/// use core::time::Duration;
/// use bytes::Bytes;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{
///     Class, Fingerprint, Key, Limits, Policy, Request, SharedClaim, SharedStore,
/// };
///
/// let store = SharedStore::new(Limits::default(), Policy::default(), 8)?;
/// let key = Key::new("tenant-7", "order-4711")?;
/// let request = Request::new(&key, Fingerprint(7)).lease(Duration::from_secs(10));
/// let at = |seconds: u64| Instant::from_millis(1_000 * seconds);
///
/// let SharedClaim::Run(slow) = store.claim(at(0), request)? else { panic!("the key is new") };
/// let SharedClaim::TakeOver(in_doubt) = store.claim(at(10), request)? else {
///     panic!("the lease has expired")
/// };
/// // Every attempt sends this key to the bank, which charges it once.
/// let bank_key = in_doubt.key().downstream(1);
/// let second = in_doubt.accept();
/// second.complete(at(11), Class::Success, Bytes::from_static(b"charged"))?;
///
/// // The first attempt was only slow. It cannot change the answer.
/// assert!(slow.complete(at(12), Class::Success, Bytes::new()).is_err());
/// # let _ = bank_key;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "if this is dropped, the request does not run, and the next one takes over"]
pub struct SharedInDoubt {
    running: Running,
}

impl SharedInDoubt {
    pub(super) const fn new(running: Running) -> Self {
        Self { running }
    }

    /// Returns the attempt. Call this only if it is safe to do the work twice: see
    /// [`InDoubt`](crate::InDoubt).
    pub fn accept(self) -> Running {
        self.running.accepted()
    }

    /// The highest recorded step, or 0. The work is done up to this step and in doubt after it.
    pub const fn reached(&self) -> u64 {
        self.running.attempt().reached
    }

    /// The attempt's token, to fence off the earlier attempts before you [`accept`](Self::accept).
    pub const fn token(&self) -> AttemptToken {
        self.running.token()
    }

    /// The key.
    pub const fn key(&self) -> &Key {
        self.running.key()
    }
}

impl fmt::Debug for SharedInDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedInDoubt")
            .field("key", self.key())
            .field("token", &self.token())
            .field("reached", &self.reached())
            .finish()
    }
}
