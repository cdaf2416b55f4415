//! Proposals, from [`Raft::propose`] until it is known whether they are committed.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::collections::btree_map::Entry;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};

use crate::entries::{Batch, ENTRY_OVERHEAD};
use crate::log::Log;
use crate::queue::Queue;
use crate::relay::Decided;
use crate::{Event, Fate, Index, Payload, Position, ProposeError, Raft, Role, Term};

/// # Proposing on the leader
impl Raft {
    /// Appends a command to the leader's log.
    ///
    /// Each proposal has exactly one result until this node restarts, as long as it is a member:
    /// its position appears in [`Event::Committed`] or in [`Event::ProposalLost`]. A command may
    /// still be committed after this node has lost its leadership.
    pub fn propose(&mut self, command: Bytes, now: Instant) -> Result<Position, ProposeError> {
        self.advance(now);
        if self.role != Role::Leader || self.is_paused {
            return Err(ProposeError::NotLeader {
                leader: self.leader.filter(|_| !self.is_paused),
                command,
            });
        }
        if let Some(to) = self.refuses_proposals_for() {
            return Err(ProposeError::Transferring { to, command });
        }
        let limit_bytes = self.config.max_command_bytes;
        if command.len() > limit_bytes {
            return Err(ProposeError::TooLarge {
                limit_bytes,
                command,
            });
        }
        let cost = command.len() + ENTRY_OVERHEAD;
        let limit_bytes = self.config.max_uncommitted_bytes;
        // A majority can commit entries before this node's disk has written them. They stay in
        // memory until then.
        let waiting_bytes =
            self.log.open_cost() + self.proposals.cost().max(self.gate.waiting_bytes());
        // If nothing waits, one command always fits.
        if waiting_bytes > 0 && waiting_bytes.saturating_add(cost) > limit_bytes {
            return Err(ProposeError::Full {
                waiting_bytes,
                limit_bytes,
                command,
            });
        }
        if !self.log.has_room() {
            return Err(ProposeError::LogFull { command });
        }
        Ok(self.log.append_command(self.hard_state.term, command))
    }

    /// The term of this leader, once its application has all commands of earlier leaders.
    /// `applied` is the last entry that the application's state includes, with or without a
    /// command. `None` until then, and on a member that does not lead.
    ///
    /// From then on, this member can continue a value of the state, such as the time of a
    /// `LogClock`. Resume that clock whenever the term differs. Propose a
    /// stamped command with [`propose_in_term`](Self::propose_in_term), and never on a follower.
    ///
    /// A newer leader may exist already, so this does not make a [read](Self::read) linearizable.
    pub fn ready_term(&self, applied: Index) -> Option<Term> {
        let start = self.leadership_start()?;
        (applied.min(self.applied) >= start.index).then_some(start.term)
    }

    /// Like [`propose`](Self::propose), for a command that may enter the log only in `term`.
    ///
    /// A member can lose the leadership and win it again while a command waits in your queue. A
    /// time stamp from its earlier term can then be ahead of the log's time, and end leases early.
    ///
    /// # Errors
    ///
    /// Those of `propose`, and [`ProposeError::OtherTerm`] if this member leads in another term.
    pub fn propose_in_term(
        &mut self,
        term: Term,
        command: Bytes,
        now: Instant,
    ) -> Result<Position, ProposeError> {
        let current = self.hard_state.term;
        if self.role == Role::Leader && term != current {
            return Err(ProposeError::OtherTerm {
                term,
                current,
                command,
            });
        }
        self.propose(command, now)
    }

    /// Makes one batch of the proposals since the last call. The batch is written, sent and applied
    /// as one.
    #[inline]
    pub(crate) fn close_proposals(&mut self) {
        if self.log.has_open() {
            self.close_open_proposals();
        }
    }

    fn close_open_proposals(&mut self) {
        self.log.close(|batch| {
            self.proposals.push(batch);
            self.gate.write_entries(batch);
        });
    }

    /// Appends an entry that is not a command.
    pub(crate) fn append_own(&mut self, payload: Payload) -> Position {
        self.close_proposals();
        self.log.append_open(self.hard_state.term, payload);
        self.log.close(|batch| {
            if batch.changes_members() {
                self.proposals.push(batch);
            }
            self.gate.write_entries(batch);
        });
        let position = self.log.last();
        self.notice_members();
        position
    }

