//! Which log a position belongs to. The README has the format.

use quorate_session::session::Position;

/// The index of an operation whose position was not recorded. No standby reaches it, and the
/// primary of the same epoch replaces it with its own position.
pub(crate) const UNRECORDED: u64 = u64::MAX >> 1;

/// A position that no server has. The primary reports it as possibly lost.
pub(crate) const DOUBT: Position = Position::new(0, UNRECORDED);

/// The time from a primary's start or promotion to its end. Within an epoch, the log only grows.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Epoch(pub(crate) u64);

impl Epoch {
    /// A standby does not know the `run` of its primary.
    pub(crate) fn new(database: u64, run: Option<u64>, timeline: u64) -> Self {
        // The largest prime of 24 bits. Zero stands for an unknown value.
        let digest = |value| value % 16_777_213 + 1;
        Self(digest(database) << 40 | run.map_or(0, digest) << 16 | timeline & 0xffff)
    }

    pub(crate) fn database(self) -> u64 {
        self.0 >> 40
    }

    pub(crate) fn timeline(self) -> u64 {
        self.0 & 0xffff
    }

    pub(crate) fn without_run(self) -> Self {
        Self(self.database() << 40 | self.timeline())
    }

    pub(crate) fn at(self, index: u64) -> Position {
        Position::new(self.0, index)
    }
}
