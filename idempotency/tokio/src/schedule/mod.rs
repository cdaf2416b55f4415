//! When the slots of a job begin, and how often each is attempted.

#[cfg(feature = "cron")]
mod cron;
mod history;
mod job;
mod progress;
mod work;

use std::time::Duration;

use quorate_clocks::Instant;

/// When a job of [`Once::every`](crate::Once::every) is due: a period, or with the feature `cron`
/// an expression in a time zone.
#[derive(Clone, Debug)]
pub struct Schedule {
    rule: Rule,
    /// The rule in the form that is stored. Another text means that the schedule has changed.
    text: String,
    catches_up: bool,
    max_attempts: Option<u32>,
}

#[derive(Clone, Debug)]
enum Rule {
    Period(Duration),
    #[cfg(feature = "cron")]
    Cron(Box<croner::Cron>, jiff::tz::TimeZone),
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
        }
    }
}

impl Schedule {
    /// Sets whether a job runs a slot that began before the job had this schedule. That happens at
    /// the first deploy, after a change of the schedule, and after the store has lost its data.
    ///
    /// The default is `true` for a period. It is `false` for a cron expression: the job logs the
    /// slot that it skips, and waits for the next one. In both cases, a job that was merely down
    /// runs the latest slot that it has missed.
    #[must_use]
    pub fn catch_up(self, catches_up: bool) -> Self {
        Self { catches_up, ..self }
    }

    /// Abandons a slot after this many attempts, counted over all processes. A crashed attempt
    /// counts, too. By default a slot gets five attempts, and more until the next one is due.
    ///
    /// With 1, the work runs **at most once** in each slot, as in cron. Use that for work that
    /// must not be repeated, such as sending mail. Zero counts as 1.
    #[must_use]
    pub fn max_attempts(self, attempts: u32) -> Self {
        let max_attempts = Some(attempts.max(1));
        Self {
            max_attempts,
            ..self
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
            Rule::Cron(pattern, zone) => cron::slot_at(pattern, zone, now),
        }
    }
}
