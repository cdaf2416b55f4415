//! Runs a job once in each slot.
//!
//! Each slot has a key, and the job's [`Progress`] names the one slot whose work may begin. An
//! attempt claims the key, counts itself in the progress, and only then calls the work. A process
//! that closes a slot reads the progress, finds no running attempt, and writes only if the progress
//! is unchanged. If both race, one of the two writes fails, so no runs overlap.

use std::convert::Infallible;
use std::fmt::Display;
use std::future::pending;
use std::time::Duration;

use quorate_cells::driver::{Decision, Driver, deadline_after};
use quorate_clocks::Instant;
use quorate_clocks::internal::catch_panic;
use quorate_idempotency::{Claim, Request};
use tokio::time::{sleep, timeout};

use super::history::{History, HistoryCell};
use super::progress::{Progress, ProgressCell};
use super::work::{JobResult, Reusable};
use super::{Rule, Schedule, Slot};
use crate::keys::PATIENCE;
use crate::slot::key_of;
use crate::{CallError, Fingerprint, Key, Once, OnceError, Run, events};

/// Without another limit, a slot gets this many attempts even if later slots are due meanwhile.
const MIN_TRIES: u32 = 5;
const MAX_BACKOFF: Duration = Duration::from_secs(3_600);
/// A timer does not notice that a clock jumps, or that the store has lost a slot.
const MAX_SLEEP: Duration = Duration::from_secs(60);

struct Job<'a> {
    once: Once,
    driver: Driver,
    name: &'a str,
    schedule: Schedule,
    progress: ProgressCell,
    history: HistoryCell,
    /// Whether this process has stored its schedule. It does so only once, because processes with
    /// two schedules run side by side during a deploy.
    has_registered: bool,
    /// The start of the latest slot that was logged as skipped.
    skipped: Option<Instant>,
    /// It has worked, or waited for its turn. From then on, no error ends it.
    is_established: bool,
}

/// Why an attempt has no result.
enum Failure {
    /// The work failed, and that is logged.
    Work,
    /// Another process changed the progress first. The work was not called.
    Overtaken,
    /// The store did not confirm the count. The work was not called.
    NotCounted(OnceError),
}

