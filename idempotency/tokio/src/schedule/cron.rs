//! Cron expressions in a time zone.

use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};
use quorate_clocks::Instant;

use super::{DEFAULT_MAX_SLEEP, Rule, Schedule, Slot};
use crate::OnceError;

const SECOND: u64 = 1_000_000_000;

#[derive(Clone, Debug)]
pub(super) struct Cron {
    pattern: croner::Cron,
    zone: TimeZone,
    /// In lower case.
    pub(super) zone_name: String,
    /// Whether the expression restricts only minutes and seconds.
    is_in_each_hour: bool,
}

impl Schedule {
    /// Slots begin when the local time in `zone` matches `expression`.
    ///
    /// The dialect is that of **Vixie cron**, as in a crontab: five fields, or a name such as
    /// `@daily`. A sixth field in front has the seconds, and `?`, `L`, `W` and `#` work as in the
    /// crate `croner`. The zone comes from the system's database. A name that it lacks comes from a
    /// built-in copy.
    ///
    /// - Sunday is 0 or 7, and Monday is 1. Quartz and the crate `cron` count from Sunday as 1, so
    ///   write names such as `MON-FRI` when you move from them.
    /// - If the day of the month and the day of the week are both restricted, either may match.
    /// - A step from one day of the week runs to Sunday: `MON/2` is Monday, Wednesday, Friday and
    ///   Sunday.
    ///
    /// A new job waits for its next slot: see [`catch_up`](Self::catch_up).
    ///
    /// When the clocks change, a fixed time such as `30 2 * * *` has one slot: right after a
    /// skipped hour, and in the first pass of a repeated one. An expression with `*` or `/` in its
    /// time of day, such as `30 * * * *`, has a slot whenever the clocks show a matching time.
    ///
    /// Machines can have different rules for a zone. A local time then has one slot, which the
    /// machine that reaches it first runs.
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
        let fields = Vec::from_iter(expression.split_whitespace());
        let pattern = parser.build().parse(&with_explicit_steps(&fields));
        let pattern = pattern.map_err(|error| refuse(error.to_string()))?;
        if let [.., day, _month, weekday] = fields[..] {
            check_days(day, weekday).map_err(|cause| refuse(cause.into()))?;
        }
        let zone_name = zone.trim().to_ascii_lowercase();
        let text = format!("{} in {zone_name}", fields.join(" ")).to_ascii_lowercase();
        let built_in = |error| TimeZoneDatabase::bundled().get(zone.trim()).or(Err(error));
        let zone = TimeZone::get(zone.trim()).or_else(built_in);
        let is_free = |it: &&str| matches!(*it, "*" | "?") || it.eq_ignore_ascii_case("@hourly");
        let cron = Cron {
            pattern,
            zone: zone.map_err(|error| refuse(error.to_string()))?,
            zone_name,
            is_in_each_hour: fields.iter().rev().take(4).all(is_free),
        };
        if cron.slot_at(Instant::ORIGIN).end == Instant::MAX {
            return Err(refuse("no date matches".into()));
        }
        Ok(Self {
            rule: Rule::Cron(Box::new(cron)),
            text,
            catches_up: false,
            max_attempts: None,
            max_delay: None,
            max_sleep: DEFAULT_MAX_SLEEP,
        })
    }
}

