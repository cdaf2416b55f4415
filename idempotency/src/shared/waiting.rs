//! Waits for the answer of a request that runs.

use core::fmt;
use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll};
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;

use super::join::Join;
use super::shard::{Entered, Shard, Ticket};
use crate::store::AttemptState;
use crate::sync::Arc;
use crate::{AttemptToken, Key};

/// The result of [`Waiting`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Joined {
    /// The request has completed. Answer with this response.
    Replay(Bytes),
    /// The request has completed, and its response is not kept. Do not run it again.
    AlreadyApplied,
    /// The attempt ended without an answer, or another one took over.
    /// [Claim](crate::SharedStore::claim) the key again.
    AskAgain,
    /// Too many tasks wait already. Tell the client to retry later.
    Crowded {
        /// [`SharedOptions::waiting`](crate::SharedOptions::waiting).
        limit: u64,
    },
}

impl Joined {
    pub(super) fn of(standing: AttemptState) -> Self {
        match standing {
            AttemptState::Completed(Some(response)) => Self::Replay(response),
            AttemptState::Completed(None) => Self::AlreadyApplied,
            AttemptState::Runs | AttemptState::Ended => Self::AskAgain,
        }
    }
}

/// Another attempt runs the request. Await its answer, or tell the client to retry
/// [later](Self::retry_after).
///
/// This future works with any executor. It is ready when the other attempt completes, fails, is
/// dropped with another [`OnDrop`](crate::OnDrop) than `Lease`, or is taken over. You can drop it
/// at any time.
///
/// **Use a timeout.** The future reads no clock, and a crashed attempt never ends by itself. After
/// [`retry_after`](Self::retry_after) the lease has expired: claim the key again, which takes over.
/// `examples/threads.rs` in the repository shows this without an async runtime.
///
/// ```
/// use std::pin::pin;
/// use std::task::{Context, Poll, Waker};
/// use bytes::Bytes;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{
///     Class, Fingerprint, Joined, Key, Limits, Policy, Request, SharedClaim, SharedStore,
/// };
///
/// let store = SharedStore::new(Limits::default(), Policy::default(), 8)?;
/// let key = Key::new("tenant-7", "order-4711")?;
/// let request = Request::new(&key, Fingerprint(7));
/// let now = Instant::from_millis(1_000);
///
/// let SharedClaim::Run(running) = store.claim(now, request)? else { panic!("the key is new") };
/// // The client sends the request again while the first one runs.
/// let SharedClaim::InProgress(waiting) = store.claim(now, request)? else { panic!("it runs") };
///
/// let mut waiting = pin!(waiting);
/// let mut context = Context::from_waker(Waker::noop());
/// assert_eq!(waiting.as_mut().poll(&mut context), Poll::Pending);
/// running.complete(now, Class::Success, Bytes::from_static(b"placed"))?;
/// let joined = Joined::Replay(Bytes::from_static(b"placed"));
/// assert_eq!(waiting.as_mut().poll(&mut context), Poll::Ready(joined));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use = "a future does nothing unless it is polled; without waiting, tell the client when to \
              retry"]
pub struct Waiting {
    shard: Arc<Shard>,
    ticket: Ticket,
    until: Instant,
    retry_after: Duration,
    state: State,
}

enum State {
    New,
    /// Waits for the attempt, with this task number.
    Waits(Arc<Join>, u64),
    Done(Joined),
}

impl Waiting {
    pub(super) const fn new(
        shard: Arc<Shard>,
        ticket: Ticket,
        until: Instant,
        retry_after: Duration,
    ) -> Self {
        Self {
            shard,
            ticket,
            until,
            retry_after,
            state: State::New,
        }
    }

    /// The key.
    pub const fn key(&self) -> &Key {
        &self.ticket.key
    }

    /// The other attempt.
    pub const fn token(&self) -> AttemptToken {
        self.ticket.token
    }

    /// When the lease of the other attempt expires, unless it is extended.
    pub const fn until(&self) -> Instant {
        self.until
    }

    /// Time from the claim until the lease expires. Stop waiting after it, and claim the key again.
    pub const fn retry_after(&self) -> Duration {
        self.retry_after
    }
}

impl Future for Waiting {
    type Output = Joined;

    /// Returns the same result again if it is polled after it was ready.
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Joined> {
        let waiting = self.get_mut();
        let told = match &waiting.state {
            State::Done(told) => return Poll::Ready(told.clone()),
            State::Waits(join, number) => match join.poll(*number, context.waker().clone()) {
                Poll::Ready(told) => told,
                Poll::Pending => return Poll::Pending,
            },
            State::New => {
                let waker = context.waker().clone();
                match waiting.shard.enter(&waiting.ticket, waker) {
                    Entered::Told(told) => told,
                    Entered::Waits(join, number) => {
                        waiting.state = State::Waits(join, number);
                        return Poll::Pending;
                    }
                }
            }
        };
        waiting.state = State::Done(told.clone());
        Poll::Ready(told)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if let State::Waits(join, number) = &self.state {
            self.shard.leave(&self.ticket, join, *number);
        }
    }
}

impl fmt::Debug for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Waiting")
            .field("key", &self.ticket.key)
            .field("token", &self.ticket.token)
            .field("until", &self.until)
            .finish_non_exhaustive()
    }
}
