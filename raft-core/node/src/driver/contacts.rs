//! The other members: where they are, and what this node's disk remembers of them.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{DiskRecord, Membership, Message};
use quorate_transport::Transport;

use super::Driver;
use crate::Replicated;
use crate::disk::DiskJob;

/// How long a removed member, or a node that is no member yet, stays connected. It needs the time to learn that.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// The nodes to which the transport was told to connect, and the record of the disk.
#[derive(Default)]
pub(super) struct Contacts {
    /// When each node was last seen as a member, or last told its address.
    connected: BTreeMap<NodeId, Instant>,
    /// A record is being saved.
    is_saving: bool,
    /// The newest record, if it waits for that.
    next: Option<(Box<DiskRecord>, u64)>,
}

impl Contacts {
    /// Removes and returns the nodes that have not been members for a while.
    fn take_strangers(
        &mut self,
        membership: &Membership,
        me: NodeId,
        leader: Option<NodeId>,
        now: Instant,
    ) -> Vec<NodeId> {
        // A new member may receive a snapshot for hours before it knows who the members are.
        let mut certain = [Some(me), leader].into_iter().flatten();
        let is_behind = certain.any(|id| !membership.contains(id));
        let mut gone = Vec::new();
        self.connected.retain(|id, seen| {
            if is_behind || membership.contains(*id) {
                *seen = now;
            }
            let stays = now.since(*seen) < FORGET_AFTER;
            if !stays {
                gone.push(*id);
            }
            stays
        });
        gone
    }
}

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    /// Lets unknown nodes introduce themselves, and connects to the members whose addresses the log has.
    pub(super) fn connect_first(&mut self) {
        self.transport.accept_strangers();
        self.transport.report_new_connections();
        let membership = self.raft.membership().clone();
        self.connect_members(&membership);
    }

    pub(super) fn connect_members(&mut self, membership: &Membership) {
        for (id, contact) in membership.contacts() {
            if !contact.address.is_empty() {
                self.connect(*id, &contact.address);
            }
        }
    }

    pub(super) fn connect(&mut self, peer: NodeId, address: &str) {
        if peer != self.raft.config().id {
            self.transport.connect(peer, address);
            self.contacts.connected.insert(peer, self.now);
        }
    }

    /// Disconnects nodes that are no members, after a while.
    pub(super) fn forget_strangers(&mut self) {
        let (membership, leader) = (self.raft.membership(), self.raft.leader());
        let me = self.raft.config().id;
        for id in self
            .contacts
            .take_strangers(membership, me, leader, self.now)
        {
            self.transport.disconnect(id);
        }
    }

    /// Saves a record after the one that is being saved.
    pub(super) fn remember(&mut self, record: Box<DiskRecord>, number: u64) {
        self.contacts.next = Some((record, number));
        if !self.contacts.is_saving {
            self.remember_next();
        }
    }

    pub(super) fn remember_next(&mut self) {
        let next = self.contacts.next.take();
        self.contacts.is_saving = next.is_some();
        if let Some((record, number)) = next {
            self.disk.ask(DiskJob::Remember { record, number });
        }
    }

    /// Saves a waiting record before the node stops.
    pub(super) fn save_last_record(&mut self) {
        if let Some((record, number)) = self.contacts.next.take() {
            self.disk.ask(DiskJob::Remember { record, number });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_are_forgotten_after_a_while_but_not_by_a_member_that_is_behind() {
        let [one, two, three] = [1, 2, 3].map(NodeId);
        let mut contacts = Contacts::default();
        let start = Instant::ORIGIN;
        contacts.connected = [(one, start), (two, start)].into();
        let joining = Membership::default();
        let members = Membership::of_voters([one, three]).unwrap();
        let mut take = |membership, leader, seconds| {
            let now = start + Duration::from_secs(seconds);
            contacts.take_strangers(membership, three, leader, now)
        };
        assert_eq!(take(&joining, None, 1_800), []);
        assert_eq!(take(&members, Some(two), 3_600), []);
        assert_eq!(take(&members, Some(one), 3_659), []);
        assert_eq!(take(&members, Some(one), 3_660), [two]);
        assert_eq!(take(&members, None, 9_000), []);
    }
}
