//! The handles of a held lease, for the work that runs under it.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use quorate_cells::Fencing;
use quorate_cells::driver::OwnClock;
use quorate_clocks::Instant;
use quorate_leases::{EndReason, FencingToken, LeaseFlag, Pass};
use tokio::sync::watch;

use crate::Lost;
use crate::clock::sleep_until;

/// A lease that this process holds and renews, until it is released or dropped.
///
/// Dropping it releases the lease in the background, also after a panic. If the process exits
/// before that, the lease expires by itself. To be sure, use [`release`](Self::release).
///
/// Its [`Term`] has the token, and says whether the lease is still held.
#[derive(Debug)]
#[must_use = "dropping a lease releases it"]
pub struct Lease {
    term: Term,
    /// Closed to release the lease.
    guard: watch::Receiver<()>,
}

impl Lease {
    pub(crate) const fn new(term: Term, guard: watch::Receiver<()>) -> Self {
        Self { term, guard }
    }

    /// Releases the lease, and returns when the next holder can get it. If the store does not
    /// answer, that is when the lease has expired. A lease that was
    /// [revoked](crate::Leases::revoke) stays blocked for the time that it had left.
    ///
    /// Everything that works under the lease must have ended before: threads and tasks that it
    /// started, too.
    pub async fn release(self) {
        let Self { mut term, guard } = self;
        drop(guard);
        while term.until.changed().await.is_ok() {}
    }
}

impl Deref for Lease {
    type Target = Term;

    fn deref(&self) -> &Term {
        &self.term
    }
}

/// One uninterrupted time of holding a lease. Clone it for each thread and task that works under
/// the lease.
///
/// A term that has ended does not come back. A clone does not keep the lease: only the [`Lease`]
/// does.
#[derive(Clone, Debug)]
pub struct Term {
    pub(crate) name: Arc<str>,
    pub(crate) pass: Pass,
    pub(crate) grant: u128,
    pub(crate) ttl: Duration,
    pub(crate) flag: LeaseFlag,
    pub(crate) clock: OwnClock,
    pub(crate) until: watch::Receiver<Until>,
}

/// When to look at the flag again, which alone says whether a term has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Until {
    pub(crate) deadline: Instant,
    pub(crate) ended: Option<EndReason>,
}

impl Until {
    /// Before the first term.
    pub(crate) const NEVER: Self = Self {
        deadline: Instant::ORIGIN,
        ended: None,
    };
}

impl Term {
    /// The number of this term, which is larger than those of all terms before. Send it with every
    /// write, so that a fence can refuse the writes of earlier holders.
    pub const fn token(&self) -> FencingToken {
        self.pass.token()
    }

    /// A random number that identifies this term.
    ///
    /// If the store loses writes and its clock goes back too, two terms can have the same
    /// [`token`](Self::token). A fence that also compares this number admits only one of them, as
    /// `cells.fence(&term)` of the SQL stores does.
    pub const fn grant(&self) -> u128 {
        self.grant
    }

    /// Whether the lease is still held. Costs no more than reading the clock, and needs no runtime.
    ///
    /// The process can be paused right after this check. Only a fence refuses a write that comes
    /// too late.
    #[must_use = "the work must stop if this is `false`"]
    pub fn is_held(&self) -> bool {
        self.flag.allows(&self.pass, self.clock.now())
    }

    /// Waits until the lease is not held any more.
    pub async fn lost(&self) -> Lost {
        let mut until = self.until.clone();
        loop {
            let Until { deadline, ended } = *until.borrow_and_update();
            if !self.is_held() {
                return Lost {
                    name: self.name.to_string(),
                    token: self.token(),
                    why: ended.unwrap_or(EndReason::Lapsed),
                };
            }
            tokio::select! {
                () = sleep_until(&self.clock, deadline) => {}
                _ = until.changed() => {}
            }
        }
    }

    /// Runs `work` while the lease is held, and drops it as soon as the lease is lost.
    ///
    /// Dropping a future does not stop the threads and tasks that it has started. Let them check
    /// [`is_held`](Self::is_held), and wait for their end before the [`Lease`] is dropped.
    ///
    /// # Errors
    ///
    /// [`Lost`] if the lease ended before the work did. The work may have been done in part.
    pub async fn run_while_held<T>(&self, work: impl Future<Output = T>) -> Result<T, Lost> {
        tokio::select! {
            // The work must not take another step after the end.
            biased;
            lost = self.lost() => Err(lost),
            done = work => Ok(done),
        }
    }
}

impl Fencing for Term {
    fn fencing(&self) -> (&str, u64, u128) {
        (&self.name, self.token().0, self.grant)
    }

    fn ttl(&self) -> Duration {
        self.ttl
    }
}
