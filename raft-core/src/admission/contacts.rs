//! The disks and addresses that the leader records in the membership (rule 5).

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId};

use super::AdmissionState;
use super::peers::{Peer, Trust};
use crate::membership::Records;
use crate::{Contact, DiskId, Index, Membership, Payload, Raft, Role};

/// How long a member keeps running after it has seen its removal committed, in election timeouts.
const SPARED_FOR: u32 = 5;

/// The addresses for members and for clients, by id.
type Addresses = BTreeMap<NodeId, (String, String)>;

impl Raft {
    /// Adds to a new membership what is known of its members, with these addresses in place of
    /// known ones.
    #[inline(never)]
    pub(crate) fn with_records(
        &self,
        membership: &Membership,
        addresses: &Addresses,
    ) -> Membership {
        let has_records = !self.membership().records().is_empty();
        if has_records || self.may_record(membership, addresses) {
            self.recorded(membership, addresses)
        } else {
            membership.clone()
        }
    }

    /// Like [`with_records`](Self::with_records), for a forced membership. It does not check
    /// whether the earlier members can read records.
    pub(crate) fn with_forced_records(&self, membership: &Membership) -> Membership {
        if self.admission.is_some() {
            self.recorded(membership, &Addresses::new())
        } else {
            membership.clone()
        }
    }

    /// The members of a recovery, with the disks on which they have answered, and a new id.
    pub(super) fn with_recovered_records(&mut self, membership: &Membership) -> Option<Membership> {
        let lineage = self.next_id(self.admission.as_ref()?.record.disk);
        let mut records = self
            .recorded(membership, &Addresses::new())
            .records()
            .clone();
        records.lineage = Some(lineage);
        let peers = &self.admission.as_ref()?.peers;
        for (id, contact) in &mut records.contacts {
            contact.disk = peers.get(*id).and_then(|peer| peer.disk).or(contact.disk);
        }
        Some(membership.with_records(records))
    }

    fn recorded(&self, membership: &Membership, addresses: &Addresses) -> Membership {
        let current = self.membership();
        let contacts = membership.members().iter().map(|&id| {
            let mut known = current.contact(id).cloned().unwrap_or_default();
            known.has_joined |= !current.contains(id);
            (id, self.newest_contact(id, known, addresses.get(&id)))
        });
        let is_empty = |contact: &Contact| *contact == Contact::default();
        let contacts = contacts.filter(|(_, contact)| !is_empty(contact)).collect();
        let gone = current.members().iter().copied();
        let removed = current.removed().iter().copied().chain(gone);
        let mut removed: Vec<NodeId> = removed.filter(|id| !membership.contains(*id)).collect();
        let excess = removed.len().saturating_sub(Records::MAX_REMOVED);
        removed.drain(..excess);
        let lineage = current.records().lineage;
        membership.with_records(Records {
            contacts,
            removed,
            lineage,
        })
    }

    /// Whether all members know records, which older versions cannot read.
    fn may_record(&self, next: &Membership, addresses: &Addresses) -> bool {
        let has_something = self.admission.is_some() || !addresses.is_empty();
        has_something && self.hinders_records(next).is_none()
    }

    /// The member that keeps the leader from recording addresses.
    pub(crate) fn hinders_records(&self, next: &Membership) -> Option<NodeId> {
        let own = self
            .admission
            .as_ref()
            .filter(|_| self.membership().records().is_empty())?;
        let is_old = |id: &NodeId| {
            own.peers
                .get(*id)
                .is_some_and(|peer| peer.trust == Trust::Old)
        };
        self.unmet_member()
            .or_else(|| next.members().iter().copied().find(is_old))
    }

    /// A member that has never introduced itself to this one. It may be too old to read records.
    fn unmet_member(&self) -> Option<NodeId> {
        let own = self.admission.as_ref()?;
        let is_unmet = |id: &NodeId| {
            *id != self.config.id && !own.record.others.contains_key(id) && !own.peers.trusts(*id)
        };
        let mut members = self.membership().members().iter().copied();
        members.find(is_unmet)
    }

    /// The member that must introduce itself before a removed founder is added again. Without a
    /// record of its return, the leader would wait for the other founders to admit it.
    pub(crate) fn needed_to_add_again(&self, founder: NodeId) -> Option<NodeId> {
        let own = self.admission.as_ref()?;
        let current = self.membership();
        let is_back = own.record.founders.contains(founder) && !current.contains(founder);
        let unmet = self.unmet_member();
        unmet.filter(|_| is_back && current.records().is_empty())
    }

    /// Whether a node has been a member since the founding.
    pub(super) fn is_founder(&self, id: NodeId) -> bool {
        let own = self.admission.as_ref();
        let has_joined = self
            .membership()
            .contact(id)
            .is_some_and(|contact| contact.has_joined);
        own.is_some_and(|own| own.record.founders.contains(id)) && !has_joined
    }

    fn newest_contact(
        &self,
        id: NodeId,
        mut contact: Contact,
        set: Option<&(String, String)>,
    ) -> Contact {
        if let Some(own) = self.admission.as_ref() {
            if id == self.config.id {
                set_addresses(&mut contact, &own.address, &own.client_address);
                contact.disk = Some(own.record.disk);
            } else if let Some(peer) = own.peers.get(id)
                && peer.trust == Trust::Met
            {
                set_addresses(&mut contact, &peer.address, &peer.client_address);
                contact.disk = contact.disk.or_else(|| self.disk_to_record(peer));
            }
        }
        if let Some((address, client_address)) = set {
            set_addresses(&mut contact, address, client_address);
        }
        contact
    }

