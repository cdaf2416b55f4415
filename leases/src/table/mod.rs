//! The lock service: grants leases, and ends them.
//!
//! [`LeaseTable`] is the service itself. The other types are its requests, answers, events and
//! errors.
//!
//! Take the time of each command from a [`LeaseClock`].

// The reference shows the methods in the order of these modules.
mod create;

mod acquire;

mod renew;

mod expire;

mod snapshot;

mod clock;
mod contention;
mod delay;
mod end;
mod entry;
mod error;
mod event;
mod hash;
mod index;
mod lease;
mod limits;
mod mode;
mod name;
#[cfg(feature = "serde")]
mod owned;
mod owners;
mod places;
mod queue;
mod records;
mod request;
mod session;
mod sessions;
mod sharing;
mod slab;
mod steal;
mod timeline;
mod token;
mod watch;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};

use quorate_clocks::Instant;

pub use clock::LeaseClock;
pub use error::{
    AcquireError, ReleaseError, RenewError, RevokeError, SessionError, StealError, WatchError,
};
pub use event::LeaseEvent;
pub use lease::{Cancelled, Expired, Grant, Holder, Lease};
pub use limits::{Limits, StealPolicy};
pub use mode::Mode;
#[cfg(feature = "serde")]
pub use owned::{OwnedAcquire, OwnedLease};
pub use request::{Acquire, Acquired, Place, Term};
pub use session::{SessionGrant, SessionId};
pub use snapshot::RestoreError;
pub use token::FencingToken;

use event::Events;
use records::Records;
use watch::Watches;

/// Leases by name. Each has one holder, or several that share it, for a limited time.
///
/// - **A grant is known by its token.** Only the token renews and releases it. The owner's name
///   identifies nobody: an owner whose lease expired and who acquired it again is a new holder, and
///   its own late messages cannot harm it.
/// - **Tokens only grow**, over all names of the table. No token is granted twice, even after a
///   restore.
/// - **A retry is not a second request.** A client that may lose the answer gives its request a
///   [number](Acquire::request), and gets the same grant again
///   ([`acquire_once`](Self::acquire_once)).
/// - **Time never runs backwards.** An instant before the latest one counts as the latest one.
/// - **An expired lease has ended**, even if nobody has called [`expire`](Self::expire), and cannot
///   be renewed.
/// - **Queues are fair.** Requests are served in the order in which they came. Readers do not
///   overtake a writer that waits.
///
/// The table is deterministic: it depends on its commands and their instants alone. Create it with
/// the same limits on several replicas, apply the same commands in the same order, and all tables
/// are the same, byte for byte ([`snapshot`](Self::snapshot)). The monotonic clock changes with
/// each restart and each leader, so take the instants from a [`LeaseClock`], or in a replicated log
/// from a [`LogClock`](crate::LogClock).
///
/// A holder may be paused and write after its lease has expired. Only a [`Fence`](crate::Fence)
/// prevents that.
///
/// | to | use |
/// |---|---|
/// | get a lease, with the table in the same process | [`acquire`](Self::acquire) |
/// | get a lease over a network | [`acquire_once`](Self::acquire_once) |
/// | share a lease, wait for it, block it after a crash, or bind it to a session | [`acquire_with`](Self::acquire_with) |
/// | keep a lease, and give it back | [`renew`](Self::renew), [`release`](Self::release) |
/// | keep a thousand leases with one message | [`open_session`](Self::open_session), [`keep_alive`](Self::keep_alive) |
/// | learn of ended leases, and serve the queues | [`expire`](Self::expire), [`poll_event`](Self::poll_event) |
/// | take a lease away | [`request_yield`](Self::request_yield), [`revoke`](Self::revoke), [`steal`](Self::steal) |
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{LeaseTable, Limits, RenewError};
///
/// let mut table = LeaseTable::new(Limits::default());
/// let at = Instant::from_millis;
/// let ttl = Duration::from_secs(10);
///
/// // Ann asks over a network. Her request has a new random number, like a UUID.
/// # fn random() -> u128 { 0x5f3a_9c51 }
/// let request = random();
/// let ann = table.acquire_once(at(0), "disk", "ann", ttl, request)?;
/// let again = table.acquire_once(at(2_000), "disk", "ann", ttl, request)?; // the answer was lost: a retry
/// assert_eq!((again.token, again.expires_at), (ann.token, ann.expires_at));
///
/// table.renew(at(5_000), "disk", ann.token, ttl)?;
/// assert_eq!(table.get(at(5_000), "disk").map(|lease| lease.expires_at), Some(at(15_000)));
///
/// // Ann does not renew in time, and Bob gets the lease.
/// let bob = table.acquire(at(15_000), "disk", "bob", ttl)?;
/// assert!(bob.token > ann.token);
/// let lost = table.renew(at(15_001), "disk", ann.token, ttl);
/// assert!(matches!(lost, Err(RenewError::Superseded { .. })));
///
/// table.release(at(16_000), "disk", bob.token)?;
/// assert!(table.get(at(16_000), "disk").is_none());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct LeaseTable {
    limits: Limits,
    now: Instant,
    last_token: FencingToken,
    last_session: SessionId,
    /// The last number of an alarm.
    last_number: u64,
    records: Records,
    /// When requests stop waiting and delays end, with the number of the alarm. The value is the
    /// main entry of the name.
    alarms: BTreeMap<(Instant, u64), u32>,
    /// The number of requests that wait, for all names.
    waiting: u32,
    watches: Watches,
    /// Not part of the replicated state: each replica polls them as it likes.
    events: Events,
}

