//! The limit on the creations and replacements that a host works on at once.
//!
//! Only the host that drives the work takes a turn. The others answer its calls without one, so two
//! hosts never wait for each other's turns.

use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::calls::Link;

/// The docs of `Groups` name this number.
pub(super) const AT_ONCE: usize = 16;

/// After this time, unfinished work goes to the end of the queue. It also limits each step.
const MAX_LENGTH: Duration = Duration::from_secs(10);

/// Both queues are first in, first out.
pub(super) struct Turns {
    link: Link,
    all: Arc<Semaphore>,
    /// Unfinished work may be stuck, so it gets at most half of the turns.
    further: Arc<Semaphore>,
}

/// Permission to work on one creation or replacement.
pub(super) struct Turn {
    pub(super) ends_at: Instant,
    _permit: OwnedSemaphorePermit,
    _further: Option<OwnedSemaphorePermit>,
}

impl Turns {
    pub(super) fn new(link: Link) -> Self {
        Self {
            link,
            all: Arc::new(Semaphore::new(AT_ONCE)),
            further: Arc::new(Semaphore::new(AT_ONCE / 2)),
        }
    }

    pub(super) fn length(&self) -> Duration {
        self.link.timeout.min(MAX_LENGTH)
    }

    /// Waits for the first turn of new work.
    pub(super) async fn first(&self) -> Turn {
        self.take(None).await
    }

    /// Waits for another turn. The caller must have dropped its last one.
    pub(super) async fn further(&self) -> Turn {
        self.take(Some(acquire(&self.further).await)).await
    }

    async fn take(&self, further: Option<OwnedSemaphorePermit>) -> Turn {
        let permit = acquire(&self.all).await;
        Turn {
            ends_at: self.link.env.now().saturating_add(self.length()),
            _permit: permit,
            _further: further,
        }
    }
}

async fn acquire(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    let permit = Arc::clone(semaphore).acquire_owned().await;
    permit.expect("nothing closes the semaphore")
}
