//! A witness votes, but has no commands and no state.
//!
//! A member that joins as a witness does not know that at first: it gets entries without their
//! commands and snapshots without data, whose memberships do not name it yet, or name an earlier
//! member with its id. These look like the first entries and the empty snapshot of a learner. So
//! the state machine gets nothing until something shows that this member has a state.

use std::mem;

use bytes::Bytes;
use quorate_raft_core::wire::ENTRY_HEADER_BYTES;
use quorate_raft_core::{Entries, EntryRef, Raft, Snapshot};

use super::{Driver, MemberState, Step};
use crate::apply::ApplyJob;
use crate::batch::command;
use crate::snapshots::SnapshotJob;
use crate::{ReadFailed, Replicated};

/// Whether this member has a state.
#[derive(Debug)]
pub(crate) enum Standing {
    HasState,
    /// It is a witness, or may become one.
    InDoubt {
        /// The newest snapshot, which is empty. The state has not restored it.
        withheld: Option<Box<Snapshot>>,
    },
}

impl Standing {
    /// Returns the standing at a start, and the snapshot to restore. An empty snapshot is withheld,
    /// because it may be that of a witness.
    pub(crate) fn at_start(newest: Option<Snapshot>) -> (Self, Option<Snapshot>) {
        match newest {
            Some(snapshot) if !snapshot.data.is_empty() => (Self::HasState, Some(snapshot)),
            withheld => {
                let withheld = withheld.map(Box::new);
                (Self::InDoubt { withheld }, None)
            }
        }
    }

    pub(super) const fn has_state(&self) -> bool {
        matches!(self, Self::HasState)
    }
}

impl<S: Replicated> MemberState<S> {
    /// Ends the doubt if the log shows that this member has a state, or if `is_shown`. Returns
    /// whether it has one.
    pub(super) fn settle_standing(&mut self, raft: &Raft, is_shown: bool) -> bool {
        if let Standing::InDoubt { withheld } = &mut self.standing
            && (is_shown || raft.is_known_to_have_state())
        {
            if let Some(snapshot) = withheld.take() {
                self.apply.ask(ApplyJob::Restore(snapshot));
            }
            self.standing = Standing::HasState;
        }
        self.standing.has_state()
    }

    /// Whether the state gets these entries. If not, they have no commands, so a state that gets
    /// later ones misses nothing.
    pub(super) fn state_gets(&mut self, raft: &Raft, entries: &Entries) -> bool {
        let is_command = |entry: EntryRef<'_>| command(entry.payload).is_some();
        self.standing.has_state() || self.settle_standing(raft, entries.iter().any(is_command))
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Installs a snapshot from the leader.
    pub(super) fn restore(&mut self, snapshot: Snapshot) {
        let had_state = self.member.standing.has_state() && !self.raft.is_witness();
        let is_shown = had_state || !snapshot.data.is_empty();
        let index = snapshot.position.index;
        let withheld = Some(Box::new(snapshot));
        self.member.standing = Standing::InDoubt { withheld };
        if !self.member.settle_standing(self.raft, is_shown) {
            self.member.snapshots.durable = self.member.snapshots.durable.max(index);
        }
    }

    /// Answers the callers that have asked before this member knew that it is a witness, and keeps
    /// its log short.
    pub(super) fn serve_as_witness(&mut self) {
        let member = &mut *self.member;
        let applied = self.raft.applied();
        let entries = applied.0.saturating_sub(member.snapshots.newest.0);
        let bytes = entries.saturating_mul(ENTRY_HEADER_BYTES as u64);
        let has_passed = |every, since| every > 0 && since >= every;
        let options = &self.common.options;
        let is_snapshot_due = member.snapshots.is_idle()
            && (member.snapshots.cut > member.snapshots.newest
                || has_passed(options.snapshot_every, entries)
                || has_passed(options.snapshot_every_bytes, bytes));
        let has_callers = member.proposals.placed.len() + member.reads.ahead.len() > 0;
        // Check `is_witness` last: with many groups, reading the membership is a cache miss.
        if !(has_callers || is_snapshot_due) || !self.raft.is_witness() {
            return;
        }
        let leader = self.raft.leader();
        for read in mem::take(&mut member.reads.ahead).into_values() {
            read.work.fail(ReadFailed::NotLeader { leader });
        }
        member.proposals.abandon_placed();
        if is_snapshot_due && let Some(position) = self.raft.position_at(applied) {
            member.snapshots.step = Step::Freezing;
            self.save_state(position, SnapshotJob::State(Bytes::new().into()));
        }
    }
}
