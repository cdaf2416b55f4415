//! The groups of a shared log, by id and by key.

use std::collections::BTreeMap;
use std::mem;
use std::ops::{Index, IndexMut};

use quorate_raft_core::multi::GroupId;

use super::content::Content;
use super::preloaded::Preloaded;

#[derive(Debug, Default)]
pub(super) struct Slot {
    pub(super) content: Content,
    /// The first [`GroupLog`](super::GroupLog) takes them.
    pub(super) preloaded: Preloaded,
    /// A `GroupLog` exists.
    pub(super) is_open: bool,
}

/// Finds the slot of a group without a search, until the group is removed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Key(usize);

#[derive(Debug, Default)]
pub(super) struct Slots {
    slots: Vec<Slot>,
    free: Vec<Key>,
    by_id: BTreeMap<GroupId, Key>,
}

impl Slots {
    pub(super) fn find(&self, group: GroupId) -> Option<Key> {
        self.by_id.get(&group).copied()
    }

    pub(super) fn find_or_add(&mut self, group: GroupId) -> Key {
        *self.by_id.entry(group).or_insert_with(|| {
            self.free.pop().unwrap_or_else(|| {
                self.slots.push(Slot::default());
                Key(self.slots.len() - 1)
            })
        })
    }

    pub(super) fn get(&self, group: GroupId) -> Option<&Slot> {
        self.find(group).map(|key| &self[key])
    }

    pub(super) fn remove(&mut self, group: GroupId) -> Option<Slot> {
        let key = self.by_id.remove(&group)?;
        self.free.push(key);
        Some(mem::take(&mut self[key]))
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Sorted by id.
    pub(super) fn iter(&self) -> impl Iterator<Item = (GroupId, &Slot)> {
        self.by_id.iter().map(|(group, key)| (*group, &self[*key]))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Slot> {
        self.iter().map(|(_, slot)| slot)
    }
}

impl Index<Key> for Slots {
    type Output = Slot;

    fn index(&self, key: Key) -> &Slot {
        &self.slots[key.0]
    }
}

impl IndexMut<Key> for Slots {
    fn index_mut(&mut self, key: Key) -> &mut Slot {
        &mut self.slots[key.0]
    }
}
