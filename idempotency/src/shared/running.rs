//! The guard of an attempt.

use alloc::boxed::Box;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;

use super::SharedCompleteError;
use super::shard::{Inner, Shard, Ticket};
use crate::sync::Arc;
use crate::{
    Attempt, AttemptToken, Class, CompleteError, Completion, ExtendError, FailError, Key, StepError,
};

/// What happens to an attempt whose [guard](Running) is dropped by a panic, by the cancellation of
/// a future or by an early return. Set it with [`Running::on_drop`].
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum OnDrop {
    /// The attempt counts as running until its lease expires. Then another request can take over,
    /// in doubt. This is the safe choice, since the work may still be under way, for example at a
    /// bank.
    #[default]
    Lease,
    /// The attempt [fails](Running::fail), and a retry can run at once. Choose this only while the
    /// work has had no effect, for example while the request is validated.
    Free,
    /// A retry can take over at once, in doubt. Choose this if the work certainly ends with the
    /// guard.
    InDoubt,
}

/// An attempt that runs. Do the work, then call [`complete`](Self::complete) or
/// [`fail`](Self::fail).
///
/// **Dropping the guard does not free the key**, unless you say so with [`on_drop`](Self::on_drop).
///
/// ```
/// use bytes::Bytes;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{
///     Class, Fingerprint, Key, Limits, OnDrop, Policy, Request, Running, SharedClaim, SharedStore,
/// };
///
/// fn place(order: &str) -> Result<String, String> {
///     Ok(format!("placed {order}"))
/// }
///
/// fn handle(mut running: Running, order: &str, now: Instant) -> Result<(), Box<dyn std::error::Error>> {
///     // Nothing has happened yet, so a panic here may free the key.
///     running.on_drop(OnDrop::Free);
///     if order.is_empty() {
///         running.complete(now, Class::Rejection, Bytes::from_static(b"the order is empty"))?;
///         return Ok(());
///     }
///     // From here on, the order may have been placed.
///     running.on_drop(OnDrop::Lease);
///     let placed = place(order)?;
///     running.complete(now, Class::Success, placed.into())?;
///     Ok(())
/// }
///
/// let store = SharedStore::new(Limits::default(), Policy::default(), 8)?;
/// let key = Key::new("tenant-7", "order-4711")?;
/// let now = Instant::from_millis(1_000);
/// let SharedClaim::Run(running) = store.claim(now, Request::new(&key, Fingerprint(7)))? else {
///     panic!("the key is new")
/// };
/// handle(running, "two books", now)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "if this is dropped, the request counts as running until its lease expires"]
pub struct Running {
    shard: Arc<Shard>,
    ticket: Ticket,
    attempt: Attempt,
    when_dropped: WhenDropped,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum WhenDropped {
    Is(OnDrop),
    /// The attempt is in doubt and not accepted yet, so it has done nothing.
    Decline,
    /// The attempt has ended.
    Nothing,
}

impl Running {
    pub(super) const fn new(shard: Arc<Shard>, ticket: Ticket, attempt: Attempt) -> Self {
        Self {
            shard,
            ticket,
            attempt,
            when_dropped: WhenDropped::Is(OnDrop::Lease),
        }
    }

    pub(super) fn in_doubt(mut self) -> Self {
        self.when_dropped = WhenDropped::Decline;
        self
    }

    pub(super) fn accepted(mut self) -> Self {
        self.when_dropped = WhenDropped::Is(OnDrop::Lease);
        self
    }

    /// The attempt as it was claimed. [`Attempt::until`] does not change when the lease is
    /// [extended](Self::extend).
    pub const fn attempt(&self) -> Attempt {
        self.attempt
    }

    /// The attempt's token, to fence what the request changes.
    pub const fn token(&self) -> AttemptToken {
        self.ticket.token
    }

    /// The key.
    pub const fn key(&self) -> &Key {
        &self.ticket.key
    }

    /// Sets what happens if this guard is dropped. Default: [`OnDrop::Lease`].
    pub const fn on_drop(&mut self, on_drop: OnDrop) {
        self.when_dropped = WhenDropped::Is(on_drop);
    }

