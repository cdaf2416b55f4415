//! Whether the state can write its snapshots.
//!
//! A *check* is a snapshot that goes nowhere. One runs after the start, if the state machine asks
//! for that, so that a rollout halts at the first member whose program cannot save the state.
//! Another one follows a first failure, because a state can choose another encoding then. Only a
//! second failure in a row is [`UnsavedState`](crate::health::Condition::UnsavedState).

use std::{io, mem};

use quorate_raft_core::Index;

use super::Step;
use crate::apply::ApplyJob;
use crate::driver::{Driver, MemberState};
use crate::snapshots::check_state;
use crate::{Frozen, Replicated};

#[derive(Default)]
pub(in crate::driver) struct Check {
    due: Due,
    /// Whether the last snapshot or check has failed because of the state.
    has_failed: bool,
    /// See [`NodeStatus::awaits_state_check`](crate::NodeStatus::awaits_state_check).
    is_awaited: bool,
}

#[derive(Clone, Copy, Default)]
enum Due {
    #[default]
    Never,
    /// When the log is known to be that of a leader, and is applied. The snapshot from which the
    /// member has started would pass, because it has already lost what the program cannot keep.
    AfterLog,
    /// When this entry is applied.
    After(Index),
}

impl Check {
    #[inline]
    pub(in crate::driver) const fn is_due(&self) -> bool {
        !matches!(self.due, Due::Never)
    }
}

impl<S: Replicated> MemberState<S> {
    /// Call it before the first turn.
    pub(crate) fn await_state_check(&mut self) {
        self.snapshots.check.due = Due::AfterLog;
        self.snapshots.check.is_awaited = true;
        let published = &self.inbox.0.published;
        published.update(|status| status.awaits_state_check = true);
    }
}

impl<S: Replicated> Driver<'_, S> {
    #[inline]
    pub(in crate::driver) fn check_state_when_due(&mut self) {
        if self.member.snapshots.check.is_due() {
            self.begin_check();
        }
    }

    #[cold]
    fn begin_check(&mut self) {
        let snapshots = &mut self.member.snapshots;
        let last = self.raft.last();
        let follows_leader = self.raft.leader().is_some() && last.term == self.raft.term();
        let after = match snapshots.check.due {
            Due::AfterLog if follows_leader => last.index,
            // A later leader can have a shorter log.
            Due::After(index) => index.min(last.index),
            Due::AfterLog | Due::Never => return,
        };
        snapshots.check.due = Due::After(after);
        if snapshots.is_idle() && self.member.apply.applied >= after {
            snapshots.check.due = Due::Never;
            snapshots.step = Step::Checking;
            self.member.apply.ask(ApplyJob::Save);
        }
    }

    pub(super) fn check_frozen(&self, state: Frozen) {
        if !self.has_to_stop() {
            let done = self.member.inbox.0.clone();
            check_state(state, &self.common.pools.save, done);
        }
    }

    pub(super) fn end_check(&mut self, written: io::Result<()>) {
        match written {
            Ok(()) => self.note_written_state(),
            Err(error) => {
                if self.member.snapshots.check.has_failed {
                    tracing::error!(
                        id = self.member.id.0,
                        %error,
                        "the state cannot be saved, so the log will grow. Correct how the program \
                         encodes its state, or roll the program back"
                    );
                }
                self.note_bad_state();
            }
        }
        self.end_snapshot();
    }

    pub(super) fn note_bad_state(&mut self) {
        let check = &mut self.member.snapshots.check;
        if mem::replace(&mut check.has_failed, true) {
            self.tell_health(|health, _| health.handle_state_check(true));
        } else if !check.is_due() {
            check.due = Due::After(Index::ZERO);
        }
    }

    pub(super) fn note_written_state(&mut self) {
        let check = &mut self.member.snapshots.check;
        // A snapshot that comes before the check at the start does not replace it.
        let has_passed = !check.is_due() && mem::take(&mut check.is_awaited);
        if mem::take(&mut check.has_failed) {
            self.tell_health(|health, _| health.handle_state_check(false));
        }
        if has_passed {
            let published = &self.member.inbox.0.published;
            published.update(|status| status.awaits_state_check = false);
            self.publish();
        }
    }
}
