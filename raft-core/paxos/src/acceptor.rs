//! The acceptor: what a voter promises and accepts (Lamport, "Paxos Made Simple", §2.2).

use alloc::boxed::Box;
use core::cmp::Ordering;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_transport::Receipt;

use crate::reconfigure::MEMBERS;
use crate::{Ballot, Body, Change, Listed, Message, Paxos, Record, Version};

/// What this node holds for a key.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Slot {
    /// The node accepts nothing below this ballot. It is never below `change.accepted`.
    pub(crate) promised: Ballot,
    pub(crate) change: Change,
    /// The write after which all this is durable.
    pub(crate) written: Receipt,
    /// Whether a quorum has promised `promised` to this node and holds `change`. Then the next
    /// change takes one round.
    pub(crate) is_prepared: bool,
    /// Whether another node's ballot was refused since this node's last change.
    pub(crate) is_contended: bool,
}

impl Slot {
    pub(crate) fn recovered(promised: Ballot, change: Change) -> Self {
        Self {
            promised,
            change,
            ..Self::default()
        }
    }

    /// A key that nobody has written. Up to this round, it may have been written and deleted.
    pub(crate) fn missing(floor: u64) -> Self {
        let mut slot = Self::default();
        slot.change.origin.round = floor;
        slot
    }

    /// The version of the key, as far as this node knows.
    pub(crate) fn version(&self) -> Option<Version> {
        self.change.value.as_ref().map(|_| self.change.version())
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.change.value.is_none() && self.change.accepted != Ballot::ZERO
    }

    /// Whether the node has only promised something for the key.
    pub(crate) fn is_promise(&self) -> bool {
        self.change.accepted == Ballot::ZERO
    }
}

/// The maximum number of keys in [`Listed`].
pub(crate) const LISTED: usize = 64;

/// Nobody gets this far ahead of the others. A ballot beyond it is damaged, and nobody could go
/// above it.
const MAX_ROUNDS_AHEAD: u64 = 1 << 48;

impl Paxos {
    /// Answers a question of a proposer.
    pub(crate) fn serve(&mut self, from: NodeId, key: Bytes, ballot: Ballot, question: Body) {
        if !self.note_round(ballot.round) || self.gate.is_full() {
            self.ignored += 1;
            return;
        }
        let answer = match ballot.epoch.cmp(&self.members.epoch) {
            Ordering::Less => {
                let members = Body::Members(Box::new(self.members.clone()));
                Some((members, self.members_written))
            }
            Ordering::Greater => Some((Body::Behind, Receipt::default())),
            Ordering::Equal if self.members.position(self.config.id).is_none() => None,
            Ordering::Equal => match question {
                Body::Prepare => self.vote(&key, ballot, None),
                Body::Accept { change, and_next } => {
                    self.vote(&key, ballot, Some((change, and_next)))
                }
                Body::Query => Some(self.held(&key)),
                Body::Forget => self.forget(&key, ballot),
                Body::List(after) => Some(self.list(&after)),
                _ => None,
            },
        };
        match answer {
            // Nothing of an epoch leaves before the epoch is durable. Otherwise this node could
            // vote in the old one again.
            Some((body, after)) => {
                let message = Message { key, ballot, body };
                self.gate
                    .send(after.max(self.members_written), from, message);
            }
            None => self.ignored += 1,
        }
    }

    /// Remembers the highest round. Returns false if the round is damaged.
    pub(crate) fn note_round(&mut self, round: u64) -> bool {
        let is_sane = round <= self.round.saturating_add(MAX_ROUNDS_AHEAD);
        if is_sane {
            self.round = self.round.max(round);
        }
        is_sane
    }

