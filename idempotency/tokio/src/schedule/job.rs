//! Runs a job once in each slot: reads its cells, and executes the [decision](super::decision).

use std::convert::Infallible;
use std::fmt::Display;
use std::future::pending;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::driver::{Decision, Driver, deadline_after};
use quorate_clocks::Instant;
use quorate_clocks::internal::{catch_panic, lock};
use quorate_idempotency::{Claim, Class, Request};
use tokio::time::{sleep, timeout};

use super::decision::{KeyState, Memory, Reason, Rules, Sight, Step};
use super::displaced::{Displaced, DisplacedCell};
use super::history::{History, HistoryCell};
use super::offsets::{Offsets, OffsetsCell};
use super::progress::{Progress, ProgressCell};
use super::takeover::{Note, Takeover, TakeoverCell};
use super::work::{JobResult, Reusable};
use super::{Rule, Schedule, Work};
use crate::attempt::{Ending, report};
use crate::keys::PATIENCE;
use crate::retention::set_answer_retention;
use crate::slot::key_of;
use crate::{AttemptToken, CallError, Fingerprint, Key, Once, OnceError, Remember, Run, events};

/// A clock that is further than this behind the last slot gets a warning.
const MAX_AHEAD: Duration = Duration::from_secs(60);

struct Job<'a> {
    once: Once,
    driver: Driver,
    name: &'a str,
    rules: Rules,
    memory: Memory,
    progress: ProgressCell,
    history: HistoryCell,
    takeover: TakeoverCell,
    displaced: DisplacedCell,
    /// False once the store has refused `takeover` or `displaced` with a permanent error.
    has_optional_cells: bool,
    /// `None` for a schedule without a time zone.
    offsets: Option<OffsetsCell>,
    /// The attempt that [`Step::Report`] reports.
    succeeded: Option<Run>,
    /// The stored schedule at the last step. This process stores its own only at the first one,
    /// because processes with two schedules run side by side during a deploy.
    registered: Option<String>,
    /// The start of the latest slot that was logged as skipped.
    skipped: Option<Instant>,
    /// The latest attempt that was logged as overdue.
    awaited: Option<AttemptToken>,
    /// It has worked, or waited for its turn. From then on, no error ends it.
    is_established: bool,
}

/// The names of the jobs that run on a [`Once`] and its clones.
#[derive(Default)]
pub(crate) struct JobNames(Mutex<Vec<Weak<str>>>);

