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
    /// The dialect is that of **Vixie cron**, as in a crontab: five fields, or a name such as
    /// `@daily`. A sixth field in front has the seconds, and `?`, `L`, `W` and `#` work as in the
    /// crate `croner`. The zone comes from the system's database, or else from a built-in copy.
    ///
    /// - Sunday is 0 or 7, and Monday is 1. Quartz and the crate `cron` count from Sunday as 1, so
    ///   write names such as `MON-FRI` when you move from them.
    /// - If the day of the month and the day of the week are both restricted, either may match.
    ///
    /// A new job waits for its next slot: see [`catch_up`](Self::catch_up).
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
    /// matches no date. Two forms are refused because dialects disagree on their meaning: `*/n` in
    /// one day field while the other is restricted, and numbers for days of the week beside the `?`
    /// of Quartz.
    pub fn cron(expression: &str, zone: &str) -> Result<Self, OnceError> {
        let refuse =
            |cause: String| OnceError::Cron(format!("{expression:?} in {zone:?}: {cause}"));
        let parser = CronParser::builder()
            .year(Year::Disallowed)
            .sloppy_ranges(true)
            .fixed_time_rule(FixedTimeRule::NoWildcard);
        let pattern = parser.build().parse(expression);
        let pattern = pattern.map_err(|error| refuse(error.to_string()))?;
        let fields = Vec::from_iter(expression.split_whitespace());
        if let [.., day, _month, weekday] = fields[..] {
            check_days(day, weekday).map_err(|cause| refuse(cause.into()))?;
        }
        let text = format!("{} in {}", fields.join(" "), zone.trim()).to_ascii_lowercase();
        let zone = TimeZone::get(zone.trim()).map_err(|error| refuse(error.to_string()))?;
        if slot_at(&pattern, &zone, Instant::ORIGIN).end == Instant::MAX {
            return Err(refuse("no date matches".into()));
        }
        Ok(Self {
            rule: Rule::Cron(Box::new(pattern), zone),
            text,
            catches_up: false,
            max_attempts: None,
        })
    }
}

/// Refuses day fields that mean other days where they come from.
fn check_days(day: &str, weekday: &str) -> Result<(), &'static str> {
    // In Vixie cron, both fields must match if one begins with `*`. In croner, `*/n` restricts its
    // field like a list, and either may match. The prefix `+` says that both must.
    let is_step = |field: &str| field.starts_with("*/");
    let is_free = |field: &str| matches!(field.split(',').next(), Some("*" | "?"));
    let needs_both = weekday.starts_with('+');
    if (is_step(day) || is_step(weekday)) && !is_free(day) && !is_free(weekday) && !needs_both {
        return Err(
            "dialects of cron disagree on `*/n` beside another restricted day field. List the \
             days if either field may match, or put `+` before the day of the week if both must",
        );
    }
    let is_number = |item: &str| item.starts_with(|first: char| first.is_ascii_digit());
    if day == "?" && weekday.split([',', '-']).any(is_number) {
        return Err(
            "`?` is the syntax of Quartz, where Sunday is 1, but here Monday is 1. Write the days \
             of the week as names, such as MON-FRI",
        );
    }
    Ok(())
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
