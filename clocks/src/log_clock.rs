//! The time in a replicated log, by which leases and idempotency keys expire.

use core::time::Duration;

use crate::Instant;
use crate::internal::resumed::{Resumed, latest};

/// The leader's clock for the tables of a replicated state machine: a `LeaseTable`, a `KeyStore`,
/// `ClientSessions`, or several of them.
///
/// Replicas must agree on what has expired, so they use the time that the leader writes into each
/// command. This clock starts at the tables' own time, and runs at the speed of the monotonic
/// clock. The time between the last applied command and a new leader does not count. So a restart
/// or a change of leader makes leases and keys last longer, never shorter.
///
/// # The recipe
///
/// 1. In each term, the leader calls [`resume`](Self::resume) once, when it has applied all
///    commands of earlier leaders. It drops the clock when it steps down.
/// 2. The leader writes [`at`](Self::at) into each command.
/// 3. The leader sets a timer for [`next_tick`](Self::next_tick), and calls
///    [`poll_tick`](Self::poll_tick) when the timer fires. A **tick** is a command that has only a
///    time.
/// 4. Each replica begins each command with [`apply`](Self::apply). Then it passes each table that
///    table's own `now()`.
///
/// A command must enter the log in the term in which it got its time. The log's time stands still
/// between two terms, so an earlier time can be ahead of it, and would end leases early. In
/// `quorate-raft-core`, `Raft::ready_term` says when to resume, and `Raft::propose_in_term` refuses
/// a command of another term.
///
/// The documentation of `LeaseClock` in `quorate-leases` has an example.
///
/// # Ticks
///
/// A new leader only knows the time that is in the log. Without ticks, nothing would expire in an
/// idle group whose leader changes often.
///
/// * While a lease or an attempt runs, a tick is due `every` after the latest command. A change of
///   leader extends a lease by at most the outage and `every`.
/// * Otherwise the intervals start at `every` after each `resume`, and then double. A tick
///   comes sooner if something expires before it. A change of leader loses the time since the last
///   tick. If each leader lasts until its first tick, finished keys and idle sessions last up to
///   three times as long, plus the outages.
/// * No tick is due while nothing can expire.
// Not `Copy`, because a copy would forget the tick that it has returned.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct LogClock {
    resumed: Resumed,
    every: Duration,
    no_tick_before: Instant,
}

impl LogClock {
    /// Continues the time of `tables` at the moment when the monotonic clock shows `own`.
    /// Read `own` after the last command of `tables` has arrived, or leases could end early.
    ///
    /// `every` is the shortest interval between ticks. One second suits most systems.
    pub fn resume(tables: &[&dyn Expiring], every: Duration, own: Instant) -> Self {
        let saved = latest(tables.iter().copied());
        Self {
            resumed: Resumed { saved, own },
            every,
            no_tick_before: own,
        }
    }

    /// The time for a command, when the monotonic clock shows `own`.
    pub fn at(&self, own: Instant) -> Instant {
        self.resumed.at(own)
    }

    /// When to call [`poll_tick`](Self::poll_tick), on the monotonic clock. `None` if nothing can
    /// expire. Each applied command may change it.
    pub fn next_tick(&self, tables: &[&dyn Expiring]) -> Option<Instant> {
        let due = self.resumed.next_tick(tables, self.every)?;
        Some(due.max(self.no_tick_before))
    }

    /// The time for a tick, if one is due when the monotonic clock shows `own`. Propose it.
    ///
    /// Each tick is returned once, although it takes a while to commit. If it is lost, another one
    /// is due after `every`.
    #[must_use = "a tick is returned only once"]
    pub fn poll_tick(&mut self, tables: &[&dyn Expiring], own: Instant) -> Option<Instant> {
        if own < self.next_tick(tables)? {
            return None;
        }
        self.no_tick_before = own + self.every;
        Some(self.at(own))
    }

    /// Advances `tables` to the `time` of a command, and frees what has expired in them.
    ///
    /// All tables advance by the same span. So tables that were saved with different times keep
    /// their offset. Pass the same tables as to [`resume`](Self::resume), in any order.
    ///
    /// A new table, which is at time zero and has nothing that can expire, takes the latest time of
    /// the others. So replicas can add it to snapshots of different times, if those were taken
    /// before the first command that uses it.
    ///
    /// This calls each table's `expire`, which is part of the command. If older commands in your
    /// log were applied with other calls, such as `LeaseTable::tick`, keep those calls for them.
    pub fn apply(tables: &mut [&mut dyn Expiring], time: Instant) {
        let latest = latest(tables.iter().map(|table| &**table as _));
        let passed = time.since(latest);
        for table in tables {
            let is_new = table.now() == Instant::ORIGIN && table.idle_for().is_none();
            let from = if is_new { latest } else { table.now() };
            table.advance_to(from + passed);
        }
    }
}

/// A table whose entries expire by the time of a [`LogClock`].
pub trait Expiring {
    /// The latest time of any command.
    fn now(&self) -> Instant;

    /// Advances the time, and frees all that has expired.
    fn advance_to(&mut self, now: Instant);

    /// For how long nothing expires. Zero while a lease or an attempt runs, because somebody may
    /// wait for its end. `None` if nothing can expire.
    fn idle_for(&self) -> Option<Duration>;
}
