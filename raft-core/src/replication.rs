//! Replication on the leader: what to send to each follower, and what its answers mean (Raft §5.3).

use quorate_clocks::NodeId;
use quorate_transport::Transmit;

use crate::progress::{ALL_SENT, Mode};
use crate::{
    AppendOutcome, AppendReply, Cause, Entries, Event, HeartbeatReply, Index, Message, Position,
    Raft, Role, Term,
};

// Messages to followers. They are made only when the driver polls, so that they are as new as
// possible and need no queue.
impl Raft {
    /// The next message for a follower that can take one.
    pub(crate) fn next_append(&mut self) -> Option<Transmit<Message>> {
        self.close_proposals();
        let term = self.hard_state.term;
        let last = self.log.last().index;
        let holds_back = self.holds_back_entries();
        while let Some(peer) = self.peers.get_mut(self.next_peer.0) {
            let at = self.next_peer.0;
            self.next_peer.0 += 1;
            debug_assert!(peer.matched <= last);
            debug_assert!(peer.next >= peer.matched.next());
            let Mode::Replicate { in_flight } = &peer.mode else {
                let transmit = self.next_for_lagging(at);
                if transmit.is_some() {
                    return transmit;
                }
                continue;
            };
            if peer.next > last {
                let known = self.commit.min(peer.matched);
                if known > peer.sent_commit {
                    return Some(peer.commit(term, known));
                }
                continue;
            }
            let waiting = last.0 - peer.next.0 + 1;
            let limit = self.config.max_appends_in_flight;
            if self.config.is_window_full(in_flight) || in_flight.wants_more_than(waiting, limit) {
                continue;
            }
            // Usually the follower needs exactly the newest batch.
            if !peer.is_witness
                && !holds_back
                && let Some(previous) = self.log.position_at(peer.next.prev())
                && let Some(newest) = self
                    .log
                    .newest(peer.next, last, self.config.max_append_bytes)
            {
                self.counters.0.appends += 1;
                self.counters.0.entries_sent += last.0 - previous.index.0;
                let entries = Entries::of_batch(newest.clone());
                return Some(peer.append(term, self.commit, previous, entries));
            }
            let transmit = self.append_older(at);
            if transmit.is_some() {
                return transmit;
            }
        }
        self.next_peer.0 = ALL_SENT;
        None
    }

    /// The next message for a follower that is probed or needs a snapshot.
    #[inline(never)]
    fn next_for_lagging(&mut self, at: usize) -> Option<Transmit<Message>> {
        match self.peers.get(at)?.mode {
            Mode::Probe { waiting: false } => self.append_older(at),
            Mode::Probe { waiting: true } | Mode::Replicate { .. } => None,
            Mode::AwaitSnapshot { .. } => self.want_snapshot(at),
            Mode::SendSnapshot { .. } => self.next_chunk(at),
        }
    }

    /// An append with the next entries for a follower, as many as fit.
    #[inline(never)]
    pub(crate) fn append_older(&mut self, at: usize) -> Option<Transmit<Message>> {
        let last = if self.peers.get(at)?.is_witness {
            self.last_for_witnesses()
        } else if self.holds_back_entries() {
            let sent = self.peers.get(at)?.next.prev();
            self.gate.durable_index().max(sent)
        } else {
            self.log.last().index
        };
        let peer = self.peers.get_mut(at)?;
        let from = peer.next;
        if from > last && matches!(peer.mode, Mode::Replicate { .. }) {
            return None;
        }
        let Some(previous) = self.log.position_at(from.prev()) else {
            // The entry before has been compacted (§7).
            peer.mode = Mode::AwaitSnapshot { asked: false };
            return self.want_snapshot(at);
        };
        let max_bytes = self.config.max_append_bytes;
        let entries = if peer.is_witness {
            self.log.outline(from, last, max_bytes)
        } else {
            self.log.entries(from, last, max_bytes)
        };
        let Some(entries) = entries else {
            return self.want_entries(at, from, last);
        };
        if let Some(end) = entries.last_position() {
            self.counters.0.appends += 1;
            self.counters.0.entries_sent += end.index.0.saturating_sub(previous.index.0);
            if end.index < last {
                // This follower needs more.
                self.next_peer.0 = at;
            }
        }
        Some(peer.append(self.hard_state.term, self.commit, previous, entries))
    }

