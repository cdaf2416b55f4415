//! Consecutive requests of one session, at little more than the cost of one.

use alloc::vec::Vec;

use bytes::Bytes;

use super::machine::{live, queue_again};
use super::record::Reply;
use super::{ClientSessions, SessionBegin, SessionId, SessionRequest};

impl ClientSessions {
    /// Runs new requests with the numbers from `first` on. They have no fingerprint, and
    /// acknowledge nothing. `run` returns the response for a number, or `None` to stop.
    ///
    /// The result equals that of [`begin`](Self::begin) and [`complete`](Self::complete) for each
    /// request that `run` has answered, at the current time. The call stops early at a number that
    /// may not run, and near a limit, so pass the next request to `begin`.
    ///
    /// # Errors
    ///
    /// The first error of `run`. That request has begun, and is not complete.
    #[doc(hidden)]
    #[inline]
    pub fn run_consecutive<E>(
        &mut self,
        session: SessionId,
        first: u64,
        mut run: impl FnMut(u64) -> Option<Result<Bytes, E>>,
    ) -> Result<(), E> {
        let Some(mut room) = self.room(session, first) else {
            return Ok(());
        };
        let mut responses = Vec::new();
        for sequence in first..first + room.requests {
            match run(sequence) {
                None => break,
                Some(Ok(response)) if response.len() as u64 <= room.bytes => {
                    room.bytes -= response.len() as u64;
                    responses.push(response);
                }
                // `complete` decides which responses go to make room.
                Some(result) => {
                    self.keep_responses(session, first, responses);
                    self.begin_new(session, sequence);
                    let completed = self.complete(self.now, session, sequence, result?);
                    debug_assert!(completed.is_ok());
                    return Ok(());
                }
            }
        }
        self.keep_responses(session, first, responses);
        Ok(())
    }

    fn room(&self, session: SessionId, first: u64) -> Option<Room> {
        let limits = &self.limits;
        let session = self.live(session)?;
        let ahead = first.checked_sub(session.first_unacknowledged)?;
        let requests = [
            session.running.unused_from(first),
            session.replied.unused_from(first),
            session.dropped.unused_from(first),
            limits.window.checked_sub(ahead)?,
            limits.requests.checked_sub(self.totals.requests)?,
            (limits.responses_per_session).checked_sub(session.replied.len())?,
        ];
        let in_session = (limits.response_bytes_per_session).checked_sub(session.response_bytes)?;
        let in_all = (limits.response_bytes).checked_sub(self.totals.response_bytes)?;
        Some(Room {
            requests: requests.into_iter().min()?,
            bytes: in_session.min(in_all),
        })
    }

    /// The responses must fit into the [`room`](Self::room).
    fn keep_responses(&mut self, session: SessionId, first: u64, responses: Vec<Bytes>) {
        let session = live(&mut self.table, session, self.now);
        let Some(session) = session.filter(|_| !responses.is_empty()) else {
            return;
        };
        let bytes: u64 = responses.iter().map(|response| response.len() as u64).sum();
        session.response_bytes += bytes;
        self.totals.response_bytes += bytes;
        self.totals.requests += responses.len() as u64;
        let replies = responses.into_iter().map(|response| Reply {
            fingerprint: None,
            response,
        });
        session.replied.insert_consecutive(first, replies);
        session.renew(self.now, &self.limits);
        queue_again(&mut self.queue, session);
    }

    fn begin_new(&mut self, session: SessionId, sequence: u64) {
        let request = SessionRequest {
            session,
            sequence,
            first_unacknowledged: 0,
            fingerprint: None,
        };
        let begun = self.begin(self.now, &request);
        debug_assert_eq!(begun, Ok(SessionBegin::Run));
    }
}

/// How many consecutive requests surely run, and how many bytes of their responses fit without
/// dropping another one.
struct Room {
    requests: u64,
    bytes: u64,
}
