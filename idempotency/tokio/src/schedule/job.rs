//! Runs a job once in each slot.
//!
//! Each slot has a key, and the job's [`Progress`] names the one slot whose work may begin. An
//! attempt claims the key, counts its try in the progress, and only then calls the work. A process
//! that moves on to a later slot reads the progress, finds no running attempt, and writes only if
//! the progress is unchanged. If both race, one of the two writes fails, so no runs overlap.

use std::convert::Infallible;
use std::fmt::Display;
use std::time::Duration;

use quorate_cells::driver::{Decision, Driver, deadline_after};
use quorate_clocks::Instant;
use quorate_clocks::internal::catch_panic;
use quorate_idempotency::{Claim, Request};
use tokio::time::{sleep, timeout};

use super::progress::{Progress, ProgressCell};
use super::{Rule, Schedule};
use crate::keys::PATIENCE;
use crate::slot::key_of;
use crate::{CallError, Fingerprint, Key, Once, OnceError, Run};

/// A slot gets this many tries, even if later slots are due meanwhile.
const MIN_TRIES: u32 = 5;
const MAX_BACKOFF: Duration = Duration::from_secs(3_600);
/// A timer does not notice that a clock jumps, or that the store has lost a slot.
const MAX_SLEEP: Duration = Duration::from_secs(60);

struct Job<'a> {
    once: Once,
    driver: Driver,
    name: &'a str,
    schedule: Schedule,
    cell: ProgressCell,
    /// It has worked, or waited for its turn. From then on, no error ends it.
    is_established: bool,
}

impl Once {
    /// Runs `work` once in each slot of a schedule, on one of the processes that make this call
    /// with the same `name`. Drop the future to stop.
    ///
    /// - **The current slot runs as soon as it can**, also at the very first start and after a
    ///   change of the schedule. Slots that have passed without a start are skipped. Work that must
    ///   not run late can check [`Run::slot`].
    /// - **Runs do not overlap** while their claims hold. A claim is renewed as in
    ///   [`call`](Self::call), and ends when the work commits its result. Work that is frozen or
    ///   cut off for a lease loses it, and goes on. If [`longest_run`](Self::longest_run) is set,
    ///   work is dropped a third of a lease after it, which counts as an error.
    /// - **A slot that has begun is tried again** after an error, a panic, a crash or a deploy, as
    ///   with [`repeatable`](Self::repeatable). So commit with [`Run::record_result_in`], or check
    ///   [`Run::in_doubt`]. The delay doubles from a second to an hour. When a later slot is due, a
    ///   slot is given up if it had five tries, or none for longer than its key is
    ///   [kept](Self::keep_for). Failures are events of `tracing`.
    /// - **The store's clock counts**, or the own one if the store has none. If it goes back, the
    ///   job waits until it has caught up. After a run at a date far ahead, give the job a new
    ///   name.
    ///
    /// Slots have the keys of [`next_slot`](crate::next_slot), with `Fingerprint(0)`. When you
    /// switch from that call, the current slot runs again if its key is no longer kept.
    ///
    /// Each try calls a clone of `work`, so keep its state behind a reference. An idle process
    /// loads one cell each minute.
    ///
    /// ```no_run
    /// # use quorate_idempotency_tokio::{Once, OnceError};
    /// # use std::time::Duration;
    /// # async fn send_reminders() -> std::io::Result<()> { Ok(()) }
    /// # async fn example(once: Once) -> Result<(), OnceError> {
    /// let hourly = Duration::from_secs(3_600);
    /// once.every("reminders", hourly, |_run| send_reminders()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// Those of `next_slot`. Until this call has run the work or waited for its turn, also those
    /// that no retry mends, such as a missing table. All others are logged, and the job goes on. So
    /// alert on the warning "cannot run the job".
    pub async fn every<E: Display, F: Future<Output = Result<(), E>>>(
        &self,
        name: &str,
        schedule: impl Into<Schedule>,
        work: impl FnOnce(Run) -> F + Clone,
    ) -> Result<Infallible, OnceError> {
        let schedule = schedule.into();
        if matches!(schedule.0, Rule::Period(Duration::ZERO)) {
            return Err(OnceError::ZeroPeriod);
        }
        key_of(name, u64::MAX.into())?;
        let mut job = Job {
            once: self.clone().repeatable().wait(Duration::ZERO),
            driver: self.keys.driver.failing_fast(),
            name,
            schedule,
            cell: ProgressCell(format!("schedule/{name}").into()),
            is_established: false,
        };
        loop {
            let pause = match job.step(work.clone()).await {
                Ok(pause) => {
                    job.is_established |= !pause.is_zero();
                    pause
                }
                Err(error) if !job.is_established && is_permanent(&error) => {
                    return Err(error);
                }
                Err(error) => {
                    tracing::warn!(name, %error, "cannot run the job; trying again");
                    Duration::from_secs(1)
                }
            };
            sleep(pause.min(MAX_SLEEP)).await;
        }
    }
}

fn is_permanent(error: &OnceError) -> bool {
    !matches!(error, OnceError::Store(error) if !error.is_permanent())
}

