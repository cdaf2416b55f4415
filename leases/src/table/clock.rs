//! The clock of a lease table.

use core::time::Duration;

use quorate_clocks::Instant;

use super::LeaseTable;

/// The clock for a [`LeaseTable`]. It continues the table's time across restarts and changes of
/// leader.
///
/// The monotonic clocks of two processes are unrelated. If a restored table got the clock of its
/// new process, leases would end immediately or much too late. This clock starts at the table's own
/// time, and runs at the speed of the monotonic clock. It never follows the wall clock.
///
/// # The recipe
///
/// It is the same for a first start, a restart and a new leader, and for `KeyClock` in
/// `quorate-idempotency`. Give each table or store its own clock.
///
/// 1. Create or restore the table. Then call [`resume`](Self::resume) with its time.
/// 2. Pass [`at`](Self::at) to each command. Save or replicate the command before you answer.
/// 3. At [`next_tick`](Self::next_tick), call [`LeaseTable::expire`], and save or replicate that
///    too.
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
/// let clock = LeaseClock::resume(table.now(), own);
/// let later = own + Duration::from_secs(9);
/// assert!(table.get(clock.at(later), "disk").is_some());
/// assert!(table.get(clock.at(later + Duration::from_secs(1)), "disk").is_none());
/// # Ok::<(), quorate_leases::AcquireError>(())
/// ```
///
/// The time between the last saved command and `resume` does not count. So an outage makes leases
/// longer, never shorter. A table that was saved on any other clock needs no conversion.
///
/// # In a replicated log
///
/// Only the leader has a clock. It stamps each command with the time, and all replicas use that
/// time. Call `resume` once in each term, when the leader has applied all commands of earlier
/// leaders. In `quorate-raft-core`, `Raft::ready_term` says when that is.
///
/// # The leader has to tick
///
/// A new leader only knows the time that is in the log. If the last command was long ago, all the
/// time since then is lost. If leaders change more often than leases expire, the lease of a dead
/// holder **never ends**. The same holds for a single server that restarts.
///
/// So a leader replicates a tick when there was no other command for a while:
/// [`LeaseTable::expire`], or [`LeaseTable::tick`] if it frees ended leases at other times.
/// [`next_tick`](Self::next_tick) says when. An interval of one second suits most systems: after a
/// change of leader clients wait at most one second longer, and the log grows by one small entry
/// per second while there are leases and no other commands. For leases of minutes use a tenth of
/// their time.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{LeaseClock, LeaseTable, Limits};
///
/// const EVERY: Duration = Duration::from_secs(1);
/// # let own = Instant::from_millis(500);
/// let mut table = LeaseTable::new(Limits::default());
/// let clock = LeaseClock::resume(table.now(), own);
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
///
/// # A stamp belongs to its term
///
/// A command must enter the log in the term in which it was stamped. Between two terms the log's
/// time stands still, so an earlier stamp can be ahead of it, and would end leases early.
/// `Raft::propose_in_term` refuses a command of another term.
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
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct LeaseClock {
    table: Instant,
    own: Instant,
}

impl LeaseClock {
    /// Continues from `table`, a [`LeaseTable::now`], at the moment when the monotonic clock shows
    /// `own`. Read `own` after `table`, or leases could end early.
    pub const fn resume(table: Instant, own: Instant) -> Self {
        Self { table, own }
    }

    /// The instant for a command, when the monotonic clock shows `own`.
    pub fn at(&self, own: Instant) -> Instant {
        self.table.saturating_add(own.since(self.own))
    }

    /// When to save or replicate a [tick](Self#the-leader-has-to-tick), on the monotonic clock:
    /// `every` after the latest command. `None` if nothing in the table can expire.
    ///
    /// The result changes when the tick is applied, so a leader proposes one tick at a time.
    pub fn next_tick(&self, table: &LeaseTable, every: Duration) -> Option<Instant> {
        table.next_expiry()?;
        let latest = self.own.saturating_add(table.now().since(self.table));
        Some(latest.saturating_add(every))
    }
}
