use quorate_clocks::{Instant, SystemClock, WallTime};

/// The wall time, which follows the monotonic clock while the file is open. So a clock that is set
/// ends no lease.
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
