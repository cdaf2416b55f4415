//! Hashes that are equal on every computer and in every build.

use core::hash::{Hash, Hasher};

use quorate_clocks::internal::{FNV_BASIS, fnv_step};

use crate::Raft;

/// FNV-1a over words of eight bytes, with the upper half folded in.
#[derive(Clone, Debug)]
pub(crate) struct Fold(pub(super) u64);

impl Default for Fold {
    fn default() -> Self {
        Self(FNV_BASIS)
    }
}

impl Hasher for Fold {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for &word in words {
            self.write_u64(u64::from_le_bytes(word));
        }
        for &byte in rest {
            self.write_u64(u64::from(byte));
        }
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = fnv_step(self.0, word);
        self.0 ^= self.0 >> 32;
    }
}

pub(super) fn of_bytes(bytes: &[u8]) -> u64 {
    let mut fold = Fold::default();
    fold.write(bytes);
    fold.finish()
}

pub(super) fn of_machine(raft: &Raft) -> u64 {
    let mut fold = Fold::default();
    raft.hash(&mut fold);
    fold.finish()
}

impl Raft {
    /// Adds the main numbers of the state to a checksum. A difference elsewhere soon changes one of
    /// them. Hashing the whole state for every call would cost too much.
    pub(super) fn fold_vitals(&self, before: u64) -> u64 {
        let mut fold = Fold(before);
        let last = self.log.last();
        let vote = self.hard_state.vote.map_or(u64::MAX, |vote| vote.0);
        let leader = self.leader.map_or(u64::MAX, |id| id.0);
        let role = self.role as u64;
        for number in [
            self.now.as_nanos(),
            self.hard_state.term.0,
            vote,
            role,
            leader,
            last.term.0,
            last.index.0,
            self.commit.0,
            self.applied.0,
            self.gate.durable_index().0,
            self.election_at.as_nanos(),
        ] {
            fold.write_u64(number);
        }
        fold.finish()
    }
}
