use quorate_clocks::{Instant, SystemClock, WallTime};

/// The wall time at `open`, advanced by the monotonic clock. So setting the system's clock expires
/// no lease.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    own: SystemClock,
    opened: Instant,
    opened_at: WallTime,
}

impl Clock {
    pub(crate) fn new() -> Self {
        let own = SystemClock::new();
        Self {
            own,
            opened: own.now(),
            opened_at: SystemClock::wall(),
        }
    }

    pub(crate) fn now(self) -> WallTime {
        self.opened_at
            .saturating_add(self.own.now().since(self.opened))
    }
}
