//! Replication on a follower: appends, commits and heartbeats of the leader (Raft §5.3).

use quorate_clocks::NodeId;

use crate::entries::Batch;
use crate::marks::NO_MARK;
use crate::{
    Append, AppendOutcome, AppendReply, Cause, Commit, Heartbeat, HeartbeatReply, Index, Message,
    Position, Raft, Role, Term,
};

impl Raft {
    pub(crate) fn handle_append(&mut self, from: NodeId, append: Append) {
        // Check the shape and the term first, so that a bad message changes nothing.
        if !is_well_formed(&append) {
            self.counters.0.dropped_messages += 1;
            return;
        }
        if append.term < self.hard_state.term {
            self.reject_old_leader(from);
            return;
        }
        if !self.follow(from, append.term) {
            return;
        }
        // `follow` has reset the election timer, so a slow disk starts no election.
        let is_overloaded = self.gate.waiting_bytes() > self.config.max_uncommitted_bytes;
        if self.restoring.is_some() || is_overloaded {
            // The leader sends the entries again when it notices that they have no answer.
            self.counters.0.dropped_messages += 1;
            return;
        }
        // Usually the append continues this log, so that there is nothing to compare.
        if append.previous != self.log.last() && self.is_contradicted(from, &append) {
            return;
        }
        let outcome = self.take_entries(append);
        self.reply_to_append(from, outcome);
    }

    /// Appends the new entries, and returns how far the log matches the leader's.
    fn take_entries(&mut self, append: Append) -> AppendOutcome {
        debug_assert_eq!(self.role, Role::Follower);
        debug_assert_eq!(append.term, self.hard_state.term);
        let Append {
            previous,
            commit,
            entries,
            ..
        } = append;
        // Invariant: if two logs have the same term at an index, they are equal up to that index
        // (§5.3, log matching). This function never removes a committed entry.
        let end = entries
            .last_position()
            .map_or(previous.index, |last| last.index);
        if end <= self.commit {
            // The leader's log contains every committed entry (§5.4, leader completeness).
            return AppendOutcome::Matched { index: self.commit };
        }
        // The consistency check (figure 2, AppendEntries, rule 2). A committed `previous` needs
        // none, and may be compacted. The hint lets the leader skip a whole term.
        if previous.index > self.commit && !self.log.holds(previous) {
            let hint = self.log.last_at_most(previous.index.prev(), previous.term);
            return AppendOutcome::Rejected {
                previous: previous.index,
                hint,
            };
        }
        entries.for_each_batch(|batch| self.take_batch(batch));
        // A membership counts as soon as it is in the log (thesis §4.1). Handle it before
        // `commit_to`, which may complete the change.
        self.notice_members();
        let matched = end.min(self.log.last().index);
        // Commit only entries that this append has verified (figure 2, AppendEntries, rule 5).
        // Later entries of this log may come from a deposed leader.
        self.commit_to(commit.min(matched));
        AppendOutcome::Matched { index: matched }
    }

    /// Appends the new entries of a batch. Returns false if the next batch cannot follow.
    #[inline(always)]
    fn take_batch(&mut self, batch: Batch) -> bool {
        if batch.first().index > self.log.last().index {
            self.append_batch(batch)
        } else {
            self.take_overlapping(batch)
        }
    }

    #[inline(always)]
    fn append_batch(&mut self, batch: Batch) -> bool {
        let follows = self.log.is_followed_by(&batch);
        if follows {
            self.gate.write_entries(&batch);
            self.log.append(batch);
        } else {
            self.counters.0.dropped_messages += 1;
        }
        follows
    }

    /// Skips the entries that the log already holds, and removes those that conflict with the rest.
    #[inline(never)]
    fn take_overlapping(&mut self, batch: Batch) -> bool {
        let committed = batch.count_before(self.commit.next());
        let Some(uncommitted) = batch.skip(committed) else {
            return true;
        };
        let held = self.log.held(&uncommitted);
        let Some(new) = uncommitted.skip(held) else {
            return true;
        };
        let index = new.first().index;
        debug_assert!(index > self.commit, "committed entries stay");
        debug_assert!(!self.log.holds(new.first()));
        if index <= self.log.last().index {
            // The log has an entry of another term at `index`, so it loses all entries from there
            // on (figure 2, AppendEntries, rule 3). Only such a conflict removes entries: a late,
            // short append must not remove entries that this node has acknowledged since.
            //
            // The gate must forget that the removed entries are durable before it gets the new
            // ones. The removal has no write of its own: writing the new entries replaces the old
            // ones.
            self.log.truncate(index);
            self.gate.replace_from(index);
        }
        self.append_batch(new)
    }

