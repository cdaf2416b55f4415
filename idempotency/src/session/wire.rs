//! Writes sessions as bytes, and reads them.
//!
//! All numbers are little-endian. Durations and instants are nanoseconds in a `u64`. An `option` is
//! `0u8`, or `1u8` and the value.
//!
//! ```text
//! version u8 = 1
//! limits: sessions u64, idle u64, window u64, requests u64, responses_per_session u64,
//!         response_bytes_per_session u64, response_bytes u64
//! now u64, next_id u64
//! session_count u64, then the sessions, strictly ascending by id:
//!   id u64, deadline u64, queued option u64, replaced option u64, first_unacknowledged u64
//!   running u64: that many (sequence u64, fingerprint option u128), strictly ascending
//!   replied u64: that many (sequence u64, fingerprint option u128, len u64, response), strictly ascending
//!   dropped u64: that many sequence u64, strictly ascending
//! ```
//!
//! Sessions that have ended are written too until their memory is freed, since they decide whether
//! there is room.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes};
use quorate_clocks::Instant;
use quorate_clocks::codec::Reader;
use quorate_clocks::internal::nanos;

use super::record::{Reply, Session};
use super::{ClientSessions, SessionId, SessionLimits, SessionRestoreError};
use crate::{Fingerprint, SnapshotDigest};

const VERSION: u8 = 1;
const MIN_SESSION_BYTES: u64 = 8 + 8 + 1 + 1 + 8 + 3 * 8;
const MIN_RUNNING_BYTES: u64 = 8 + 1;
const MIN_REPLIED_BYTES: u64 = 8 + 1 + 8;
const DROPPED_BYTES: u64 = 8;

/// # Saving and restoring
impl ClientSessions {
    /// Writes the sessions as bytes, with their limits. Replicas that applied the same commands
    /// write the same bytes.
    pub fn snapshot(&self) -> Bytes {
        let mut out = Vec::new();
        out.push(VERSION);
        let limits = &self.limits;
        for number in [
            limits.sessions,
            nanos(limits.idle),
            limits.window,
            limits.requests,
            limits.responses_per_session,
            limits.response_bytes_per_session,
            limits.response_bytes,
            self.now.as_nanos(),
            self.next_id,
            self.table.len(),
        ] {
            out.put_u64_le(number);
        }
        for session in self.table.sorted() {
            put_session(&mut out, session);
        }
        out.into()
    }

    /// A short hash of the [`snapshot`](Self::snapshot). Replicas compare it to notice early that
    /// they disagree.
    pub fn digest(&self) -> SnapshotDigest {
        SnapshotDigest::of(&self.snapshot())
    }

    /// Reads sessions that [`snapshot`](Self::snapshot) wrote, with their limits.
    ///
    /// **Continue the saved time with a [`KeyClock`](crate::KeyClock).** A new monotonic clock
    /// would stop expiry for as long as the previous process ran.
    ///
    /// ```
    /// use quorate_idempotency::{ClientSessions, KeyClock, SystemClock};
    ///
    /// # let saved = ClientSessions::new(Default::default()).snapshot();
    /// let system = SystemClock::new();
    /// let mut sessions = ClientSessions::restore(&saved)?;
    /// let clock = KeyClock::resume(sessions.now(), system.now());
    /// sessions.expire(clock.at(system.now()), 64);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Responses are copied, so the sessions do not keep the memory of `snapshot`. The memory that
    /// they allocate is proportional to the length of `snapshot`, whatever lengths damaged bytes
    /// claim.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not exactly what sessions write.
    pub fn restore(snapshot: &[u8]) -> Result<Self, SessionRestoreError> {
        let reader = &mut Reader::new(snapshot);
        let version = reader.u8()?;
        if version != VERSION {
            return Err(SessionRestoreError::UnknownVersion {
                version,
                newest: VERSION,
            });
        }
        let mut sessions = Self::new(SessionLimits {
            sessions: reader.u64()?,
            idle: reader.duration()?,
            window: reader.u64()?,
            requests: reader.u64()?,
            responses_per_session: reader.u64()?,
            response_bytes_per_session: reader.u64()?,
            response_bytes: reader.u64()?,
        });
        sessions.now = reader.instant()?;
        sessions.next_id = reader.u64()?;
        if sessions.next_id == 0 {
            return Err(invalid(reader, "the next id must be at least 1"));
        }
        let mut last = SessionId(0);
        let mut replaced = BTreeSet::new();
        for _ in 0..reader.count(MIN_SESSION_BYTES)? {
            let session = session(reader)?;
            if session.id <= last || session.id.0 >= sessions.next_id {
                return Err(invalid(
                    reader,
                    "ids must ascend from 1 to below the next id",
                ));
            }
            last = session.id;
            if let Some(earlier) = session.replaced {
                let is_earlier = earlier.0 > 0 && earlier < session.id;
                if !is_earlier || sessions.table.get(earlier).is_some() {
                    return Err(invalid(
                        reader,
                        "a replaced session must be an earlier one that has ended",
                    ));
                }
                if !replaced.insert(earlier) {
                    return Err(invalid(
                        reader,
                        "two sessions must not replace the same one",
                    ));
                }
            }
            sessions.insert(session);
        }
        match reader.rest().len() {
            0 => Ok(sessions),
            left => Err(SessionRestoreError::Trailing { left }),
        }
    }
}

