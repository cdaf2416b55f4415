//! What an attempt reports to the store: steps, its outcome, and that it needs more time.
//!
//! Only the latest attempt at a key can report. It can still do so after its lease has expired,
//! unless another attempt took over.

use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;

use super::KeyStore;
use super::record::{Record, State};
use super::records::Place;
use crate::{
    AcknowledgeError, AttemptToken, Class, CompleteError, Completion, ExtendError, FailError,
    Fingerprint, Key, Remember, StepError,
};

/// # Reporting on an attempt
impl KeyStore {
    /// Stores the outcome of an attempt. What retries get is decided by the
    /// [`Policy`](crate::Policy) for this `class`.
    ///
    /// An attempt whose lease has expired can still complete, as long as no other attempt took
    /// over. There may be no room for its response by then. In that case retries get
    /// [`Claim::AlreadyApplied`](crate::Claim::AlreadyApplied).
    ///
    /// Repeating a completion is harmless: the first outcome stays.
    ///
    /// # Errors
    ///
    /// Fails if another attempt took over, if the attempt is unknown or only a tombstone of the
    /// request is left, or if the response is larger than
    /// [`Limits::response_bytes`](crate::Limits::response_bytes). After
    /// [`CompleteError::ResponseTooLarge`] the attempt still runs.
    pub fn complete(
        &mut self,
        now: Instant,
        key: &Key,
        token: AttemptToken,
        class: Class,
        response: Bytes,
    ) -> Result<Completion, CompleteError> {
        let now = self.advance(now);
        // The token decides who may complete, not the lease. While nobody has taken over, a late
        // outcome is still the only one, and storing it removes the doubt. A completion never
        // creates a record: a forgotten key may belong to another request by now.
        let place = self.records.find_attempt(key, token);
        let Running {
            until, in_doubt, ..
        } = match self.running_attempt(place, token) {
            Ok(running) => running,
            Err(NotRunning::Completed) => return Ok(Completion::Repeated),
            Err(NotRunning::Superseded { by }) => return Err(CompleteError::Superseded { by }),
            Err(NotRunning::Unknown { token }) if self.tombstone(key).is_some() => {
                return Err(CompleteError::Applied { token });
            }
            Err(NotRunning::Unknown { token }) => return Err(CompleteError::Unknown { token }),
        };

        let (response, retain) = match self.policy.of(class) {
            Remember::Replay { retain } => {
                // Fail before any change, so that the caller can complete with a smaller response.
                let limit = self.limits.response_bytes;
                let bytes = response.len() as u64;
                if bytes > limit {
                    return Err(CompleteError::ResponseTooLarge { limit, response });
                }
                // Room was reserved until the lease expired. After that, the response is dropped if
                // it does not fit, but the fact that the request ran is always kept.
                let fits = now < until
                    || self
                        .make_room_for_response(key.scope_bytes(), bytes)
                        .is_ok();
                (fits.then_some(response), retain)
            }
            Remember::Applied { retain } => (None, retain),
            Remember::Resume => {
                self.stop(place, in_doubt);
                return Ok(Completion::Resumes);
            }
            Remember::Free => return Ok(self.free(key, place)),
            Remember::InDoubt => {
                self.leave_in_doubt(place, in_doubt);
                return Ok(Completion::InDoubt);
            }
        };

        let order = self.take_order();
        let until = now.saturating_add(retain);
        self.records.update(place, self.time, |record| {
            record.state = State::Completed { response, order };
            record.expires_at = until;
        });
        Ok(Completion::Kept { until })
    }

    /// Ends an attempt that had no effect besides its recorded [steps](Self::step). A retry can run
    /// at once.
    ///
    /// Do not call this if the attempt may have had another effect. [Complete](Self::complete) it
    /// as [`Class::Indeterminate`] then, or let its lease expire.
    ///
    /// If the attempt itself was in doubt, so is the next one: it gets
    /// [`Claim::TakeOver`](crate::Claim::TakeOver). Otherwise the key is free, also for another
    /// request. A key that carries its creation time and is too old to run as a new one stays known
    /// for [`Policy::abandoned`](crate::Policy::abandoned), so that its retry can run.
    ///
    /// # Errors
    ///
    /// Fails if another attempt took over, or if the attempt has completed or is unknown.
    pub fn fail(&mut self, now: Instant, key: &Key, token: AttemptToken) -> Result<(), FailError> {
        self.advance(now);
        let place = self.records.find_attempt(key, token);
        self.running_attempt(place, token)?;
        self.free(key, place);
        Ok(())
    }

