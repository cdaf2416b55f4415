//! The clocks of this process.

use std::fmt;
use std::sync::Arc;

use quorate_clocks::{Instant, SystemClock, WallTime};

/// The monotonic clock on which this process measures leases, and its wall clock. Simulations
/// replace both.
#[derive(Clone)]
pub struct OwnClock(Arc<dyn Read>);

trait Read: Send + Sync {
    fn now(&self) -> Instant;
    fn wall(&self) -> WallTime;
}

impl<N, W> Read for (N, W)
where
    N: Fn() -> Instant + Send + Sync,
    W: Fn() -> WallTime + Send + Sync,
{
    fn now(&self) -> Instant {
        (self.0)()
    }

    fn wall(&self) -> WallTime {
        (self.1)()
    }
}

impl OwnClock {
    /// Counts the time in which the machine sleeps.
    pub fn system() -> Self {
        let clock = SystemClock::new();
        Self::new(move || clock.now(), SystemClock::wall)
    }

    /// The clock of the current tokio runtime, which tests can pause. The time that a test skips
    /// passes on the wall clock, too.
    #[allow(clippy::disallowed_methods, reason = "a driver reads the clock")]
    pub fn tokio() -> Self {
        let origin = tokio::time::Instant::now();
        let wall = || {
            let paused = tokio::time::Instant::now().into_std();
            let skipped = paused.saturating_duration_since(std::time::Instant::now());
            SystemClock::wall().saturating_add(skipped)
        };
        Self::new(move || Instant::ORIGIN + origin.elapsed(), wall)
    }

    /// Any clocks.
    pub fn new(
        now: impl Fn() -> Instant + Send + Sync + 'static,
        wall: impl Fn() -> WallTime + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new((now, wall)))
    }

    /// Reads the monotonic clock.
    pub fn now(&self) -> Instant {
        self.0.now()
    }

    pub(super) fn wall(&self) -> WallTime {
        self.0.wall()
    }
}

impl fmt::Debug for OwnClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnClock").field(&self.now()).finish()
    }
}
