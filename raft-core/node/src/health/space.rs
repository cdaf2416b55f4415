//! Whether the disk has room for the snapshots of its members.

use std::collections::BTreeMap;

use crate::disk::Slot;

/// One for all groups of a host, because they share a disk.
pub(crate) struct Space {
    /// As last measured.
    free_bytes: u64,
    /// The members that lack room, and the free space that each needs.
    needs: BTreeMap<Slot, u64>,
    /// The same for their copies for other members.
    needs_of_copies: BTreeMap<Slot, u64>,
}

impl Default for Space {
    fn default() -> Self {
        Self {
            free_bytes: u64::MAX,
            needs: BTreeMap::new(),
            needs_of_copies: BTreeMap::new(),
        }
    }
}

impl Space {
    pub(crate) fn is_short(&self) -> bool {
        !self.needs.is_empty() || !self.needs_of_copies.is_empty()
    }

    /// The free space that ends the shortage.
    pub(crate) fn needed_bytes(&self) -> Option<u64> {
        let needs = self.needs.values().chain(self.needs_of_copies.values());
        needs.max().copied()
    }

    pub(crate) fn lacks_room_for_copy(&self, member: Slot) -> bool {
        self.needs_of_copies.contains_key(&member)
    }

    /// `None` if the member has made its copy, or needs none any more.
    pub(crate) fn set_need_of_copy(&mut self, member: Slot, bytes: Option<u64>) {
        match bytes {
            Some(bytes) => self.needs_of_copies.insert(member, bytes),
            None => self.needs_of_copies.remove(&member),
        };
    }

    pub(crate) fn handle_measured(&mut self, free_bytes: u64) {
        self.free_bytes = free_bytes;
        self.needs.retain(|_, bytes| *bytes > free_bytes);
        self.needs_of_copies.retain(|_, bytes| *bytes > free_bytes);
    }

    /// The next snapshot of a member will have about this size.
    pub(crate) fn expect(&mut self, member: Slot, bytes: u64) {
        if bytes > self.free_bytes {
            self.handle_refusal(member, bytes);
        }
    }

    /// The disk has refused a snapshot, which needs at least `bytes`.
    pub(crate) fn handle_refusal(&mut self, member: Slot, bytes: u64) {
        let needed = self.needs.entry(member).or_default();
        *needed = bytes.max(*needed);
    }

    /// A member has saved a snapshot, or has stopped.
    pub(crate) fn forget(&mut self, member: Slot) {
        self.needs.remove(&member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_is_short_until_each_member_has_its_room_or_its_snapshot() {
        let mut space = Space::default();
        space.expect(Slot(1), 500);
        space.handle_measured(500);
        space.expect(Slot(1), 500);
        assert!(!space.is_short());
        space.handle_measured(499);
        space.expect(Slot(1), 500);
        assert!(space.is_short());
        space.handle_refusal(Slot(2), 900);
        space.expect(Slot(2), 600);
        space.handle_measured(899);
        assert!(space.is_short());
        space.forget(Slot(2));
        assert!(!space.is_short());
    }
}
