//! Decides whether a request runs.

use core::time::Duration;

use quorate_clocks::Instant;

use super::KeyStore;
use super::record::{Record, State};
use super::request::Birth;
use super::tombstones::KeyDigest;
use crate::{Attempt, AttemptToken, Claim, ClaimError, Fingerprint, InDoubt, Key, Request};

/// # Starting a request
impl KeyStore {
    /// Decides whether a request runs. Call this first for every request, and follow the returned
    /// [`Claim`].
    ///
    /// # Errors
    ///
    /// Fails if the store is full, if the lease is zero or longer than
    /// [`Limits::lease`](crate::Limits::lease), or if the key was created in the future. The
    /// request must not run then.
    pub fn claim(&mut self, now: Instant, request: Request<'_>) -> Result<Claim, ClaimError> {
        let hash = self.records.hash(request.key);
        self.claim_hashed(now, request, hash, |next| {
            let token = *next;
            *next = token.checked_add(1)?;
            Some(token)
        })
    }

    /// Like [`claim`](Self::claim), for a caller that has hashed the key.
    ///
    /// `take_token` returns the token of a new attempt. Its argument is this store's own next
    /// token.
    pub(crate) fn claim_hashed(
        &mut self,
        now: Instant,
        request: Request<'_>,
        hash: u32,
        take_token: impl FnOnce(&mut u64) -> Option<u64>,
    ) -> Result<Claim, ClaimError> {
        // Invariant: a key has at most one attempt that can report, the one whose token is in its
        // record. A new attempt gets `Run` only if no earlier one may have had an unrecorded
        // effect. Otherwise it gets `TakeOver`.
        let now = self.advance(now);
        let lease = self.lease_of(request)?;
        if let Birth::InStoreTime(born_at) = request.birth {
            self.check_birth(born_at, now)?;
        }

        let Request {
            key, fingerprint, ..
        } = request;
        // The lookup comes before the limits, so a full store still answers retries.
        let place = self.records.find_hashed(key, hash);
        let record = self.records.at(place);
        let (earlier_attempts, reached, born_at, in_doubt) =
            match record.filter(|record| record.is_live(self.time)) {
                Some(record) => {
                    if let Some(answer) = answer(record, fingerprint, now) {
                        return Ok(answer);
                    }
                    let in_doubt = match record.state {
                        State::Stopped { in_doubt } => in_doubt,
                        // The lease has expired. The attempt may have crashed, or may still be at
                        // work.
                        _ => true,
                    };
                    (record.number, record.reached, record.born_at, in_doubt)
                }
                None => {
                    if let Some(answer) = self.answer_by_tombstone(request) {
                        return Ok(answer);
                    }
                    // A key without a creation time cannot be told from a new one.
                    let born_at = request.birth.born_at();
                    if let Some(born_at) = born_at
                        && let Some(answer) =
                            self.answer_by_age(key.scope_bytes(), born_at, request.birth.wall())?
                    {
                        return Ok(answer);
                    }
                    (0, 0, born_at, false)
                }
            };

        // Both steps that can fail come before the record is written, so a refused claim leaves no
        // attempt behind. The new token is larger than all earlier ones, which fences off the
        // previous attempt: see `record_of`.
        let place = self.make_room(key, place)?;
        let token = take_token(&mut self.next_token).ok_or(ClaimError::TokensExhausted)?;
        let until = now.saturating_add(lease);
        let attempt = Attempt {
            token: AttemptToken(token),
            number: earlier_attempts.saturating_add(1),
            reached,
            until,
        };
        let record = Record {
            fingerprint,
            token: attempt.token,
            number: attempt.number,
            reached,
            born_at,
            state: State::Running { until, in_doubt },
            // The record outlives the lease, so that a retry after a crash learns of the doubt.
            expires_at: until.saturating_add(self.policy.abandoned),
        };
        self.records.put(place, key, record, self.time);
        Ok(if in_doubt {
            Claim::TakeOver(InDoubt { attempt })
        } else {
            Claim::Run(attempt)
        })
    }

    fn lease_of(&self, request: Request<'_>) -> Result<Duration, ClaimError> {
        let limit = self.limits.lease;
        match request.lease {
            Some(Duration::ZERO) => Err(ClaimError::ZeroLease),
            Some(lease) if lease > limit => Err(ClaimError::LeaseTooLong { lease, limit }),
            Some(lease) => Ok(lease),
            None => Ok(self.policy.lease.min(limit)),
        }
    }

    fn answer_by_tombstone(&self, request: Request<'_>) -> Option<Claim> {
        let stored = self.tombstone(request.key)?;
        Some(if stored == request.fingerprint {
            Claim::AlreadyApplied
        } else {
            Claim::Mismatch {
                stored,
                applied: true,
            }
        })
    }

    /// The fingerprint of a request that ran and of which only a tombstone is left.
    pub(super) fn tombstone(&self, key: &Key) -> Option<Fingerprint> {
        let tombstones = &self.records.tombstones;
        if tombstones.len() == 0 {
            return None;
        }
        tombstones.find(KeyDigest::of(key), self.time)
    }
}

/// Answers a request whose key has a live record. `None` if the request may run.
fn answer(record: &Record, fingerprint: Fingerprint, now: Instant) -> Option<Claim> {
    // Checked first: another request must neither get this response nor take this key over.
    if record.fingerprint != fingerprint {
        return Some(Claim::Mismatch {
            stored: record.fingerprint,
            applied: matches!(record.state, State::Completed { .. }),
        });
    }
    match &record.state {
        State::Completed {
            response: Some(response),
            ..
        } => Some(Claim::Replay(response.clone())),
        State::Completed { response: None, .. } => Some(Claim::AlreadyApplied),
        State::Running { until, .. } if now < *until => Some(Claim::InProgress {
            token: record.token,
            until: *until,
            retry_after: until.since(now),
        }),
        State::Running { .. } | State::Stopped { .. } => None,
    }
}
