//! What a survivor tells a recovery about the members that have joined after its log ends.
//!
//! Such a *newcomer* can have the newest log, while no other survivor's log or record names it. It
//! greets only the members in its own log, and the member that recovers may not be one of them.
//!
//! A [`SurveyReply`] carries each newcomer as a contact without a membership.

use alloc::collections::BTreeMap;

use quorate_clocks::NodeId;

use super::peers::Peer;
use crate::membership::Records;
use crate::{Contact, Raft, SurveyReply};

impl SurveyReply {
    pub(super) fn newcomers(&self) -> impl Iterator<Item = NodeId> {
        let contacts = self.membership.contacts().iter();
        contacts
            .filter(|(id, contact)| contact.has_joined && !self.membership.contains(*id))
            .map(|(id, _)| *id)
    }
}

impl Raft {
    /// Adds the newcomers that answer this member's greetings, with their addresses.
    pub(super) fn add_newcomers(&self, records: &mut Records) {
        let newcomers = self.admission.peers().filter(|it| self.is_newcomer(it));
        let mut contacts = BTreeMap::from_iter(core::mem::take(&mut records.contacts));
        for peer in newcomers {
            let contact = Contact {
                has_joined: true,
                address: peer.address.clone(),
                ..Contact::default()
            };
            contacts.insert(peer.id, contact);
        }
        records.contacts = contacts.into_iter().collect();
    }

    /// A node that was admitted before the newest membership, and is missing there, was removed.
    fn is_newcomer(&self, peer: &Peer) -> bool {
        let admitted_since = peer.said.as_ref().and_then(|said| said.admitted_since);
        admitted_since > Some(self.membership_index())
            && !self.membership().contains(peer.id)
            && peer.answers()
            && self.surveys(peer.id)
    }
}