/// # Holders, events and time
impl LeaseTable {
    /// The holder of `name` at `now`. Of several that share the lease, the one with the oldest
    /// grant.
    pub fn get(&self, now: Instant, name: &str) -> Option<Lease<'_>> {
        self.holders(now, name).next()
    }

    /// All holders of `name` at `now`, the oldest grant first.
    pub fn holders(&self, now: Instant, name: &str) -> impl Iterator<Item = Lease<'_>> {
        let now = self.now.max(now);
        let main = self.records.find(name).into_iter();
        main.flat_map(move |main| self.leases_of(now, main))
    }

    /// All leases that are held at `now`, by name and then by token. Sorts the whole table.
    pub fn leases(&self, now: Instant) -> impl Iterator<Item = Lease<'_>> {
        let now = self.now.max(now);
        let names = self.records.by_name().into_iter();
        names.flat_map(move |(main, _)| self.leases_of(now, main))
    }

    fn leases_of(&self, now: Instant, main: u32) -> impl Iterator<Item = Lease<'_>> {
        let contention = self.records.contention.get(&main);
        let asked = contention.map_or(FencingToken::NONE, |contention| contention.asked_to_yield);
        let holders = self.records.holders(main, now);
        holders.map(move |(entry, expires_at)| Lease {
            name: self.records.name(main),
            owner: self.records.owner(entry),
            token: entry.token,
            request: entry.request(),
            mode: entry.mode(),
            expires_at,
            remaining: expires_at.since(now),
            asked_to_yield: entry.token <= asked,
        })
    }

    fn first_holder(&self, main: u32, now: Instant) -> Option<Holder> {
        let (entry, expires_at) = self.records.holders(main, now).next()?;
        Some(Holder {
            owner: self.records.owner(entry).into(),
            token: entry.token,
            expires_at,
            remaining: expires_at.since(now),
        })
    }

    /// The next event, in the order in which things happened. Every command may add events.
    ///
    /// At most [`Limits::max_events`] wait to be polled. Further events are dropped and reported as
    /// one [`LeaseEvent::Missed`]. Events are not part of a snapshot and change no answer, so each
    /// replica may poll them or not.
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<LeaseEvent> {
        self.events.pop()
    }

    fn tell(&mut self, event: impl FnOnce(&Self) -> LeaseEvent) {
        if self.events.has_room(self.limits.max_events) {
            let event = event(self);
            self.events.push(event);
        }
    }

    /// Advances the clock of the table, and does nothing else. Takes constant time.
    ///
    /// Use this command as a [tick](LeaseClock#the-recipe) if you call [`expire`](Self::expire) at
    /// other times. `expire` also grants queued requests, so all replicas must make the same one of
    /// the two calls for a logged command.
    pub fn tick(&mut self, now: Instant) {
        self.advance(now);
    }

    fn advance(&mut self, now: Instant) -> Instant {
        self.now = self.now.max(now);
        self.now
    }

    /// The latest instant of any command.
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// The token of the latest grant; [`FencingToken::NONE`] before the first.
    pub const fn last_token(&self) -> FencingToken {
        self.last_token
    }

    #[allow(missing_docs)]
    pub const fn limits(&self) -> Limits {
        self.limits
    }

    /// Changes the limits. This is a command: all replicas apply it at the same place of the log.
    ///
    /// The table keeps its leases, sessions and queues, even if they exceed the new limits. It then
    /// accepts no new name until it is below its limit. A shorter [`Limits::remember_for`] takes
    /// effect when the leases that have already ended are forgotten.
    pub const fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }
}

/// Tables are equal if their [snapshots](LeaseTable::snapshot) are.
impl PartialEq for LeaseTable {
    fn eq(&self, other: &Self) -> bool {
        self.snapshot() == other.snapshot()
    }
}

impl Eq for LeaseTable {}

impl Hash for LeaseTable {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.snapshot().hash(state);
    }
}

impl fmt::Debug for LeaseTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("LeaseTable");
        shown
            .field("now", &self.now)
            .field("last_token", &self.last_token)
            .field("leases", &self.leases(self.now).collect::<Vec<_>>());
        shown.finish_non_exhaustive()
    }
}
