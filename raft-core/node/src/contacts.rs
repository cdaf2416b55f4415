//! The transport of a single node, and the nodes to which it connects.

use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Membership, Message, Raft};
use quorate_transport::{Refused, Transmit, Transport};

use crate::addresses::{AddressBook, Clue};
use crate::driver::Outlet;
use crate::small::SmallMap;

/// How long a removed member, or a node that is no member yet, stays connected. A removed member
/// needs this time to learn of its removal.
const FORGET_AFTER: Duration = Duration::from_secs(60);

const CHECK_EVERY: Duration = Duration::from_millis(50);

pub(crate) struct Contacts<T> {
    pub(crate) transport: T,
    book: AddressBook,
    /// When each node was last seen as a member, or last told its address.
    connected: SmallMap<NodeId, Instant>,
    next_check: Instant,
}

impl<T> Contacts<T> {
    pub(crate) fn new(transport: T, election_timeout: Duration) -> Self {
        Self {
            transport,
            book: AddressBook::new(election_timeout),
            connected: SmallMap::new(),
            next_check: Instant::ORIGIN,
        }
    }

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

impl<T: Transport<Message = Message>> Contacts<T> {
    /// Disconnects nodes that are no members, after a while.
    pub(crate) fn forget_strangers_when_due(&mut self, raft: &Raft, now: Instant) {
        if now < self.next_check {
            return;
        }
        self.next_check = now + CHECK_EVERY;
        for id in self.take_strangers(raft.membership(), raft.config().id, raft.leader(), now) {
            self.transport.disconnect(id);
            self.book.forget(id);
        }
    }
}

impl<T: Transport<Message = Message>> Outlet for Contacts<T> {
    fn send(&mut self, transmit: Transmit<Message>, now: Instant) -> Result<(), Refused<Message>> {
        // After a refusal, the core asks until the peer answers.
        if matches!(&transmit.message, Message::Greeting(it) if it.introduction.wants_answer) {
            self.note(transmit.to, Clue::Silence, now);
        }
        self.transport.send(transmit)
    }

    fn note(&mut self, peer: NodeId, clue: Clue<'_>, now: Instant) {
        if let Some(address) = self.book.note(peer, clue, now) {
            self.transport.connect(peer, address);
        }
        if matches!(clue, Clue::Address(_, address) if !address.is_empty()) {
            self.connected.insert(peer, now);
        }
    }

    fn has_expired_certificate(&self) -> bool {
        self.transport.has_expired_certificate()
    }

    fn loses_large_packets(&self, peer: NodeId) -> bool {
        self.transport.loses_large_packets(peer)
    }

    fn is_too_old(&self, peer: NodeId) -> bool {
        self.transport.is_too_old(peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_are_forgotten_after_a_while_but_not_by_a_member_that_is_behind() {
        let [one, two, three] = [1, 2, 3].map(NodeId);
        let mut contacts = Contacts::new((), Duration::ZERO);
        let start = Instant::ORIGIN;
        contacts.connected = SmallMap::from_iter([(one, start), (two, start)]);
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
