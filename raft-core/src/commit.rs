//! Commitment: which entries a quorum holds (Raft §5.3, §5.4.2).

use alloc::collections::BTreeMap;

use quorate_clocks::{Instant, NodeId};

use crate::progress::Progress;
use crate::{Index, Raft, Role};

/// # Committing in several zones
impl Raft {
    /// On the leader, commits the entries that a quorum holds durably.
    ///
    /// An entry of an earlier term is committed only together with one of the current term
    /// (§5.4.2).
    #[inline(always)]
    pub(crate) fn advance_commit(&mut self) {
        debug_assert_eq!(self.role, Role::Leader);
        // Invariant: a committed entry is on the disks of a quorum, so every later leader has it
        // (§5.4.1). The leader sends entries while its own disk still writes them (thesis §10.2.1).
        // So it counts its durable index, not the end of its log.
        let own = self.gate.durable_index();
        let Some(index) = self.reached_by_quorum(own, |peer| peer.matched) else {
            return;
        };
        // Zones are not part of Raft. They can only delay a commit.
        let mut index = self.held_in_two_zones(index);
        if self.now < self.permits_until {
            index = self.committable_beside_permits(index);
        }
        // A quorum is not enough for an entry of an earlier term: a candidate whose last entry has
        // a higher term could still win and replace it (§5.4.2, figure 8). All entries from
        // `term_start` on are of this term.
        if index > self.commit && index >= self.term_start {
            let is_first_of_term = self.commit < self.term_start;
            self.commit_to(index);
            // `commit_to` makes a leader step down if it commits its own removal.
            if is_first_of_term && self.role == Role::Leader {
                // Reads have waited until the leader knows what is committed. Also, an earlier
                // leader may have left a joint membership behind.
                self.advance_reads();
                self.membership_committed(self.commit);
                self.record_news();
            }
        }
    }

    /// On the leader, commits the entries that only waited for its own disk.
    pub(crate) fn count_own_disk(&mut self) {
        let commit = self.commit;
        // Usually the leader's disk is first, and no follower has answered yet.
        let is_first = || !self.peers.iter().any(|peer| peer.matched > commit);
        if self.gate.durable_index() > commit && !(self.membership().needs_two() && is_first()) {
            self.advance_commit();
        }
    }

    /// Raises the commit index, on any member.
    #[inline(always)]
    pub(crate) fn commit_to(&mut self, index: Index) {
        if index <= self.commit {
            return;
        }
        debug_assert!(index <= self.log.last().index);
        let before = core::mem::replace(&mut self.commit, index);
        if !self.proposals.is_empty() {
            self.settle_proposals(before, index);
        }
        if self.membership_index() > before {
            self.membership_committed(before);
        }
    }

    /// The greatest value that a quorum has reached. `own` is the value of this node.
    pub(crate) fn reached_by_quorum<T: Copy + Default + Ord>(
        &self,
        own: T,
        of_peer: impl Fn(&Progress) -> T,
    ) -> Option<T> {
        let me = self.config.id;
        let mut next = self.peers.iter();
        self.membership().reached(|id| {
            if id == me {
                debug_assert!(self.counts(me), "only a seated disk stands for election");
                return own;
            }
            // Members and peers are both sorted, so it is usually the next peer.
            let peer = match next.next() {
                Some(peer) if peer.id == id => Some(peer),
                _ => self.peers.iter().find(|peer| peer.id == id),
            };
            debug_assert!(peer.is_none_or(|peer| peer.counts == self.counts(id)));
            peer.filter(|peer| peer.counts)
                .map_or_else(T::default, &of_peer)
        })
    }

    /// Replaces [`Config::zones`](crate::Config::zones), which only the leader uses.
    ///
    /// If all zones but one are lost, call it on the leader with no zones. Otherwise nothing is
    /// committed until another zone is back.
    ///
    /// ```
    /// use quorate_clocks::{Instant, NodeId};
    /// use quorate_raft_core::{Config, Raft, Recovered};
    ///
    /// let mut config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
    /// config.zones = [(NodeId(1), 1), (NodeId(2), 1), (NodeId(3), 2)].into();
    /// let now = Instant::ORIGIN;
    /// let mut raft = Raft::start(config, Recovered::default(), None, now)?;
    /// // Zone 2 will be down for a long time.
    /// raft.set_zones([].into(), now);
    /// # Ok::<(), quorate_raft_core::StartError>(())
    /// ```
    pub fn set_zones(&mut self, zones: BTreeMap<NodeId, u32>, now: Instant) {
        self.advance(now);
        self.close_proposals();
        self.config.zones = zones;
        if self.role == Role::Leader {
            self.advance_commit();
            // A removed leader steps down when its removal is committed.
            self.report_role();
        }
    }

    /// The last entry, up to `by_quorum`, that voters in two zones hold. Without zones, it is
    /// `by_quorum`.
    pub(crate) fn held_in_two_zones(&self, by_quorum: Index) -> Index {
        if self.config.zones.is_empty() {
            return by_quorum;
        }
        let own = (self.config.id, self.gate.durable_index());
        let held = |peer: &Progress| {
            if peer.counts {
                peer.matched
            } else {
                Index::ZERO
            }
        };
        let peers = self.peers.iter().map(|peer| (peer.id, held(peer)));
        // Witnesses do not count, because they hold no commands.
        let holders = peers
            .chain([own])
            .filter(|(id, _)| self.membership().can_lead(*id))
            .filter_map(|(id, held)| Some((held, *self.config.zones.get(&id)?)));
        let Some((_, best)) = holders.clone().max() else {
            return by_quorum;
        };
        let others = holders.filter(|(_, zone)| *zone != best);
        let in_another = others.map(|(held, _)| held).max();
        in_another.map_or(by_quorum, |held| held.min(by_quorum))
    }
}
