//! Log compaction, and snapshots for followers that need removed entries (Raft §7, figure 13).

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use crate::progress::Mode;
use crate::{
    AppendOutcome, Event, Index, InstallError, Membership, Message, Position, Raft, Role, Snapshot,
    SnapshotChunk, SnapshotReply,
};

/// A follower counts as gone if it has not answered for this many election timeouts.
const GONE_AFTER: u32 = 4;

/// # Compacting the log
impl Raft {
    /// Shortens the log. `state` is your state after the entry `applied`.
    ///
    /// [`poll_write`](Self::poll_write) returns the snapshot as a [`Save::Snapshot`](crate::Save),
    /// in order with all other writes. So it can never replace a newer one from the leader.
    ///
    /// Returns false and does nothing if the log no longer has that entry, for example because a
    /// newer snapshot is being restored. It also does so if the entry is not applied, or if this
    /// member has just joined and does not know the members at that entry. Try again after later
    /// entries.
    ///
    /// A follower that still needs a removed entry gets the snapshot. If sending one takes longer
    /// than the time between two snapshots, that follower never catches up. So with a large state,
    /// postpone the call while [`passed_by`](Self::passed_by) is far behind, up to a limit on the
    /// size of the log.
    pub fn save_snapshot(&mut self, applied: Index, state: Bytes, now: Instant) -> bool {
        self.advance(now);
        self.close_proposals();
        // An installed snapshot becomes the start of the log at once, before it is durable.
        if applied <= self.log.start().index || applied > self.applied {
            return false;
        }
        let (Some(position), Some(membership)) =
            (self.log.position_at(applied), self.membership_at(applied))
        else {
            return false;
        };
        let snapshot = Snapshot {
            position,
            membership: membership.clone(),
            data: state,
        };
        self.gate.write_own_snapshot(snapshot, &self.log);
        // The disk keeps these entries until it has the snapshot, so a crash loses none.
        self.compact(applied);
        true
    }

    /// Removes the log entries up to `through`, for a state that is already durable up to there,
    /// such as one in a database. Entries that are not applied stay. For a state in memory, use
    /// [`save_snapshot`](Self::save_snapshot).
    ///
    /// A follower that still needs a removed entry gets a snapshot: see
    /// [`passed_by`](Self::passed_by).
    pub fn compact(&mut self, through: Index) {
        // Invariant: the snapshot and the log together contain every committed entry (§7). The
        // driver guarantees the snapshot. The core guarantees that the application has received
        // each entry that is removed, and that no write still needs it.
        //
        // Check all followers again: one of them may need a snapshot now.
        self.next_peer.0 = 0;
        let through = through.min(self.applied).min(self.gate.durable_index());
        self.log.compact(through);
    }

    /// Removes from memory the entries that this member has applied and synced, and that all
    /// followers of a leader have. The newest `keep_bytes` of the log stay.
    #[doc(hidden)]
    pub fn release_applied(&mut self, keep_bytes: usize) {
        let own = self.applied.min(self.gate.durable_index());
        let through = self
            .peers
            .iter()
            .map(|peer| peer.matched)
            .fold(own, Index::min);
        self.log.shrink_window(keep_bytes, through);
    }

    /// The last entry that [`compact`](Self::compact) may remove without sending this follower
    /// another snapshot.
    ///
    /// After a snapshot, a follower needs the entries that follow it. If they are gone by then, it
    /// needs the next snapshot, and under constant writes it may never catch up. So after
    /// [`Event::SnapshotWanted`], compact only up to this index until the follower has caught up.
    /// Set a limit on the log size anyway: a follower may be too slow.
    ///
    /// `None` means that there is no reason to wait: this member does not lead, the follower has
    /// not answered for four election timeouts, or the log no longer continues the snapshot that it
    /// is being sent.
    pub fn passed_by(&self, follower: NodeId) -> Option<Index> {
        let gone_after = self.config.election_timeout.saturating_mul(GONE_AFTER);
        let peer = self.peers.iter().find(|peer| peer.id == follower)?;
        if self.role != Role::Leader || self.now.since(peer.answered) >= gone_after {
            return None;
        }
        let start = self.log.start().index;
        match &peer.mode {
            Mode::SendSnapshot { snapshot, .. } => {
                Some(snapshot.position.index).filter(|&index| index >= start)
            }
            // The position of the snapshot that the driver is loading is not known yet.
            Mode::Probe { .. } | Mode::Replicate { .. } | Mode::AwaitSnapshot { .. } => {
                Some(peer.matched.max(start))
            }
        }
    }
}

