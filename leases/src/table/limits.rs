//! The limits of a lease table.

use core::time::Duration;

/// The limits of a [`LeaseTable`](crate::LeaseTable).
///
/// Each command is checked against them. They are part of the table's state: a snapshot contains
/// them, and the command [`set_limits`](crate::LeaseTable::set_limits) changes them.
///
/// ```
/// use core::time::Duration;
/// use quorate_leases::Limits;
///
/// let limits = Limits { max_leases: 1_000, max_ttl: Duration::from_secs(60), ..Limits::default() };
/// assert_eq!(limits.max_name_bytes, 255);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(default, deny_unknown_fields)
)]
pub struct Limits {
    /// Maximum number of grants: current ones, remembered ones, and one for each request that
    /// waits. A contended name without a grant of its own counts as one too. Default: 100,000.
    ///
    /// A full table forgets ended leases early. If there is none, new requests fail.
    pub max_leases: u32,
    /// Maximum length of a name, in bytes of UTF-8. Default: 255.
    pub max_name_bytes: u16,
    /// Maximum length of an owner, in bytes of UTF-8. Default: 255.
    pub max_owner_bytes: u16,
    /// Shortest time to live. Default: 1 s. It should be several round trips to the table, so that
    /// a holder can renew in time.
    pub min_ttl: Duration,
    /// Longest time to live. Default: 1 h. A dead holder blocks its name for up to this time.
    pub max_ttl: Duration,
    /// How long the table remembers an ended lease, to recognize a late retry of its request.
    /// Default: 60 s. Make it longer than the time over which clients retry.
    pub remember_for: Duration,
    /// Maximum number of requests that wait for one name. Default: 1,000.
    pub max_waiting_per_name: u32,
    /// Maximum number of requests that wait for all names together. Default: 10,000.
    pub max_waiting: u32,
    /// Longest time that a request may wait without a retry. Default: 1 h.
    pub max_wait: Duration,
    /// Longest [lock delay](crate::Acquire#structfield.lock_delay). Default: 60 s, as in Chubby.
    pub max_lock_delay: Duration,
    /// Who may [steal](crate::LeaseTable::steal) a lease. Default: nobody.
    pub steal: StealPolicy,
    /// Maximum number of sessions, including ended ones whose leases are not freed yet.
    /// Default: 10,000.
    pub max_sessions: u32,
    /// Maximum number of watches, of all names and sessions. Default: 10,000.
    pub max_watches: u32,
    /// Maximum number of events that wait to be polled. Default: 1,000. Further events are dropped
    /// and counted. `0` disables events.
    pub max_events: u32,
}

/// Who may take a lease away from its holder.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum StealPolicy {
    #[default]
    Nobody,
    /// The owner that holds the lease: after a restart it takes over from its former self. The
    /// caller must authenticate owners.
    SameOwner,
    /// Everybody who can call the table. The caller must authorize them.
    Anybody,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_leases: 100_000,
            max_name_bytes: 255,
            max_owner_bytes: 255,
            min_ttl: Duration::from_secs(1),
            max_ttl: Duration::from_secs(3_600),
            remember_for: Duration::from_secs(60),
            max_waiting_per_name: 1_000,
            max_waiting: 10_000,
            max_wait: Duration::from_secs(3_600),
            max_lock_delay: Duration::from_secs(60),
            steal: StealPolicy::Nobody,
            max_sessions: 10_000,
            max_watches: 10_000,
            max_events: 1_000,
        }
    }
}