    pub(crate) fn handle_commit(&mut self, from: NodeId, commit: Commit) {
        if commit.term < self.hard_state.term {
            self.reject_old_leader(from);
        } else if self.follow(from, commit.term) && commit.commit <= self.log.last().index {
            // If the log is shorter, the disk has lost entries. The next heartbeat handles that.
            self.commit_to(commit.commit);
        }
    }

    #[inline(never)]
    pub(crate) fn handle_heartbeat(&mut self, from: NodeId, heartbeat: Heartbeat) {
        // The answer tells a leader of an earlier term about the newer one.
        let mut mark = NO_MARK;
        if heartbeat.term >= self.hard_state.term {
            if !self.follow(from, heartbeat.term) {
                return;
            }
            // The leader sends a commit index that this log is known to hold, so no comparison of
            // terms is needed.
            if heartbeat.commit <= self.log.last().index {
                self.commit_to(heartbeat.commit);
            } else {
                self.notice_regression(from, heartbeat.commit);
            }
            self.marks.redeem(heartbeat.mark, heartbeat.mark_commit);
            mark = self.make_mark(heartbeat.round);
            self.save_promise_length();
            self.ask_about_leases(from);
        }
        let reply = HeartbeatReply {
            term: self.hard_state.term,
            round: heartbeat.round,
            mark,
        };
        self.reply_after_term(from, Message::HeartbeatReply(reply));
    }

    /// Follows the sender of a leader's message. The message's term must be at least this node's.
    /// Returns false if the sender cannot be the leader.
    #[inline]
    pub(crate) fn follow(&mut self, from: NodeId, term: Term) -> bool {
        let is_followed = self.role == Role::Follower && self.leader == Some(from);
        // A second message in the same instant changes nothing, unless it cancels a hint.
        let is_repeated = self.leader_heard == Some(self.now) && self.hints.turns_until.is_none();
        (is_followed && term == self.hard_state.term && is_repeated)
            || self.accept_leader(from, term, is_followed)
    }

    #[inline(never)]
    fn accept_leader(&mut self, from: NodeId, term: Term, is_followed: bool) -> bool {
        if term == self.hard_state.term && !is_followed {
            // A term has at most one leader, and term zero has none (§5.2, figure 2).
            let has_other = self.leader.is_some_and(|leader| leader != from);
            if has_other || self.role == Role::Leader || term == Term::ZERO {
                self.counters.0.dropped_messages += 1;
                return false;
            }
        }
        if term != self.hard_state.term || !is_followed {
            self.become_follower(term, Some(from), Cause::LeaderHeard);
            self.ask_about_leases(from);
        }
        self.hints.turns_until = None;
        self.leader_heard = Some(self.now);
        self.reset_election_timer();
        true
    }

    /// Answers a leader of an earlier term, so that it learns of the newer one.
    pub(crate) fn reject_old_leader(&mut self, from: NodeId) {
        self.reply_to_append(from, AppendOutcome::Matched { index: Index::ZERO });
    }

    /// Answers an append. An acknowledgement waits until the entries are durable.
    pub(crate) fn reply_to_append(&mut self, to: NodeId, outcome: AppendOutcome) {
        let term = self.hard_state.term;
        // The leader counts an acknowledgement as a copy on a disk (figure 2, persistent state).
        // Every other answer only depends on the term.
        if let AppendOutcome::Matched { index } = outcome
            && index > self.gate.durable_index()
        {
            self.gate.acknowledge(to, term, index);
            return;
        }
        let reply = Message::AppendReply(AppendReply { term, outcome });
        self.reply_after_term(to, reply);
    }
}

/// Whether the entries are consecutive after `previous`, and their terms ascend and are at most the
/// leader's.
fn is_well_formed(append: &Append) -> bool {
    let mut before = append.previous;
    let is_consecutive = append.entries.batches().all(|batch| {
        let Position { term, index } = batch.first();
        let follows = index > before.index && index == before.index.next() && term >= before.term;
        before = batch.last();
        // A batch that exceeds the greatest index would name that index more than once.
        follows && before.index.0 - index.0 == batch.len() as u64 - 1
    });
    is_consecutive && before.term <= append.term
}