/// # Sending snapshots
impl Raft {
    /// Provides the newest durable snapshot for a follower, as [`Event::SnapshotWanted`] asks. Pass
    /// `None` if there is none; the event repeats later.
    ///
    /// The follower collects the snapshot in memory, so the transfer starts again if the follower
    /// restarts or the leader changes. For large snapshots, use a [bulk
    /// transfer](quorate_transport::bulk), which continues after both, and
    /// [`install_snapshot`](Self::install_snapshot) on the follower.
    pub fn provide_snapshot(&mut self, to: NodeId, snapshot: Option<Snapshot>, now: Instant) {
        self.advance(now);
        let Some(peer) = self.peers.iter_mut().find(|peer| peer.id == to) else {
            return;
        };
        if !matches!(peer.mode, Mode::AwaitSnapshot { asked: true }) {
            return;
        }
        peer.mode = match snapshot {
            // The snapshot must help the follower, and the log must continue it.
            Some(snapshot)
                if snapshot.position.index > peer.matched && self.log.holds(snapshot.position) =>
            {
                self.counters.0.snapshots_sent += 1;
                Mode::SendSnapshot {
                    snapshot,
                    offset: 0,
                    waiting: false,
                    resync: false,
                }
            }
            _ => Mode::Probe { waiting: true },
        };
    }

    /// A snapshot without state for a witness, which replaces the entries that the log no longer
    /// has.
    pub(crate) fn snapshot_for_witness(&self) -> Option<Snapshot> {
        let known = self.log.members().known_from();
        let position = self.log.position_at(known.max(self.log.start().index))?;
        Some(Snapshot {
            position,
            membership: self.membership_at(position.index)?.clone(),
            data: Bytes::new(),
        })
    }

    /// The next chunk for a follower, unless it has not answered the last one.
    #[inline(never)]
    pub(crate) fn next_chunk(&mut self, at: usize) -> Option<Transmit<Message>> {
        let term = self.hard_state.term;
        let start = self.log.start().index;
        let peer = self.peers.get_mut(at)?;
        let Mode::SendSnapshot {
            snapshot,
            offset,
            waiting: waiting @ false,
            ..
        } = &mut peer.mode
        else {
            return None;
        };
        if *offset == 0 && snapshot.position.index < start {
            // The log was compacted before the transfer began, and no longer continues this
            // snapshot.
            peer.mode = Mode::AwaitSnapshot { asked: false };
            return self.want_snapshot(at);
        }
        *waiting = true;
        let total = snapshot.data.len();
        let start = usize::try_from(*offset).unwrap_or(total).min(total);
        let end = start
            .saturating_add(self.config.snapshot_chunk_bytes)
            .min(total);
        let chunk = SnapshotChunk {
            term,
            position: snapshot.position,
            membership: snapshot.membership.clone(),
            total: total as u64,
            offset: start as u64,
            data: snapshot.data.slice(start..end),
        };
        Some(Transmit {
            to: peer.id,
            lane: Lane::Bulk,
            message: Message::SnapshotChunk(Box::new(chunk)),
        })
    }

