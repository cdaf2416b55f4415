//! Clusters without an id. Only logs from before records or cluster ids, and logs that begin with a
//! given state, have them.
//!
//! Such a cluster has no seats. So each member remembers durably the first disk that it hears of
//! for an id, and that disk counts on an open seat. A leader ends this as soon as all members have
//! greeted it: it appends an id, and binds all seats to those disks. Until then, two such clusters
//! with the same initial members can mix.

use alloc::vec::Vec;

use quorate_clocks::NodeId;

use super::peers::Said;
use crate::membership::Lineage;
use crate::{ClusterId, DiskId, Founding, Index, Membership, Raft};

impl Raft {
    pub(super) fn lacks_id(&self) -> bool {
        self.adopted().is_none() && self.membership().cluster().is_none()
    }

    /// Whether a disk counts on an open seat.
    pub(super) fn legacy_counts(&self, id: NodeId, disk: Option<DiskId>) -> bool {
        let is_first = |(first, disk)| first == disk;
        // Until a removal is known to be committed, the first disk can be that of the predecessor.
        let was_removed = || {
            self.log
                .members()
                .removes(id, self.commit, self.log.last().index)
        };
        self.lacks_id() && (self.first_disk(id).zip(disk).is_none_or(is_first) || was_removed())
    }

    pub(super) fn first_disk(&self, id: NodeId) -> Option<DiskId> {
        let first = self.disk_record()?.others.get(&id).copied();
        first.filter(|_| self.lacks_id() && !self.is_new())
    }

    pub(super) fn remember_first_disk(&mut self, id: NodeId, disk: DiskId) {
        let is_unknown = self.membership().contains(id) && self.known_disk(id).is_none();
        if self.lacks_id() && !self.is_new() && is_unknown {
            self.note(|record| record.others.extend([(id, disk)]));
        }
    }

    /// Forgets the first disks of the members whose removal was committed after `before`.
    pub(super) fn forget_removed_disks(&mut self, before: Index) {
        self.forget_first_disks(|raft, id| {
            let members = raft.log.members();
            members.index() <= raft.commit && !members.current().contains(id)
                || members.removes(id, before, raft.commit)
        });
    }

    /// Forgets, as a new leader, the disks on which members ran before they were added again. A
    /// snapshot may have hidden their removal.
    pub(super) fn forget_replaced_disks(&mut self) {
        self.forget_first_disks(|raft, id| {
            let contact = raft.membership().contact(id);
            let admitted = raft
                .peer(id)
                .and_then(|it| it.said.as_ref()?.admitted_since);
            contact.is_some_and(|contact| contact.has_joined && contact.disk.is_none())
                && admitted.is_none_or(|since| since < raft.log.members().member_since(id))
        });
    }

    fn forget_first_disks(&mut self, is_gone: impl Fn(&Self, NodeId) -> bool) {
        let known = self
            .disk_record()
            .into_iter()
            .flat_map(|it| it.others.keys());
        let gone = Vec::from_iter(known.copied().filter(|id| is_gone(self, *id)));
        if !gone.is_empty() {
            self.note(|record| record.others.retain(|id, _| !gone.contains(id)));
        }
    }

    /// The first id for the cluster, if all members are ready for it.
    pub(super) fn first_id(&self) -> Option<Lineage> {
        let is_ready = |id: &NodeId| self.is_ready_for_id(*id);
        let disk = self.disk_record()?.disk;
        (self.lacks_id() && self.others.iter().all(is_ready))
            .then(|| Lineage::first(ClusterId::drawn(disk, 0)))
    }

    /// Whether a member has answered this leader from its known disk. After an older greeting, it
    /// may have gone back to a driver without a record.
    pub(super) fn is_ready_for_id(&self, id: NodeId) -> bool {
        let peer = self.peer(id).filter(|peer| peer.is_fresh());
        let said = peer.and_then(|peer| peer.said.as_ref());
        said.is_some_and(|it| self.known_disk(id) == Some(it.disk))
    }

    /// Whether one of two nodes has adopted the first id, and the other has it only in its log.
    pub(super) fn shares_first_id(&self, said: &Said) -> bool {
        match (self.claim(), said.cluster) {
            (Some(ours), None) => Some(ours.id) == said.uncommitted,
            (None, Some(theirs)) => Some(theirs.id) == self.membership().cluster(),
            _ => false,
        }
    }

    /// Whether `next` may be the first membership with records. They wait until the disks of all
    /// members are known, unless the change needs them.
    pub(super) fn may_begin_records(&self, next: &Membership, has_addresses: bool) -> bool {
        let Some(record) = self.disk_record() else {
            return has_addresses;
        };
        let is_met = |id: &NodeId| !next.contains(*id) || record.others.contains_key(id);
        let is_back = |id: &NodeId| next.contains(*id) && !self.membership().contains(*id);
        let needs_them = has_addresses || record.founders.members().iter().any(is_back);
        needs_them || self.others.iter().all(is_met)
    }

    /// Whether this member may tell an initial member that it knows no earlier disk of it. A member
    /// that was added later cannot know that.
    pub(super) fn may_confirm(&self, founder: NodeId) -> bool {
        self.lacks_id() && self.admitted_since() == Index::ZERO && self.is_founder(founder)
    }

    /// Admits this initial member if enough initial members of a cluster without an id know its
    /// disk, or are empty and cannot greet.
    pub(super) fn admit_legacy_founder(&mut self) {
        let confirms = |id| {
            // An empty disk that greets bootstraps only by a charter.
            let is_confirmation =
                |said: &Said| said.knows_me && said.cluster.is_none() && !said.is_new();
            self.peer(id).is_some_and(|peer| {
                peer.cannot_greet && !peer.has_log
                    || peer.said.as_ref().is_some_and(is_confirmation)
            })
        };
        let founders = self.config.founders.clone();
        let all = || founders.members().iter().copied();
        let founding = if all().any(|id| self.takes_part(id)) {
            Founding::Auto
        } else {
            self.config.founding
        };
        // All initial members can be empty although no charter is possible.
        let agrees = |id| {
            let said = self.peer(id).and_then(|peer| peer.said.as_ref());
            confirms(id) || founding == Founding::All && said.is_some_and(Said::is_new)
        };
        if self.is_free_for_cluster_without_id()
            && all().any(confirms)
            && self.are_enough(founding, agrees)
        {
            self.adopt(None, founders, Index::ZERO);
        }
    }

    /// Whether this new disk has heard of no id, and no charter can seat it any more.
    pub(super) fn is_free_for_cluster_without_id(&self) -> bool {
        let backs = self.disk_record().and_then(|record| record.backs);
        backs.is_none_or(|(id, _)| id == self.config.id || self.takes_part(id))
            && self.admission.heard().all(|said| said.cluster.is_none())
            && self.rejection().is_none()
    }

    fn takes_part(&self, id: NodeId) -> bool {
        let said = self.peer(id).and_then(|peer| peer.said.as_ref());
        said.is_some_and(|said| said.admitted_since.is_some())
    }
}