    /// Ends the proposals whose result is known once the commit index has moved from `before` to
    /// `index`.
    pub(crate) fn settle_proposals(&mut self, before: Index, index: Index) {
        if self.role == Role::Leader && self.proposals.settle_own(index, self.hard_state.term) {
            return;
        }
        let events = &mut self.events;
        let mut lost = |position, fate| events.push_back(Event::ProposalLost { position, fate });
        self.proposals.settle(index, &self.log, &mut lost);
        let term = self.log.term_at(index);
        if self.log.term_at(before) != term {
            let term = term.unwrap_or_default();
            self.proposals.settle_outdated(term, &mut lost);
        }
    }

    /// Reports the proposals that are committed but not applied, before a snapshot replaces them.
    pub(crate) fn skip_unapplied(&mut self) {
        let events = &mut self.events;
        let lost = |position, fate| events.push_back(Event::ProposalLost { position, fate });
        self.proposals
            .skip_unapplied(self.applied, self.commit, &self.log, lost);
    }

    /// The first entry of this node's leadership, while it leads.
    pub(crate) fn leadership_start(&self) -> Option<Position> {
        let start = Position {
            term: self.hard_state.term,
            index: self.term_start,
        };
        (self.role == Role::Leader).then_some(start)
    }
}

/// Maximum number of members and sessions whose requests a leader runs in its term. It ignores
/// those of further ones.
const MAX_SESSIONS: usize = 4_096;

/// Proposals of this node whose result is unknown, from this leadership and earlier ones.
///
/// Only a committed entry proves that a proposal is lost. An entry that was removed from this log
/// may still be in the log of a later leader.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Proposals {
    open: Queue<Open>,
    /// The memory that `open` takes, in bytes.
    cost: usize,
    /// For each term in which this node was the leader, the entry before its first proposal.
    own: VecDeque<Position>,
    /// `None` until the first relayed proposal. Most groups of a `MultiRaft` never have one.
    pub(crate) relayed: Option<Box<Relayed>>,
}

crate::saved::saved!(struct Proposals {
    open, cost, own, relayed
});

/// Proposals between members.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Relayed {
    /// Proposals that other leaders appended for this node. Those at the front are removed once
    /// they are applied.
    placed: VecDeque<Position>,
    decided: Decided,
}

crate::saved::saved!(struct Relayed {
    placed, decided
});

/// Consecutive proposals of one term.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Open {
    first: Position,
    last: Index,
    /// The memory that they take together, in bytes. It counts until the last of them is settled.
    cost: usize,
}

crate::saved::saved!(struct Open {
    first, last, cost
});

impl Open {
    fn positions_to(self, last: Index) -> impl Iterator<Item = Position> {
        let Position { term, index } = self.first;
        (index.0..=last.0).map(move |index| Position {
            term,
            index: Index(index),
        })
    }
}

impl Proposals {
    /// No open proposals, in a leadership that began with the entry `start`, if any.
    pub(crate) fn resume(start: Option<Position>, relayed: Option<Box<Relayed>>) -> Self {
        Self {
            own: start.into_iter().collect(),
            relayed: relayed.filter(|_| start.is_some()),
            ..Self::default()
        }
    }

    fn push(&mut self, batch: &Batch) {
        debug_assert!(!self.is_empty() || self.cost == 0);
        let cost = batch.cost();
        self.cost += cost;
        self.open.push_back(Open {
            first: batch.first(),
            last: batch.last().index,
            cost,
        });
    }

    /// Adds a proposal that another leader appended for this node.
    pub(crate) fn watch(&mut self, position: Position, is_committed: bool, applied: Index) {
        let placed = &mut self.relayed.get_or_insert_default().placed;
        while placed.front().is_some_and(|first| first.index <= applied) {
            placed.pop_front();
        }
        placed.push_back(position);
        if is_committed {
            return;
        }
        let Position { term, index } = position;
        let open = Open {
            first: position,
            last: index,
            cost: 0,
        };
        match self.open.back_mut() {
            Some(back) if (back.first.term, back.last.next()) == (term, index) => back.last = index,
            // A late answer. `settle_own` needs the proposals of earlier terms in front.
            Some(back) if back.first.term > term => {
                self.open = [open]
                    .into_iter()
                    .chain(self.open.iter().copied())
                    .collect();
            }
            _ => self.open.push_back(open),
        }
    }

