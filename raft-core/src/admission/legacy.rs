//! Clusters without an id. Only directories from before cluster ids, and logs that begin with a
//! given state, have them.
//!
//! Such a cluster has no seats. So each member remembers durably the first disk that it hears of
//! for an id, and that disk counts on an open seat. A leader ends this as soon as all members have
//! greeted it: it appends an id, and binds all seats to those disks. Until then, two such clusters
//! with the same initial members can mix.

use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId};

use super::peers::{Link, Said};
use crate::membership::Lineage;
use crate::{ClusterId, Conflict, DiskId, Founding, Index, Membership, Raft};

/// # Running beside peers that cannot greet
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

    /// Whether a member has greeted from its known disk.
    pub(super) fn is_ready_for_id(&self, id: NodeId) -> bool {
        let said = self.peer(id).and_then(|peer| peer.said.as_ref());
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
    /// disk.
    pub(super) fn admit_legacy_founder(&mut self) {
        let Some(own) = self.admission.as_ref() else {
            return;
        };
        let confirms = |id| {
            // An empty disk bootstraps only by a charter.
            let is_confirmation =
                |said: &Said| said.knows_me && said.cluster.is_none() && !said.is_new();
            own.peers.get(id).is_some_and(|peer| peer.cannot_greet)
                || own.peers.said(id).is_some_and(is_confirmation)
        };
        let takes_part = |id| (own.peers.said(id)).is_some_and(|it| it.admitted_since.is_some());
        let founders = self.config.founders.clone();
        let all = || founders.members().iter().copied();
        let founding = if all().any(takes_part) {
            Founding::Auto
        } else {
            self.config.founding
        };
        // The backed initial member could still write a charter with this disk.
        let is_free =
            (own.record.backs).is_none_or(|(id, _)| id == self.config.id || takes_part(id));
        let has_id = self.admission.heard().any(|it| it.cluster.is_some());
        if is_free && !has_id && all().any(confirms) && self.are_enough(founding, confirms) {
            self.adopt(None, founders, Index::ZERO);
        }
    }

    /// The conflict with a node that cannot greet, if the cluster has an id.
    pub(super) fn too_old(&self, peer: NodeId) -> Option<Conflict> {
        (!self.lacks_id()).then_some(Conflict::OldVersion { peer })
    }

    /// Handles the transport's answer that `peer` cannot read a message.
    ///
    /// If `peer` has greeted this member, the message counts as lost. Otherwise the message was a
    /// greeting, so `peer` cannot tell its disk. It is then trusted on any disk, unless the cluster
    /// has an id.
    pub fn handle_unsupported(&mut self, peer: NodeId, now: Instant) {
        self.advance(now);
        self.close_proposals();
        let known = (self.admission.as_mut()).and_then(|own| own.peers.entry(peer, self.now));
        let Some(known) = known.filter(|known| known.said.is_none()) else {
            return;
        };
        known.cannot_greet = true;
        known.link = Link::Checked;
        known.has_regressed = false;
        self.recount();
        self.report_conflict(peer);
        if self.lacks_id() {
            self.refuse_recovery_beside(peer);
            if self.config.founders.members().is_empty() {
                self.adopt(None, Membership::default(), Index::ZERO);
            }
            self.continue_founding();
        }
        self.report_role();
    }
}
