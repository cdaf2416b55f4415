//! Decides which requests of a session run.

use alloc::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_clocks::Instant;

use super::error::Absent;
use super::record::{Reply, Session, Totals};
use super::table::Table;
use super::{
    SessionBegin, SessionBeginError, SessionCompleteError, SessionCompleted, SessionId,
    SessionKeepAliveError, SessionLimits, SessionRequest,
};
use crate::Fingerprint;

/// How many sessions a call checks for their end when it needs room.
pub(super) const SLICE: usize = 64;

/// Runs each request once, for clients that open a session and number their requests.
///
/// A client opens a session and gives each request the next **sequence number**. With each request
/// it sends the lowest number whose answer it still waits for. This **acknowledges** all lower
/// numbers, and the sessions forget them at once.
///
/// ```
/// use bytes::Bytes;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{ClientSessions, SessionBegin, SessionLimits, SessionRequest};
///
/// let now = Instant::from_millis(1_000);
/// let mut sessions = ClientSessions::new(SessionLimits::default());
/// let session = sessions.open(now)?;
/// let request = SessionRequest { session, sequence: 0, first_unacknowledged: 0, fingerprint: None };
///
/// assert_eq!(sessions.begin(now, &request)?, SessionBegin::Run);
/// let response = Bytes::from_static(b"done");
/// sessions.complete(now, session, 0, response.clone())?;
///
/// // A retry gets the same response.
/// assert_eq!(sessions.begin(now, &request)?, SessionBegin::Replay(response));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # In a replicated state machine
///
/// Each call is a command in the log, with the leader's time in it. So all replicas decide alike,
/// even one that catches up days later. Apply [`begin`](Self::begin), the change and
/// [`complete`](Self::complete) in one entry of the log: a replica that has the change then also
/// knows the request. `examples/replicated_counter.rs` in the repository shows this.
///
/// Take the time and the ticks from a [`LogClock`](crate::LogClock).
///
/// # Guarantees
///
/// * [`SessionBegin::Run`] is returned at most once for each number of a session. A request that
///   fails has an outcome too: complete it with the refusal, and let the client try again with the
///   next number.
/// * A request of a session that has ended, was closed, was replaced or was never opened never
///   runs. Session ids are never used again.
/// * A session ends when the client has been silent for [`SessionLimits::idle`]. It does not end
///   while one of its requests runs.
/// * At a limit, new sessions and requests are refused. Responses may be dropped to make room, but
///   only by later responses of the same session, and the sessions still know that the requests
///   ran.
/// * Time never goes back: if a call passes an earlier time than a call before it, the later of the
///   two counts.
/// * A call takes logarithmic time in the number of sessions. It takes constant time in the number
///   of requests if they come in order, and else at most linear time in [`SessionLimits::window`].
///
/// # When a session has ended
///
/// The client cannot know whether its last request ran. It must find out before it sends the
/// request again in a new session. To avoid this, set `idle` longer than clients retry, and let
/// idle clients call [`keep_alive`](Self::keep_alive).
///
/// # Sources
///
/// Ongaro, "Consensus: bridging theory and practice", 2014, section 6.3. Lee et al., "Implementing
/// linearizability at large scale and low latency" (RIFL), SOSP 2015, sections 3 and 4.
#[derive(Clone, Debug)]
pub struct ClientSessions {
    pub(super) limits: SessionLimits,
    /// The latest time that was passed to any call.
    pub(super) now: Instant,
    pub(super) next_id: u64,
    pub(super) table: Table,
    /// When to check whether a session has ended: see [`Session::queued`].
    pub(super) queue: BTreeSet<(Instant, SessionId)>,
    /// Replaced sessions, each with the one that replaced it.
    pub(super) replaced: BTreeMap<SessionId, SessionId>,
    pub(super) totals: Totals,
}