    /// Decides a request of another member to the leader of `term`. Returns false if this node was
    /// not that leader since its last restart, or may have decided the request before.
    pub(crate) fn decides(&mut self, term: Term, session: (NodeId, u64), number: u64) -> bool {
        if self.own.back().is_none_or(|start| start.term != term) {
            return false;
        }
        let decided = &mut self.relayed.get_or_insert_default().decided;
        let is_full = decided.len() >= MAX_SESSIONS;
        match decided.entry(session) {
            Entry::Vacant(_) if is_full => false,
            entry => entry.or_default().admits(number),
        }
    }

    /// Starts a leadership: the entries of this term after `start` will be proposals of this node.
    pub(crate) fn begin_after(&mut self, start: Position, applied: Index) {
        debug_assert!(self.own.back().is_none_or(|last| last.term <= start.term));
        if let Some(relayed) = &mut self.relayed {
            relayed.decided.clear();
        }
        // Forget the terms whose entries are all applied.
        while self.own.get(1).is_some_and(|next| next.index <= applied) {
            self.own.pop_front();
        }
        self.own.push_back(start);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    const fn cost(&self) -> usize {
        self.cost
    }

    fn skip_unapplied(
        &self,
        applied: Index,
        commit: Index,
        log: &Log,
        mut lost: impl FnMut(Position, Fate),
    ) {
        for &Position { term, index } in &self.own {
            let from = index.max(applied).next();
            for index in (from.0..=commit.0).map(Index) {
                if log.term_at(index) != Some(term) {
                    break;
                }
                lost(Position { term, index }, Fate::InSnapshot);
            }
        }
        for &position in self.relayed.iter().flat_map(|relayed| &relayed.placed) {
            let is_unapplied = position.index > applied && position.index <= commit;
            if is_unapplied && position.index > log.start().index && log.holds(position) {
                lost(position, Fate::InSnapshot);
            }
        }
    }

    /// The fast path of [`settle`](Self::settle) for a leader. It returns false and does nothing if
    /// proposals of earlier terms are open.
    ///
    /// A leader never removes entries from its log (§5.3), so none of its proposals can be lost.
    fn settle_own(&mut self, commit: Index, term: Term) -> bool {
        if self.open.front().is_some_and(|open| open.first.term < term) {
            return false;
        }
        while let Some(open) = self.open.front_mut() {
            if open.last > commit {
                open.first.index = open.first.index.max(commit.next());
                break;
            }
            self.cost -= open.cost;
            self.open.pop_front();
        }
        true
    }

    /// Ends the proposals up to `commit`. Those that are in the log are committed; `lost` gets the
    /// others.
    fn settle(&mut self, commit: Index, log: &Log, mut lost: impl FnMut(Position, Fate)) {
        let cost = &mut self.cost;
        self.open.retain_mut(|open| {
            let Position { term, index } = open.first;
            if index > commit {
                return true;
            }
            let last = open.last.min(commit);
            // The entries of a term are consecutive. So if the log holds both ends, it holds all.
            let end = Position { term, index: last };
            let is_held = index > log.start().index && log.holds(open.first) && log.holds(end);
            if !is_held {
                for position in open.positions_to(last) {
                    if position.index <= log.start().index {
                        lost(position, Fate::Unknown);
                    } else if !log.holds(position) {
                        lost(position, Fate::Replaced);
                    }
                }
            }
            if open.last > commit {
                open.first.index = commit.next();
                return true;
            }
            *cost -= open.cost;
            false
        });
    }

    /// Ends the proposals of all terms before `term`, because an entry of this term is committed.
    ///
    /// Terms never decrease along a log, so no log will ever contain them after that entry.
    fn settle_outdated(&mut self, term: Term, mut lost: impl FnMut(Position, Fate)) {
        let cost = &mut self.cost;
        self.open.retain_mut(|open| {
            let is_open = open.first.term >= term;
            if !is_open {
                *cost -= open.cost;
                for position in open.positions_to(open.last) {
                    lost(position, Fate::Replaced);
                }
            }
            is_open
        });
    }
}