impl JobNames {
    /// Lists a name until the result is dropped.
    fn list(&self, name: &str) -> Arc<str> {
        let mut names = lock(&self.0);
        names.retain(|other| other.strong_count() > 0);
        if (names.iter().filter_map(Weak::upgrade)).any(|other| *other == *name) {
            tracing::warn!(
                name,
                "two jobs of this process have one name, so each slot runs only one of them"
            );
        }
        let name = Arc::from(name);
        names.push(Arc::downgrade(&name));
        name
    }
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
    /// with the same `name`. `kind` says whether the work runs at most once or at least once in a
    /// slot. The call returns only with an error. To stop cleanly, call [`drain`](Self::drain).
    ///
    /// ```no_run
    /// # use quorate_idempotency_tokio::{Once, OnceError, Work};
    /// # use std::time::Duration;
    /// # async fn send_reminders() -> std::io::Result<()> { Ok(()) }
    /// # async fn example(once: Once, sigterm: impl Future) -> Result<(), OnceError> {
    /// let hourly = Duration::from_secs(3_600);
    /// let job = once.every("reminders", hourly, Work::AtMostOnce, |_run| send_reminders());
    /// tokio::select! {
    ///     Err(error) = job => Err(error),
    ///     () = async { sigterm.await; once.drain().await } => Ok(()),
    /// }
    /// # }
    /// ```
    ///
    /// - **A new cron job waits for its next slot**, and a job with a period runs at once: see
    ///   [`Schedule::catch_up`]. After downtime, the latest missed slot runs late, and earlier ones
    ///   are skipped. [`Schedule::max_delay`] limits how late.
    /// - **Runs do not overlap** while their claims hold. A claim is renewed as in
    ///   [`call`](Self::call), and ends when the work commits its result. Work that is frozen or
    ///   cut off for a lease loses it, and goes on. If [`longest_run`](Self::longest_run) is set,
    ///   work is dropped a third of a lease after it, which counts as an error.
    /// - **After an error, a panic or a crash**, [`Work::AtMostOnce`] gives the slot up, and
    ///   [`Work::Repeatable`] retries it. The delay doubles from a second to an hour. When a later
    ///   slot is due, a slot is given up if it had five attempts, or none for longer than its key
    ///   is [kept](Self::keep_for). [`Schedule::max_attempts`] sets another limit.
    /// - **After an outage of the store, an attempt has a lease of time** to renew or to report:
    ///   see [Takeovers](#takeovers). A process reports its success until the store answers, but
    ///   not after its own end.
    /// - **The store's clock counts**, or that of the process if the store has none. If it goes
    ///   back, the job waits until it has caught up. After a start at a date far ahead, give the
    ///   job a new name.
    ///
    /// The work returns `()` or `Result<(), E>`. **Each attempt calls a fresh clone of it**, so a
    /// variable that an `async move` closure changes starts over each time. Keep such state in the
    /// database, or in a shared `Mutex`.
    ///
    /// Dropping the future drops running work, which counts as a crash after a lease. An idle
    /// process loads the job's cells each minute, or as [`Schedule::max_sleep`] says:
    /// `schedule/NAME`, `schedule-history/NAME`, and for a cron expression
    /// `schedule-offsets/ZONE/NAME`. An overdue attempt adds `schedule-takeover/NAME`, and two
    /// schedules side by side add `schedule-displaced/NAME`. If the store refuses one of these two
    /// with a permanent error, the process warns and goes on without them. All have format 1, and
    /// are kept for ever.
    ///
    /// The key of a slot has the scope `#slot`, and a name such as `report@1798369200`, with the
    /// start of the slot in seconds since 1970. Its input is `()`.
    ///
    /// # Takeovers
    ///
    /// An attempt is overdue when its lease has ended without a report: it has crashed, or the
    /// store was away. A process that has itself reached the store for a lease takes over at once.
    /// Any other process warns, and stores the time. A process that starts at least a lease later
    /// takes over, however briefly it lives. So if a timer starts one short process for each slot,
    /// and slots are longer than a lease, the second one after a crash retries.
    ///
    /// The slots that processes found due during that wait run afterwards, in order and within
    /// `max_delay`. The job remembers 64 of them, and the latest two across a further crash. If it
    /// has time for only one run in each slot, it then skips a few slots to catch up. End short
    /// processes with `drain`, since their exit can otherwise interrupt one of these extra runs.
    /// If the process that takes over has itself waited for a lease, only the latest slot runs.
    ///
    /// A process that sees an outage restarts the wait for all. Slow answers, and errors right
    /// after a start, restart it at most three times. An outage goes unnoticed if it lasts under
    /// 2 s, if it is short and refuses only writes, or if it begins during the wait and a process
    /// that starts after it is the first to look. An attempt that still runs can then be taken
    /// over.
    ///
    /// On a store without a clock, such as etcd, each process measures leases itself. There it must
    /// live for a lease to take over, or for two if the attempt had renewed its lease.
    /// Otherwise no slot runs until the key expires.
    ///
    /// # Errors
    ///
    /// Fails at once with [`UnfitStore`](OnceError::UnfitStore),
    /// [`ZeroPeriod`](OnceError::ZeroPeriod) or [`ScheduleName`](OnceError::ScheduleName). A name
    /// may have 230 bytes of the kind that [`Key::new`] allows.
    ///
    /// Until this call has run the work or waited for its turn, it also returns the errors that no
    /// retry fixes, such as a missing table. All others are logged, and the job goes on. So alert
    /// on the time of its [last success](crate#metrics-and-events).
    pub async fn every<E: Display, F: Future<Output: JobResult<E>>>(
        &self,
        name: &str,
        schedule: impl Into<Schedule>,
        kind: Work,
        work: impl FnOnce(Run) -> F + Reusable,
    ) -> Result<Infallible, OnceError> {
        let schedule = match kind {
            Work::AtMostOnce => schedule.into().max_attempts(1),
            Work::Repeatable => schedule.into(),
        };
        if matches!(schedule.rule, Rule::Period(Duration::ZERO)) {
            return Err(OnceError::ZeroPeriod);
        }
        key_of(name, u64::MAX.into())?;
        let _listed = self.jobs.list(name);
        // The count in the progress decides whether a slot gets an attempt, not its key's doubt.
        let mut once = self.clone().repeatable().wait(Duration::ZERO);
        once.keys.policy.transient = Remember::Resume;
        let offsets = |zone| OffsetsCell(format!("schedule-offsets/{zone}/{name}").into());
        let mut job = Job {
            once,
            driver: self.keys.driver.failing_fast(),
            name,
            offsets: schedule.zone().map(offsets),
            rules: Rules {
                schedule,
                lease: self.keys.policy.lease,
                abandoned: self.keys.policy.abandoned,
            },
            memory: Memory::default(),
            progress: ProgressCell(format!("schedule/{name}").into()),
            history: HistoryCell(format!("schedule-history/{name}").into()),
            takeover: TakeoverCell(format!("schedule-takeover/{name}").into()),
            displaced: DisplacedCell(format!("schedule-displaced/{name}").into()),
            has_optional_cells: true,
            succeeded: None,
            registered: None,
            skipped: None,
            awaited: None,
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
                    job.memory.note_error(job.rules.lease)
                }
            };
            sleep(pause.min(job.rules.schedule.max_sleep)).await;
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
        let began = self.own_time();
        let (mut sight, first_read) = self.look().await?;
        let seen = sight.progress;
        let key = key_of(self.name, seen.slot.as_nanos().into())?;
        let mut state = None;
        if sight.needs_key() {
            state = Some(self.look_at_key(&key).await?);
        }
        let overdue = match state {
            Some(KeyState::Overdue(attempt)) if seen.is_open => Some(attempt.token),
            _ => None,
        };
        if overdue.is_some() {
            self.check_writable().await?;
        }
        let mut takeover = Takeover::default();
        if self.rules.needs_takeover(sight, state) {
            let deadline = deadline_after(PATIENCE);
            let found = self.driver.look(&self.takeover, deadline).await;
            takeover = self.unless_refused(found.map(|it| it.0))?;
            sight.shares_wait = self.has_optional_cells;
        }
        let own = self.own_time();
        sight.age = own.since(first_read);
        self.memory.note_delay(own.since(began));
        let step = (self.rules).decide(&mut self.memory, sight, state, &takeover, own);
        if let (Some(token), Step::Wait(_) | Step::Note(_)) = (overdue, step) {
            self.warn_of_wait(&key, token);
        }
        if let (Some(_), Step::Attempt(_) | Step::GiveUp(_)) = (overdue, step)
            && self.memory.has_watched_for(self.rules.lease)
            && takeover.postponed.last() > Some(&seen.slot)
        {
            self.note(Note::Outlasted).await?;
        }
        match step {
            Step::Wait(pause) => {
                self.warn_if_ahead(sight);
                return Ok(pause);
            }
            Step::Skip(pause) => {
                self.log_skip(sight.now, pause)?;
                self.warn_if_ahead(sight);
                return Ok(pause);
            }
            Step::Open { opened, lost } => {
                self.note_offset(seen.slot, opened.slot).await?;
                if self.replace(seen, opened).await? && !lost.is_zero() {
                    let name = self.name;
                    tracing::warn!(name, ?lost, "the job skips slots that are not done");
                }
            }
            Step::Attempt(tried) => {
                let has_expired =
                    state == Some(KeyState::Missing) && takeover.grace_of(seen).is_some();
                let takes_over = overdue.is_some() || has_expired;
                return self.attempt(&key, sight, tried, takes_over, work).await;
            }
            Step::Note(note) => {
                self.note(note).await?;
                self.memory.note_delay(self.own_time().since(own));
            }
            Step::Report => {
                if let Some(run) = &self.succeeded {
                    let unit = Some(Bytes::from_static(b"null"));
                    report(run, Ending::of(Class::Success, unit)).await?;
                }
                self.memory.note_report();
                if self.look_at_key(&key).await? == KeyState::Done {
                    self.finish(seen).await?;
                }
            }
            Step::Finish => self.finish(seen).await?,
            Step::GiveUp(reason) => self.give_up(&key, seen, reason).await?,
        }
        Ok(Duration::ZERO)
    }

    fn own_time(&self) -> Instant {
        self.driver.own_clock().now()
    }

    /// Also returns what this process's clock showed at the time of the sight.
    async fn look(&mut self) -> Result<(Sight, Instant), OnceError> {
        let deadline = deadline_after(PATIENCE);
        let (progress, time) = self.driver.look(&self.progress, deadline).await?;
        let now = time.store.unwrap_or(time.wall);
        let own = self.own_time();
        let history = self.register(progress, now).await?;
        events::show_job(self.name, history.last_success);
        let mut own_slot = progress.slot;
        // Read after the progress, because the offset of a slot is written before it.
        if let Some(cell) = &self.offsets {
            let (offsets, _) = self.driver.look(cell, deadline_after(PATIENCE)).await?;
            for (start, offset) in offsets.into_iter().filter(|it| it.0 == progress.slot) {
                own_slot = own_slot.max(self.rules.schedule.own_start(start, offset));
            }
        }
        let sight = Sight {
            now,
            shares_wait: time.store.is_some() && self.has_optional_cells,
            age: Duration::ZERO,
            progress,
            own_slot,
            since: history.since,
            last_success: history.last_success,
        };
        Ok((sight, own))
    }

    async fn look_at_key(&self, key: &Key) -> Result<KeyState, OnceError> {
        let request = Request::new(key, Fingerprint(0));
        let found = self.once.keys.look(request).await?;
        Ok(match found.claim {
            Claim::InProgress { token, .. } => KeyState::Running(token),
            Claim::Run(attempt) if attempt.number > 1 => KeyState::WithoutEffect,
            Claim::Run(_) => KeyState::Missing,
            Claim::TakeOver(_) => found.overdue.map_or(KeyState::Failed, KeyState::Overdue),
            // The slot is done, or other work has its key with another fingerprint.
            _ => KeyState::Done,
        })
    }

    /// A store that only reads, as during a failover, lets no holder renew or report.
    async fn check_writable(&self) -> Result<(), OnceError> {
        let deadline = deadline_after(PATIENCE);
        let unchanged = |history: &mut History, _| {
            let exists = history.schedule.is_some();
            Ok(if exists {
                Decision::Write(())
            } else {
                Decision::Keep(())
            })
        };
        let written = self.driver.change(&self.history, None, deadline, unchanged);
        written.await.map(drop)
    }

    /// A store can restrict the names of cells, and a long-lived process needs no optional cell.
    fn unless_refused<T: Default>(&mut self, result: Result<T, OnceError>) -> Result<T, OnceError> {
        match result {
            Err(OnceError::Store(error)) if error.is_permanent() => {
                tracing::warn!(
                    name = self.name,
                    %error,
                    "the job goes on without its cells in `schedule-takeover/` and \
                     `schedule-displaced/`. Allow them, or only a process that lives for a lease \
                     can take over after a crash"
                );
                self.has_optional_cells = false;
                Ok(T::default())
            }
            result => result,
        }
    }

    async fn note(&mut self, note: Note) -> Result<(), OnceError> {
        let apply = |takeover: &mut Takeover, _| {
            takeover.apply(note);
            Ok(Decision::Write(()))
        };
        let deadline = deadline_after(PATIENCE);
        let changed = self.driver.change(&self.takeover, None, deadline, apply);
        let noted = changed.await.map(drop);
        self.unless_refused(noted)
    }

    /// Stores the schedule if it is new, and returns the history.
    async fn register(&mut self, seen: Progress, now: Instant) -> Result<History, OnceError> {
        let mut displaced = Displaced::default();
        if self.registered.is_none() && self.has_optional_cells {
            let deadline = deadline_after(PATIENCE);
            let found = self.driver.look(&self.displaced, deadline).await;
            displaced = self.unless_refused(found.map(|it| it.0))?;
        }
        let schedule = &self.rules.schedule;
        let in_use = |history: &History| Displaced {
            since: history.since,
            slot: seen.slot,
            schedule: schedule.text.clone(),
        };
        let register = |history: &mut History, _| {
            history.since = match &history.schedule {
                Some(stored) if self.registered.is_some() || *stored == schedule.text => {
                    return Ok(Decision::Keep(history.clone()));
                }
                Some(_) if displaced == in_use(history) => history.since,
                // A job that 0.1.1 has stored has only its progress, whose slot hints at the
                // schedule.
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
        let other = history.schedule.as_ref().filter(|it| **it != schedule.text);
        if let Some(other) = other.filter(|_| history.schedule != self.registered) {
            tracing::warn!(
                name = self.name,
                own = schedule.text,
                other,
                "a job with this name has started with another schedule. Unless that is a deploy, \
                 give each job its own name"
            );
        }
        self.registered.clone_from(&history.schedule);
        if other.is_some() && self.has_optional_cells {
            let noted = self.note_displaced(in_use(&history)).await;
            self.unless_refused(noted)?;
        }
        Ok(history)
    }

    async fn note_displaced(&self, own: Displaced) -> Result<(), OnceError> {
        let note = |stored: &mut Displaced, _| {
            if *stored == own {
                return Ok(Decision::Keep(()));
            }
            stored.clone_from(&own);
            Ok(Decision::Write(()))
        };
        let deadline = deadline_after(PATIENCE);
        let changed = self.driver.change(&self.displaced, None, deadline, note);
        changed.await.map(drop)
    }

    /// Tells the other processes at which local time the slot after `current` begins.
    async fn note_offset(&self, current: Instant, start: Instant) -> Result<(), OnceError> {
        let Some(cell) = &self.offsets else {
            return Ok(());
        };
        let own = (start, self.rules.schedule.offset_at(start));
        let note = |offsets: &mut Offsets, _| {
            offsets.retain(|(start, _)| *start >= current);
            Ok(if offsets.insert(own) {
                Decision::Write(())
            } else {
                Decision::Keep(())
            })
        };
        let changed = self
            .driver
            .change(cell, None, deadline_after(PATIENCE), note);
        changed.await.map(drop)
    }

    fn warn_of_wait(&mut self, key: &Key, token: AttemptToken) {
        if self.awaited.replace(token) != Some(token) {
            tracing::warn!(
                slot = key.name(),
                lease = ?self.rules.lease,
                "the job waits for an attempt that has stopped renewing its lease. That attempt \
                 gets one more lease of time, in case the store was away"
            );
        }
    }

    fn log_skip(&mut self, now: Instant, next_in: Duration) -> Result<(), OnceError> {
        let start = self.rules.schedule.slot_at(now).start;
        if self.skipped.replace(start) == Some(start) {
            return Ok(());
        }
        let key = key_of(self.name, start.as_nanos().into())?;
        if self.rules.schedule.catches_up {
            tracing::info!(
                slot = key.name(),
                ?next_in,
                "the job skips a slot that began before it had this schedule, and is later than \
                 `max_delay`"
            );
        } else {
            tracing::warn!(
                slot = key.name(),
                ?next_in,
                "the job skips a slot that began before it had this schedule. To run such a \
                 slot, set `Schedule::catch_up`"
            );
        }
        Ok(())
    }

    fn warn_if_ahead(&self, sight: Sight) {
        // Other rules of the time zone are no fault of the clock.
        let own_slot = sight.progress.slot;
        let earliest = self.rules.earliest(Sight { own_slot, ..sight });
        let ahead = earliest.since(sight.now);
        if ahead > MAX_AHEAD && !sight.progress.is_open {
            tracing::warn!(
                name = self.name,
                ?ahead,
                "the job waits for the clock to reach its last slot"
            );
        }
    }

    async fn give_up(&self, key: &Key, seen: Progress, reason: Reason) -> Result<(), OnceError> {
        if self.close(seen).await? {
            let why = match reason {
                Reason::MaxAttempts => {
                    "`Work::AtMostOnce` or `max_attempts` allows no further attempt"
                }
                Reason::MaxDelay => "it is later than `max_delay`",
                Reason::LaterSlot => "a later slot is due",
            };
            let slot = key.name();
            let attempts = seen.tries;
            tracing::warn!(
                slot,
                attempts,
                why,
                "the job gives up a slot that is not done"
            );
            events::count_abandoned_slot(self.name);
        }
        Ok(())
    }

    /// Claims the slot, counts the attempt, and calls the work.
    async fn attempt<E: Display, F: Future<Output: JobResult<E>>>(
        &mut self,
        key: &Key,
        sight: Sight,
        tried: Progress,
        takes_over: bool,
        work: impl FnOnce(Run) -> F,
    ) -> Result<Duration, OnceError> {
        let mut once = self.once.clone();
        set_answer_retention(&mut once.keys.policy, self.rules.keep_success(sight));
        once.keys.policy.abandoned = self.rules.keep(sight);
        // The heartbeat proves that an attempt has returned since it was seen overdue.
        once.keys.keep_heartbeats = once.keys.policy.abandoned;
        let mut is_counted = false;
        let counted = &mut is_counted;
        let lease = self.rules.lease;
        let mut succeeded = None;
        let success = &mut succeeded;
        let job = &mut *self;
        let attempt = once.call(key, &(), |run: Run| async move {
            if takes_over && !run.follows_another() {
                run.inherit_doubt();
            }
            job.count(&run, sight.progress, tried).await?;
            *counted = true;
            if takes_over {
                tracing::warn!(
                    slot = key.name(),
                    attempt = tried.tries,
                    "the job takes over from an attempt that has not reported. Its process has \
                     exited, is frozen, or cannot reach the store"
                );
            }
            job.is_established = true;
            // The last renewal outlasts this limit, so the work ends before another attempt begins.
            let renewed = job.once.longest_run.unwrap_or(Duration::MAX);
            let limit = renewed.saturating_add(lease / 3);
            let work = catch_panic(async { work(run.clone()).await.into_result() });
            let error = match timeout(limit, work).await {
                Ok(Ok(Ok(()))) => {
                    // Only the store knows whether a transaction counts.
                    *success = Some(run).filter(|run| !run.uses_transaction());
                    return Ok(());
                }
                Ok(Ok(Err(error))) => format!("{error:#}"),
                Ok(Err(_)) => "it panicked".into(),
                Err(_) => format!("it was dropped after {limit:?}; see `longest_run`"),
            };
            tracing::error!(slot = key.name(), error, "the job failed");
            events::count_job_failure(job.name);
            Err(Failure::Work)
        });
        let ended = attempt.await;
        if succeeded.is_some() {
            self.memory.note_success(tried.slot, ended.is_ok());
            self.succeeded = succeeded;
        }
        match ended {
            Ok(()) if is_counted => {
                tracing::info!(slot = key.name(), "the job succeeded");
                self.finish(tried).await?;
            }
            Ok(()) | Err(CallError::Work(Failure::Work | Failure::Overtaken)) => {}
            Err(CallError::Other(error) | CallError::Work(Failure::NotCounted(error))) => {
                return Err(error);
            }
            Err(_) => return Ok(self.rules.poll(sight.now)),
        }
        Ok(Duration::ZERO)
    }

    /// Counts an attempt that has claimed the key.
    ///
    /// The key records that an attempt had no effect, which lets the slot exceed its limit. That
    /// needs a claim which is known to follow `seen`: a late claim can find the key of a later
    /// attempt missing. Such a claim only leaves the key as it was.
    async fn count(&self, run: &Run, seen: Progress, tried: Progress) -> Result<(), Failure> {
        let count = |progress: &mut Progress, _| {
            let is_current = *progress == seen;
            run.keep_key_without_effect(is_current || run.follows_another());
            *progress = tried;
            Ok(if is_current {
                Decision::Write(true)
            } else {
                Decision::Keep(false)
            })
        };
        run.keep_key_without_effect(run.follows_another());
        let deadline = deadline_after(PATIENCE);
        let failure = match self
            .driver
            .change(&self.progress, None, deadline, count)
            .await
        {
            Ok(counted) if counted.answer => return Ok(()),
            Ok(_) => Failure::Overtaken,
            Err(error) => Failure::NotCounted(error),
        };
        run.had_no_effect();
        Err(failure)
    }

    /// Closes a slot that is done. The step that reports a success calls this itself, because a
    /// drain allows no further step, and the key can expire before the next process starts.
    async fn finish(&self, seen: Progress) -> Result<(), OnceError> {
        self.record_success(seen).await?;
        self.close(seen).await.map(drop)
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
        Ok(seen.is_open && self.replace(seen, Progress { is_open, ..seen }).await?)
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
}
