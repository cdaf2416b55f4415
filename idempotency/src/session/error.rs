//! The errors of [`ClientSessions`](crate::ClientSessions), one for each call. A call that fails
//! starts no request.

use bytes::Bytes;
use quorate_clocks::codec::Truncated;
use thiserror::Error;

use super::SessionId;
use crate::Fingerprint;

/// Why [`ClientSessions::open`](crate::ClientSessions::open) failed.
///
/// ```
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{ClientSessions, SessionLimits, SessionOpenError};
///
/// let mut sessions = ClientSessions::new(SessionLimits { sessions: 1, ..SessionLimits::default() });
/// assert!(sessions.open(Instant::ORIGIN).is_ok());
/// let full = Err(SessionOpenError::Full { used: 1, limit: 1 });
/// assert_eq!(sessions.open(Instant::ORIGIN), full);
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionOpenError {
    #[error("{used} of {limit} sessions are open. Retry later, or raise `SessionLimits::sessions`")]
    Full { used: u64, limit: u64 },
    #[error("all 2^64 - 2 session ids are used up")]
    IdsExhausted,
}

/// Why [`ClientSessions::reopen`](crate::ClientSessions::reopen) failed.
///
/// ```
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{ClientSessions, SessionLimits, SessionReopenError};
///
/// let mut sessions = ClientSessions::new(SessionLimits::default());
/// let session = sessions.open(Instant::ORIGIN)?;
/// let by = sessions.reopen(Instant::ORIGIN, session)?;
/// // Another process started from the same client state.
/// let fenced = Err(SessionReopenError::Fenced { session, by });
/// assert_eq!(sessions.reopen(Instant::ORIGIN, session), fenced);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionReopenError {
    /// Another session has replaced the earlier one already.
    #[error(
        "{by} replaced {session}. Stop using {session}: another process uses this client's state"
    )]
    Fenced { session: SessionId, by: SessionId },
    #[error(
        "{session} was never opened here; the next session will be {next}. Open a session first"
    )]
    NeverOpened { session: SessionId, next: SessionId },
    #[error("{used} of {limit} sessions are open. Retry later, or raise `SessionLimits::sessions`")]
    Full { used: u64, limit: u64 },
    #[error("all 2^64 - 2 session ids are used up")]
    IdsExhausted,
}

impl From<SessionOpenError> for SessionReopenError {
    fn from(error: SessionOpenError) -> Self {
        match error {
            SessionOpenError::Full { used, limit } => Self::Full { used, limit },
            SessionOpenError::IdsExhausted => Self::IdsExhausted,
        }
    }
}

/// Why [`ClientSessions::begin`](crate::ClientSessions::begin) failed. The request must not run.
///
/// ```
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{ClientSessions, SessionBeginError, SessionLimits, SessionRequest};
///
/// let mut sessions = ClientSessions::new(SessionLimits::default());
/// let session = sessions.open(Instant::ORIGIN)?;
/// let request =
///     SessionRequest { session, sequence: 512, first_unacknowledged: 0, fingerprint: None };
/// let rejected = SessionBeginError::Rejected { sequence: 512, max: 511, window: 512 };
/// assert_eq!(sessions.begin(Instant::ORIGIN, &request), Err(rejected));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionBeginError {
    /// The session was closed or has ended. The request may have run or not.
    #[error(
        "{session} has ended. Open another session, and check whether the last request ran before \
         you send it again"
    )]
    NoSession { session: SessionId },
    /// Another session replaced this one.
    #[error(
        "{by} replaced {session}. Stop using {session}: another process uses this client's state"
    )]
    Fenced { session: SessionId, by: SessionId },
    #[error(
        "{session} was never opened here; the next session will be {next}. Open a session first"
    )]
    NeverOpened { session: SessionId, next: SessionId },
    /// The request acknowledges its own answer. Nothing was acknowledged.
    #[error(
        "request {sequence} acknowledges all below {first_unacknowledged}, and so itself. Send \
         the lowest number whose answer the client waits for"
    )]
    AcknowledgesItself {
        sequence: u64,
        first_unacknowledged: u64,
    },
    /// The number is too far ahead of the first unacknowledged one.
    #[error(
        "request {sequence} is too far ahead: the highest allowed number is {max}, as \
         `SessionLimits::window` is {window}. Acknowledge answers first"
    )]
    Rejected {
        sequence: u64,
        /// The highest number that is allowed.
        max: u64,
        window: u64,
    },
    /// The client used the number for another request: the fingerprints differ.
    #[error(
        "number {sequence} belongs to another request, with fingerprint {stored}. Use each number \
         once"
    )]
    Mismatch {
        sequence: u64,
        /// The fingerprint of the other request.
        stored: Fingerprint,
        /// Whether the other request has completed.
        completed: bool,
    },
    #[error(
        "{used} of {limit} requests are remembered. Retry when clients have acknowledged answers, \
         or raise `SessionLimits::requests`"
    )]
    Full { used: u64, limit: u64 },
}

