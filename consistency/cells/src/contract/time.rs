//! Checks the times in a store's answers, by which leases expire.

use std::time::Duration;

use quorate_clocks::WallTime;
use tokio::time::{Instant, sleep};

use super::{Kit, Violation};
use crate::{Swap, Swapped};

/// Much longer than the tolerance, and no whole number of seconds, so that a coarse clock is found.
const PAUSE: Duration = Duration::from_millis(400);

/// The store has read `time` at some moment between `sent` and `received`. A slow call only makes
/// this less exact.
struct Reading {
    time: WallTime,
    sent: Instant,
    received: Instant,
}

/// The store's clock runs as fast as ours, and every kind of answer shows the same clock. It may
/// differ from our wall clock.
pub(super) async fn clock_runs_evenly(kit: &Kit) -> Result<(), Violation> {
    let what = "reading the store's clock";
    let key = kit.key("time");
    let mut readings = Vec::new();
    let mut version = None;
    for round in 0..3 {
        if round > 0 && !readings.is_empty() {
            sleep(PAUSE).await;
        }
        let sent = Instant::now();
        let seen = kit.store.load(&key).await;
        let seen = seen.map_err(|error| Violation::Failed { what, error })?;
        note(&mut readings, seen.time, sent)?;
        for expected in [version, None] {
            let sent = Instant::now();
            let time = match kit
                .swap(what, &Swap::new(key.clone(), expected, "value"))
                .await?
            {
                Swapped::Done { version: new, time } => {
                    version = Some(new);
                    time
                }
                Swapped::Conflict(seen) => seen.and_then(|seen| seen.time),
            };
            note(&mut readings, time, sent)?;
        }
    }
    Ok(())
}

/// Compares the time of an answer that has just arrived with all earlier ones.
fn note(
    readings: &mut Vec<Reading>,
    time: Option<WallTime>,
    sent: Instant,
) -> Result<(), Violation> {
    let received = Instant::now();
    let Some(later) = time else { return Ok(()) };
    for earlier in &*readings {
        let least = sent - earlier.received;
        let most = received - earlier.sent;
        let soonest = earlier
            .time
            .saturating_add(least)
            .saturating_sub(tolerance(least));
        let latest = earlier.time.saturating_add(most + tolerance(most));
        if !(soonest..=latest).contains(&later) {
            let earlier = earlier.time;
            return Err(Violation::WrongTime {
                earlier,
                later,
                least,
                most,
            });
        }
    }
    readings.push(Reading {
        time: later,
        sent,
        received,
    });
    Ok(())
}

/// By how much a store's clock may differ from ours after `passed`: it ticks in steps, and may be
/// slewed.
pub(super) fn tolerance(passed: Duration) -> Duration {
    Duration::from_millis(50) + passed / 100
}
