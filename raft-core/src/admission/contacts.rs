//! The disks and addresses that the leader records in the membership.

use alloc::string::String;

use quorate_clocks::{Instant, NodeId};

use crate::membership::{Lineage, Records};
use crate::{Contact, DiskId, Index, Membership, MembershipChange, Payload, Raft};

/// How long a member keeps running after it has seen its removal committed, in election timeouts.
const SPARED_FOR: u32 = 5;

impl Raft {
    /// Adds to a new membership what is known of its members, and the addresses and read replicas
    /// of its `change`.
    #[inline(never)]
    pub(crate) fn with_records(
        &self,
        next: &Membership,
        change: Option<&MembershipChange>,
    ) -> Membership {
        let has_records = !self.seats().records().is_empty();
        let needs_records = change.is_some_and(|change| {
            !change.addresses().is_empty() || change.read_replicas().next().is_some()
        });
        if has_records || self.may_begin_records(next, needs_records) {
            next.with_records(self.records(next, change, |id| self.next_seat(id)))
        } else {
            next.clone()
        }
    }

    /// Like [`with_records`](Self::with_records), for a membership that an operator has forced. It
    /// seats the disks that run. `lineage` replaces the id of the cluster.
    pub(crate) fn with_forced_records(
        &self,
        next: &Membership,
        lineage: Option<Lineage>,
    ) -> Membership {
        if !self.admission.is_some() {
            return next.clone();
        }
        let is_welcome = |id| self.peer(id).is_none_or(|it| self.conflict(it).is_none());
        let running = |id| self.disk_of(id).filter(|_| is_welcome(id));
        let seat = |id| running(id).or_else(|| self.known_disk(id));
        let mut records = self.records(next, None, seat);
        records.lineage = lineage.or_else(|| self.claim()).or(records.lineage);
        next.with_records(records)
    }

    fn records(
        &self,
        next: &Membership,
        change: Option<&MembershipChange>,
        seat: impl Fn(NodeId) -> Option<DiskId>,
    ) -> Records {
        let current = self.membership();
        let contacts = next.members().iter().map(|&id| {
            let known = current.contact(id).cloned().unwrap_or_default();
            let mut contact = self.with_told_addresses(id, known);
            contact.has_joined |= !current.contains(id);
            contact.disk = seat(id);
            if let Some(change) = change {
                if let Some((address, client_address)) = change.addresses().get(&id) {
                    set_addresses(&mut contact, address, client_address);
                }
                contact.is_read_replica |= change.read_replicas().any(|replica| replica == id);
            }
            contact.is_read_replica &= next.learners().contains(&id);
            (id, contact)
        });
        let gone = current.members().iter().copied();
        let removed = current.removed().iter().copied().chain(gone);
        let mut records = Records {
            contacts: contacts
                .filter(|(_, it)| *it != Contact::default())
                .collect(),
            removed: removed.filter(|id| !next.contains(*id)).collect(),
            lineage: self.seats().records().lineage,
        };
        // As bytes, the read replicas share the list of the removed members.
        let listed = records.removed.len() + records.read_replicas().count();
        let excess = listed.saturating_sub(Records::MAX_REMOVED);
        records.removed.drain(..excess.min(records.removed.len()));
        records
    }

    /// Updates a contact with the addresses that the member itself has told.
    pub(super) fn with_told_addresses(&self, id: NodeId, mut contact: Contact) -> Contact {
        if let Some(own) = self.admission.as_ref().filter(|_| id == self.config.id) {
            set_addresses(&mut contact, &own.address, &own.client_address);
        } else if let Some(peer) = self.peer(id)
            && !peer.has_regressed
            && peer.answers()
            && self.conflict(peer).is_none()
            // The last greeting for an open seat can be that of the predecessor.
            && (peer.is_fresh() || self.known_disk(id).is_some())
        {
            set_addresses(&mut contact, &peer.address, &peer.client_address);
        }
        contact
    }