impl Once {
    /// Runs `work` once in each slot of a schedule, on one of the processes that make this call
    /// with the same `name`. The call returns only with an error. To stop cleanly, call
    /// [`drain`](Self::drain).
    ///
    /// ```no_run
    /// # use quorate_idempotency_tokio::{Once, OnceError};
    /// # use std::time::Duration;
    /// # async fn send_reminders() -> std::io::Result<()> { Ok(()) }
    /// # async fn example(once: Once, sigterm: impl Future) -> Result<(), OnceError> {
    /// let hourly = Duration::from_secs(3_600);
    /// tokio::select! {
    ///     Err(error) = once.every("reminders", hourly, |_run| send_reminders()) => Err(error),
    ///     () = async { sigterm.await; once.drain().await } => Ok(()),
    /// }
    /// # }
    /// ```
    ///
    /// - **A new cron job waits for its next slot**, and a job with a period runs at once: see
    ///   [`Schedule::catch_up`]. After downtime, the latest missed slot runs late, and earlier ones
    ///   are skipped. Work that must not run late can check [`Run::slot`].
    /// - **Runs do not overlap** while their claims hold. A claim is renewed as in
    ///   [`call`](Self::call), and ends when the work commits its result. Work that is frozen or
    ///   cut off for a lease loses it, and goes on. If [`longest_run`](Self::longest_run) is set,
    ///   work is dropped a third of a lease after it, which counts as an error.
    /// - **A slot is retried** after an error, a panic or a crash, as with
    ///   [`repeatable`](Self::repeatable). So commit with [`Run::record_result_in`], check
    ///   [`Run::in_doubt`], or set [`Schedule::max_attempts`]. The delay doubles from a second to
    ///   an hour. When a later slot is due, a slot is given up if it had five attempts, or none for
    ///   longer than its key is [kept](Self::keep_for).
    /// - **The store's clock counts**, or that of the process if the store has none. If it goes
    ///   back, the job waits until it has caught up. After a start at a date far ahead, give the
    ///   job a new name.
    ///
    /// The work returns `()` or `Result<(), E>`. **Each attempt calls a fresh clone of it**, so a
    /// variable that an `async move` closure changes starts over each time. Keep such state in the
    /// database, or in a shared `Mutex`.
    ///
    /// Dropping the future drops running work, and the slot is retried after a lease. An idle
    /// process loads the job's two cells each minute: `schedule/NAME` and `schedule-history/NAME`.
    /// Both have format 1, and are kept for ever.
    ///
    /// Slots have the keys of [`next_slot`](crate::next_slot), with `Fingerprint(0)`. When you
    /// switch from that call, the current slot runs again if its key is no longer kept.
    ///
    /// # Errors
    ///
    /// Those of `next_slot`. Until this call has run the work or waited for its turn, also those
    /// that no retry fixes, such as a missing table. All others are logged, and the job goes on. So
    /// alert on the time of its [last success](crate#metrics-and-events).
    pub async fn every<E: Display, F: Future<Output: JobResult<E>>>(
        &self,
        name: &str,
        schedule: impl Into<Schedule>,
        work: impl FnOnce(Run) -> F + Reusable,
    ) -> Result<Infallible, OnceError> {
        let schedule = schedule.into();
        if matches!(schedule.rule, Rule::Period(Duration::ZERO)) {
            return Err(OnceError::ZeroPeriod);
        }
        key_of(name, u64::MAX.into())?;
        let mut job = Job {
            once: self.clone().repeatable().wait(Duration::ZERO),
            driver: self.keys.driver.failing_fast(),
            name,
            schedule,
            progress: ProgressCell(format!("schedule/{name}").into()),
            history: HistoryCell(format!("schedule-history/{name}").into()),
            has_registered: false,
            skipped: None,
            is_established: false,
        };
        loop {
            let tracked = self.tasks.track();
            if tracked.is_draining() {
                drop(tracked);
                return pending().await;
            }
            let stepped = job.step(work.clone()).await;
            drop(tracked);
            let pause = match stepped {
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
    async fn step<E: Display, F: Future<Output: JobResult<E>>>(
        &mut self,
        work: impl FnOnce(Run) -> F,
    ) -> Result<Duration, OnceError> {
        let deadline = deadline_after(PATIENCE);
        let (seen, time) = self.driver.look(&self.progress, deadline).await?;
        let now = time.store.unwrap_or(time.wall);
        let due = self.schedule.slot_at(now);
        let history = self.register(seen, now).await?;
        events::show_job(self.name, history.last_success);
        if !seen.is_open {
            return self.open_if_due(seen, history.since, due, now).await;
        }

        let key = key_of(self.name, seen.slot.as_nanos().into())?;
        let poll = due.end.since(now).min(self.once.keys.policy.lease / 10);
        let request = Request::new(&key, Fingerprint(0));
        match self.once.keys.look(request).await? {
            Claim::InProgress { .. } => return Ok(poll),
            Claim::Run(_) | Claim::TakeOver(_) => {}
            // The slot is done, or a caller of `next_slot` has it with another fingerprint.
            _ => {
                self.record_success(seen).await?;
                self.close(seen).await?;
                return Ok(Duration::ZERO);
            }
        }
        if self.is_hopeless(seen, due.start, now) {
            if self.close(seen).await? {
                let slot = key.name();
                let attempts = seen.tries;
                tracing::warn!(slot, attempts, "the job gives up a slot that is not done");
            }
            return Ok(Duration::ZERO);
        }
        let backoff = self.next_try(seen).since(now);
        if !backoff.is_zero() {
            return Ok(backoff);
        }
        match self.attempt(&key, seen, now, work).await {
            Ok(()) | Err(CallError::Work(Failure::Work | Failure::Overtaken)) => Ok(Duration::ZERO),
            Err(CallError::Other(error) | CallError::Work(Failure::NotCounted(error))) => {
                Err(error)
            }
            Err(_) => Ok(poll),
        }
    }

    /// Stores the schedule if it is new, and returns the history.
    async fn register(&mut self, seen: Progress, now: Instant) -> Result<History, OnceError> {
        let schedule = &self.schedule;
        let register = |history: &mut History, _| {
            history.since = match &history.schedule {
                Some(stored) if self.has_registered || *stored == schedule.text => {
                    return Ok(Decision::Keep(history.clone()));
                }
                // Version 0.1.1 stores only the progress, whose slot hints at the schedule.
                None if seen != Progress::default()
                    && schedule.slot_at(seen.slot).start == seen.slot =>
                {
                    seen.slot
                }
                _ => now,
            };
            history.schedule = Some(schedule.text.clone());
            Ok(Decision::Write(history.clone()))
        };
        let deadline = deadline_after(PATIENCE);
        let changed = self.driver.change(&self.history, None, deadline, register);
        let history = changed.await?.answer;
        self.has_registered = true;
        Ok(history)
    }

    /// Moves on from a closed slot to the one that is `due`, unless that one is done or skipped.
    async fn open_if_due(
        &mut self,
        seen: Progress,
        since: Instant,
        due: Slot,
        now: Instant,
    ) -> Result<Duration, OnceError> {
        let name = self.name;
        let earliest = if self.schedule.catches_up {
            seen.slot
        } else {
            seen.slot.max(since)
        };
        if due.start > earliest {
            let opened = Progress {
                slot: due.start,
                tried_at: now,
                tries: 0,
                is_open: true,
            };
            let lost = due.start.since(self.schedule.slot_at(earliest).end);
            if self.replace(seen, opened).await? && earliest != Instant::ORIGIN && !lost.is_zero() {
                tracing::warn!(name, ?lost, "the job skips slots that are not done");
            }
            return Ok(Duration::ZERO);
        }
        if due.start > seen.slot && self.skipped.replace(due.start) != Some(due.start) {
            tracing::warn!(
                slot = key_of(name, due.start.as_nanos().into())?.name(),
                next_in = ?due.end.since(now),
                "the job skips a slot that began before it had this schedule. To run such a \
                 slot, set `Schedule::catch_up`"
            );
        }
        let ahead = earliest.since(now);
        if ahead > MAX_SLEEP {
            tracing::warn!(
                name,
                ?ahead,
                "the job waits for the clock to reach its last slot"
            );
        }
        Ok(due.end.since(now))
    }

    /// Whether an open slot gets no further attempt.
    fn is_hopeless(&self, seen: Progress, due: Instant, now: Instant) -> bool {
        let is_at_limit = (self.schedule.max_attempts).is_some_and(|limit| seen.tries >= limit);
        // A slot whose key is forgotten may be done.
        let is_forgotten = now.since(seen.tried_at) >= self.keep(seen.slot);
        is_at_limit || due > seen.slot && (seen.tries >= MIN_TRIES || is_forgotten)
    }

    /// Claims the slot, counts the attempt, and calls the work.
    async fn attempt<E: Display, F: Future<Output: JobResult<E>>>(
        &mut self,
        key: &Key,
        seen: Progress,
        now: Instant,
        work: impl FnOnce(Run) -> F,
    ) -> Result<(), CallError<Failure>> {
        let once = self.once.clone().keep_for(self.keep(seen.slot));
        let name = self.name;
        let tried = Progress {
            tried_at: now,
            tries: seen.tries.saturating_add(1),
            ..seen
        };
        let attempt = once.call(key, &(), |run: Run| async move {
            let counted = self.replace(seen, tried).await;
            if !matches!(counted, Ok(true)) {
                run.had_no_effect();
                return Err(counted.map_or_else(Failure::NotCounted, |_| Failure::Overtaken));
            }
            self.is_established = true;
            // The last renewal outlasts this limit, so the work ends before another attempt begins.
            let renewed = self.once.longest_run.unwrap_or(Duration::MAX);
            let limit = renewed.saturating_add(self.once.keys.policy.lease / 3);
            let work = catch_panic(async { work(run).await.into_result() });
            let error = match timeout(limit, work).await {
                Ok(Ok(Ok(()))) => return Ok(()),
                Ok(Ok(Err(error))) => format!("{error:#}"),
                Ok(Err(_)) => "it panicked".into(),
                Err(_) => format!("it was dropped after {limit:?}; see `longest_run`"),
            };
            tracing::error!(slot = key.name(), error, "the job failed");
            events::count_job_failure(name);
            Err(Failure::Work)
        });
        attempt.await?;
        tracing::info!(slot = key.name(), "the job succeeded");
        Ok(())
    }

    /// Lets all processes report that the last attempt has succeeded, also after a restart.
    async fn record_success(&self, seen: Progress) -> Result<(), OnceError> {
        let record = |history: &mut History, _| {
            // A missing cell is created only with a schedule, in the next step.
            if history.schedule.is_none() || history.last_success >= Some(seen.tried_at) {
                return Ok(Decision::Keep(()));
            }
            history.last_success = Some(seen.tried_at);
            Ok(Decision::Write(()))
        };
        let deadline = deadline_after(PATIENCE);
        let changed = self.driver.change(&self.history, None, deadline, record);
        changed.await.map(drop)
    }

    async fn close(&self, seen: Progress) -> Result<bool, OnceError> {
        let is_open = false;
        self.replace(seen, Progress { is_open, ..seen }).await
    }

    /// Returns whether the progress was still `seen`.
    async fn replace(&self, seen: Progress, new: Progress) -> Result<bool, OnceError> {
        let deadline = deadline_after(PATIENCE);
        let changed = self.driver.change(&self.progress, None, deadline, |it, _| {
            if *it != seen {
                return Ok(Decision::Keep(false));
            }
            *it = new;
            Ok(Decision::Write(true))
        });
        Ok(changed.await?.answer)
    }

    /// How long the key of a slot is kept after an attempt.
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