/// # Creating the table, and running requests
impl ClientSessions {
    /// Creates an empty table of sessions.
    pub fn new(limits: SessionLimits) -> Self {
        Self {
            limits: limits.cut(),
            now: Instant::ORIGIN,
            next_id: 1,
            table: Table::new(),
            queue: BTreeSet::new(),
            replaced: BTreeMap::new(),
            totals: Totals::default(),
        }
    }

    /// Decides whether a request runs. Call this first for every request, and follow the returned
    /// [`SessionBegin`].
    ///
    /// This also renews the session and forgets what the request acknowledges, even if the request
    /// is then refused.
    ///
    /// # Errors
    ///
    /// Fails if the session does not exist, if the number is too far ahead or belongs to another
    /// request, or if there is no room. The request must not run then. The client can safely send
    /// it again.
    pub fn begin(
        &mut self,
        now: Instant,
        request: &SessionRequest,
    ) -> Result<SessionBegin, SessionBeginError> {
        let now = self.advance(now);
        let sequence = request.sequence;
        if request.first_unacknowledged > sequence {
            return Err(SessionBeginError::AcknowledgesItself {
                sequence,
                first_unacknowledged: request.first_unacknowledged,
            });
        }
        // Free ended sessions first, because `session` borrows the table from here on.
        if self.totals.requests >= self.limits.requests {
            self.collect(now, SLICE);
        }
        let limits = self.limits;
        let Some(session) = live(&mut self.table, request.session, now) else {
            let absent = self.absent(request.session);
            return Err(SessionBeginError::absent(request.session, absent));
        };
        // Acknowledge before the limits are checked. A full table gets room from acknowledgements,
        // so a refused request must still deliver its own.
        session.renew(now, &limits);
        session.acknowledge(request.first_unacknowledged, &mut self.totals);
        queue_again(&mut self.queue, session);

        // Invariant: a number that ever got `Run` is below `first_unacknowledged`, or in exactly
        // one of `running`, `replied` and `dropped`. So a number that passes these four checks is
        // new. The client will not retry what it acknowledged, so those requests can be forgotten
        // (Ongaro, section 6.3). A late copy is still refused.
        let first_unacknowledged = session.first_unacknowledged;
        if sequence < first_unacknowledged {
            return Ok(SessionBegin::TooOld {
                first_unacknowledged,
            });
        }
        let check_fingerprint = |stored: Option<Fingerprint>, completed| {
            if let (Some(stored), Some(asked)) = (stored, request.fingerprint)
                && stored != asked
            {
                return Err(SessionBeginError::Mismatch {
                    sequence,
                    stored,
                    completed,
                });
            }
            Ok(())
        };
        if let Some(stored) = session.running.get(sequence) {
            check_fingerprint(*stored, false)?;
            return Ok(SessionBegin::InProgress);
        }
        if let Some(reply) = session.replied.get(sequence) {
            check_fingerprint(reply.fingerprint, true)?;
            return Ok(SessionBegin::Replay(reply.response.clone()));
        }
        if session.dropped.get(sequence).is_some() {
            return Ok(SessionBegin::AlreadyApplied);
        }
        // The limits apply only to new requests, so a retry gets its answer from a full table too.
        if sequence - first_unacknowledged >= limits.window {
            return Err(SessionBeginError::Rejected {
                sequence,
                max: first_unacknowledged
                    .saturating_add(limits.window)
                    .saturating_sub(1),
                window: limits.window,
            });
        }
        if self.totals.requests >= limits.requests {
            return Err(SessionBeginError::Full {
                used: self.totals.requests,
                limit: limits.requests,
            });
        }
        session.running.insert(sequence, request.fingerprint);
        self.totals.requests += 1;
        self.totals.running += 1;
        Ok(SessionBegin::Run)
    }

