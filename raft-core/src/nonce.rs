//! Keeps the random numbers of two starts apart, even if the program repeats its seed.
//!
//! Requests, questions and surveys carry a nonce, so that an answer from before a restart matches
//! none of them. Each series of nonces begins at the seed plus a salt. Election timeouts get no
//! salt, because a repeated timeout is harmless.

use core::hash::{Hash, Hasher};

use quorate_clocks::internal::mix;

use crate::Raft;
use crate::recording::Fold;

impl Raft {
    /// A hash of `more`, and of all that can differ between two starts of this member. The marks
    /// depend on the leader's heartbeats, and the disk's record counts the starts.
    #[cold]
    pub(crate) fn salt(&self, more: impl Hash) -> u64 {
        let mut fold = Fold::default();
        (self.now, self.hard_state, self.log.last(), self.commit).hash(&mut fold);
        (&self.marks, self.disk_record(), more).hash(&mut fold);
        mix(fold.finish())
    }
}
