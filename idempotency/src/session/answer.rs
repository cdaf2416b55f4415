//! The requests to sessions, and their answers.

use core::fmt;

use bytes::Bytes;

use crate::Fingerprint;

/// Identifies a session. Later sessions have larger ids, and an id is never used again.
///
/// So it can be a fencing token for what the client changes elsewhere: a resource that has seen a
/// later session refuses the earlier ones.
///
/// ```
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{ClientSessions, SessionLimits};
///
/// let mut sessions = ClientSessions::new(SessionLimits::default());
/// let first = sessions.open(Instant::ORIGIN)?;
/// sessions.close(Instant::ORIGIN, first)?;
/// assert!(first < sessions.open(Instant::ORIGIN)?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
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

/// What a client sends with a request, and with every retry of it.
///
/// ```
/// use quorate_idempotency::{Fingerprint, SessionId, SessionRequest};
///
/// // The client waits for the answers to 4 and 6, and sends its next request.
/// let request = SessionRequest {
///     session: SessionId(17),
///     sequence: 7,
///     first_unacknowledged: 4,
///     fingerprint: Some(Fingerprint::of([("body", &b"add 3"[..])])),
/// };
/// assert!(request.first_unacknowledged <= request.sequence);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SessionRequest {
    /// The client's session.
    pub session: SessionId,
    /// The number of the request, unique in its session. The first one is usually 0.
    pub sequence: u64,
    /// The lowest number whose answer the client still waits for, this request included. The client
    /// will not retry any request below it.
    pub first_unacknowledged: u64,
    /// Reveals a client that uses one number for two requests. `None` skips the check.
    pub fingerprint: Option<Fingerprint>,
}

/// What to do with a request. Returned by [`ClientSessions::begin`](crate::ClientSessions::begin).
///
/// ```
/// use bytes::Bytes;
/// use quorate_idempotency::SessionBegin;
///
/// /// Returns `None` if the client should retry later.
/// fn answer(begin: SessionBegin, run: impl FnOnce() -> Bytes) -> Option<Result<Bytes, &'static str>> {
///     match begin {
///         SessionBegin::Run => Some(Ok(run())),
///         SessionBegin::Replay(response) => Some(Ok(response)),
///         SessionBegin::InProgress => None,
///         SessionBegin::AlreadyApplied => Some(Err("the request ran, and its response was dropped")),
///         SessionBegin::TooOld { .. } => Some(Err("the client has acknowledged this request")),
///     }
/// }
/// assert_eq!(answer(SessionBegin::Run, || Bytes::new()), Some(Ok(Bytes::new())));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[must_use = "the request may run only if this is `Run`"]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionBegin {
    /// Run the request, then call [`complete`](crate::ClientSessions::complete). Returned at most
    /// once for each number of a session.
    Run,
    /// The request has run. Answer with this response.
    Replay(Bytes),
    /// The request runs. Tell the client to retry later.
    InProgress,
    /// The request has run, and its response was dropped to keep a limit.
    AlreadyApplied,
    /// The client has acknowledged this number. The request may have run or not, and never will.
    TooOld {
        /// The lowest number whose answer the client waits for.
        first_unacknowledged: u64,
    },
}

/// What became of a response. Returned by
/// [`ClientSessions::complete`](crate::ClientSessions::complete).
///
/// ```
/// use bytes::Bytes;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{
///     ClientSessions, SessionBegin, SessionCompleted, SessionLimits, SessionRequest,
/// };
///
/// let limits = SessionLimits { response_bytes_per_session: 4, ..SessionLimits::default() };
/// let mut sessions = ClientSessions::new(limits);
/// let now = Instant::ORIGIN;
/// let session = sessions.open(now)?;
/// for sequence in [0, 1] {
///     let request =
///         SessionRequest { session, sequence, first_unacknowledged: 0, fingerprint: None };
///     let begin = sessions.begin(now, &request)?;
///     assert_eq!(begin, SessionBegin::Run);
/// }
/// sessions.complete(now, session, 0, Bytes::from_static(b"abc"))?;
/// let completed = sessions.complete(now, session, 1, Bytes::from_static(b"xyz"))?;
/// assert_eq!(completed, SessionCompleted { kept: true, dropped: 1 });
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SessionCompleted {
    /// Whether the response is kept. If `false`, a retry gets [`SessionBegin::AlreadyApplied`].
    pub kept: bool,
    /// Number of earlier responses of the session that were dropped to make room.
    pub dropped: u64,
}