    /// Whether a founder still waits for its admission, although another founder has left.
    fn is_left_behind(&self, peer: &Peer) -> bool {
        let stays = |id: NodeId| self.membership().contains(id) && self.is_founder(id);
        let all_stay =
            |own: &AdmissionState| own.record.founders.members().iter().all(|id| stays(*id));
        let waits = peer.trust == Trust::Met && peer.admitted_since.is_none();
        waits && stays(peer.id) && !self.admission.as_ref().is_some_and(all_stay)
    }

    /// The disk to record for a member that has none in the membership yet.
    ///
    /// None for a node that is being added: it may not have started on its new disk yet.
    fn disk_to_record(&self, peer: &Peer) -> Option<DiskId> {
        let own = self.admission.as_ref()?;
        let first = own.record.others.get(&peer.id).copied();
        // While the founders can admit it, the first disk of a founder counts only once it is
        // admitted.
        let counts =
            peer.admitted_since.is_some() || !self.is_founder(peer.id) || self.is_left_behind(peer);
        first.filter(|_| counts && self.membership().contains(peer.id))
    }

    /// On the leader, records new disks and addresses of members. A membership without records,
    /// such as that of the founders, gets some only with the id of the cluster, or for a founder
    /// that was left behind.
    #[inline(never)]
    pub(crate) fn record_news(&mut self) {
        let has_news = self.admission.as_ref().is_some_and(|own| own.has_news);
        if !has_news || self.role != Role::Leader || self.may_change().is_err() {
            return;
        }
        let current = self.membership();
        let first_id = self.first_id();
        let records = !current.records().is_empty()
            || first_id.is_some()
            || self.admission.peers().any(|peer| self.is_left_behind(peer));
        if records && !current.is_joint() {
            let mut records = self
                .with_records(current, &Addresses::new())
                .records()
                .clone();
            records.lineage = records.lineage.or(first_id);
            if records != *current.records() {
                self.append_own(Payload::Membership(current.with_records(records)));
            }
        }
        if let Some(own) = self.admission.as_mut() {
            own.has_news = false;
        }
    }

    /// Handles the memberships that were committed after `before`: forgets the first disks of
    /// removed members, so that they can be added with new ones, and adopts the id of the cluster.
    #[inline(never)]
    pub(crate) fn notice_committed(&mut self, before: Index) {
        self.adopt_committed();
        let (commit, members) = (self.commit, self.log.members());
        let (Some(own), Some(committed)) = (self.admission.as_mut(), members.at(commit)) else {
            return;
        };
        own.spared_until = if committed.contains(self.config.id) {
            Instant::ORIGIN
        } else {
            self.now + self.config.election_timeout * SPARED_FOR
        };
        let is_newest = members.index() <= commit;
        let others = own.record.others.keys().copied();
        let gone: Vec<NodeId> = others
            .filter(|id| {
                is_newest && !committed.contains(*id) || members.removes(*id, before, commit)
            })
            .collect();
        self.forget_disks(&gone);
    }

    fn forget_disks(&mut self, gone: &[NodeId]) {
        if !gone.is_empty() {
            self.note(|record| record.others.retain(|id, _| !gone.contains(id)));
            self.meet_again();
        }
    }

    /// Handles a new membership in the log.
    #[inline(never)]
    pub(crate) fn notice_membership(&mut self) {
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        own.has_news = true;
        // This member may have been added again.
        own.peers.renew_questions();
        self.notice_recovery();
        self.meet_again();
    }

    /// Lets members introduce themselves again if they did so before they were members. Their disks
    /// were not remembered then (rule 2).
    fn meet_again(&mut self) {
        let Some(own) = self.admission.as_ref() else {
            return;
        };
        let is_recorded = |id| {
            let contact = self.membership().contact(id);
            contact.is_some_and(|contact| contact.disk.is_some()) || self.known_disk(id).0.is_some()
        };
        let is_met = |id| {
            own.peers
                .get(id)
                .is_some_and(|peer| peer.trust == Trust::Met)
        };
        let others = self.others.iter().copied();
        let unknown: Vec<NodeId> = others
            .filter(|&id| is_met(id) && !is_recorded(id))
            .collect();
        if let Some(own) = self.admission.as_mut() {
            unknown
                .iter()
                .for_each(|id| own.peers.forget(*id, self.now));
        }
    }

    /// Prepares a new leader for admitting members.
    pub(crate) fn begin_admitting(&mut self) {
        if let Some(own) = self.admission.as_mut() {
            own.has_news = true;
            own.verdicts.clear();
        }
        self.forget_unrecorded_disks();
    }

    /// Forgets, as a new leader, the disks on which later members ran before they were removed and
    /// added again. The membership may not record the new disks yet.
    fn forget_unrecorded_disks(&mut self) {
        let Some(own) = self.admission.as_ref() else {
            return;
        };
        let is_outdated = |id: &NodeId| {
            let contact = self.membership().contact(*id);
            let added_at = self.log.members().member_since(*id);
            let admitted_since = own.peers.get(*id).and_then(|peer| peer.admitted_since);
            contact.is_some_and(|contact| contact.has_joined && contact.disk.is_none())
                && admitted_since.is_none_or(|since| since < added_at)
        };
        let others = own.record.others.keys().copied();
        let outdated: Vec<NodeId> = others.filter(is_outdated).collect();
        self.forget_disks(&outdated);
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