/// Joins the fields, and writes a step from one day of the week, such as `1/2`, as `1-7/2`.
/// Versions of croner differ in whether it ends on Saturday or on Sunday.
fn with_explicit_steps(fields: &[&str]) -> String {
    let Some((weekdays, others)) = fields.split_last() else {
        return String::new();
    };
    let is_one_day = |day: &str| day.ends_with(char::is_alphanumeric) && !day.contains('-');
    let explicit = |item: &str| match item.split_once('/') {
        Some((day, step)) if is_one_day(day) => format!("{day}-7/{step}"),
        _ => item.to_owned(),
    };
    let weekdays = Vec::from_iter(weekdays.split(',').map(explicit)).join(",");
    format!("{} {weekdays}", others.join(" "))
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

impl Cron {
    pub(super) fn slot_at(&self, now: Instant) -> Slot {
        let now = ZonedDateTime::new(timestamp(now), self.zone.clone());
        let instant = |time: ZonedDateTime| instant(time.timestamp());
        let start = self.pattern.find_previous_occurrence(&now, true);
        let end = self.pattern.find_next_occurrence(&now, false);
        start.map_or(Instant::ORIGIN, instant)..end.map_or(Instant::MAX, instant)
    }

    pub(super) fn offset_at(&self, time: Instant) -> i32 {
        self.zone.to_offset(timestamp(time)).seconds()
    }

    /// When the clocks of the zone show the local time that `start` has at another `offset`.
    pub(super) fn own_start(&self, start: Instant, offset: i32) -> Instant {
        // Both processes have the same slots, whatever the hour is called.
        if self.is_in_each_hour && self.slot_at(start).start == start {
            return start;
        }
        // Where the rules agree, both passes of a repeated hour keep their slots.
        if offset == self.offset_at(start) {
            return start;
        }
        let local = Offset::from_seconds(offset).map(|it| it.to_datetime(timestamp(start)));
        let own = local.and_then(|local| self.zone.to_ambiguous_timestamp(local).later());
        own.map_or(start, instant)
    }
}

fn timestamp(time: Instant) -> Timestamp {
    let seconds = (time.as_nanos() / SECOND) as i64;
    Timestamp::from_second(seconds).expect("an instant is before 2555")
}

fn instant(time: Timestamp) -> Instant {
    let seconds = u64::try_from(time.as_second()).unwrap_or(0);
    Instant::from_nanos(seconds.saturating_mul(SECOND))
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::time::{Duration, UNIX_EPOCH};

    use quorate_cells::{CellStore as _, MemoryCells};
    use tokio::time::{advance, timeout};

    use super::*;
    use crate::{Once, Run, Work};

    /// 2060-10-30, 12:00 UTC. The clocks of Berlin go back in the next night, at 01:00 UTC.
    const AUTUMN: u64 = 2_866_363_200;
    const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";

    /// The hours after [`AUTUMN`] at which slots ran within two days, on two machines that have
    /// these rules for one zone.
    #[tokio::main(flavor = "current_thread", start_paused = true)]
    async fn slots(expression: &str, rules: [&str; 2]) -> Vec<u64> {
        let cells = MemoryCells::new();
        let now = cells.load(b"").await.unwrap().time.unwrap().as_millis() / 1_000;
        advance(Duration::from_secs(AUTUMN - now + 60)).await;
        let slots = Mutex::new(Vec::new());
        let replica = async |rules| {
            let mut schedule = Schedule::cron(expression, "Europe/Berlin").unwrap();
            if let Rule::Cron(cron) = &mut schedule.rule {
                cron.zone = TimeZone::posix(rules).unwrap();
            }
            let once = Once::new(cells.clone());
            let job = once.every("job", schedule, Work::Repeatable, async |run: Run| {
                let start = run.slot().unwrap().duration_since(UNIX_EPOCH).unwrap();
                let hour = (start.as_secs() - AUTUMN) / 3_600;
                slots.lock().unwrap().push(hour);
            });
            job.await.unwrap();
        };
        let both = async { tokio::join!(replica(rules[0]), replica(rules[1])) };
        timeout(Duration::from_secs(2 * 86_400), both)
            .await
            .unwrap_err();
        let offsets = cells.load(b"schedule-offsets/europe/berlin/job").await;
        assert!(offsets.unwrap().entry.unwrap().value.len() <= 1 + 4 * 12);
        slots.into_inner().unwrap()
    }

    #[test]
    fn a_local_time_has_one_slot_although_the_rules_differ() {
        for (rules, first) in [([BERLIN, "SUM-2"], 13), (["FAR-3", BERLIN], 12)] {
            let daily = [first, first + 24];
            assert_eq!(slots("0 3 * * *", rules), daily, "{rules:?}");
            let twice = daily.map(|hour| [hour, hour + 1]).concat();
            assert_eq!(slots("0 3,4 * * *", rules), twice, "{rules:?}");
        }
        // Berlin has a second 02:00, and afterwards its even hours are the odd ones of the other.
        let every_other = Vec::from_iter((1..=48).filter(|hour| hour % 2 == 0 || *hour == 13));
        assert_eq!(slots("0 */2 * * *", [BERLIN, "SUM-2"]), every_other);
    }

    #[test]
    fn a_frequent_job_skips_nothing_after_a_machine_that_is_an_hour_ahead() {
        let start = Instant::from_nanos(AUTUMN * SECOND);
        for (expression, hours) in [("*/5 * * * *", 0), ("@hourly", 0), ("0 * * * SAT", 1)] {
            let schedule = Schedule::cron(expression, "UTC").unwrap();
            let later = schedule.own_start(start, 3_600).since(start);
            assert_eq!(later.as_secs(), hours * 3_600, "{expression}");
        }
    }

    #[test]
    fn a_step_from_one_weekday_runs_to_sunday() {
        let week = |weekdays| {
            let schedule = Schedule::cron(&format!("0 0 * * {weekdays}"), "UTC").unwrap();
            // The day after `AUTUMN` is a Sunday.
            let midnight =
                |day: u64| Instant::from_nanos((AUTUMN + 43_200 + day * 86_400) * SECOND);
            let has_slot = |day: &u64| schedule.slot_at(midnight(*day)).start == midnight(*day);
            Vec::from_iter((1..=7).filter(has_slot))
        };
        for (weekdays, days) in [
            ("1/2", &[1, 3, 5, 7][..]),
            ("mon/2", &[1, 3, 5, 7]),
            ("+1/3", &[1, 4, 7]),
            ("2,5/2", &[2, 5, 7]),
            ("2/2", &[2, 4, 6]),
            ("SUN/3", &[3, 6, 7]),
            ("7/2", &[7]),
            ("1-5/2", &[1, 3, 5]),
            ("*/2", &[2, 4, 6, 7]),
        ] {
            assert_eq!(week(weekdays), days, "{weekdays}");
        }
    }

    #[test]
    fn a_repeated_hour_keeps_its_slots() {
        for other in [BERLIN, "SUM-2"] {
            assert_eq!(slots("0 * * * *", [BERLIN, other]), Vec::from_iter(1..=48));
        }
    }
}
