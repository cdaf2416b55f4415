//! When the slots of a job begin.

#[cfg(feature = "cron")]
mod cron;
mod job;
mod progress;

use std::time::Duration;

use quorate_clocks::Instant;

/// When a job of [`Once::every`](crate::Once::every) is due: a period, or with the feature `cron`
/// an expression in a time zone.
#[derive(Clone, Debug)]
pub struct Schedule(Rule);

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
        Self(Rule::Period(period))
    }
}

impl Schedule {
    fn slot_at(&self, now: Instant) -> Slot {
        match &self.0 {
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
