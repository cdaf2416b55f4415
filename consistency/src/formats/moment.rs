//! Reads the `:time` of an event.

use alloc::format;

use super::edn::Edn;
use super::error::{FormatError, Place, meaningless};

/// A time in billionths of the file's unit. Only the order of moments matters.
pub(super) type Moment = i128;

const BILLION: i128 = 1_000_000_000;

/// Returns `None` if the event has no time.
pub(super) fn moment_of(time: Option<&Edn>, place: Place) -> Result<Option<Moment>, FormatError> {
    // Jepsen writes -1 for no time.
    let Some(time) = time.filter(|time| !matches!(time, Edn::Nil | Edn::Integer(-1))) else {
        return Ok(None);
    };
    let untagged = match time {
        Edn::Tagged(_, inner) => inner,
        _ => time,
    };
    let moment = match untagged {
        Edn::Integer(number) => Some(i128::from(*number) * BILLION),
        Edn::Number(text) | Edn::Text(text) => number(text).or_else(|| date(text)),
        _ => None,
    };
    moment.map(Some).ok_or_else(|| {
        let expected = "a number, or a date such as \"2024-01-31T12:00:00.5Z\"";
        meaningless(
            place,
            format!("found the :time {time}, expected {expected}"),
        )
    })
}

fn number(text: &str) -> Option<Moment> {
    if let Ok(whole) = text.parse::<i128>() {
        return whole.checked_mul(BILLION);
    }
    let number: f64 = text
        .parse()
        .ok()
        .filter(|number: &f64| number.abs() < 1e28)?;
    Some(number as i128 * BILLION + (number.fract() * 1e9) as i128)
}

/// Reads a date of RFC 3339. Without an offset, it is in UTC.
fn date(text: &str) -> Option<Moment> {
    let (day, time) = text.split_once(['T', ' '])?;
    let (time, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let (time, seconds) = time.rsplit_once(':')?;
    let offset = match zone.split_at_checked(1) {
        None | Some(("Z", "")) => 0,
        Some(("+", offset)) => minutes(offset)?,
        Some(("-", offset)) => -minutes(offset)?,
        Some(_) => return None,
    };
    let mut parts = day.splitn(3, '-').map(small);
    let year = parts.next()??;
    let month = parts.next()??;
    let day = parts.next()??;
    // Years begin in March here, so that a leap day is the last day of its year.
    let year = year - i128::from(month < 3);
    let month = (month + 9) % 12;
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day;
    let minutes = days * 24 * 60 + minutes(time)? - offset;
    number(seconds)?.checked_add(minutes * 60 * BILLION)
}

/// Reads `HH:MM`.
fn minutes(text: &str) -> Option<i128> {
    let (hours, minutes) = text.split_once(':')?;
    Some(small(hours)? * 60 + small(minutes)?)
}

fn small(text: &str) -> Option<i128> {
    text.parse::<u16>().ok().map(i128::from)
}
