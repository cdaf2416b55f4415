//! Detection of logs that break Raft's assumptions: a disk that lost synced entries, and a leader
//! of another cluster.
//!
//! Raft assumes that disks keep what they have synced (§5.2, figure 2: persistent state), and that
//! there is one cluster. If a disk was replaced or restored from a copy, a committed entry may no
//! longer be on a quorum of the disks. Such a loss can also let two leaders commit different
//! entries at one index.

use quorate_clocks::NodeId;

use crate::{Append, AppendOutcome, Event, Index, LogRegression, Position, Raft};

// On a follower.
impl Raft {
    /// Handles a heartbeat that commits an entry beyond the end of this log.
    ///
    /// A heartbeat commits only entries that this member has acknowledged to this leader. So its
    /// disk has lost `held`.
    #[cold]
    pub(crate) fn notice_regression(&mut self, leader: NodeId, held: Index) {
        let last = self.log.last();
        if self.lost == Position::ZERO {
            self.push_event(Event::LogRegressed { held, last });
        }
        let term = self.hard_state.term;
        self.lost = self.lost.max(Position { term, index: held });
        let outcome = match self.config.log_regression {
            LogRegression::Halt => return,
            LogRegression::RejoinAsLearner => AppendOutcome::Lost { held, last },
            LogRegression::Resynchronise => AppendOutcome::Rejected {
                previous: held,
                hint: last,
            },
        };
        self.reply_to_append(leader, outcome);
    }

    pub(crate) fn is_halted(&self) -> bool {
        self.lost != Position::ZERO
            && self.config.log_regression == LogRegression::Halt
            && !self.is_healing()
    }

    /// The log position that a candidate needs for this member's vote (§5.4.1). Entries that the
    /// disk has lost count.
    pub(crate) fn last_to_vote_by(&self) -> Position {
        self.log.last().max(self.lost)
    }

    /// Whether an append names an entry that differs from a committed one. The append must then be
    /// ignored.
    ///
    /// Within one cluster this cannot happen (§5.4, leader completeness).
    #[inline(never)]
    pub(crate) fn is_contradicted(&mut self, leader: NodeId, append: &Append) -> bool {
        let commit = self.commit;
        if append.previous.index > commit {
            return false;
        }
        // Compare only the last committed entry of the append: if it matches, all before it match
        // (§5.3, log matching).
        let batches = append.entries.batches();
        let committed = batches.take_while(|batch| batch.first().index <= commit);
        let theirs = committed.last().map_or(append.previous, |batch| Position {
            term: batch.first().term,
            index: commit.min(batch.last().index),
        });
        self.contradicts(leader, theirs)
    }

    /// Like [`is_contradicted`](Self::is_contradicted), for one entry of the leader.
    pub(crate) fn contradicts(&mut self, leader: NodeId, theirs: Position) -> bool {
        if theirs.index > self.commit {
            return false;
        }
        // The terms of entries before the log's start are unknown, but terms never fall.
        let start = self.log.start();
        let contradicted = match self.log.position_at(theirs.index) {
            Some(committed) => (committed != theirs).then_some(committed),
            None => (theirs.term > start.term).then_some(start),
        };
        if let Some(committed) = contradicted {
            self.report_divergence(leader, committed, theirs);
        }
        contradicted.is_some()
    }

    #[cold]
    fn report_divergence(&mut self, leader: NodeId, committed: Position, theirs: Position) {
        self.counters.0.dropped_messages += 1;
        let diverged = Event::LogsDiverged {
            leader,
            committed,
            theirs,
        };
        self.replace_event(
            |event| matches!(event, Event::LogsDiverged { .. }),
            diverged,
        );
    }
}

// On the leader.
impl Raft {
    /// Handles a follower that has lost acknowledged entries up to `held` and asks to become a
    /// learner.
    #[cold]
    pub(crate) fn peer_has_lost(&mut self, at: usize, held: Index, last: Position) {
        // Before the start of this log, the follower will need a snapshot.
        let agreed = if last.index < self.log.start().index {
            last.index
        } else {
            self.log.last_at_most(last.index, last.term).index
        };
        let Some(peer) = self.peers.get_mut(at) else {
            return;
        };
        if held > peer.matched || agreed >= held {
            self.counters.0.dropped_messages += 1;
            return;
        }
        self.counters.0.doubts += 1;
        peer.matched = peer.matched.min(agreed);
        peer.probe_from(agreed.next());
        peer.has_regressed = true;
        self.demote_regressed();
    }

    /// Makes a learner of a follower that has lost entries, as soon as a membership change is
    /// possible.
    pub(crate) fn demote_regressed(&mut self) {
        let Some(at) = self.peers.iter().position(|peer| peer.has_regressed) else {
            return;
        };
        let Some(id) = self.peers.get(at).map(|peer| peer.id) else {
            return;
        };
        let change = self.change().learner(id).even_if_behind();
        let is_done = !self.membership().can_lead(id);
        if (is_done || self.change_membership(&change, self.now).is_ok())
            && let Some(peer) = self.peers.get_mut(at)
        {
            peer.has_regressed = false;
        }
    }
}
