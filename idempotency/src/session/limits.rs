//! The limits of client sessions.

use core::time::Duration;

use quorate_clocks::internal::nanos;

/// How much [`ClientSessions`](crate::ClientSessions) may hold.
///
/// All replicas must have the same limits. A snapshot contains them. Change them with
/// [`ClientSessions::set_limits`](crate::ClientSessions::set_limits), at the same place in the log
/// everywhere.
///
/// ```
/// use quorate_idempotency::{ClientSessions, SessionLimits};
///
/// let limits = SessionLimits { sessions: 1_000, ..SessionLimits::default() };
/// assert_eq!(ClientSessions::new(limits).limits().window, 512);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(default, deny_unknown_fields)
)]
pub struct SessionLimits {
    /// Number of open sessions. At the limit [`open`](crate::ClientSessions::open) fails; no live
    /// session is closed. Default: 100,000.
    pub sessions: u64,
    /// How long a session lives after its client's last call. It must be longer than clients retry
    /// or are idle: the client of an ended session cannot know whether its last request ran.
    /// Default: 1 hour. At most 584 years.
    pub idle: Duration,
    /// How far the number of a request may be ahead of the first unacknowledged one. So it is also
    /// the number of requests that are remembered for one session. Default: 512, as in RIFL.
    pub window: u64,
    /// Number of requests that are remembered for all sessions together. At the limit, no new
    /// request runs. Default: 4,000,000.
    pub requests: u64,
    /// Number of responses that are kept for one session. Default: 512.
    pub responses_per_session: u64,
    /// Size of the responses that are kept for one session, in bytes. Default: 1 MiB.
    pub response_bytes_per_session: u64,
    /// Size of all responses, in bytes. Default: 256 MiB.
    pub response_bytes: u64,
}

impl Default for SessionLimits {
    fn default() -> Self {
        Self {
            sessions: 100_000,
            idle: Duration::from_secs(60 * 60),
            window: 512,
            requests: 4_000_000,
            responses_per_session: 512,
            response_bytes_per_session: 1 << 20,
            response_bytes: 256 << 20,
        }
    }
}

impl SessionLimits {
    /// Cuts `idle` to the longest duration that fits a snapshot.
    pub(super) fn cut(self) -> Self {
        Self {
            idle: Duration::from_nanos(nanos(self.idle)),
            ..self
        }
    }
}
