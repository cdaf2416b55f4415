//! The clock of a lease table.

use core::time::Duration;

use quorate_clocks::internal::Resumed;
use quorate_clocks::{Expiring, Instant};

use super::LeaseTable;

/// The clock for one [`LeaseTable`]. It continues the table's time across restarts.
///
/// The monotonic clocks of two processes are unrelated. If a restored table got the clock of its
/// new process, leases would end immediately or much too late. This clock starts at the table's own
/// time, and runs at the speed of the monotonic clock. It never follows the wall clock.
///
/// # The recipe
///
/// 1. Create or restore the table. Then call [`resume`](Self::resume) with its time.
/// 2. Pass [`at`](Self::at) to each command. Save the table before you answer.
/// 3. At [`next_tick`](Self::next_tick), call [`LeaseTable::expire`], or [`LeaseTable::tick`] if
///    you free ended leases at other times. Then save the table. Without these ticks, each restart
///    loses the time since the latest command, and the lease of a dead holder may **never end**.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{LeaseClock, LeaseTable, Limits};
///
/// // The clock of the old process showed one hour when it granted a lease. Then it crashed.
/// let mut table = LeaseTable::new(Limits::default());
/// let granted = table.acquire(Instant::from_millis(3_600_000), "disk", "ann",
///     Duration::from_secs(10))?;
///
/// // The new process has just started, so its own clock is near zero.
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
/// Use a [`LogClock`](crate::LogClock) instead. It proposes one tick at a time, and its time can
/// serve several tables. [`LogClock::apply`](crate::LogClock::apply) calls [`LeaseTable::expire`].
/// If your log has commands that were applied with [`LeaseTable::tick`], keep applying those with
/// `tick`: `expire` also grants queued requests, so the replicas would diverge.
///
/// ```
/// use core::time::Duration;
/// use quorate_leases::{Instant, LeaseTable, Limits, LogClock};
///
/// const EVERY: Duration = Duration::from_secs(1);
/// # let own = Instant::from_millis(500);
/// let mut table = LeaseTable::new(Limits::default());
/// // The leader, once in each term:
/// let mut clock = LogClock::resume(&[&table], EVERY, own);
///
/// // The leader writes the time into a command, and each replica applies it.
/// let time = clock.at(own);
/// LogClock::apply(&mut [&mut table], time);
/// table.acquire(table.now(), "disk", "ann", EVERY)?;
///
/// // The leader's timer fires. It proposes one tick, however often it asks.
/// let own = clock.next_tick(&[&table]).expect("there is a lease");
/// let time = clock.poll_tick(&[&table], own).expect("a tick is due");
/// assert_eq!(clock.poll_tick(&[&table], own), None);
///
/// LogClock::apply(&mut [&mut table], time);
/// assert_eq!(clock.next_tick(&[&table]), None); // the lease has expired
/// # Ok::<(), quorate_leases::AcquireError>(())
/// ```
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
pub struct LeaseClock(Resumed);

impl LeaseClock {
    /// Continues from `table`, a [`LeaseTable::now`], at the moment when the monotonic clock shows
    /// `own`. Read `own` after `table`, or leases could end early.
    pub const fn resume(table: Instant, own: Instant) -> Self {
        Self(Resumed { saved: table, own })
    }

    /// The instant for a command, when the monotonic clock shows `own`.
    pub fn at(&self, own: Instant) -> Instant {
        self.0.at(own)
    }

    /// When to call [`LeaseTable::expire`] and save the table, on the monotonic clock: `every`
    /// after the latest command. `None` if nothing in the table can expire.
    ///
    /// A restart extends a lease by at most the outage and `every`. One second suits most systems.
    /// For leases of minutes, use a tenth of their time.
    pub fn next_tick(&self, table: &LeaseTable, every: Duration) -> Option<Instant> {
        self.0.next_tick(&[table], every)
    }
}

impl Expiring for LeaseTable {
    fn now(&self) -> Instant {
        self.now()
    }

    /// Calls [`expire`](Self::expire). The [events](Self::poll_event) tell which leases have ended.
    fn advance_to(&mut self, now: Instant) {
        self.expire(now);
    }

    /// Clients wait for all that can expire here: leases, sessions, lock delays and queues.
    fn idle_for(&self) -> Option<Duration> {
        self.next_expiry().map(|_| Duration::ZERO)
    }
}
