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
    /// The last write of this slot. An answer that reveals the slot waits until it is durable.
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

    /// The slot of a key that this node does not hold. The key may have been written and removed in
    /// rounds up to `floor`.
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
pub(crate) const MAX_LISTED_KEYS: usize = 64;

/// A ballot this far above every known round counts as damaged. Following it could use up the
/// rounds.
const MAX_ROUNDS_AHEAD: u64 = 1 << 48;

impl Paxos {
    /// Answers a request of a proposer. Each answer comes with the write that must be durable
    /// before the answer leaves.
    pub(crate) fn serve(&mut self, from: NodeId, key: Bytes, ballot: Ballot, question: Body) {
        if !self.note_round(ballot.round) || self.gate.is_full() {
            self.ignored += 1;
            return;
        }
        // A node votes only in its own epoch, because quorums of different epochs need not overlap.
        // Whichever side is behind learns the newer members first.
        let answer = match ballot.epoch.cmp(&self.members.epoch) {
            Ordering::Less => {
                let members = Body::Members(Box::new(self.members.clone()));
                Some((members, self.members_written))
            }
            Ordering::Greater => Some((Body::Behind, Receipt::default())),
            Ordering::Equal if !self.counts() => None,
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
            // Every answer also waits until the epoch is durable. Otherwise a restart could take
            // this node back to the old epoch, and it would vote there again.
            Some((body, after)) => {
                let message = Message::new(key, ballot, body);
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

    /// Handles `Prepare` (no `proposal`) and `Accept` (the change and `and_next`): phases 1b and 2b
    /// of "Paxos Made Simple", §2.2. Returns `None` if there is no room for the key.
    ///
    /// Invariant: `change.accepted <= promised`, and neither ever decreases. For a key without a
    /// slot, the floor takes the place of `promised`.
    fn vote(
        &mut self,
        key: &Bytes,
        ballot: Ballot,
        proposal: Option<(Change, bool)>,
    ) -> Option<(Body, Receipt)> {
        debug_assert_eq!(ballot.epoch, self.members.epoch);
        self.make_room(key, ballot);
        // The register of the members is exempt from the limit.
        let is_full = self.slots.len() >= self.config.max_keys && *key != MEMBERS;
        let slot = match self.slots.get_mut(key) {
            Some(slot) => slot,
            // This node may have removed the key, together with a promise of a round up to the
            // floor. A late message must not revive the key or break that promise.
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
            // A repeated request gets the same answer without a new write. The answer still waits
            // for the first write, which may not be durable yet.
            None if ballot == slot.promised => {
                return Some((Body::Promise(slot.change.clone()), slot.written));
            }
            // This arm must precede the refusal: with `and_next`, `promised` is already above the
            // accepted ballot.
            Some(_) if ballot == slot.change.accepted => {
                return Some((Body::Accepted, slot.written));
            }
            // A refusal commits this node to nothing, so it need not wait for the disk.
            _ if ballot < slot.promised => {
                slot.is_contended |= ballot.node != self.config.id;
                return Some((Body::Refused(slot.promised), Receipt::default()));
            }
            _ => {}
        }
        debug_assert!(ballot >= slot.promised, "a promise is never broken");
        if slot.is_promise() {
            self.promises.remove(&(slot.promised, key.clone()));
        }
        // An `Accept` needs no earlier promise of this node, only the absence of a higher one. It
        // raises `promised` too. Otherwise a late `Accept` of a lower ballot could replace the
        // change.
        slot.promised = ballot;
        let answer = match proposal {
            None => Body::Promise(slot.change.clone()),
            Some((change, and_next)) => {
                slot.change = Change {
                    accepted: ballot,
                    ..change
                };
                // Also promise the proposer's next ballot (CASPaxos, §2.2.1). This `Accepted` then
                // doubles as the `Promise` for it, and the change that it reports is the one just
                // accepted.
                if and_next {
                    slot.promised = ballot.next();
                    self.round = self.round.max(slot.promised.round);
                }
                Body::Accepted
            }
        };
        // The slot has changed, so a ballot that this node had prepared as a proposer is void.
        slot.is_prepared = false;
        slot.written = self.gate.write(Record::Held {
            key: key.clone(),
            promised: slot.promised,
            change: slot.change.clone(),
        });
        let written = slot.written;
        debug_assert!(slot.promised.round <= self.round);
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
            // Wait for the write. Otherwise a crash could lose a change that a reader has seen.
            |slot| (Body::Answer(slot.change.clone()), slot.written),
        )
    }

    /// Removes a key if it was deleted in this ballot. The proposer knows that all members hold the
    /// deletion.
    pub(crate) fn forget(&mut self, key: &Bytes, deleted: Ballot) -> Option<(Body, Receipt)> {
        // No key is removed in a joint epoch: a copy to the new voters could bring it back.
        if self.members.next.is_some() {
            return None;
        }
        if let Some(slot) = self.slots.get(key)
            && slot.change.accepted == deleted
        {
            // The floor must cover the slot's promise, so that late messages are refused, and its
            // version, so that versions keep growing. The version can be the higher one if the
            // change began in an earlier epoch. The floor is written first, so a crash between the
            // two writes leaves the key protected.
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

    /// The next page of keys, in order.
    fn list(&self, after: &Bytes) -> (Body, Receipt) {
        let mut keys = self.slots.keys_after(after);
        let listed = Listed {
            keys: keys.by_ref().take(MAX_LISTED_KEYS).cloned().collect(),
            has_more: keys.next().is_some(),
            floor: self.floor,
        };
        (Body::Listed(Box::new(listed)), Receipt::default())
    }
}
