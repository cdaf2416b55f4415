//! How old a member's state can be, proved without comparing clocks.
//!
//! 1. A follower puts a *mark*, a random number, into its answer to a heartbeat, and remembers
//!    when.
//! 2. The leader sends the next heartbeat round while it holds the mark. If a majority answers that
//!    round, the leader was still the leader when it sent the round. So its commit index at that
//!    time covers everything that was reported as committed before the mark was made (the argument
//!    of ReadIndex: Raft §8, thesis §6.4).
//! 3. The leader returns the mark with that index. The follower now knows, by its own clock, that a
//!    state which includes the index is at most as old as the mark.
//!
//! Late or lost messages make the result older, but never wrong.

use alloc::collections::VecDeque;
use core::time::Duration;

use quorate_clocks::{Instant, SplitMix64};

use crate::{Index, Raft, Role};

/// In a message: no mark.
pub(crate) const NO_MARK: u64 = 0;

/// Maximum number of marks that a follower remembers. They cover 32 heartbeat intervals; a mark
/// that returns later says little.
const MAX_MARKS: usize = 128;

/// Maximum number of marks that a follower makes in a heartbeat interval.
const MARKS_PER_INTERVAL: u32 = 4;

/// # Reading with bounded staleness
impl Raft {
    /// A moment and an index: a state that includes every entry up to the index shows everything
    /// that was reported as committed before the moment.
    ///
    /// So the age of the moment limits how old a read on this member can be. This holds for any
    /// network delay and does not compare clocks; it only needs this member's clock to run at its
    /// rate. On a follower of a healthy cluster, the moment is two to three heartbeat intervals and
    /// a round trip ago. It stands still while the member is cut off. `None` until the first moment
    /// is known.
    pub fn current_as_of(&self) -> Option<(Instant, Index)> {
        if self.role != Role::Leader {
            return self.marks.current;
        }
        let at = self.round_confirmed_at()?;
        (self.commit >= self.term_start).then_some((at, self.commit))
    }

    /// The mark for an answer to a heartbeat.
    pub(crate) fn make_mark(&mut self, round: u64) -> u64 {
        let now = self.now;
        let spacing = self.config.heartbeat_interval / MARKS_PER_INTERVAL;
        if let Some(newest) = self.marks.made.back()
            && now.since(newest.at) < spacing
        {
            return newest.mark;
        }
        let mark = draw(&mut self.random, round, now);
        if self.marks.made.len() == MAX_MARKS {
            self.marks.made.pop_front();
        }
        self.marks.made.push_back(MadeMark { mark, at: now });
        mark
    }
}

/// A new mark for the heartbeat of `round`. A leader's rounds only grow, so the mark differs from
/// those before a restart even if the seed is repeated. `now` helps if the network also repeats
/// the heartbeat.
pub(crate) fn draw(random: &mut SplitMix64, round: u64, now: Instant) -> u64 {
    (random.next_u64() ^ round.rotate_left(40) ^ now.as_nanos()).max(NO_MARK + 1)
}

/// A mark, and when the follower made it.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct MadeMark {
    pub(crate) mark: u64,
    pub(crate) at: Instant,
}

crate::saved::saved!(struct MadeMark {
    mark, at
});

impl MadeMark {
    /// An empty slot. An `Option` would enlarge every idle follower of a `MultiRaft`.
    pub(crate) const NONE: Self = Self {
        mark: NO_MARK,
        at: Instant::ORIGIN,
    };
}

/// The marks of a follower.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Marks {
    /// Marks that have not returned, and when they were made. They are random so that a mark from
    /// before a restart is not recognised.
    made: VecDeque<MadeMark>,
    /// The result: see [`Raft::current_as_of`].
    current: Option<(Instant, Index)>,
    /// The mark that returned last, and when it was made.
    redeemed: Option<MadeMark>,
}

crate::saved::saved!(struct Marks {
    made, current, redeemed
});

impl Marks {
    /// Handles a mark that returns with the index that it proves.
    pub(crate) fn redeem(&mut self, mark: u64, commit: Index) {
        let Some(place) = self.made.iter().position(|made| made.mark == mark) else {
            return;
        };
        // Older marks prove less, so they go too.
        if let Some(MadeMark { at, .. }) = self.made.drain(..=place).next_back() {
            self.current = Some((at, commit));
            self.redeemed = Some(MadeMark { mark, at });
        }
    }

