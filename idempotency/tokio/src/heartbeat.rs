//! Tells retries that a slow attempt is still running.
//!
//! Heartbeats are not written to the cell of the attempt's key. At REPEATABLE READ, a transaction
//! that began before such a write could not record its answer there. So each slow attempt writes to
//! a cell of its own, `alive/TOKEN/CELL_OF_THE_KEY`. A heartbeat only delays a takeover. The
//! version of the key's cell still decides which attempt commits.
//!
//! ```text
//! version u8 = 1 | written at u64 | lasts until u64
//! ```
//!
//! The instants are nanoseconds since 1970, little-endian.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use quorate_cells::driver::{Decision, Driver, Known, Machine, Time, deadline_after};
use quorate_clocks::Instant;
use quorate_clocks::internal::lock;
use quorate_idempotency::{AttemptToken, Claim};
use tokio::time::{self, sleep};

use crate::keys::Keys;
use crate::{MAX_CLOCK_SKEW, OnceError};

const VERSION: u8 = 1;

/// The cell with the heartbeat of one attempt.
pub(crate) struct Heartbeat {
    name: Bytes,
    token: AttemptToken,
}

pub(crate) struct Beat {
    written: Instant,
    pub(crate) until: Instant,
    /// How long the store keeps the cell after `until`. It is no part of the value.
    kept_for: Duration,
}

/// The attempts that run in this server: the cell of each key, and the instant from which the
/// attempt counts as hung.
///
/// A server never takes over a key while one of its own attempts runs there, even if the heartbeats
/// are late. Otherwise a slow store would multiply the attempts, whose heartbeats would slow it
/// down further.
#[derive(Default)]
pub(crate) struct LocalAttempts(Mutex<BTreeSet<LocalAttempt>>);

/// Sorted by cell and then by end, which [`LocalAttempts::has`] relies on.
#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
struct LocalAttempt {
    cell: Bytes,
    /// When the attempt counts as hung.
    end: time::Instant,
    token: AttemptToken,
}

struct Listed<'a> {
    list: &'a LocalAttempts,
    attempt: LocalAttempt,
}

impl LocalAttempts {
    pub(crate) fn has(&self, cell: &Bytes) -> bool {
        let not_hung = LocalAttempt {
            cell: cell.clone(),
            end: time::Instant::now(),
            token: AttemptToken(u64::MAX),
        };
        let attempts = lock(&self.0);
        let next = attempts.range(not_hung..).next();
        next.is_some_and(|attempt| attempt.cell == *cell)
    }

    /// Lists an attempt until the result is dropped.
    pub(crate) fn list(&self, cell: &Bytes, token: AttemptToken, end: time::Instant) -> impl Sized {
        let attempt = LocalAttempt {
            cell: cell.clone(),
            end,
            token,
        };
        lock(&self.0).insert(attempt.clone());
        Listed {
            list: self,
            attempt,
        }
    }
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        lock(&self.list.0).remove(&self.attempt);
    }
}

impl Heartbeat {
    pub(crate) fn of(cell: &Bytes, token: AttemptToken) -> Self {
        let prefix = format!("alive/{}/", token.0);
        let name = [prefix.as_bytes(), cell].concat().into();
        Self { name, token }
    }

    /// Returns the end of the latest heartbeat, and the answer for a retry if it still lasts.
    pub(crate) async fn look(
        &self,
        driver: &Driver,
        deadline: time::Instant,
    ) -> Result<(Instant, Option<Claim>), OnceError> {
        let (Beat { until, .. }, time) = driver.look(self, deadline).await?;
        let in_progress = (time.now < until).then(|| Claim::InProgress {
            token: self.token,
            until,
            retry_after: until.since(time.now),
        });
        Ok((until, in_progress))
    }

    /// Writes a heartbeat that lasts for a lease at once, and after each third of that time.
    /// Returns at `end`.
    pub(crate) async fn keep_up(&self, keys: &Keys, end: time::Instant) {
        let driver = &keys.driver;
        let lease = keys.policy.lease;
        let mut known = Known::default();
        while time::Instant::now() < end {
            let pause = sleep(lease / 3);
            let beat = |beat: &mut Beat, time: Time| {
                beat.written = time.now;
                beat.until = time.now.saturating_add(lease);
                beat.kept_for = keys.keep_heartbeats;
                Ok(Decision::Write(()))
            };
            // If each write took longer than this, a heartbeat would end before the next one
            // arrives.
            let deadline = deadline_after(lease / 2);
            match driver
                .change(self, Some(known.clone()), deadline, beat)
                .await
            {
                Ok(changed) => known = changed.known,
                Err(error) => {
                    tracing::warn!(
                        cell = ?self.name,
                        %error,
                        "cannot renew the lease of a request; a retry may replace it"
                    )
                }
            }
            pause.await;
        }
    }
}

impl Machine for Heartbeat {
    type State = Beat;
    type Error = OnceError;

    fn key(&self) -> &Bytes {
        &self.name
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<Beat, OnceError> {
        let [written, until] = match value.map(|value| &value[..]) {
            None => [0, 0],
            Some([VERSION, rest @ ..]) if rest.len() == 16 => {
                let mut rest = rest;
                [rest.get_u64_le(), rest.get_u64_le()]
            }
            Some(_) => {
                let cause = "the heartbeat is damaged, or a newer version of this program wrote it";
                return Err(OnceError::unreadable(&self.name, cause));
            }
        }
        .map(Instant::from_nanos);
        Ok(Beat {
            written,
            until,
            kept_for: Duration::ZERO,
        })
    }

    fn snapshot(beat: &Beat) -> Bytes {
        let [written, until] = [beat.written, beat.until].map(|at| at.as_nanos().to_le_bytes());
        [&[VERSION][..], &written, &until].concat().into()
    }

    fn now(beat: &Beat) -> Instant {
        beat.written
    }

    fn keep(beat: &Beat, _: Time) -> Option<Duration> {
        let end = beat.until.saturating_add(beat.kept_for);
        (end != Instant::MAX).then(|| end.since(beat.written) + MAX_CLOCK_SKEW)
    }

    fn skip_tokens_to(_: &mut Beat, _: u64) {}
}
