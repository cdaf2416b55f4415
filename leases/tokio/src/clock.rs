//! Waiting on the clock of this process.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use quorate_cells::driver::OwnClock;
use quorate_clocks::Instant;

const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// Waits until `clock` shows `at`.
///
/// Timers may not count the time in which the machine is suspended. So this reads the clock
/// whenever it is polled, and at least once in [`LONGEST_SLEEP`].
pub(crate) async fn sleep_until(clock: &OwnClock, at: Instant) {
    while clock.now() < at {
        let mut timer = pin!(tokio::time::sleep(at.since(clock.now()).min(LONGEST_SLEEP)));
        poll_fn(|context| {
            if clock.now() >= at {
                return Poll::Ready(());
            }
            timer.as_mut().poll(context)
        })
        .await;
    }
}