/// Why [`ClientSessions::complete`](crate::ClientSessions::complete) failed. Every variant contains
/// the response.
///
/// ```
/// use bytes::Bytes;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{ClientSessions, SessionCompleteError, SessionLimits};
///
/// let mut sessions = ClientSessions::new(SessionLimits::default());
/// let session = sessions.open(Instant::ORIGIN)?;
/// let response = Bytes::from_static(b"done");
/// let not_begun = SessionCompleteError::NotBegun { sequence: 3, response: response.clone() };
/// assert_eq!(sessions.complete(Instant::ORIGIN, session, 3, response), Err(not_begun));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionCompleteError {
    /// The session was closed, or ended before this request began.
    #[error("{session} has ended. Drop the response")]
    NoSession { session: SessionId, response: Bytes },
    /// Another session replaced this one. Do not send the response to the new session.
    #[error("{by} replaced {session}. Drop the response")]
    Fenced {
        session: SessionId,
        by: SessionId,
        response: Bytes,
    },
    #[error(
        "{session} was never opened here; the next session will be {next}. Open a session first"
    )]
    NeverOpened {
        session: SessionId,
        next: SessionId,
        response: Bytes,
    },
    /// The client does not wait for this answer: it has received it or cancelled the request.
    #[error(
        "the client does not wait for the answer to request {sequence}, only for those from \
         {first_unacknowledged} on. Drop the response"
    )]
    Acknowledged {
        sequence: u64,
        first_unacknowledged: u64,
        response: Bytes,
    },
    /// The request has completed before. This is also the answer if a successful call is repeated.
    #[error("request {sequence} has completed before, and its first response counts")]
    AlreadyCompleted { sequence: u64, response: Bytes },
    #[error(
        "request {sequence} does not run. Call `begin` first, and run it only if that returns \
         `Run`"
    )]
    NotBegun { sequence: u64, response: Bytes },
}

/// Why [`ClientSessions::keep_alive`](crate::ClientSessions::keep_alive) failed.
///
/// ```
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{ClientSessions, SessionId, SessionKeepAliveError, SessionLimits};
///
/// let mut sessions = ClientSessions::new(SessionLimits::default());
/// let session = SessionId(7);
/// let never_opened = SessionKeepAliveError::NeverOpened { session, next: SessionId(1) };
/// assert_eq!(sessions.keep_alive(Instant::ORIGIN, session, 0), Err(never_opened));
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionKeepAliveError {
    /// The session was closed or has ended.
    #[error(
        "{session} has ended. Open another session, and check whether the last request ran before \
         you send it again"
    )]
    NoSession { session: SessionId },
    /// Another session replaced this one.
    #[error(
        "{by} replaced {session}. Stop using {session}: another process uses this client's state"
    )]
    Fenced { session: SessionId, by: SessionId },
    #[error(
        "{session} was never opened here; the next session will be {next}. Open a session first"
    )]
    NeverOpened { session: SessionId, next: SessionId },
}

/// Why [`ClientSessions::close`](crate::ClientSessions::close) failed.
///
/// ```
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{ClientSessions, SessionCloseError, SessionId, SessionLimits};
///
/// let mut sessions = ClientSessions::new(SessionLimits::default());
/// let session = SessionId(7);
/// let never_opened = SessionCloseError::NeverOpened { session, next: SessionId(1) };
/// assert_eq!(sessions.close(Instant::ORIGIN, session), Err(never_opened));
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SessionCloseError {
    /// The session was closed before or has ended. This is also the answer if a successful call is
    /// repeated.
    #[error("{session} was closed before or has ended")]
    NoSession { session: SessionId },
    /// Another session replaced this one, which closed it.
    #[error("{by} replaced {session}, which closed it")]
    Fenced { session: SessionId, by: SessionId },
    #[error(
        "{session} was never opened here; the next session will be {next}. Open a session first"
    )]
    NeverOpened { session: SessionId, next: SessionId },
}

/// Why [`ClientSessions::restore`](crate::ClientSessions::restore) failed.
///
/// ```
/// use quorate_idempotency::{ClientSessions, SessionRestoreError};
///
/// let truncated = SessionRestoreError::Truncated { at: 0, needed: 1, left: 0 };
/// assert_eq!(ClientSessions::restore(&[]), Err(truncated));
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum SessionRestoreError {
    #[error(
        "the snapshot has version {version}, but this program reads versions up to {newest}. Use \
         a newer program"
    )]
    UnknownVersion { version: u8, newest: u8 },
    #[error(
        "the snapshot is truncated: {needed} bytes are needed at byte {at}, and {left} are left"
    )]
    Truncated { at: usize, needed: u64, left: usize },
    #[error("{left} bytes follow the end of the snapshot")]
    Trailing { left: usize },
    /// A field has a value that no sessions write.
    #[error("the snapshot is damaged before byte {at}: {what}")]
    Invalid {
        at: usize,
        /// The rule that is broken.
        what: &'static str,
    },
}

#[doc(hidden)]
impl From<Truncated> for SessionRestoreError {
    fn from(truncated: Truncated) -> Self {
        let Truncated { at, needed, left } = truncated;
        Self::Truncated { at, needed, left }
    }
}

/// Why no live session has an id.
#[derive(Clone, Copy)]
pub(super) enum Absent {
    NoSession,
    Fenced { by: SessionId },
    NeverOpened { next: SessionId },
}

macro_rules! from_absent {
    ($($error:ident),*) => {$(
        impl $error {
            pub(super) const fn absent(session: SessionId, absent: Absent) -> Self {
                match absent {
                    Absent::NoSession => Self::NoSession { session },
                    Absent::Fenced { by } => Self::Fenced { session, by },
                    Absent::NeverOpened { next } => Self::NeverOpened { session, next },
                }
            }
        }
    )*};
}

from_absent!(SessionBeginError, SessionKeepAliveError, SessionCloseError);

impl SessionCompleteError {
    pub(super) const fn absent(session: SessionId, absent: Absent, response: Bytes) -> Self {
        match absent {
            Absent::NoSession => Self::NoSession { session, response },
            Absent::Fenced { by } => Self::Fenced {
                session,
                by,
                response,
            },
            Absent::NeverOpened { next } => Self::NeverOpened {
                session,
                next,
                response,
            },
        }
    }
}