impl Job<'_> {
    /// Does what is due, and returns the time until the next step.
    async fn step<E: Display, F: Future<Output = Result<(), E>>>(
        &mut self,
        work: impl FnOnce(Run) -> F,
    ) -> Result<Duration, OnceError> {
        let (name, deadline) = (self.name, deadline_after(PATIENCE));
        let (seen, time) = self.driver.look(&self.cell, deadline).await?;
        let now = time.store.unwrap_or(time.wall);
        let due = self.schedule.slot_at(now);
        if !seen.is_open {
            if due.start > seen.slot {
                return self.open(seen, due.start, now).await;
            }
            let ahead = seen.slot.since(now);
            if ahead > MAX_SLEEP {
                tracing::warn!(
                    name,
                    ?ahead,
                    "the job waits for the clock to reach its last slot"
                );
            }
            return Ok(due.end.since(now));
        }

        let key = key_of(name, seen.slot.as_nanos().into())?;
        let poll = due.end.since(now).min(self.once.keys.policy.lease / 10);
        let request = Request::new(&key, Fingerprint(0));
        match self.once.keys.look(request).await? {
            Claim::InProgress { .. } => return Ok(poll),
            Claim::Run(_) | Claim::TakeOver(_) => {}
            // The slot is done, or a caller of `next_slot` has it with another fingerprint.
            _ => {
                let is_open = false;
                self.replace(seen, Progress { is_open, ..seen }).await?;
                return Ok(Duration::ZERO);
            }
        }
        // A slot whose key is forgotten may be done.
        let is_forgotten = now.since(seen.tried_at) >= self.keep(seen.slot);
        if due.start > seen.slot && (seen.tries >= MIN_TRIES || is_forgotten) {
            return self.open(seen, due.start, now).await;
        }
        let backoff = self.next_try(seen).since(now);
        if !backoff.is_zero() {
            return Ok(backoff);
        }
        match self.attempt(&key, seen, now, work).await {
            Ok(()) | Err(CallError::Work(None)) => Ok(Duration::ZERO),
            Err(CallError::Other(error) | CallError::Work(Some(error))) => Err(error),
            Err(_) => Ok(poll),
        }
    }

    /// Claims the slot and calls the work, whose failure is logged here. `Work(Some(_))` says why
    /// the try could not be counted.
    async fn attempt<E: Display, F: Future<Output = Result<(), E>>>(
        &mut self,
        key: &Key,
        seen: Progress,
        now: Instant,
        work: impl FnOnce(Run) -> F,
    ) -> Result<(), CallError<Option<OnceError>>> {
        let once = self.once.clone().keep_for(self.keep(seen.slot));
        let mut tried = seen;
        (tried.tried_at, tried.tries) = (now, seen.tries.saturating_add(1));
        let attempt = once.call(key, &(), |run: Run| async move {
            let counted = self.replace(seen, tried).await;
            if !matches!(counted, Ok(true)) {
                run.had_no_effect();
                return Err(counted.err());
            }
            self.is_established = true;
            // The last renewal outlasts this limit, so the work ends before another try begins.
            let renewed = self.once.longest_run.unwrap_or(Duration::MAX);
            let limit = renewed.saturating_add(self.once.keys.policy.lease / 3);
            let error = match timeout(limit, catch_panic(async { work(run).await })).await {
                Ok(Ok(Ok(()))) => return Ok(()),
                Ok(Ok(Err(error))) => format!("{error:#}"),
                Ok(Err(_)) => "it panicked".into(),
                Err(_) => format!("it was dropped after {limit:?}; see `longest_run`"),
            };
            tracing::error!(slot = key.name(), error, "the job failed");
            Err(None)
        });
        attempt.await
    }

    /// Moves on to a later slot.
    async fn open(
        &self,
        seen: Progress,
        slot: Instant,
        now: Instant,
    ) -> Result<Duration, OnceError> {
        let opened = Progress {
            slot,
            tried_at: now,
            tries: 0,
            is_open: true,
        };
        let unfinished = if seen.is_open {
            seen.slot
        } else {
            self.schedule.slot_at(seen.slot).end
        };
        if self.replace(seen, opened).await? && seen != Progress::default() && unfinished < slot {
            let (name, lost) = (self.name, slot.since(unfinished));
            tracing::warn!(name, ?lost, "the job skips slots that are not done");
        }
        Ok(Duration::ZERO)
    }

    /// Returns whether the progress was still `seen`.
    async fn replace(&self, seen: Progress, new: Progress) -> Result<bool, OnceError> {
        let deadline = deadline_after(PATIENCE);
        let changed = self.driver.change(&self.cell, None, deadline, |it, _| {
            if *it != seen {
                return Ok(Decision::Keep(false));
            }
            *it = new;
            Ok(Decision::Write(true))
        });
        Ok(changed.await?.answer)
    }

    /// How long the key of a slot is kept after a try.
    fn keep(&self, slot: Instant) -> Duration {
        let length = self.schedule.slot_at(slot).end.since(slot);
        length.saturating_add(self.once.keys.policy.abandoned.max(MAX_BACKOFF))
    }

    fn next_try(&self, seen: Progress) -> Instant {
        let backoff = Duration::from_secs(2_u64.saturating_pow(seen.tries) / 2);
        let next_slot = self.schedule.slot_at(seen.tried_at).end;
        next_slot.min(seen.tried_at.saturating_add(backoff.min(MAX_BACKOFF)))
    }
}
