//! The state of one session.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;

use quorate_clocks::{Instant, TimerId, TimingWheel};

use super::entry::{Entry, List};
use super::index::Numbered;
use super::slab::Slab;
use super::timeline::Rank;

/// The number of a session of a [`LeaseTable`](crate::LeaseTable). No two sessions have the same,
/// even after a restore.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct SessionId(pub u64);

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "session {}", self.0)
    }
}

/// The answer when a session was opened or kept alive.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SessionGrant {
    #[allow(missing_docs)]
    pub session: SessionId,
    /// When the session ends unless it is kept alive, on the table's clock.
    pub expires_at: Instant,
    /// The time from the command to `expires_at`.
    pub remaining: Duration,
}

impl SessionGrant {
    pub(super) const fn new(session: SessionId, expires_at: Instant, now: Instant) -> Self {
        Self {
            session,
            expires_at,
            remaining: expires_at.since(now),
        }
    }
}

/// A waiting request: its queue number, and the index of the main entry of its name.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Queued {
    pub(super) number: u64,
    pub(super) main: u32,
}

#[derive(Clone)]
pub(super) struct Session {
    pub(super) id: SessionId,
    pub(super) ttl: Duration,
    pub(super) deadline: Instant,
    /// The client closed the session.
    pub(super) closed: bool,
    /// `SessionEnded` was emitted.
    pub(super) reported: bool,
    pub(super) timer: TimerId,
    /// By token.
    pub(super) leases: List,
    /// Queue numbers and names of requests that wait.
    pub(super) waiting: BTreeSet<Queued>,
    pub(super) watched: BTreeSet<Arc<str>>,
}

impl Session {
    pub(super) fn new(id: SessionId, ttl: Duration, deadline: Instant) -> Self {
        Self {
            id,
            ttl,
            deadline,
            closed: false,
            reported: false,
            // A placeholder until `Records::open_session` sets the timer.
            timer: TimingWheel::new().insert(Instant::ORIGIN, ()),
            leases: List::EMPTY,
            waiting: BTreeSet::new(),
            watched: BTreeSet::new(),
        }
    }

    pub(super) fn is_open(&self, now: Instant) -> bool {
        now < self.deadline
    }

    /// Orders sessions and leases that end at the same instant. A session has the rank of its
    /// oldest lease, or comes last if it has none. So its rank only grows when it loses leases.
    pub(super) fn rank(&self, entries: &Slab<Entry>) -> Rank {
        let first = self.leases.first().and_then(|at| entries.get(at));
        Rank {
            token: first.map_or(u64::MAX, |entry| entry.token.0),
            session: self.id.0,
        }
    }
}

impl Numbered for Session {
    fn number(&self) -> u64 {
        self.id.0
    }
}