    /// The age of a mark, or `None` if it is unknown.
    pub(crate) fn age(&self, mark: u64, now: Instant) -> Option<Duration> {
        let marks = self.made.iter().chain(&self.redeemed);
        let mut found = marks.filter(|made| made.mark == mark);
        found.next().map(|made| now.since(made.at))
    }

    /// The state that a sleeping member keeps.
    pub(crate) const fn rest(&self) -> Option<(Instant, Index)> {
        self.current
    }

    /// Restores [`rest`](Self::rest).
    pub(crate) fn resume(current: Option<(Instant, Index)>) -> Self {
        Self {
            current,
            ..Self::default()
        }
    }

    pub(crate) fn catch_up(
        &mut self,
        made: impl Iterator<Item = MadeMark>,
        current: Option<(Instant, Index)>,
    ) {
        self.made.clear();
        self.made.extend(made);
        self.current = current;
    }

    /// The number of marks that have not returned.
    pub(crate) fn count_made(&self) -> usize {
        self.made.len()
    }

    /// The two newest marks that have not returned, the older one first.
    pub(crate) fn newest_made(&self) -> [MadeMark; 2] {
        let mut newest = self.made.iter().rev().copied();
        match (newest.next(), newest.next()) {
            (Some(newer), Some(older)) => [older, newer],
            (Some(only), None) => [only, MadeMark::NONE],
            (None, _) => [MadeMark::NONE; 2],
        }
    }
}

/// A mark that waits on the leader until a majority answers a heartbeat round.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct HeldMark {
    pub(crate) round: u64,
    pub(crate) mark: u64,
    /// The commit index when the round was sent.
    pub(crate) commit: Index,
}

crate::saved::saved!(struct HeldMark {
    round, mark, commit
});

/// A mark whose round a majority has answered.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct ProvedMark {
    pub(crate) mark: u64,
    /// Covers everything that was reported as committed before the mark was made.
    pub(crate) commit: Index,
}

crate::saved::saved!(struct ProvedMark {
    mark, commit
});

/// The marks of one follower, on its leader.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct PeerMarks {
    newest: u64,
    held: Option<HeldMark>,
    /// The newest proved mark, and the index that it proves.
    proved: ProvedMark,
}

crate::saved::saved!(struct PeerMarks {
    newest, held, proved
});

impl PeerMarks {
    pub(crate) const fn catch_up(
        &mut self,
        newest: u64,
        held: Option<HeldMark>,
        proved: ProvedMark,
    ) {
        self.newest = newest;
        self.held = held;
        self.proved = match proved.mark {
            NO_MARK => ProvedMark {
                mark: NO_MARK,
                commit: Index::ZERO,
            },
            _ => proved,
        };
    }

    /// Handles a mark from the follower.
    pub(crate) const fn note(&mut self, mark: u64) {
        if mark != NO_MARK {
            self.newest = mark;
        }
    }

    /// The newest mark from the follower.
    pub(crate) const fn newest(&self) -> Option<u64> {
        match self.newest {
            NO_MARK => None,
            mark => Some(mark),
        }
    }

    /// Lets a round that is being sent prove the newest mark. `commit` must include everything
    /// committed so far.
    pub(crate) fn hold(&mut self, round: u64, commit: Index) {
        if self.held.is_none() && self.newest != self.proved.mark {
            self.held = Some(HeldMark {
                round,
                mark: self.newest,
                commit,
            });
        }
    }

    /// Handles the confirmation of all rounds up to `confirmed` by a majority.
    pub(crate) fn prove(&mut self, confirmed: u64) {
        if let Some(HeldMark { mark, commit, .. }) =
            self.held.filter(|held| held.round <= confirmed)
        {
            self.proved = ProvedMark { mark, commit };
            self.held = None;
        }
    }

    /// The newest proved mark, and the index that it proves.
    pub(crate) const fn proved(&self) -> ProvedMark {
        self.proved
    }
}
