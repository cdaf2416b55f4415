//! Whether an older copy of a disk has taken part before a peer recognised it.
//!
//! Only a peer that has seen a later start recognises a copy. While all such peers are down, the
//! copy can help to elect a leader that lacks acknowledged writes. Nothing brings those back, but
//! the operator must learn of it.

use quorate_raft_core::{Raft, Role};

/// What has happened since this member started.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) enum CopyWatch {
    #[default]
    Waiting,
    TakesPart,
    /// The member was recognised as a copy before it took part.
    Early,
    Late,
}

impl CopyWatch {
    /// The role, the term or the leader has changed. A pre-vote decides nothing.
    pub(super) fn note_role(&mut self, raft: &Raft) {
        if *self == Self::Waiting && raft.role() != Role::PreCandidate && !raft.is_older_copy() {
            *self = Self::TakesPart;
        }
    }

    /// Returns true if the member has just turned out to be a copy that has taken part.
    pub(super) fn note_verdict(&mut self, raft: &Raft) -> bool {
        let before = *self;
        if raft.is_older_copy() {
            *self = match before {
                Self::Waiting | Self::Early => Self::Early,
                Self::TakesPart | Self::Late => Self::Late,
            };
        }
        before != *self && *self == Self::Late
    }
}
