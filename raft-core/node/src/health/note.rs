//! The messages between health machines. Each travels as a [`StateDigest`], and may be lost.
//!
//! | index | digest |
//! |---|---|
//! | 0 | the sender's last applied entry |
//! | 2^64 - 1 | the index of the sender's mark, or 0 |
//! | 2^64 - 2 | the index at which the receiver was outvoted |
//! | 2^64 - 3 | bits 0 to 31: conditions. Bits 32 to 63: the election delay in milliseconds |
//! | 2^64 - 4 | the index at which a quorum had equal digests |
//!
//! No log reaches these indexes, so a member that does not know one never compares its digest. As
//! the leader, it keeps the last 64, and counts the others in `digests_skipped`.

use std::time::Duration;

use quorate_raft_core::{Index, StateDigest};

use super::Conditions;

const MARK: Index = Index(u64::MAX);
const OUTVOTED: Index = Index(u64::MAX - 1);
const FITNESS: Index = Index(u64::MAX - 2);
const AGREED: Index = Index(u64::MAX - 3);

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Note {
    /// From a follower, it ends a report. From the leader, it asks for one.
    Applied(Index),
    /// From a follower: its mark, or `None` after that was cleared.
    Mark(Option<Index>),
    /// From the leader: at this index, a quorum had another state than the receiver.
    Outvoted(Index),
    /// From the leader, only to a follower that reports a tie: at this index, a quorum agreed.
    Agreed(Index),
    /// From a follower.
    Fitness(Fitness),
    /// From a follower: the digest of its state after an entry.
    State { index: Index, digest: u64 },
}

/// What speaks against a member as the leader, besides a mark.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Fitness {
    pub(super) conditions: Conditions,
    delay_ms: u32,
}

impl Fitness {
    pub(super) fn new(conditions: Conditions, delay: Duration) -> Self {
        Self {
            conditions,
            delay_ms: u32::try_from(delay.as_millis()).unwrap_or(u32::MAX),
        }
    }

    pub(super) fn delay(self) -> Duration {
        Duration::from_millis(self.delay_ms.into())
    }
}

impl Note {
    pub(super) fn decode(StateDigest { index, digest, .. }: StateDigest) -> Self {
        match index {
            Index::ZERO => Self::Applied(Index(digest)),
            MARK => Self::Mark((digest > 0).then_some(Index(digest))),
            OUTVOTED => Self::Outvoted(Index(digest)),
            AGREED => Self::Agreed(Index(digest)),
            FITNESS => Self::Fitness(Fitness {
                conditions: Conditions(digest as u32),
                delay_ms: (digest >> 32) as u32,
            }),
            _ => Self::State { index, digest },
        }
    }

    /// Every note also tells the `version` of the sender's state machine.
    pub(super) fn encode(self, version: u32) -> StateDigest {
        let (index, digest) = match self {
            Self::Applied(applied) => (Index::ZERO, applied.0),
            Self::Mark(mark) => (MARK, mark.unwrap_or(Index::ZERO).0),
            Self::Outvoted(index) => (OUTVOTED, index.0),
            Self::Agreed(index) => (AGREED, index.0),
            Self::Fitness(it) => {
                let bits = u64::from(it.delay_ms) << 32 | u64::from(it.conditions.0);
                (FITNESS, bits)
            }
            Self::State { index, digest } => (index, digest),
        };
        StateDigest {
            index,
            version,
            digest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Condition;

    #[test]
    fn each_note_has_its_released_form() {
        let stalls = Conditions::from_iter([Condition::DiskStalls]);
        let fitness = Fitness::new(stalls, Duration::from_millis(0x500));
        let state = Note::State {
            index: Index(5),
            digest: 9,
        };
        for (note, index, digest) in [
            (Note::Applied(Index(7)), 0, 7),
            (Note::Mark(Some(Index(7))), u64::MAX, 7),
            (Note::Mark(None), u64::MAX, 0),
            (Note::Outvoted(Index(7)), u64::MAX - 1, 7),
            (Note::Fitness(fitness), u64::MAX - 2, 0x500_0000_0008),
            (Note::Agreed(Index(7)), u64::MAX - 3, 7),
            (state, 5, 9),
        ] {
            let sent = note.encode(3);
            assert_eq!(
                (sent.index.0, sent.version, sent.digest),
                (index, 3, digest)
            );
            assert_eq!(Note::decode(sent), note);
        }
    }
}