    /// Stores the response of a request. Retries get it from [`begin`](Self::begin).
    ///
    /// The response is not copied: a slice of a large buffer keeps the whole buffer in memory.
    ///
    /// # Errors
    ///
    /// Fails if the request does not run. The error contains the response.
    pub fn complete(
        &mut self,
        now: Instant,
        session: SessionId,
        sequence: u64,
        response: Bytes,
    ) -> Result<SessionCompleted, SessionCompleteError> {
        let now = self.advance(now);
        let len = response.len() as u64;
        if self.totals.response_bytes.saturating_add(len) > self.limits.response_bytes {
            self.collect(now, SLICE);
        }
        let limits = self.limits;
        let id = session;
        let Some(session) = live(&mut self.table, id, now) else {
            return Err(SessionCompleteError::absent(id, self.absent(id), response));
        };
        // Only a running request can complete. So the first response stays, and a late completion
        // cannot bring back a number that was acknowledged.
        let Some(fingerprint) = session.running.remove(sequence) else {
            let first_unacknowledged = session.first_unacknowledged;
            return Err(if sequence < first_unacknowledged {
                SessionCompleteError::Acknowledged {
                    sequence,
                    first_unacknowledged,
                    response,
                }
            } else if session.has_completed(sequence) {
                SessionCompleteError::AlreadyCompleted { sequence, response }
            } else {
                SessionCompleteError::NotBegun { sequence, response }
            });
        };
        self.totals.running -= 1;
        session.renew(now, &limits);
        let reply = Reply {
            fingerprint,
            response,
        };
        let completed = session.reply(sequence, reply, &limits, &mut self.totals);
        queue_again(&mut self.queue, session);
        Ok(completed)
    }

    /// Renews a session and acknowledges all answers below `first_unacknowledged`, or none if it
    /// is 0. Returns when the session ends if the client stays silent.
    ///
    /// A request that still runs and is acknowledged is cancelled: its completion will fail.
    ///
    /// # Errors
    ///
    /// Fails if the session does not exist.
    pub fn keep_alive(
        &mut self,
        now: Instant,
        session: SessionId,
        first_unacknowledged: u64,
    ) -> Result<Instant, SessionKeepAliveError> {
        let now = self.advance(now);
        let limits = self.limits;
        let Some(found) = live(&mut self.table, session, now) else {
            let absent = self.absent(session);
            return Err(SessionKeepAliveError::absent(session, absent));
        };
        found.renew(now, &limits);
        found.acknowledge(first_unacknowledged, &mut self.totals);
        queue_again(&mut self.queue, found);
        Ok(found.deadline)
    }

    /// Moves the time forward, never back. Returns the current time.
    pub(super) fn advance(&mut self, now: Instant) -> Instant {
        self.now = self.now.max(now);
        self.now
    }

    pub(super) fn live(&self, id: SessionId) -> Option<&Session> {
        let found = self.table.get(id);
        found.filter(|session| !session.has_ended(self.now))
    }

    /// Why [`live`](Self::live) finds no session.
    pub(super) fn absent(&self, id: SessionId) -> Absent {
        // The session that replaced this one may have ended without its memory being freed.
        if let Some(by) = self.replaced.get(&id)
            && self.live(*by).is_some()
        {
            return Absent::Fenced { by: *by };
        }
        if id.0 >= self.next_id || id.0 == 0 {
            return Absent::NeverOpened {
                next: SessionId(self.next_id),
            };
        }
        Absent::NoSession
    }
}

/// Like [`ClientSessions::live`], but borrows only the table.
pub(super) fn live(table: &mut Table, id: SessionId, now: Instant) -> Option<&mut Session> {
    let found = table.get_mut(id);
    found.filter(|session| !session.has_ended(now))
}

/// Queues a session for a check at its deadline, unless it is queued or one of its requests runs.
pub(super) fn queue_again(queue: &mut BTreeSet<(Instant, SessionId)>, session: &mut Session) {
    if session.queued.is_none() && session.running.is_empty() {
        session.queued = Some(session.deadline);
        queue.insert((session.deadline, session.id));
    }
}