    #[inline(never)]
    pub(crate) fn handle_snapshot_reply(&mut self, from: NodeId, reply: SnapshotReply) {
        let Some(peer) = self
            .answering_peer(from, reply.term)
            .and_then(|at| self.peers.get_mut(at))
        else {
            return;
        };
        match &mut peer.mode {
            // Ignore an answer without progress: it is to a copy of a chunk. Sending a chunk for
            // each copy would multiply them on a network that duplicates messages. A lower offset
            // counts only after a chunk was sent again.
            Mode::SendSnapshot {
                snapshot,
                offset,
                waiting,
                resync,
            } if snapshot.position == reply.position
                && reply.next < snapshot.data.len() as u64
                && (reply.next > *offset || (*resync && reply.next < *offset)) =>
            {
                *offset = reply.next;
                *waiting = false;
                *resync = false;
            }
            _ => self.counters.0.dropped_messages += 1,
        }
    }
}

/// A snapshot that is arriving from the leader.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Incoming {
    position: Position,
    membership: Membership,
    total: usize,
    /// The bytes that have arrived. It grows with the chunks, so a false `total` reserves no
    /// memory.
    data: Vec<u8>,
}

crate::saved::saved!(struct Incoming {
    position, membership, total, data
});

/// # Installing snapshots
impl Raft {
    /// Installs a snapshot that did not come from the leader: from a nearer member, a bulk
    /// transfer, or a backup of this cluster.
    ///
    /// It can be of any committed entry. [`Event::Restore`] passes it to the application once it is
    /// durable, and the leader continues after it. If this member already has all its entries,
    /// nothing changes.
    ///
    /// # Errors
    ///
    /// If this member cannot install it at this time. Nothing has changed then.
    pub fn install_snapshot(
        &mut self,
        snapshot: Snapshot,
        now: Instant,
    ) -> Result<(), InstallError> {
        self.advance(now);
        let newest = self.hard_state.term;
        let found = snapshot.position.term;
        if self.role != Role::Follower {
            return Err(InstallError::NotFollower);
        }
        // The log must not have a term above the saved one, or `Raft::new` would refuse it.
        if found > newest {
            return Err(InstallError::UnknownTerm { newest, found });
        }
        if self.restoring.is_some() {
            return Err(InstallError::Busy);
        }
        if !self.is_covered(snapshot.position) {
            self.incoming = None;
            self.install(snapshot);
        }
        if let Some(leader) = self.leader {
            let index = self.commit;
            self.reply_to_append(leader, AppendOutcome::Matched { index });
        }
        self.report_role();
        Ok(())
    }

    #[inline(never)]
    pub(crate) fn handle_snapshot_chunk(&mut self, from: NodeId, chunk: SnapshotChunk) {
        if chunk.term < self.hard_state.term {
            self.reject_old_leader(from);
            return;
        }
        let SnapshotChunk {
            term,
            position,
            membership,
            total,
            offset,
            data,
        } = chunk;
        // The steps of figure 13, InstallSnapshot. Check the sizes before `follow`, so that a
        // malformed chunk changes nothing.
        let limit = self.config.max_snapshot_bytes;
        let total = usize::try_from(total).ok().filter(|&total| total <= limit);
        let end = usize::try_from(offset)
            .ok()
            .and_then(|at| at.checked_add(data.len()));
        let (Some(total), Some(end)) = (total, end) else {
            self.counters.0.dropped_messages += 1;
            return;
        };
        if end > total || position.term > term {
            self.counters.0.dropped_messages += 1;
            return;
        }
        if !self.follow(from, term) {
            return;
        }
        if self.restoring.is_some() {
            self.counters.0.dropped_messages += 1;
            return;
        }
        if self.contradicts(from, position) {
            return;
        }
        // Never install a snapshot that the log covers. That would drop later entries which this
        // node has acknowledged, or move the application back.
        if self.is_covered(position) {
            self.incoming = None;
            self.reply_to_append(from, AppendOutcome::Matched { index: self.commit });
            return;
        }
        let is_same = |incoming: &Incoming| {
            incoming.position == position
                && incoming.total == total
                && incoming.membership == membership
        };
        // Only one snapshot is collected. A late chunk of an older one must not end it.
        let mut incoming = match self.incoming.take() {
            Some(incoming) if is_same(&incoming) => incoming,
            Some(incoming) if incoming.position.index > position.index => {
                self.incoming = Some(incoming);
                self.counters.0.dropped_messages += 1;
                return;
            }
            _ => Incoming {
                position,
                membership,
                total,
                data: Vec::new(),
            },
        };
        // A repeated or early chunk adds nothing. The reply names the offset that is needed.
        if offset == incoming.data.len() as u64 {
            incoming.data.extend_from_slice(&data);
        }
        if incoming.data.len() == total {
            self.install(Snapshot {
                position,
                membership: incoming.membership,
                data: Bytes::from(incoming.data),
            });
            // Like any acknowledgement, this one waits until the snapshot is durable.
            let index = position.index;
            self.reply_to_append(from, AppendOutcome::Matched { index });
            return;
        }
        debug_assert!(incoming.data.len() < total);
        let next = incoming.data.len() as u64;
        self.incoming = Some(incoming);
        let reply = SnapshotReply {
            term: self.hard_state.term,
            position,
            next,
        };
        self.reply_after_term(from, Message::SnapshotReply(reply));
    }

