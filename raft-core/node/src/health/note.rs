//! The messages between health machines. Each travels as a [`StateDigest`], and may be lost.
//!
//! | index | digest |
//! |---|---|
//! | 0 | the sender's last applied entry |
//! | 2^64 - 1 | the index of the sender's mark, or 0 |
//! | 2^64 - 2 | the index at which the receiver was outvoted |
//! | 2^64 - 3 | bits 0 to 31: conditions. Bits 32 to 63: the election delay in milliseconds |
//! | 2^64 - 4 | the index at which a quorum had equal digests |
//! | 2^64 - 5 | the index after which the leader wants a digest |
//! | 2^64 - 6 | the index at which a quorum had the receiver's digest |
//! | 2^64 - 7 | 0 for the warning of a former copy, and 1 for its answer |
//! | 2^62 + an index | bits 0 to 31: a hash of the responses. Bits 32 to 63: one of their type |
//!
//! No log reaches these indexes, so a member that does not know one never compares its digest. As
//! the leader, it keeps the last 64, and counts the others in `digests_skipped`.

use std::time::Duration;

use quorate_raft_core::{Index, StateDigest};

use super::Conditions;
use crate::NodeOptions;

const MARK: Index = Index(u64::MAX);
const OUTVOTED: Index = Index(u64::MAX - 1);
const FITNESS: Index = Index(u64::MAX - 2);
const AGREED: Index = Index(u64::MAX - 3);
const DIGEST_WANTED: Index = Index(u64::MAX - 4);
const VERIFIED: Index = Index(u64::MAX - 5);
const WARNING: Index = Index(u64::MAX - 6);
const RESPONSES: u64 = 1 << 62;
const LAST_RESPONSES: u64 = 2 * RESPONSES - 1;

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
    /// In place of `State`, if the digests [cover responses](NodeOptions::compares_responses). A
    /// leader of 0.1.4 would outvote members whose responses merely have another type.
    Responses { index: Index, digest: u64 },
    /// From the leader: send the digest after this entry.
    DigestWanted(Index),
    /// From the leader, only to a follower [in doubt](super::doubts): at this index, a quorum had
    /// the receiver's digest.
    Verified(Index),
    /// From a former copy: it has taken part while the receiver was away.
    Warning,
    /// To a former copy: its warning is saved.
    Warned,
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
    pub(super) const fn of_digest(index: Index, digest: u64, options: &NodeOptions) -> Self {
        if options.compares_responses {
            Self::Responses { index, digest }
        } else {
            Self::State { index, digest }
        }
    }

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
            DIGEST_WANTED => Self::DigestWanted(Index(digest)),
            VERIFIED => Self::Verified(Index(digest)),
            WARNING if digest == 0 => Self::Warning,
            WARNING => Self::Warned,
            Index(RESPONSES..=LAST_RESPONSES) => Self::Responses {
                index: Index(index.0 - RESPONSES),
                digest,
            },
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
            Self::Responses { index, digest } => (Index(RESPONSES | index.0), digest),
            Self::DigestWanted(index) => (DIGEST_WANTED, index.0),
            Self::Verified(index) => (VERIFIED, index.0),
            Self::Warning => (WARNING, 0),
            Self::Warned => (WARNING, 1),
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
        let responses = Note::Responses {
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
            (Note::DigestWanted(Index(7)), u64::MAX - 4, 7),
            (Note::Verified(Index(7)), u64::MAX - 5, 7),
            (Note::Warning, u64::MAX - 6, 0),
            (Note::Warned, u64::MAX - 6, 1),
            (state, 5, 9),
            (responses, (1 << 62) + 5, 9),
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