    /// The last entry to send to witnesses: the last one that their acknowledgement can commit.
    ///
    /// A witness votes only for candidates that have all its entries, and cannot lead itself. With
    /// an uncommitted entry, it would refuse every remaining candidate if the members that hold the
    /// entry are down.
    fn last_for_witnesses(&self) -> Index {
        let members = self.membership();
        let me = self.config.id;
        let durable = self.gate.durable_index();
        let with_witnesses = self.reached_by_quorum(durable, |peer| {
            if peer.is_witness {
                Index(u64::MAX)
            } else {
                peer.matched
            }
        });
        let committable = self.held_in_two_zones(with_witnesses.unwrap_or_default());
        // If the witnesses alone are a quorum, a member that can lead must hold the entry first.
        let own = members.can_lead(me).then_some(durable);
        let heirs = self
            .peers
            .iter()
            .filter(|peer| peer.counts && members.can_lead(peer.id));
        let held = heirs.map(|peer| peer.matched).chain(own).max();
        committable.min(held.unwrap_or_default())
    }

    /// Handles missing entries: asks the driver to load them. For a witness a snapshot without
    /// state is enough.
    #[inline(never)]
    fn want_entries(&mut self, at: usize, from: Index, to: Index) -> Option<Transmit<Message>> {
        let peer = self.peers.get_mut(at)?;
        if peer.is_witness {
            peer.mode = Mode::AwaitSnapshot { asked: false };
            return self.want_snapshot(at);
        }
        self.want_load(from, to);
        None
    }

    /// Handles the driver's answer that its log no longer has the entries from `from` on.
    pub(crate) fn entries_are_gone(&mut self, from: Index) {
        for peer in &mut self.peers {
            let is_fed = matches!(peer.mode, Mode::Probe { .. } | Mode::Replicate { .. });
            if is_fed && peer.next == from {
                peer.mode = Mode::AwaitSnapshot { asked: false };
            }
        }
    }

    /// Asks the driver for a snapshot for a follower. For a witness, starts to send a snapshot
    /// without state.
    #[inline(never)]
    pub(crate) fn want_snapshot(&mut self, at: usize) -> Option<Transmit<Message>> {
        let peer = self.peers.get_mut(at)?;
        let Mode::AwaitSnapshot { asked } = &mut peer.mode else {
            return None;
        };
        if peer.is_witness {
            let snapshot = self.snapshot_for_witness()?;
            self.counters.0.snapshots_sent += 1;
            self.peers.get_mut(at)?.mode = Mode::SendSnapshot {
                snapshot,
                offset: 0,
                waiting: false,
                resync: false,
            };
            return self.next_chunk(at);
        }
        if !core::mem::replace(asked, true) {
            let wanted = Event::SnapshotWanted { to: peer.id };
            self.replace_event(|event| *event == wanted, wanted.clone());
        }
        None
    }
}

// Answers of followers.
impl Raft {
    pub(crate) fn handle_append_reply(&mut self, from: NodeId, reply: AppendReply) {
        // Invariant: the follower's disk holds this leader's entries up to `peer.matched`. Only an
        // answer in this term proves that, because the leader's log may have been different in an
        // earlier one. `answering_peer` drops the others.
        let start = self.log.start().index;
        let last = self.log.last().index;
        let Some(at) = self.answering_peer(from, reply.term) else {
            return;
        };
        let Some(peer) = self.peers.get_mut(at) else {
            return;
        };
        match reply.outcome {
            // Answers can be late, repeated or out of order, so an acknowledgement never lowers
            // `matched` (figure 2, matchIndex).
            AppendOutcome::Matched { index } if index <= last => {
                if peer.match_through(index, start) {
                    // Acknowledging a committed entry cannot advance the commit index.
                    if index > self.commit {
                        self.advance_commit();
                    }
                    self.advance_transfer();
                }
            }
            AppendOutcome::Lost { held, last } => self.peer_has_lost(at, held, last),
            // No correct follower acknowledges an entry that this leader does not have.
            AppendOutcome::Matched { .. } => self.counters.0.dropped_messages += 1,
            AppendOutcome::Rejected { previous, hint } => self.handle_rejection(at, previous, hint),
        }
    }

