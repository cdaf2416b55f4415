//! Removes deleted keys from all members. CASPaxos (§3.1) also waits for all members; the floor is
//! our own rule.
//!
//! A member that has missed the deletion would bring the old value back. So the node that has
//! deleted a key waits until *all* members hold the deletion. Then it asks the others to remove the
//! key, and removes it itself at the end. If this node fails before, any other member that holds
//! the deletion does the same: its own record reminds it, also after a restart.
//!
//! Each member keeps one number for all removed keys, the *floor*. It refuses rounds up to the
//! floor for keys that it does not hold, so that late messages do not revive them and versions go
//! on growing.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::acceptor::Slot;
use crate::members::MemberSet;
use crate::task::{Operation, Phase};
use crate::{Ballot, Paxos};

/// The maximum number of removals that begin in one `retry_interval`.
const MAX_REMOVALS: usize = 64;

impl Paxos {
    /// Whether this node removes deleted keys: only a voter does, and not in a joint epoch.
    pub(crate) fn removes(&self) -> bool {
        self.members.next.is_none() && self.members.position(self.config.id).is_some()
    }

    pub(crate) fn remove_if(&mut self, is_removed: impl Fn(&Slot) -> bool) {
        let slots = self.slots.iter().filter(|(_, slot)| is_removed(slot));
        let keys: Vec<Bytes> = slots.map(|(key, _)| key.clone()).collect();
        for key in keys {
            self.remove(&key);
        }
    }

    /// Removes the keys for which this node has promised something, but accepted nothing. Their
    /// proposers have given up.
    pub(crate) fn remove_promises(&mut self) {
        let promises = core::mem::take(&mut self.promises);
        let floor = promises.iter().map(|(promised, _)| promised.round).max();
        // The floor keeps these promises, so it is written before the slots are removed.
        self.raise_floor(floor.unwrap_or(0));
        for (_, key) in &promises {
            self.remove(key);
        }
    }

    /// If a new key does not fit, removes the oldest slot that has only a promise. Most likely its
    /// proposer has given up. Otherwise the floor refuses that proposer, and it retries in a higher
    /// round.
    pub(crate) fn make_room(&mut self, key: &Bytes, ballot: Ballot) {
        let needs_room = self.slots.len() >= self.config.max_keys
            && ballot.round > self.floor
            && self.slots.get(key).is_none();
        if needs_room && let Some((promised, oldest)) = self.promises.pop_first() {
            self.raise_floor(promised.round);
            self.remove(&oldest);
        }
    }

    /// Notes that a key is deleted, and must be removed.
    pub(crate) fn note_deletion(&mut self, key: Bytes) {
        if self.removes() {
            if self.deleted.is_empty() {
                self.remove_at = self.now.saturating_add(self.config.retry_interval);
            }
            self.deleted.insert(key);
        }
    }

    /// Notes all deleted keys, after a restart or a change of the members.
    pub(crate) fn note_deletions(&mut self) {
        let slots = self.slots.iter().filter(|_| self.removes());
        let deleted = slots.filter(|(_, slot)| slot.is_deleted());
        self.deleted = deleted.map(|(key, _)| key.clone()).collect();
        self.remove_at = self.now.saturating_add(self.config.retry_interval);
    }

    /// Begins to remove some of the keys that were noted.
    pub(crate) fn remove_deleted(&mut self) {
        let idle = self
            .deleted
            .iter()
            .filter(|key| !self.tasks.contains_key(*key));
        let some: Vec<Bytes> = idle.take(MAX_REMOVALS).cloned().collect();
        for key in some {
            if self.slots.get(&key).is_some_and(Slot::is_deleted) {
                self.begin(&key, Operation::REMOVAL);
            } else {
                self.deleted.remove(&key);
            }
        }
        self.remove_at = self.now.saturating_add(self.config.retry_interval);
    }

    /// All members hold the deletion: asks the others to remove the key.
    pub(crate) fn begin_forgetting(&mut self, key: &Bytes) {
        if let Some(task) = self.tasks.get_mut(key) {
            debug_assert!(self.members.is_all(task.attempt.heard));
            // The ballot stays that of the deletion. So a late `Forget` cannot remove a newer
            // value, or a newer deletion that some member has missed.
            task.attempt.phase = Phase::Forgetting;
            task.attempt.heard = MemberSet::default();
            // Count this node as heard, so that it gets no `Forget` yet.
            if let Some(at) = self.members.position(self.config.id) {
                task.attempt.heard.add(at);
            }
            let heard = task.attempt.heard;
            self.ask_missing(key);
            self.forgotten(key, heard);
        }
    }

    /// Removes the key here once all other members have. Until then, this node's record of the
    /// deletion makes it retry, also after a crash.
    pub(crate) fn forgotten(&mut self, key: &Bytes, heard: MemberSet) {
        if self.members.is_all(heard)
            && let Some(task) = self.tasks.get(key)
        {
            let deleted = task.attempt.ballot;
            self.forget(key, deleted);
            self.leave(key);
        }
    }
}
