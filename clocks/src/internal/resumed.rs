//! The arithmetic that `LogClock`, `KeyClock` and `LeaseClock` share.

use core::time::Duration;

use crate::{Expiring, Instant};

/// Continues the time of some tables at the speed of a monotonic clock.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Resumed {
    /// The time of the tables at the start.
    pub saved: Instant,
    /// The monotonic time at the start.
    pub own: Instant,
}

impl Resumed {
    /// The time of the tables when the monotonic clock shows `own`.
    #[inline]
    pub fn at(&self, own: Instant) -> Instant {
        self.saved + own.since(self.own)
    }

    /// When the next tick is due, on the monotonic clock.
    pub fn next_tick(&self, tables: &[&dyn Expiring], every: Duration) -> Option<Instant> {
        let idle = tables.iter().filter_map(|table| table.idle_for()).min()?;
        let saved_since_start = latest(tables.iter().copied()).since(self.saved);
        // A crash loses the time since the latest command. That is at most as much as this clock
        // has saved, so the tables' time advances however often the leader changes.
        let interval = idle.min(saved_since_start).max(every);
        Some(self.own + saved_since_start + interval)
    }
}

/// The time of the table that is furthest ahead. It stands for all of them.
pub(crate) fn latest<'a>(tables: impl Iterator<Item = &'a dyn Expiring>) -> Instant {
    tables.map(Expiring::now).max().unwrap_or_default()
}