    /// Handles a follower whose log differs from this one at `previous`.
    #[inline(never)]
    fn handle_rejection(&mut self, at: usize, previous: Index, hint: Position) {
        let Some(peer) = self.peers.get_mut(at) else {
            return;
        };
        // Many appends are in flight (thesis §10.2.2), so one lost append causes many rejections.
        // Only a rejection of the current probe, or of an append that is still unacknowledged, may
        // move `next` back. The others would restart the search.
        let is_stale = match &peer.mode {
            Mode::Probe { .. } => previous != peer.next.prev(),
            // Either the answer is late, or the follower has lost acknowledged entries. A probe
            // finds out.
            Mode::Replicate { in_flight } if previous <= peer.matched && in_flight.is_empty() => {
                peer.probe_from(peer.next);
                return;
            }
            Mode::Replicate { .. } => previous <= peer.matched || previous >= peer.next,
            Mode::AwaitSnapshot { .. } | Mode::SendSnapshot { .. } => true,
        };
        if is_stale || hint.index >= previous {
            self.counters.0.dropped_messages += 1;
            return;
        }
        // Try the last entry of this log that the hint allows. So each differing term costs at most
        // one probe. Before the start of this log, the follower will need a snapshot.
        let guess = if hint.index < self.log.start().index {
            hint.index
        } else {
            self.log.last_at_most(hint.index, hint.term).index
        };
        // Only a follower that has lost entries rejects a probe at an acknowledged entry. Lowering
        // `matched` is safe: a committed entry stays committed.
        if previous <= peer.matched && guess < peer.matched {
            peer.matched = guess;
            self.counters.0.doubts += 1;
        }
        self.counters.0.rejections += 1;
        peer.probe_from(guess.next());
    }

    #[inline(never)]
    pub(crate) fn handle_heartbeat_reply(&mut self, from: NodeId, reply: HeartbeatReply) {
        let newest = self.reads.round();
        let Some(at) = self.answering_peer(from, reply.term) else {
            return;
        };
        let Some(peer) = self.peers.get_mut(at) else {
            return;
        };
        if reply.round > newest {
            self.counters.0.dropped_messages += 1;
            return;
        }
        peer.round = peer.round.max(reply.round);
        peer.marks.note(reply.mark);
        let lost = peer.has_lost(self.now, self.config.heartbeat_interval);
        self.counters.0.resends += u64::from(lost);
        match &mut peer.mode {
            Mode::Probe { waiting } if lost => *waiting = false,
            Mode::AwaitSnapshot { asked } if lost => *asked = false,
            Mode::SendSnapshot {
                waiting, resync, ..
            } if lost => {
                *waiting = false;
                *resync = true;
            }
            Mode::Replicate { .. } if lost => {
                match self.log.position_at(peer.next.prev()) {
                    // The entries to send again have been compacted (§7).
                    None => peer.mode = Mode::AwaitSnapshot { asked: false },
                    // Ask whether the follower has the entries before sending them again. It may
                    // just have a slow disk.
                    Some(previous) => {
                        let term = self.hard_state.term;
                        let question = peer.append(term, self.commit, previous, Entries::new());
                        self.gate.send(question);
                    }
                }
            }
            _ => {}
        }
        self.advance_reads();
        self.advance_transfer();
    }

    /// The index in `peers` of a follower that answers this leader. Drops answers to an earlier
    /// term. Steps down if the follower has a higher term.
    pub(crate) fn answering_peer(&mut self, from: NodeId, term: Term) -> Option<usize> {
        if term > self.hard_state.term {
            self.become_follower(term, None, Cause::HigherTerm { from });
            return None;
        }
        let at = self.peers.iter().position(|peer| peer.id == from);
        if self.role != Role::Leader || term < self.hard_state.term || at.is_none() {
            self.counters.0.dropped_messages += 1;
            return None;
        }
        if let Some(peer) = at.and_then(|at| self.peers.get_mut(at)) {
            peer.answered = self.now;
        }
        at
    }
}