    /// Records that a step of the work is done, and all steps before it.
    ///
    /// If this attempt crashes, the next one finds the step in
    /// [`Attempt::reached`](crate::Attempt::reached) and continues after it. Use steps for work
    /// that cannot be one transaction, such as a charge at a bank and then an order at a shop:
    /// number the parts from 1, and record each one when its effect is durable. Repeating a step is
    /// harmless.
    ///
    /// # Errors
    ///
    /// Fails if another attempt took over (stop then), if the attempt has completed or is unknown,
    /// or if a later step was recorded before.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_idempotency::{Claim, Fingerprint, Key, KeyStore, Limits, Request, StepError};
    ///
    /// let mut store = KeyStore::new(Limits::default());
    /// let key = Key::new("tenant-7", "order-4711")?;
    /// let request = Request::new(&key, Fingerprint(7)).lease(Duration::from_secs(10));
    /// let at = |seconds: u64| Instant::from_millis(1_000 * seconds);
    ///
    /// let Claim::Run(first) = store.claim(at(0), request)? else { panic!("the key is new") };
    /// store.step(at(1), &key, first.token, 1)?; // the customer is charged
    ///
    /// // The first attempt reports nothing more, and its lease expires. The second one does not charge again.
    /// let Claim::TakeOver(second) = store.claim(at(10), request)? else { panic!("the lease expired") };
    /// assert_eq!(second.reached(), 1);
    ///
    /// // The first attempt was only slow. It must stop.
    /// assert_eq!(
    ///     store.step(at(11), &key, first.token, 2),
    ///     Err(StepError::Superseded { by: second.token() }),
    /// );
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn step(
        &mut self,
        now: Instant,
        key: &Key,
        token: AttemptToken,
        step: u64,
    ) -> Result<(), StepError> {
        self.advance(now);
        let place = self.records.find_attempt(key, token);
        let reached = self.running_attempt(place, token)?.reached;
        if step < reached {
            return Err(StepError::Back { step, reached });
        }
        self.records
            .update(place, self.time, |record| record.reached = step);
        Ok(())
    }

    /// Extends the lease of an attempt that needs more time. Returns when the lease expires.
    ///
    /// The lease then lasts for at least `lease` from `now`. It never gets shorter.
    ///
    /// # Errors
    ///
    /// Fails if another attempt took over (stop then), if the attempt has completed or is unknown,
    /// or if `lease` is zero or longer than [`Limits::lease`](crate::Limits::lease). Fails with
    /// [`ExtendError::Full`] if the lease had expired and there is no room for a response any more.
    pub fn extend(
        &mut self,
        now: Instant,
        key: &Key,
        token: AttemptToken,
        lease: Duration,
    ) -> Result<Instant, ExtendError> {
        let now = self.advance(now);
        let limit = self.limits.lease;
        if lease.is_zero() {
            return Err(ExtendError::ZeroLease);
        }
        if lease > limit {
            return Err(ExtendError::LeaseTooLong { lease, limit });
        }
        let place = self.records.find_attempt(key, token);
        let Running {
            until, in_doubt, ..
        } = self.running_attempt(place, token)?;
        if now >= until {
            // The room for the response was given back when the lease expired.
            self.make_room_for_response(key.scope_bytes(), self.limits.response_bytes)?;
        }
        let until = until.max(now.saturating_add(lease));
        let expires_at = until.saturating_add(self.policy.abandoned);
        self.records.update(place, self.time, |record| {
            record.state = State::Running { until, in_doubt };
            record.expires_at = record.expires_at.max(expires_at);
        });
        Ok(until)
    }

    /// Drops the response of a completed request, because its client has received it.
    ///
    /// The store still knows that the request ran: a late copy of it gets
    /// [`Claim::AlreadyApplied`](crate::Claim::AlreadyApplied). Acknowledging again is harmless.
    ///
    /// # Errors
    ///
    /// Fails if the request has not completed, if the key is unknown, or if the key belongs to
    /// another request.
    pub fn acknowledge(
        &mut self,
        now: Instant,
        key: &Key,
        fingerprint: Fingerprint,
    ) -> Result<(), AcknowledgeError> {
        self.advance(now);
        let place = self.records.find(key);
        let record = self.records.at(place);
        let Some(record) = record.filter(|record| record.is_live(self.time)) else {
            return match self.tombstone(key) {
                Some(stored) if stored == fingerprint => Ok(()),
                Some(_) => Err(AcknowledgeError::Mismatch),
                None => Err(AcknowledgeError::Unknown),
            };
        };
        if record.fingerprint != fingerprint {
            return Err(AcknowledgeError::Mismatch);
        }
        match record.state {
            State::Completed { response: None, .. } => Ok(()),
            State::Completed { .. } => {
                self.drop_response(place);
                Ok(())
            }
            State::Running { .. } | State::Stopped { .. } => Err(AcknowledgeError::NotCompleted),
        }
    }

