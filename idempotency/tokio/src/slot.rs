//! Keys for the slots of a schedule.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_clocks::{SystemClock, WallTime};
use quorate_idempotency::Key;
use tokio::time::{Instant, sleep};

use crate::{OnceError, Run};

/// No user of `quorate-idempotency-http` gets this scope, so no request can take the key of a slot.
const SCOPE: &str = "#slot";
/// A timer does not notice that the wall clock jumps, or that the machine sleeps.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// The latest reading of the wall clock at which this process has returned a slot, in nanoseconds
/// since 1970.
static LATEST: AtomicU64 = AtomicU64::new(0);

/// Use [`Once::every`](crate::Once::every) instead. This function only waits for the next slot, and
/// returns its key.
///
/// A slot begins at each multiple of `period` since 1970 (UTC). With this call, a new process does
/// not finish the current slot, and the runs of two slots can overlap.
///
/// All processes get the same key for a slot, so [`Once::run`](crate::Once::run) lets one of them
/// do the job. The key has the scope `#slot`, and a name such as `report@1798369200`, with the
/// start of the slot in seconds.
///
/// - A slot is never returned before the wall clock has reached it.
/// - Missed slots are skipped. If the clock jumps forward or the process was frozen, this returns
///   the slot that began last.
/// - A later call never returns the same slot again. If the clock goes back, the call waits until
///   the clock has caught up.
///
/// Let [`Policy::success`](crate::Policy::success) keep answers for longer than the clocks of the
/// processes differ. For processes that may be frozen, add one period.
///
/// # Errors
///
/// Fails at once with [`ZeroPeriod`](OnceError::ZeroPeriod), or with
/// [`ScheduleName`](OnceError::ScheduleName). A name may have 230 bytes of the kind that
/// [`Key::new`] allows.
pub async fn next_slot(name: &str, period: Duration) -> Result<Key, OnceError> {
    next_slot_by(SystemClock::wall, &LATEST, name, period).await
}

async fn next_slot_by(
    wall: impl Fn() -> WallTime,
    latest: &AtomicU64,
    name: &str,
    period: Duration,
) -> Result<Key, OnceError> {
    if period.is_zero() {
        return Err(OnceError::ZeroPeriod);
    }
    let longest_time = Duration::from_nanos(u64::MAX);
    key_of(name, longest_time.as_nanos())?;
    let period = period.as_nanos();
    let returned = latest.load(Ordering::Relaxed);
    // `skipped` and `wall` are read at slightly different times. In this order their sum errs to
    // the late side, and in the loop to the early side. So no slot is returned twice.
    let ahead = skipped();
    let started = wall().as_nanos();
    if started < returned {
        let behind = Duration::from_nanos(returned - started);
        tracing::warn!(
            name,
            ?behind,
            "the wall clock went back, so the next slot waits for it"
        );
    }
    let next = ((u128::from(started.max(returned)) + ahead) / period + 1) * period;
    loop {
        let read = wall().as_nanos();
        let now = u128::from(read) + skipped();
        if now >= next {
            latest.fetch_max(read, Ordering::Relaxed);
            return key_of(name, now - now % period);
        }
        let left = (next - now).min(MAX_SLEEP.as_nanos());
        sleep(Duration::from_nanos(left as u64)).await;
    }
}

/// The nanoseconds that a test with paused time has skipped. They count as time of the wall clock,
/// as in `OwnClock::tokio`. Here they are read separately, because `LATEST` must not include them.
#[allow(clippy::disallowed_methods, reason = "a driver reads the clock")]
fn skipped() -> u128 {
    let paused = Instant::now().into_std();
    (paused.saturating_duration_since(std::time::Instant::now())).as_nanos()
}

pub(crate) fn key_of(name: &str, start: u128) -> Result<Key, OnceError> {
    let name = match (start / 1_000_000_000, start % 1_000_000_000) {
        (seconds, 0) => format!("{name}@{seconds}"),
        (seconds, nanos) => format!("{name}@{seconds}.{nanos:09}"),
    };
    Key::new(SCOPE, &name).map_err(OnceError::ScheduleName)
}

pub(crate) fn is_slot(key: &Key) -> bool {
    key.scope() == SCOPE
}

impl Run {
    /// When the slot of a scheduled job began. `None` for all other keys.
    pub fn slot(&self) -> Option<SystemTime> {
        let (_, start) = self.key().name().rsplit_once('@')?;
        let (seconds, nanos) = start.split_once('.').unwrap_or((start, "0"));
        let start = UNIX_EPOCH.checked_add(Duration::from_secs(seconds.parse().ok()?))?;
        let start = start.checked_add(Duration::from_nanos(nanos.parse().ok()?));
        start.filter(|_| is_slot(self.key()))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::timeout;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);
    const MINUTE: Duration = Duration::from_secs(60);

    /// A wall clock that only the time of the test moves, and jumps.
    #[derive(Default)]
    struct Clock {
        minutes: AtomicU64,
        latest: AtomicU64,
    }

    impl Clock {
        fn jump_to(&self, minutes: u64) {
            self.minutes.store(minutes, Ordering::Relaxed);
        }

        async fn next(&self) -> String {
            let wall = || WallTime::from_millis(60_000 * self.minutes.load(Ordering::Relaxed));
            let slot = next_slot_by(wall, &self.latest, "job", HOUR).await;
            slot.unwrap().name().to_owned()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_goes_back_gives_no_slot_early_or_twice() {
        let clock = Clock::default();
        clock.jump_to(110);
        let mut first = pin!(clock.next());
        assert!(timeout(5 * MINUTE, &mut first).await.is_err());
        clock.jump_to(70);
        assert!(timeout(30 * MINUTE, &mut first).await.is_err());
        assert_eq!(first.await, "job@7200");
        sleep(5 * MINUTE).await;
        clock.jump_to(40);
        assert_eq!(clock.next().await, "job@10800");
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_jumps_forward_gives_the_slot_that_began_last() {
        let clock = Clock::default();
        let mut slot = pin!(clock.next());
        assert!(timeout(MINUTE, &mut slot).await.is_err());
        clock.jump_to(610);
        assert_eq!(timeout(MINUTE, slot).await.unwrap(), "job@36000");
    }

    #[tokio::test(start_paused = true)]
    async fn bad_arguments_fail_at_once_and_an_endless_period_sleeps() {
        let at_once = async |name: &str, period| timeout(MINUTE, next_slot(name, period)).await;
        let zero = at_once("job", Duration::ZERO).await;
        assert!(matches!(zero, Ok(Err(OnceError::ZeroPeriod))));
        for name in ["a\nb", &"x".repeat(250)] {
            let refused = at_once(name, Duration::MAX).await;
            assert!(matches!(refused, Ok(Err(OnceError::ScheduleName(_)))));
        }
        assert!(at_once(&"x".repeat(230), Duration::MAX).await.is_err());
    }

    /// Processes of different versions must agree on these names.
    #[test]
    fn the_names_of_slots_are_pinned() {
        assert_eq!(
            key_of("job", 7_000_000_000).unwrap(),
            Key::new("#slot", "job@7").unwrap()
        );
        assert_eq!(
            key_of("job", 7_050_000_000).unwrap().name(),
            "job@7.050000000"
        );
    }
}