    /// The disk that should get an open seat: one of this cluster that has answered since the seat
    /// exists. So adding an id does not seat a predecessor that has stopped.
    pub(super) fn disk_to_bind(&self, id: NodeId) -> Option<DiskId> {
        if id == self.config.id {
            return self.disk_of(id);
        }
        let peer = self.peer(id).filter(|_| self.membership().contains(id))?;
        if self.lacks_id() {
            let is_final = self.trusts(id) || self.first_id().is_some();
            return self.first_disk(id).filter(|_| is_final);
        }
        self.disk_of(id)
            .filter(|_| self.trusts(id) && peer.is_fresh())
    }

    /// On the leader, appends the charter, binds open seats and records new addresses. It does not
    /// wait for a pending change, which may need those seats for its commit.
    #[inline(never)]
    pub(crate) fn record_news(&mut self) {
        let has_news = self.admission.as_ref().is_some_and(|own| own.has_news);
        if !has_news || !self.may_bind() || self.transferring().is_some() || !self.log.has_room() {
            return;
        }
        let current = self.membership();
        let first_id = self.first_id();
        if !self.seats().records().is_empty() || first_id.is_some() {
            let mut records = self.records(current, None, |id| self.next_seat(id));
            records.lineage = records.lineage.or(first_id);
            let next = current.with_records(records);
            // A lone seat can lead, but a few more seats may be no quorum. Wait for enough of them.
            let can_elect = next.needed_open_seats(self.config.id).next().is_none();
            if !next.is_identical(current) && (current.lone_seat().is_none() || can_elect) {
                self.append_own(Payload::Membership(next));
            }
        }
        if let Some(own) = self.admission.as_mut() {
            own.has_news = false;
        }
    }

    /// Handles the memberships that were committed after `before`.
    #[inline(never)]
    pub(crate) fn notice_committed(&mut self, before: Index) {
        self.adopt_committed();
        let me = self.config.id;
        let committed = self.log.members().at(self.commit);
        let (Some(own), Some(committed)) = (self.admission.as_mut(), committed) else {
            return;
        };
        own.spared_until = if committed.contains(me) {
            Instant::ORIGIN
        } else {
            self.now + self.config.election_timeout * SPARED_FOR
        };
        // A damaged member replays older memberships. Its record must keep the newer members, or a
        // recovery would not ask them.
        let keeps_others = own.record.lost.is_some() && own.record.lineage.is_some();
        match committed.cluster() {
            _ if keeps_others => {}
            Some(_) => self.remember_seats(),
            None => self.forget_removed_disks(before),
        }
        self.recount();
    }

    /// Saves the committed seats of the other members in the record of the disk.
    pub(super) fn remember_seats(&mut self) {
        let committed = self.log.members().at(self.commit);
        let committed = committed.filter(|members| members.cluster().is_some());
        if let Some(seats) = committed.map(|members| members.other_seats(self.config.id))
            && let Some(own) = self.admission.as_mut()
            && own.record.others != seats
        {
            own.record.others = seats;
            self.remember();
        }
    }

    /// Handles a new membership in the log.
    #[inline(never)]
    pub(crate) fn notice_membership(&mut self) {
        if let Some(own) = self.admission.as_mut() {
            own.has_news = true;
            // This member, or another one, may have been added again.
            own.peers.renew_questions();
            own.peers.ask_soon(self.now);
        }
    }

    /// Prepares a new leader for admitting members.
    pub(crate) fn begin_admitting(&mut self) {
        let lacks_id = self.lacks_id();
        if let Some(own) = self.admission.as_mut() {
            if lacks_id {
                own.peers.renew_questions();
                own.peers.ask_soon(self.now);
            }
            own.has_news = true;
            own.verdicts.clear();
        }
        self.forget_replaced_disks();
    }
}

/// Empty addresses leave the known ones.
fn set_addresses(contact: &mut Contact, address: &String, client_address: &String) {
    if !address.is_empty() {
        contact.address.clone_from(address);
    }
    if !client_address.is_empty() {
        contact.client_address.clone_from(client_address);
    }
}
