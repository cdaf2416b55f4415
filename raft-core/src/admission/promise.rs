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
    pub(super) fn resume_promises(&mut self, record: &mut DiskRecord) {
        // A start without any wait has shown that no promise is open.
        let may_be_bound = self.now < self.no_vote_until;
        if may_be_bound && record.promise_ms > self.promise_ms() {
            let until = self.now + Duration::from_millis(record.promise_ms);
            self.no_vote_until = until;
            self.shortens_promise_at = Some(until);
        } else {
            record.promise_ms = self.promise_ms();
        }
    }

    /// Saves the shorter length of this start, once all earlier promises have ended.
    #[inline]
    pub(crate) fn shorten_saved_promise(&mut self) {
        let now = self.now;
        if self.shortens_promise_at.take_if(|at| *at <= now).is_some() {
            let length = self.promise_ms();
            if let Some(own) = self.admission.as_mut() {
                own.record.promise_ms = length;
            }
            self.remember();
        }
    }

    /// Whether a restart would keep a promise of this start. Each of its records has the length.
    pub(crate) fn has_saved_promise(&self) -> bool {
        self.admission.as_ref().is_none_or(|own| own.durable > 0)
    }

    fn promise_ms(&self) -> u64 {
        let millis = self.config.election_timeout.as_nanos().div_ceil(1_000_000);
        u64::try_from(millis).unwrap_or(u64::MAX)
    }
}
