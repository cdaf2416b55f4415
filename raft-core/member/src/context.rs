//! What a command can know besides the state, and the replicated time behind it.

use std::sync::Once;
use std::time::{Duration, SystemTime};

use quorate_clocks::internal::mix;
use quorate_raft_node::Index;
use serde::{Deserialize, Serialize};

/// A stamp that is further behind the time than this shows that the time is ahead. In µs.
const MAX_LAG: u64 = 10_000_000;
/// The longest step while the time is ahead, in µs. It bounds the effect of a wrong stamp.
const MAX_SLOW_STEP: u64 = 300_000_000;

/// Values for one command, which are the same on all members and after each restart. See
/// [`App::apply_in`](crate::App::apply_in).
#[derive(Clone, Copy, Debug)]
pub struct Context {
    index: Index,
    entry: Index,
    time: SystemTime,
    seed: u64,
}

impl Context {
    /// A context for a unit test.
    pub const fn new(index: Index, time: SystemTime, seed: u64) -> Self {
        Self {
            index,
            entry: index,
            time,
            seed,
        }
    }

    /// `key` is the random key of the command's session.
    pub(crate) fn of(index: Index, micros: u64, key: u64) -> Self {
        let time = SystemTime::UNIX_EPOCH + Duration::from_micros(micros);
        Self::at(index, time, key)
    }

    /// Like [`of`](Self::of), for commands that share their time.
    #[inline]
    pub(crate) const fn at(index: Index, time: SystemTime, key: u64) -> Self {
        // SplitMix64 (Steele, Lea and Flood, 2014). States depend on it, so it must not change.
        let seed = key.wrapping_add(index.0.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        Self::new(index, time, mix(seed))
    }

    /// The command's place in the order of all commands. Each has its own index, and they grow,
    /// with gaps. A restore or a recovery gives those of the lost commands out again, and each
    /// group has its own.
    ///
    /// [`Change::index`](crate::Change::index), [`Backup::index`](crate::Backup::index) and the
    /// [`ReadAt`](crate::ReadAt) of a member's read use the same numbers. A status counts entries
    /// of the log instead, and so falls behind: one entry can have many commands.
    pub const fn index(&self) -> Index {
        self.index
    }

    /// The index of the command's entry in the log, for the simulator.
    #[doc(hidden)]
    pub const fn entry(&self) -> Index {
        self.entry
    }

    pub(crate) const fn in_entry(self, entry: Index) -> Self {
        Self { entry, ..self }
    }

    /// About when the command was proposed. It is never before the time of an earlier command.
    ///
    /// It follows the median of the members' wall clocks, or the earlier of two, so one clock that
    /// is ahead does not move it. A sole member has only its own. If most clocks were far ahead,
    /// the time runs at half speed until they have caught up with it, by at most 5 minutes for each
    /// command. If the wall clocks disagree, such steps can carry it past all of them.
    ///
    /// In a cluster that still has [format 1](crate#formats), this is `UNIX_EPOCH`.
    pub fn time(&self) -> SystemTime {
        static WARNING: Once = Once::new();
        if self.time == SystemTime::UNIX_EPOCH {
            WARNING.call_once(|| {
                tracing::warn!(
                    "a command has read the time, but this cluster has none yet. Call \
                     `Member::upgrade_encoding`"
                );
            });
        }
        self.time
    }

    /// A random number, for an id or to seed a generator. The command's caller can compute it, so
    /// it is no secret.
    pub const fn seed(&self) -> u64 {
        self.seed
    }
}

/// The time of the commands, in µs since 1970.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Time {
    pub(crate) now: u64,
    /// The highest of the stamps in a row that were far behind, or 0.
    behind: u64,
}

impl Time {
    pub(crate) fn advance(&mut self, stamp: u64) {
        if stamp.saturating_add(MAX_LAG) >= self.now {
            self.now = self.now.max(stamp);
            self.behind = 0;
            return;
        }
        // Standing still until the clocks arrive would let nothing expire.
        if self.behind != 0 {
            self.now += (stamp.saturating_sub(self.behind) / 2).min(MAX_SLOW_STEP);
        }
        self.behind = self.behind.max(stamp);
    }
}
