//! Cron expressions in a time zone.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use quorate_clocks::Instant;

use super::{Rule, Schedule, Slot};
use crate::OnceError;

const SECOND: u64 = 1_000_000_000;

impl Schedule {
    /// Slots begin when the local time in `zone` matches `expression`.
    ///
    /// The expression has the five fields of a crontab, or six with the seconds first, or is a name
    /// such as `@daily`. The zone comes from the system's database, or else from a built-in copy.
    ///
    /// When the clocks change, a fixed time such as `30 2 * * *` has one slot: right after a
    /// skipped hour, and in the first pass of a repeated one. An expression with `*` or `/` in its
    /// time of day, such as `30 * * * *`, has a slot whenever the clocks show a matching time.
    ///
    /// ```
    /// let nightly = quorate_idempotency_tokio::Schedule::cron("0 3 * * *", "Europe/Berlin")?;
    /// # Ok::<(), quorate_idempotency_tokio::OnceError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Cron`](OnceError::Cron) for an unknown zone, and for an expression that is invalid or
    /// matches no date.
    pub fn cron(expression: &str, zone: &str) -> Result<Self, OnceError> {
        let refuse =
            |cause: String| OnceError::Cron(format!("{expression:?} in {zone:?}: {cause}"));
        let parser = CronParser::builder()
            .year(Year::Disallowed)
            .sloppy_ranges(true)
            .fixed_time_rule(FixedTimeRule::NoWildcard);
        let pattern = parser.build().parse(expression);
        let pattern = pattern.map_err(|error| refuse(error.to_string()))?;
        let zone = TimeZone::get(zone.trim()).map_err(|error| refuse(error.to_string()))?;
        if slot_at(&pattern, &zone, Instant::ORIGIN).end == Instant::MAX {
            return Err(refuse("no date matches".into()));
        }
        Ok(Self(Rule::Cron(Box::new(pattern), zone)))
    }
}

pub(super) fn slot_at(pattern: &Cron, zone: &TimeZone, now: Instant) -> Slot {
    let now = Timestamp::from_second((now.as_nanos() / SECOND) as i64);
    let now = ZonedDateTime::new(now.expect("an instant is before 2555"), zone.clone());
    let instant = |time: ZonedDateTime| {
        let seconds = u64::try_from(time.timestamp().as_second()).unwrap_or(0);
        Instant::from_nanos(seconds.saturating_mul(SECOND))
    };
    let start = pattern.find_previous_occurrence(&now, true);
    let end = pattern.find_next_occurrence(&now, false);
    start.map_or(Instant::ORIGIN, instant)..end.map_or(Instant::MAX, instant)
}
