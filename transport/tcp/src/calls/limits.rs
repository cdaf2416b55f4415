//! The limits of calls, and the memory that open calls hold.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The largest request.
pub(super) const REQUEST_BYTES: usize = 16 << 20;

/// The largest answer.
pub(super) const ANSWER_BYTES: usize = 32 << 20;

/// An open call counts as at least this many bytes. So the limits on bytes also limit the number of
/// calls, and a small answer always has room.
pub(super) const CALL_BYTES: usize = 32 << 10;

/// The connections that only operators get.
pub(super) const OPERATOR_CONNECTIONS: usize = 16;

/// Each limit applies separately to outgoing calls, to calls from nodes, and to calls from clients.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) connections: usize,
    /// In place of `connections`, for the calls from clients.
    pub(crate) client_connections: usize,
    pub(crate) connection_bytes: usize,
    pub(crate) total_bytes: usize,
    /// A node keeps a connection without calls for at least this time. The caller closes it after
    /// half of the time, so that no request meets the node's close.
    pub(crate) idle: Duration,
    pub(crate) handshake_timeout: Duration,
    pub(crate) write_timeout: Duration,
}

impl Limits {
    pub(crate) const DEFAULT: Self = Self {
        // Half of the usual limit on open files.
        connections: 512,
        client_connections: 512,
        connection_bytes: 64 << 20,
        total_bytes: 256 << 20,
        idle: Duration::from_secs(30),
        handshake_timeout: Duration::from_secs(3),
        write_timeout: Duration::from_secs(5),
    };
}

/// The bytes that the open calls of one connection may hold.
pub(super) struct Budget {
    own: Arc<Semaphore>,
    own_bytes: usize,
    /// Shared with other connections.
    total: Arc<Semaphore>,
}

/// The share of one call in a [`Budget`]. Dropping it frees the bytes.
pub(super) struct Charge {
    own: OwnedSemaphorePermit,
    total: OwnedSemaphorePermit,
}

impl Budget {
    pub(super) fn new(own_bytes: usize, total: &Arc<Semaphore>) -> Self {
        Self {
            own: Arc::new(Semaphore::new(own_bytes)),
            own_bytes,
            total: Arc::clone(total),
        }
    }

    /// Returns `None` if a request of this length does not fit.
    pub(super) fn charge(&self, bytes: usize) -> Option<Charge> {
        Charge::take(&self.own, &self.total, bytes.max(CALL_BYTES))
    }

    pub(super) fn has_open_calls(&self) -> bool {
        self.own.available_permits() < self.own_bytes
    }
}

impl Charge {
    fn take(own: &Arc<Semaphore>, total: &Arc<Semaphore>, bytes: usize) -> Option<Self> {
        let bytes = u32::try_from(bytes).ok()?;
        Some(Self {
            own: Arc::clone(own).try_acquire_many_owned(bytes).ok()?,
            total: Arc::clone(total).try_acquire_many_owned(bytes).ok()?,
        })
    }

    /// Grows to at least `bytes`. Returns `false` if they do not fit.
    pub(super) fn grow_to(&mut self, bytes: usize) -> bool {
        let missing = bytes.saturating_sub(self.own.num_permits());
        if missing == 0 {
            return true;
        }
        let Some(more) = Self::take(self.own.semaphore(), self.total.semaphore(), missing) else {
            return false;
        };
        self.own.merge(more.own);
        self.total.merge(more.total);
        true
    }
}
