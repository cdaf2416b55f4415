//! Keeps a member's [promises](crate::promises) across a restart.
//!
//! A restarted member does not know when it has last promised, and may have had a longer election
//! timeout then. So the disk's record has the length of the longest promise that can be open, and
//! a start withholds the vote for that long.

use core::time::Duration;

use super::DiskRecord;
use crate::Raft;

impl Raft {
    /// Continues the promises of `record`, and prepares it for those of this start.
    pub(super) fn resume_promises(&mut self, record: &mut DiskRecord, has_restarted: bool) {
        if !has_restarted {
            record.promise_ms = self.promise_ms();
            return;
        }
        // A start without any wait has shown that no promise is open.
        let may_be_bound = self.now < self.no_vote_until;
        if may_be_bound && record.promise_ms > self.promise_ms() {
            let until = self.now + Duration::from_millis(record.promise_ms);
            self.no_vote_until = until;
            self.saves_promise_at = Some(until);
        } else if record.promise_ms != self.promise_ms() {
            self.saves_promise_at = Some(self.now);
        }
    }

    /// Saves the length of this start's promises, once all longer ones have ended.
    ///
    /// The first record of a restart stays unchanged, because all greetings wait for it and the
    /// disk may be full. Only promises wait for the record with the new length.
    #[inline]
    pub(crate) fn save_promise_length(&mut self) {
        if self.saves_promise_at.is_none_or(|at| self.now < at) {
            return;
        }
        let length = self.promise_ms();
        let Some(own) = self.admission.as_mut().filter(|own| own.durable > 0) else {
            return;
        };
        if own.record.promise_ms != length {
            own.record.promise_ms = length;
            self.remember();
        } else if own.durable == own.newest {
            self.saves_promise_at = None;
        }
    }

    /// Whether a restart would keep a promise of this start.
    pub(crate) fn has_saved_promise(&self) -> bool {
        self.saves_promise_at.is_none_or(|at| self.now < at)
            && self.admission.as_ref().is_none_or(|own| own.durable > 0)
    }

    fn promise_ms(&self) -> u64 {
        let millis = self.config.election_timeout.as_nanos().div_ceil(1_000_000);
        u64::try_from(millis).unwrap_or(u64::MAX)
    }
}