    /// Stores the outcome, and wakes the tasks that [wait](crate::Waiting) for it. See
    /// [`KeyStore::complete`](crate::KeyStore::complete).
    ///
    /// # Errors
    ///
    /// [`SharedCompleteError::ResponseTooLarge`] returns the attempt, which still runs. After any
    /// other error the attempt has ended. Do not send its response to the client then:
    /// [claim](crate::SharedStore::claim) the key again to get the one that counts.
    pub fn complete(
        mut self,
        now: Instant,
        class: Class,
        response: Bytes,
    ) -> Result<Completion, SharedCompleteError> {
        let Ticket { key, token, .. } = &self.ticket;
        let mut inner = self.shard.lock();
        let completed = inner.store.complete(now, key, *token, class, response);
        if let Err(CompleteError::ResponseTooLarge { limit, response }) = completed {
            drop(inner);
            return Err(SharedCompleteError::ResponseTooLarge {
                limit,
                response,
                running: Box::new(self),
            });
        }
        let wakes = self.shard.end(&mut inner, &self.ticket);
        drop(inner);
        self.when_dropped = WhenDropped::Nothing;
        if let Some(wakes) = wakes {
            wakes.wake();
        }
        completed.map_err(SharedCompleteError::Ended)
    }

    /// Ends an attempt that had no effect besides its recorded [steps](Self::step). A retry can run
    /// at once. See [`KeyStore::fail`](crate::KeyStore::fail).
    ///
    /// # Errors
    ///
    /// Fails if the attempt has ended.
    pub fn fail(mut self, now: Instant) -> Result<(), FailError> {
        self.end(|inner, ticket| inner.store.fail(now, &ticket.key, ticket.token))
    }

    /// Records that a step of the work is done, and all steps before it. See
    /// [`KeyStore::step`](crate::KeyStore::step).
    ///
    /// # Errors
    ///
    /// Fails if another attempt took over (stop then), if the attempt has ended, or if a later step
    /// was recorded before.
    pub fn step(&self, now: Instant, step: u64) -> Result<(), StepError> {
        let Ticket { key, token, .. } = &self.ticket;
        self.shard.lock().store.step(now, key, *token, step)
    }

    /// Extends the lease to at least `lease` from `now`. Returns when it expires. See
    /// [`KeyStore::extend`](crate::KeyStore::extend).
    ///
    /// # Errors
    ///
    /// Fails if another attempt took over (stop then), if the attempt has ended, if `lease` is zero
    /// or too long, or if the lease had expired and the store is full.
    pub fn extend(&self, now: Instant, lease: Duration) -> Result<Instant, ExtendError> {
        let Ticket { key, token, .. } = &self.ticket;
        self.shard.lock().store.extend(now, key, *token, lease)
    }

    /// Ends the attempt with `end`. Wakes the tasks that wait for it after the lock is released.
    fn end<T>(&mut self, end: impl FnOnce(&mut Inner, &Ticket) -> T) -> T {
        self.when_dropped = WhenDropped::Nothing;
        let mut inner = self.shard.lock();
        let ended = end(&mut inner, &self.ticket);
        let wakes = self.shard.end(&mut inner, &self.ticket);
        drop(inner);
        if let Some(wakes) = wakes {
            wakes.wake();
        }
        ended
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        match self.when_dropped {
            WhenDropped::Nothing | WhenDropped::Is(OnDrop::Lease) => {}
            WhenDropped::Decline | WhenDropped::Is(OnDrop::Free) => {
                // `drop` has no clock. With `ORIGIN`, the store uses the latest time that it knows.
                let fail = |inner: &mut Inner, ticket: &Ticket| {
                    inner.store.fail(Instant::ORIGIN, &ticket.key, ticket.token)
                };
                // If the attempt has ended already, there is nothing to free.
                let _ = self.end(fail);
            }
            WhenDropped::Is(OnDrop::InDoubt) => {
                self.end(|inner, ticket| inner.store.abandon(&ticket.key, ticket.token));
            }
        }
    }
}

impl fmt::Debug for Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Running")
            .field("key", &self.ticket.key)
            .field("attempt", &self.attempt)
            .field("on_drop", &self.when_dropped)
            .finish_non_exhaustive()
    }
}
