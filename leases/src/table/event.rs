//! Events of a lease table.

use alloc::collections::VecDeque;
use alloc::string::String;

use quorate_clocks::Instant;

use super::SessionId;
use crate::{FencingToken, Mode};

/// Something that happened to a lease, from
/// [`LeaseTable::poll_event`](crate::LeaseTable::poll_event).
///
/// The token tells grants of the same name apart.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{Acquire, Acquired, LeaseEvent, LeaseTable, Limits};
///
/// let mut table = LeaseTable::new(Limits::default());
/// let at = Instant::from_millis;
/// let ttl = Duration::from_secs(10);
/// let ann = table.acquire(at(0), "disk", "ann", ttl)?;
/// let acquired = table.acquire_with(at(1), &Acquire::new("disk", "bob", ttl).wait(ttl))?;
/// assert!(matches!(acquired, Acquired::Queued(_)));
/// table.release(at(2), "disk", ann.token)?;
///
/// let events: Vec<_> = core::iter::from_fn(|| table.poll_event()).collect();
/// let [LeaseEvent::Granted { .. }, LeaseEvent::QueueMoved { waiting: 1, .. },
///      LeaseEvent::Released { .. }, LeaseEvent::Granted { owner, waited: true, .. },
///      LeaseEvent::QueueMoved { waiting: 0, .. }] = &events[..] else { panic!("{events:?}") };
/// assert_eq!(owner, "bob");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LeaseEvent {
    /// A lease was granted.
    ///
    /// A client that waited must repeat its request before it acts. Its deadline counts from
    /// sending that request, because nobody knows how long this event was on its way.
    Granted {
        name: String,
        owner: String,
        /// The number of the request.
        #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::number"))]
        request: u128,
        token: FencingToken,
        mode: Mode,
        /// When the lease ends unless it is renewed, on the table's clock.
        expires_at: Instant,
        /// The request waited in the queue, so its client does not know yet.
        waited: bool,
    },
    /// A lease ended because its time, or that of its session, had passed.
    Expired {
        name: String,
        owner: String,
        token: FencingToken,
        /// On the table's clock.
        expired_at: Instant,
    },
    /// A holder released its lease, or closed the lease's session.
    Released {
        name: String,
        owner: String,
        token: FencingToken,
    },
    /// A lease was taken away from its holder.
    Revoked {
        name: String,
        owner: String,
        token: FencingToken,
    },
    /// A request joined or left the queue.
    QueueMoved {
        name: String,
        /// The newest token of the table at that time.
        token: FencingToken,
        /// The number of requests that wait.
        waiting: u32,
    },
    /// A holder is [asked](crate::LeaseTable::request_yield) to give the lease up when it can.
    YieldRequested {
        name: String,
        owner: String,
        token: FencingToken,
    },
    /// A session expired or was closed. There is a separate event for each of its leases.
    SessionEnded {
        session: SessionId,
        /// The client closed it.
        closed: bool,
    },
    /// Events were dropped here, because [`Limits::max_events`](crate::Limits::max_events) events
    /// waited to be polled. Read the state that you need from the table.
    Missed { count: u64 },
}

/// The events that wait to be polled.
#[derive(Clone, Default)]
pub(super) struct Events {
    queue: VecDeque<LeaseEvent>,
    missed: u64,
}

impl Events {
    /// Whether there is room for an event. Counts it as missed if not.
    pub(super) fn has_room(&mut self, max: u32) -> bool {
        if max == 0 {
            return false;
        }
        // After a gap, drop everything until the gap was reported, to keep the order.
        let has_room = self.missed == 0 && self.queue.len() < max as usize;
        if !has_room {
            self.missed = self.missed.saturating_add(1);
        }
        has_room
    }

    pub(super) fn push(&mut self, event: LeaseEvent) {
        self.queue.push_back(event);
    }

    pub(super) fn pop(&mut self) -> Option<LeaseEvent> {
        self.queue.pop_front().or_else(|| {
            let count = core::mem::take(&mut self.missed);
            (count > 0).then_some(LeaseEvent::Missed { count })
        })
    }
}