fn put_session(out: &mut Vec<u8>, session: &Session) {
    let fingerprint = |fingerprint: Fingerprint| fingerprint.0.to_le_bytes();
    out.put_u64_le(session.id.0);
    out.put_u64_le(session.deadline.as_nanos());
    put_option(out, session.queued, |at| at.as_nanos().to_le_bytes());
    put_option(out, session.replaced, |id| id.0.to_le_bytes());
    out.put_u64_le(session.first_unacknowledged);
    out.put_u64_le(session.running.len());
    for (sequence, stored) in session.running.iter() {
        out.put_u64_le(sequence);
        put_option(out, *stored, fingerprint);
    }
    out.put_u64_le(session.replied.len());
    for (sequence, reply) in session.replied.iter() {
        out.put_u64_le(sequence);
        put_option(out, reply.fingerprint, fingerprint);
        out.put_u64_le(reply.response.len() as u64);
        out.extend_from_slice(&reply.response);
    }
    out.put_u64_le(session.dropped.len());
    for (sequence, ()) in session.dropped.iter() {
        out.put_u64_le(sequence);
    }
}

fn put_option<T, const N: usize>(out: &mut Vec<u8>, value: Option<T>, bytes: fn(T) -> [u8; N]) {
    out.push(u8::from(value.is_some()));
    if let Some(value) = value {
        out.extend_from_slice(&bytes(value));
    }
}

fn session(reader: &mut Reader<'_>) -> Result<Session, SessionRestoreError> {
    let id = SessionId(reader.u64()?);
    let mut session = Session::new(id, reader.instant()?);
    let queued = option(reader)?.map(u64::from_le_bytes);
    session.queued = queued.map(Instant::from_nanos);
    let replaced = option(reader)?.map(u64::from_le_bytes);
    session.replaced = replaced.map(SessionId);
    session.first_unacknowledged = reader.u64()?;

    let mut last = None;
    for _ in 0..reader.count(MIN_RUNNING_BYTES)? {
        let sequence = sequence(reader, &session, &mut last)?;
        let fingerprint = fingerprint(reader)?;
        session.running.insert(sequence, fingerprint);
    }
    let mut last = None;
    for _ in 0..reader.count(MIN_REPLIED_BYTES)? {
        let sequence = sequence(reader, &session, &mut last)?;
        let fingerprint = fingerprint(reader)?;
        let len = reader.u64()?;
        let response = Bytes::copy_from_slice(reader.bytes(len)?);
        session.response_bytes += len;
        let reply = Reply {
            fingerprint,
            response,
        };
        session.replied.insert(sequence, reply);
    }
    let mut last = None;
    for _ in 0..reader.count(DROPPED_BYTES)? {
        let sequence = sequence(reader, &session, &mut last)?;
        session.dropped.insert(sequence, ());
    }
    match session.queued {
        Some(at) if at > session.deadline => {
            Err(invalid(reader, "a session must be queued by its deadline"))
        }
        None if session.running.is_empty() => Err(invalid(
            reader,
            "a session without a running request must be queued",
        )),
        _ => Ok(session),
    }
}

/// Reads the next sequence number of a list. `last` is the one before it in the same list.
fn sequence(
    reader: &mut Reader<'_>,
    session: &Session,
    last: &mut Option<u64>,
) -> Result<u64, SessionRestoreError> {
    let sequence = reader.u64()?;
    if sequence < session.first_unacknowledged {
        return Err(invalid(reader, "a request must not be acknowledged"));
    }
    if last.is_some_and(|last| last >= sequence) {
        return Err(invalid(reader, "requests must ascend"));
    }
    *last = Some(sequence);
    if session.running.get(sequence).is_some() || session.replied.get(sequence).is_some() {
        return Err(invalid(reader, "a request must be in one list only"));
    }
    Ok(sequence)
}

fn fingerprint(reader: &mut Reader<'_>) -> Result<Option<Fingerprint>, SessionRestoreError> {
    let bytes = option(reader)?;
    Ok(bytes.map(|bytes| Fingerprint(u128::from_le_bytes(bytes))))
}

fn option<const N: usize>(reader: &mut Reader<'_>) -> Result<Option<[u8; N]>, SessionRestoreError> {
    match reader.u8()? {
        0 => Ok(None),
        1 => Ok(Some(reader.array()?)),
        _ => Err(invalid(reader, "an option must start with 0 or 1")),
    }
}

fn invalid(reader: &Reader<'_>, rule: &'static str) -> SessionRestoreError {
    SessionRestoreError::Invalid {
        at: reader.position(),
        what: rule,
    }
}
