//! What a node tells its peers about disks, and what it learns from them: rules 1, 2, 4 and 6.

use quorate_clocks::{Incarnation, NodeId};

use super::identity::has_lost;
use super::{Admission, DiskRecord, joined};
use crate::{Conflict, Introduction, KnownDisk, Members};

impl Admission {
    /// Send the result only when all changes are durable: a voucher that a crash can undo is
    /// worthless.
    pub(super) fn introduction(&self, members: &Members, wants_answer: bool) -> Introduction {
        let known = self
            .record
            .known
            .values()
            .filter(|known| is_current(known, members))
            // Such an entry came from another cluster, and would keep this disk from its seat.
            .filter(|known| known.node != self.id || !self.has_open_seat());
        Introduction {
            joined: self.joined.unwrap_or(0),
            disk: self.record.disk,
            lives: self.record.lives.clone(),
            // The limit keeps the message within `Config::max_message_bytes`.
            known: known.take(2 * Members::MAX).copied().collect(),
            wants_answer,
        }
    }

    /// Handles a peer that has no introductions. It would vote on any disk.
    pub(super) fn trust(&mut self, peer: NodeId) {
        if self.trusts_untagged() {
            self.vouchers.insert(peer);
            self.met.insert(peer, true);
        }
    }

    /// Handles an introduction: checks the sender first, and then learns the disks that it knows.
    pub(super) fn hear(&mut self, from: NodeId, introduction: &Introduction, members: &Members) {
        // Where seats decide, the first disk to call has no claim.
        if self.awaits_charter() || members.has_seats() && self.has_empty_disk(from) {
            return;
        }
        let own = introduction
            .known
            .iter()
            .find(|known| known.node == self.id);
        let needs_kin = !self.is_empty() && !self.is_named(from);
        let has_votes = needs_kin && (self.joined.is_some() || members.cluster().is_some());
        let knows_this_disk = own.is_some_and(|own| own.disk == self.record.disk);
        let is_known = |record: &DiskRecord| {
            record
                .known
                .get(&from)
                .is_some_and(|known| known.disk == introduction.disk)
        };
        // A known peer may only have missed that this node was added again, with another disk.
        if let Some(own) = own.filter(|_| !knows_this_disk && needs_kin)
            && (Some(own.joined) >= self.joined || !is_known(&self.record))
        {
            self.met.remove(&from);
            self.vouchers.remove(&from);
            return self.hear_of_itself(from, own);
        }
        let is_later = |joined| joined > members.epoch();
        let is_ahead = introduction
            .known
            .iter()
            .any(|known| is_later(known.joined));
        let is_credible = knows_this_disk || !has_votes;
        // A peer that has lost its own state cannot vouch for others. The first disk of a peer
        // that is ahead is no evidence, so it is not remembered.
        let is_kin = (is_credible || is_known(&self.record) || !is_ahead)
            && self.recognise(from, introduction, members)
            && (is_credible || is_known(&self.record));
        // This node may have missed that the peer was added again, with another disk.
        self.met.insert(
            from,
            is_kin || knows_this_disk && is_later(introduction.joined),
        );
        if !is_kin {
            self.vouchers.remove(&from);
            return;
        }
        for known in introduction
            .known
            .iter()
            .filter(|known| is_current(known, members))
        {
            if known.node == self.id {
                self.hear_of_itself(from, known);
            } else if self.is_news(known) || self.lacks_life(known) {
                self.remember(*known);
            }
        }
    }

    /// Remembers the sender's disk and incarnation. Returns false if they contradict what this node
    /// knows.
    fn recognise(&mut self, from: NodeId, introduction: &Introduction, members: &Members) -> bool {
        let Some(incarnation) = introduction.lives.last() else {
            return false;
        };
        let claimed = KnownDisk::new(from, introduction.joined, introduction.disk, *incarnation);
        // Rule 2: the first disk wins, and is never replaced while its voter stays a member.
        // Keeping the old entry is what tells the sender, in the reply, that it has lost state.
        if is_current(&claimed, members) && self.is_news(&claimed) {
            self.remember(claimed);
        } else if let Some(&known) = self.record.known.get(&from)
            && is_current(&known, members)
        {
            if known.disk != claimed.disk || has_lost(&introduction.lives, known.life) {
                return false;
            }
            if known.life < claimed.life {
                self.remember(KnownDisk::new(from, known.joined, known.disk, claimed.life));
            }
        }
        true
    }

    /// Handles what a peer remembers about this node: another disk, this incarnation, or a lost
    /// one. An older incarnation that the disk still has means that the peer has not heard of this
    /// start yet.
    fn hear_of_itself(&mut self, from: NodeId, known: &KnownDisk) {
        let applies = Some(known.joined) == self.joined;
        if known.disk != self.record.disk {
            // The entry is durable, so a restart does not give a new disk a second chance.
            if self.is_new() && self.is_news(known) {
                self.remember(*known);
            }
            if (applies || !self.has_met(from)) && self.doubters.insert(from) {
                self.conflicts.push(Conflict::OtherDisk { peer: from });
            }
        } else if applies && known.life == self.record.life() {
            self.vouchers.insert(from);
        } else if applies
            && has_lost(&self.record.lives, known.life)
            && self.witness.replace(from).is_none()
        {
            self.conflicts.push(Conflict::OlderCopy { peer: from });
        }
    }

    /// Whether this node knows no disk of the voter since it last joined.
    fn is_news(&self, heard: &KnownDisk) -> bool {
        let known = self.record.known.get(&heard.node);
        heard.joined > known.map_or(0, |known| known.joined)
    }

    /// Whether this node knows the disk only from its seat, which names no incarnation.
    fn lacks_life(&self, heard: &KnownDisk) -> bool {
        let seat = KnownDisk::new(heard.node, heard.joined, heard.disk, Incarnation(0));
        *heard != seat && self.record.known.get(&heard.node) == Some(&seat)
    }
}

/// Whether an entry fits these members.
fn is_current(known: &KnownDisk, members: &Members) -> bool {
    joined(members, known.node) == Some(known.joined)
}