    /// Whether this member already has everything that a snapshot of this entry includes. If so,
    /// commits up to the entry. Later entries of the log stay (§7).
    fn is_covered(&mut self, position: Position) -> bool {
        let is_covered = position.index <= self.commit || self.log.holds(position);
        if is_covered {
            self.commit_to(position.index);
        }
        is_covered
    }

    /// Replaces the log by a snapshot.
    fn install(&mut self, snapshot: Snapshot) {
        let position = snapshot.position;
        debug_assert!(self.role == Role::Follower && self.restoring.is_none());
        debug_assert!(position.index > self.commit && !self.log.holds(position));
        self.counters.0.snapshots_installed += 1;
        // The log lacks the snapshot's last entry, so none of its entries can stay (figure 13, rule
        // 7). These two steps still read the old log.
        self.skip_unapplied();
        let receipt = self.gate.write_snapshot(snapshot.clone(), &self.log);
        // The members come with the snapshot, because the entries that named them are gone (§7).
        self.log.reset(position, snapshot.membership.clone());
        self.commit_to(position.index);
        self.notice_members();
        // The application gets the snapshot only when it is durable. Otherwise, after a crash, its
        // state could be ahead of the log. Until then, this node accepts no entries, applies none,
        // and does not stand for election.
        self.restoring = Some((receipt, snapshot));
    }

    /// Passes an installed snapshot to the application once it is durable.
    #[inline(never)]
    pub(crate) fn restore_if_durable(&mut self) {
        let gate = &self.gate;
        let is_durable = |(after, _): &mut (_, Snapshot)| gate.is_durable(*after);
        if let Some((_, snapshot)) = self.restoring.take_if(is_durable) {
            self.applied = self.applied.max(snapshot.position.index);
            debug_assert!(self.applied <= self.gate.durable_index());
            let restore = Event::Restore { snapshot };
            self.replace_event(|event| matches!(event, Event::Restore { .. }), restore);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::{Config, HardState, Recovered, Term};

    #[test]
    fn the_members_before_a_snapshot_are_unknown() {
        let at = |index, term| Position {
            term: Term(term),
            index: Index(index),
        };
        let members = Membership::of_voters([1, 2, 9].map(NodeId)).unwrap();
        let recovered = Recovered {
            hard_state: HardState {
                term: Term(2),
                vote: None,
            },
            start: at(2, 1),
            applied: Index(5),
            runs: vec![at(3, 2)],
            memberships: vec![(Index(5), members.clone())],
            last: Index(7),
            ..Recovered::default()
        };
        let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
        let raft = Raft::new(config, recovered, None, 0, Instant::ORIGIN).unwrap();
        assert_eq!(raft.membership_at(Index(4)), None);
        assert_eq!(raft.membership_at(Index(5)), Some(&members));
        let for_witness = raft.snapshot_for_witness().unwrap();
        assert_eq!(
            (for_witness.position, for_witness.membership),
            (at(5, 2), members)
        );
    }
}