    /// The live record whose latest attempt is `token`.
    pub(super) fn record_of(
        &self,
        place: Place,
        token: AttemptToken,
    ) -> Result<&Record, NotRunning> {
        let record = self.records.at(place);
        match record.filter(|record| record.is_live(self.time)) {
            Some(record) if record.token == token => Ok(record),
            // Tokens only grow, so a larger one belongs to a later attempt.
            Some(record) if record.token > token => {
                Err(NotRunning::Superseded { by: record.token })
            }
            _ => Err(NotRunning::Unknown { token }),
        }
    }

    /// The attempt `token`, if it is the latest one and has not ended. Its lease may have expired.
    pub(super) fn running_attempt(
        &self,
        place: Place,
        token: AttemptToken,
    ) -> Result<Running, NotRunning> {
        let record = self.record_of(place, token)?;
        match record.state {
            State::Running { until, in_doubt } => Ok(Running {
                until,
                in_doubt,
                reached: record.reached,
            }),
            State::Stopped { .. } => Err(NotRunning::Unknown { token }),
            State::Completed { .. } => Err(NotRunning::Completed),
        }
    }

    /// Keeps only the fact that a completed request ran.
    pub(super) fn drop_response(&mut self, place: Place) {
        let order = self.take_order();
        self.records.update(place, self.time, |record| {
            record.state = State::Completed {
                response: None,
                order,
            };
        });
    }

    /// Ends the lease of an attempt that may have had an effect. The next request takes over at
    /// once.
    pub(super) fn leave_in_doubt(&mut self, place: Place, in_doubt: bool) {
        let until = self.time.now;
        self.end_attempt(place, State::Running { until, in_doubt });
    }

    /// Ends an attempt and keeps its steps. The next request runs at once.
    fn stop(&mut self, place: Place, in_doubt: bool) {
        self.end_attempt(place, State::Stopped { in_doubt });
    }

    fn end_attempt(&mut self, place: Place, state: State) {
        let expires_at = self.time.now.saturating_add(self.policy.abandoned);
        self.records.update(place, self.time, |record| {
            record.state = state;
            record.expires_at = expires_at;
        });
    }

    /// Ends an attempt that had no effect. Forgets the key, unless its retry depends on the record.
    fn free(&mut self, key: &Key, place: Place) -> Completion {
        let horizon = self.horizon_of(key.scope_bytes());
        if let Some(record) = self.records.at(place)
            && let State::Running { in_doubt, .. } = record.state
        {
            // The retry needs the record for an earlier attempt's doubt or for finished steps. An
            // old key needs it too, or it would be refused as `Claim::TooOld`.
            let is_too_old = record.born_at.is_some_and(|born_at| born_at < horizon);
            if in_doubt || record.reached > 0 || is_too_old {
                self.stop(place, in_doubt);
                return Completion::Resumes;
            }
        }
        self.records.remove(place, self.time);
        Completion::Freed
    }

    /// The next number in the order of completions.
    const fn take_order(&mut self) -> u64 {
        let order = self.next_order;
        // Each call takes one, so this does not overflow in practice.
        self.next_order = order.saturating_add(1);
        order
    }
}

/// An attempt that has not ended.
pub(super) struct Running {
    pub(super) until: Instant,
    /// Whether an earlier attempt may have taken effect.
    pub(super) in_doubt: bool,
    reached: u64,
}

/// Why an attempt is not [`Running`].
pub(super) enum NotRunning {
    Superseded { by: AttemptToken },
    Unknown { token: AttemptToken },
    Completed,
}

macro_rules! from_not_running {
    ($($error:ident),*) => {$(
        impl From<NotRunning> for $error {
            fn from(why: NotRunning) -> Self {
                match why {
                    NotRunning::Superseded { by } => Self::Superseded { by },
                    NotRunning::Unknown { token } => Self::Unknown { token },
                    NotRunning::Completed => Self::Completed,
                }
            }
        }
    )*};
}

from_not_running!(FailError, StepError, ExtendError);