    /// Promises a ballot, or accepts a change in it, unless it has promised a higher one.
    fn vote(
        &mut self,
        key: &Bytes,
        ballot: Ballot,
        proposal: Option<(Change, bool)>,
    ) -> Option<(Body, Receipt)> {
        self.make_room(key, ballot);
        // There is always room for the members themselves.
        let is_full = self.slots.len() >= self.config.max_keys && *key != MEMBERS;
        let slot = match self.slots.get_mut(key) {
            Some(slot) => slot,
            // The key may have been deleted in a higher round.
            None if ballot.round <= self.floor => {
                let refused = Ballot {
                    epoch: ballot.epoch,
                    round: self.floor,
                    ..Ballot::ZERO
                };
                return Some((Body::Refused(refused), Receipt::default()));
            }
            None if is_full => return None,
            None => {
                self.slots.insert(key.clone(), Slot::missing(self.floor));
                self.slots.get_mut(key)?
            }
        };
        match &proposal {
            // The same question may arrive twice.
            None if ballot == slot.promised => {
                return Some((Body::Promise(slot.change.clone()), slot.written));
            }
            Some(_) if ballot == slot.change.accepted => {
                return Some((Body::Accepted, slot.written));
            }
            _ if ballot < slot.promised => {
                slot.is_contended |= ballot.node != self.config.id;
                return Some((Body::Refused(slot.promised), Receipt::default()));
            }
            _ => {}
        }
        if slot.is_promise() {
            self.promises.remove(&(slot.promised, key.clone()));
        }
        slot.promised = ballot;
        let answer = match proposal {
            None => Body::Promise(slot.change.clone()),
            Some((change, and_next)) => {
                slot.change = Change {
                    accepted: ballot,
                    ..change
                };
                if and_next {
                    slot.promised = ballot.next();
                    self.round = self.round.max(slot.promised.round);
                }
                Body::Accepted
            }
        };
        slot.is_prepared = false;
        slot.written = self.gate.write(Record::Held {
            key: key.clone(),
            promised: slot.promised,
            change: slot.change.clone(),
        });
        let written = slot.written;
        if slot.is_promise() {
            self.promises.insert((ballot, key.clone()));
        } else if slot.is_deleted() {
            self.note_deletion(key.clone());
        }
        Some((answer, written))
    }

    fn held(&self, key: &Bytes) -> (Body, Receipt) {
        let slot = self.slots.get(key);
        slot.map_or_else(
            || (Body::Answer(Change::default()), Receipt::default()),
            // What is not durable could be lost again after somebody has read it.
            |slot| (Body::Answer(slot.change.clone()), slot.written),
        )
    }

    /// Removes a key if it was deleted in this ballot. The proposer knows that all members hold the
    /// deletion.
    pub(crate) fn forget(&mut self, key: &Bytes, deleted: Ballot) -> Option<(Body, Receipt)> {
        if self.members.next.is_some() {
            return None;
        }
        if let Some(slot) = self.slots.get(key)
            && slot.change.accepted == deleted
        {
            // Older messages about the key may still arrive, and so may those of a proposer with a
            // promise. The change may come from a higher round of an earlier epoch.
            let floor = slot.promised.round.max(slot.change.origin.round);
            self.raise_floor(floor);
            self.remove(key);
        }
        Some((Body::Forgotten, self.removed))
    }

    pub(crate) fn raise_floor(&mut self, round: u64) {
        if round > self.floor {
            self.floor = round;
            self.gate.write(Record::Floor(round));
        }
    }

    pub(crate) fn remove(&mut self, key: &Bytes) {
        self.slots.remove(key);
        self.deleted.remove(key);
        self.removed = self.gate.write(Record::Removed(key.clone()));
    }

    /// The keys after one of them.
    fn list(&self, after: &Bytes) -> (Body, Receipt) {
        let mut keys = self.slots.keys_after(after);
        let listed = Listed {
            keys: keys.by_ref().take(LISTED).cloned().collect(),
            has_more: keys.next().is_some(),
            floor: self.floor,
        };
        (Body::Listed(Box::new(listed)), Receipt::default())
    }
}
