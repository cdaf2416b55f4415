//! The clock of a replicated lease table.

use core::time::Duration;

use quorate_clocks::Instant;

use super::LeaseTable;

/// The clock with which a leader stamps the commands of a replicated lease table.
///
/// The monotonic clocks of two machines are unrelated. If a new leader used its own clock, leases
/// would end immediately or never. Instead it continues the clock of the table: from the latest
/// instant that it has applied, at the speed of its own clock. The time between that instant and
/// the first command of the new leader is not counted. So a change of leader makes leases longer,
/// never shorter, and touches none of them.
///
/// Create this clock when the new leader has applied all commands of its predecessors.
///
/// # The leader has to tick
///
/// A new leader only knows the time that is in the log. If the last command was long ago, all the
/// time since then is lost. If leaders change more often than leases expire, the lease of a dead
/// holder **never ends**.
///
/// So a leader replicates [`LeaseTable::tick`] when there was no other command for a while.
/// [`next_tick`](Self::next_tick) says when. An interval of one second suits most systems: after a
/// change of leader clients wait at most one second longer, and the log grows by one small entry
/// per second while there are leases and no other commands. For leases of minutes use a tenth of
/// their time.
///
/// # A stamp belongs to its term
///
/// A command must enter the log in the term in which it was stamped. Between two terms the log's
/// time stands still, so an earlier stamp can be ahead of it, and would end leases early. For the
/// same reason, read your own clock after the table's time when you call
/// [`continue_from`](Self::continue_from).
///
/// # Why not expire leases on the leader?
///
/// etcd's leader decides that a lease has expired and replicates the decision. This design avoids
/// three of its problems:
///
/// - A new leader of etcd renews every lease before it answers (etcd PR #9699, #9496). Here it
///   notes two instants.
/// - A change of leader restarts the whole time to live of each lease, unless checkpoints were
///   written (#9888, #9924). Here a lease grows by at most the outage and one tick.
/// - A leader that was paused revoked leases that its successor had renewed (#15247). Here the
///   stamps in the log decide, and all replicas apply them in the same order.
///
/// Like [`SafeUntil`](crate::SafeUntil), this assumes that the drift of all clocks is bounded.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{LeaseClock, LeaseTable, Limits};
///
/// // The clock of the old leader showed one hour when it granted a lease. Then the leader died.
/// let mut table = LeaseTable::new(Limits::default());
/// let granted = table.acquire(Instant::from_millis(3_600_000), "disk", "ann",
///     Duration::from_secs(10))?;
///
/// // The new leader has just started, so its own clock is near zero.
/// let own = Instant::from_millis(500);
/// let clock = LeaseClock::continue_from(table.now(), own);
/// let later = own + Duration::from_secs(9);
/// assert!(table.get(clock.at(later), "disk").is_some());
/// assert!(table.get(clock.at(later + Duration::from_secs(1)), "disk").is_none());
/// # Ok::<(), quorate_leases::AcquireError>(())
/// ```
///
/// An idle leader ticks:
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{LeaseClock, LeaseTable, Limits};
///
/// const EVERY: Duration = Duration::from_secs(1);
/// # let own = Instant::from_millis(500);
/// let mut table = LeaseTable::new(Limits::default());
/// let clock = LeaseClock::continue_from(table.now(), own);
/// assert_eq!(clock.next_tick(&table, EVERY), None); // nothing can expire
///
/// table.acquire(clock.at(own), "disk", "ann", Duration::from_secs(3_600))?;
/// let next = clock.next_tick(&table, EVERY).expect("there is a lease");
/// assert_eq!(next, own + EVERY);
/// // Replicate `clock.at(next)`. Each replica then calls:
/// table.tick(clock.at(next));
/// assert_eq!(clock.next_tick(&table, EVERY), Some(next + EVERY));
/// # Ok::<(), quorate_leases::AcquireError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct LeaseClock {
    table: Instant,
    own: Instant,
}

impl LeaseClock {
    /// Continues from `table`, a [`LeaseTable::now`](crate::LeaseTable::now), at the moment when
    /// the leader's own clock shows `own`.
    pub const fn continue_from(table: Instant, own: Instant) -> Self {
        Self { table, own }
    }

    /// The instant for a command, when the leader's own clock shows `own`.
    pub fn at(&self, own: Instant) -> Instant {
        self.table.saturating_add(own.since(self.own))
    }

    /// When to replicate a [`LeaseTable::tick`], on the leader's own clock: `every` after the
    /// latest command. `None` if nothing in the table can expire.
    pub fn next_tick(&self, table: &LeaseTable, every: Duration) -> Option<Instant> {
        table.next_expiry()?;
        let latest = self.own.saturating_add(table.now().since(self.table));
        Some(latest.saturating_add(every))
    }
}
