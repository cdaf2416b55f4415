//! Which log a position belongs to. The crate's docs have the format.

use quorate_session::session::Position;

/// The index of an operation whose position was not recorded. No standby reaches it, and the
/// primary of the same epoch replaces it with its own position. The module `token` says when a
/// later epoch reports it as possibly lost.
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

#[cfg(test)]
mod tests {
    use quorate_session::session::{Op, Session, WriteOrder};

    use super::*;
    use crate::Guarantees;

    /// The release 0.1.1 (commit b2e991ff) gave out this token after a write.
    #[test]
    fn a_token_of_0_1_1_names_the_position_of_its_primary() {
        let token = include_str!("../tests/format-0.1.1/token.txt").trim_end();
        let session = Session::new(Guarantees::READ_YOUR_WRITES, WriteOrder::Everywhere);
        let session = session.unwrap().with_token(token.parse().unwrap());
        let needed = Vec::from_iter(session.requirement(Op::Read, 0).positions());
        // The status of that primary: its database, its start, its timeline and the end of its log.
        let epoch = Epoch::new(7_725_079_105_637_267_256, Some(1_798_635_141_349_911), 1);
        assert_eq!(needed, [epoch.at(22_112_104)]);
    }
}
