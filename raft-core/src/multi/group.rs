//! The groups of a node. Each has a slot, whose index is its [`Place`].

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_clocks::NodeId;

use super::awake::{Awake, EarlyDozes};
use super::doze::{DozingFollower, DozingLeader, SupportedLeader};
use super::packed::PackedRaft;
use super::{GroupId, NOWHERE, Place};

/// Bits of [`Slot::queued`].
pub(super) const TRANSMIT: u8 = 1;
pub(super) const WRITE: u8 = 2;
pub(super) const EVENT: u8 = 4;

#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) group: GroupId,
    /// Counts the groups that have used the slot, so that late receipts of an earlier group are
    /// ignored.
    pub(super) generation: u32,
    /// The queues of `MultiRaft` that contain the group.
    pub(super) queued: u8,
    pub(super) early_dozes: EarlyDozes,
    pub(super) state: State,
}

#[derive(Clone, Debug)]
pub(super) enum State {
    Empty,
    Awake(Box<Awake>),
    DozingLeader(Box<DozingLeader>),
    SupportedLeader(Box<SupportedLeader>),
    DozingFollower(Box<DozingFollower>),
    Asleep(PackedRaft),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Groups {
    slots: Vec<Slot>,
    free: Vec<Place>,
    by_id: BTreeMap<GroupId, Place>,
    /// The place of a group, by the hash of its id. If several groups have the same hash, only
    /// `by_id` has all of them.
    hints: Vec<Place>,
}

impl Groups {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn place(&self, group: GroupId) -> Option<Place> {
        let has_group = |place: &Place| {
            let slot = self.slot(*place);
            slot.is_some_and(|slot| slot.group == group && !matches!(slot.state, State::Empty))
        };
        let hint = self.hints.get(hash(group, self.hints.len())).copied();
        hint.filter(has_group)
            .or_else(|| self.by_id.get(&group).copied())
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = GroupId> {
        self.by_id.keys().copied()
    }

    /// All places, also free ones.
    pub(super) fn places(&self) -> core::ops::Range<Place> {
        0..self.slots.len() as Place
    }

    pub(super) fn slot(&self, place: Place) -> Option<&Slot> {
        self.slots.get(place as usize)
    }

    pub(super) fn slot_mut(&mut self, place: Place) -> Option<&mut Slot> {
        self.slots.get_mut(place as usize)
    }

    pub(super) fn state(&self, place: Place) -> Option<&State> {
        self.slot(place).map(|slot| &slot.state)
    }

    pub(super) fn state_mut(&mut self, place: Place) -> Option<&mut State> {
        self.slot_mut(place).map(|slot| &mut slot.state)
    }

    pub(super) fn awake(&mut self, place: Place) -> Option<&mut Awake> {
        match self.state_mut(place)? {
            State::Awake(awake) => Some(awake),
            _ => None,
        }
    }

    /// The position of a group in `MultiRaft::led`.
    pub(super) fn led_at(&mut self, place: Place) -> Option<&mut Place> {
        match self.state_mut(place)? {
            State::Awake(awake) => Some(&mut awake.led_at),
            State::DozingLeader(leader) => Some(&mut leader.led_at),
            _ => None,
        }
    }

    /// The group after this dozing one in the messages of a node.
    pub(super) fn next(&mut self, place: Place, from: NodeId) -> Option<&mut Place> {
        match self.state_mut(place)? {
            State::DozingLeader(leader) => leader.next(from),
            State::DozingFollower(follower) => Some(&mut follower.next),
            _ => None,
        }
    }

    pub(super) fn insert(&mut self, group: GroupId, state: State) -> Place {
        let place = match self.free.pop() {
            Some(place) => place,
            None => {
                if self.slots.len() == self.slots.capacity() {
                    // Grow by an eighth, not by half: there are many groups, and few are created
                    // late.
                    self.slots.reserve_exact(self.slots.len() / 8 + 8);
                }
                self.slots.push(Slot {
                    group,
                    generation: 0,
                    queued: 0,
                    early_dozes: EarlyDozes::default(),
                    state: State::Empty,
                });
                self.slots.len() as Place - 1
            }
        };
        if let Some(slot) = self.slots.get_mut(place as usize) {
            debug_assert!(matches!(slot.state, State::Empty));
            slot.group = group;
            slot.state = state;
        }
        self.by_id.insert(group, place);
        debug_assert_eq!(self.by_id.len() + self.free.len(), self.slots.len());
        self.add_hint(group, place);
        place
    }

    fn add_hint(&mut self, group: GroupId, place: Place) {
        if self.hints.len() <= self.len() * 3 / 2 {
            self.hints = alloc::vec![NOWHERE; self.len() * 2];
            for (&group, &place) in &self.by_id {
                let at = hash(group, self.hints.len());
                self.hints[at] = place;
            }
        } else {
            let at = hash(group, self.hints.len());
            self.hints[at] = place;
        }
    }

    /// Takes the member out of its slot, if it is awake. The caller puts it back in another state.
    pub(super) fn take_awake(&mut self, place: Place) -> Option<(Box<Awake>, &mut State)> {
        let state = self.state_mut(place)?;
        match core::mem::replace(state, State::Empty) {
            State::Awake(awake) => Some((awake, state)),
            other => {
                *state = other;
                None
            }
        }
    }

    pub(super) fn remove(&mut self, group: GroupId) -> Option<State> {
        let place = self.by_id.remove(&group)?;
        let slot = self.slots.get_mut(place as usize)?;
        slot.generation = slot.generation.wrapping_add(1);
        self.free.push(place);
        Some(core::mem::replace(&mut slot.state, State::Empty))
    }
}

/// A number below `len`. The golden ratio spreads consecutive ids evenly.
fn hash(group: GroupId, len: usize) -> usize {
    let mixed = group.0.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((u128::from(mixed) * len as u128) >> 64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::multi::packed::tests::leader;

    #[test]
    fn groups_are_found_after_collisions_and_removals() {
        let state = State::Asleep(PackedRaft::new(&mut leader(&[], 0)));
        let mut groups = Groups::default();
        let mut random = quorate_clocks::SplitMix64::new(1);
        for _ in 0..2_000 {
            let group = GroupId(random.below(200).pow(5));
            assert_eq!(groups.place(group), groups.by_id.get(&group).copied());
            if groups.remove(group).is_none() {
                groups.insert(group, state.clone());
            }
        }
    }
}
