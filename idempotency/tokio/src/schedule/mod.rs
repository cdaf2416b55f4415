//! When the slots of a job begin, and how often each is attempted.

#[cfg(feature = "cron")]
mod cron;
mod decision;
mod displaced;
mod history;
mod job;
mod offsets;
mod progress;
#[cfg(test)]
mod search;
mod takeover;
mod work;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_clocks::Instant;

pub(crate) use self::job::JobNames;
pub use self::work::Work;

/// A timer does not notice that a clock jumps, or that the store has lost a slot.
const DEFAULT_MAX_SLEEP: Duration = Duration::from_secs(60);

/// When a job of [`Once::every`](crate::Once::every) is due: a period, or with the feature `cron`
/// an expression in a time zone.
#[derive(Clone, Debug)]
pub struct Schedule {
    rule: Rule,
    /// The rule in the form that is stored. Another text means that the schedule has changed.
    text: String,
    catches_up: bool,
    max_attempts: Option<u32>,
    max_delay: Option<Duration>,
    max_sleep: Duration,
}

#[derive(Clone, Debug)]
enum Rule {
    Period(Duration),
    #[cfg(feature = "cron")]
    Cron(Box<cron::Cron>),
}

/// The time from one occurrence to the next. Its instants count from 1970.
type Slot = std::ops::Range<Instant>;

/// A slot begins at each multiple of the period since 1970 (UTC).
impl From<Duration> for Schedule {
    fn from(period: Duration) -> Self {
        Self {
            rule: Rule::Period(period),
            text: format!("every {} ns", period.as_nanos()),
            catches_up: true,
            max_attempts: None,
            max_delay: None,
            max_sleep: DEFAULT_MAX_SLEEP,
        }
    }
}

impl Schedule {
    /// Sets whether a job runs a slot that began before the job had this schedule. That happens at
    /// the first deploy, after a change of the schedule, and after the store has lost its data.
    ///
    /// The default is `true` for a period. It is `false` for a cron expression: the job logs the
    /// slot that it skips, and waits for the next one. In both cases, a job that was merely down
    /// runs the latest slot that it has missed, however old: see [`max_delay`](Self::max_delay).
    ///
    /// A schedule counts as unchanged if processes kept using it beside a newer one, as with a
    /// canary that is rolled back. That ends when a slot is opened after the last of them has gone.
    #[must_use]
    pub fn catch_up(self, catches_up: bool) -> Self {
        Self { catches_up, ..self }
    }

    /// Gives up a slot of [`Work::Repeatable`] after this many attempts, counted over all
    /// processes. A crashed attempt counts, too. By default a slot gets five attempts, and more
    /// until the next one is due. Zero counts as 1. [`Work::AtMostOnce`] always has the limit 1.
    ///
    /// The limit is exceeded only if the store has a record that no attempt took effect: from
    /// [`Run::had_no_effect`](crate::Run::had_no_effect), or from
    /// [`Resolution::NotDone`](crate::Resolution::NotDone). The slot then gets another attempt
    /// after the usual delay, also if it was given up, until the next slot is due.
    #[must_use]
    pub fn max_attempts(self, attempts: u32) -> Self {
        let max_attempts = Some(attempts.max(1));
        Self {
            max_attempts,
            ..self
        }
    }

    /// Limits how long after the start of its slot an attempt may begin. After that time, the slot
    /// is given up. That covers retries, and a slot that was missed during downtime. Work that has
    /// begun goes on. By default there is no limit.
    ///
    /// A slot that began before the job had this schedule, and is already too late, is skipped. It
    /// does not count as given up.
    ///
    /// Allow a minute or more. Even a punctual attempt first makes about a dozen calls to the
    /// store, and jobs that are due together queue for its connections. With hundreds of jobs, that
    /// can take many seconds. The retry of a crashed attempt needs up to two leases more.
    #[must_use]
    pub fn max_delay(self, delay: Duration) -> Self {
        let max_delay = Some(delay);
        Self { max_delay, ..self }
    }

    /// Sets how long an idle job sleeps before it reads the store again: at least a second, and by
    /// default a minute. Raise it to let a serverless database sleep between rare slots.
    ///
    /// The job still wakes when its next slot begins. But it notices only after a sleep that a
    /// clock has jumped, that its machine was suspended, or that the store has changed or lost its
    /// progress. A slot can then run up to this much later. The metric of the last success is also
    /// updated that rarely.
    #[must_use]
    pub fn max_sleep(self, sleep: Duration) -> Self {
        let max_sleep = sleep.max(Duration::from_secs(1));
        Self { max_sleep, ..self }
    }

    /// The start of the first slot after `time`. `None` for a period of zero, and beyond the year
    /// 2553.
    ///
    /// ```
    /// use std::time::{Duration, UNIX_EPOCH};
    ///
    /// let hour = Duration::from_secs(3_600);
    /// let hourly = quorate_idempotency_tokio::Schedule::from(hour);
    /// assert_eq!(hourly.next_slot(UNIX_EPOCH + hour), Some(UNIX_EPOCH + 2 * hour));
    /// ```
    pub fn next_slot(&self, time: SystemTime) -> Option<SystemTime> {
        if matches!(self.rule, Rule::Period(Duration::ZERO)) {
            return None;
        }
        let since_1970 = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = Instant::from_nanos(since_1970.as_nanos().try_into().ok()?);
        let next = Some(self.slot_at(now).end).filter(|next| *next != Instant::MAX)?;
        UNIX_EPOCH.checked_add(next.since(Instant::ORIGIN))
    }

    /// The name of the time zone, in lower case.
    fn zone(&self) -> Option<&str> {
        match &self.rule {
            Rule::Period(_) => None,
            #[cfg(feature = "cron")]
            Rule::Cron(cron) => Some(&cron.zone_name),
        }
    }

    /// The seconds by which the local time is ahead of UTC.
    #[cfg_attr(not(feature = "cron"), allow(unused_variables))]
    fn offset_at(&self, time: Instant) -> i32 {
        match &self.rule {
            Rule::Period(_) => 0,
            #[cfg(feature = "cron")]
            Rule::Cron(cron) => cron.offset_at(time),
        }
    }

    /// When this process's clocks show the local time that another process, with `offset`, had at
    /// `start`.
    #[cfg_attr(not(feature = "cron"), allow(unused_variables))]
    fn own_start(&self, start: Instant, offset: i32) -> Instant {
        match &self.rule {
            Rule::Period(_) => start,
            #[cfg(feature = "cron")]
            Rule::Cron(cron) => cron.own_start(start, offset),
        }
    }

    fn slot_at(&self, now: Instant) -> Slot {
        match &self.rule {
            Rule::Period(period) => {
                let elapsed = u128::from(now.as_nanos()) % period.as_nanos();
                let start = Instant::from_nanos(now.as_nanos() - elapsed as u64);
                start..start.saturating_add(*period)
            }
            #[cfg(feature = "cron")]
            Rule::Cron(cron) => cron.slot_at(now),
        }
    }
}
