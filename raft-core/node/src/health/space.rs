//! Whether the disk has room for the snapshots of its members.

use std::collections::BTreeMap;

use crate::disk::Slot;

/// One for all groups of a host, because they share a disk.
pub(crate) struct Space {
    /// As last measured.
    free_bytes: u64,
    /// The members that lack room, and the free space that each needs.
    needs: BTreeMap<Slot, u64>,
}

impl Default for Space {
    fn default() -> Self {
        Self {
            free_bytes: u64::MAX,
            needs: BTreeMap::new(),
        }
    }
}

impl Space {
    pub(crate) fn is_short(&self) -> bool {
        !self.needs.is_empty()
    }

    pub(crate) fn handle_measured(&mut self, free_bytes: u64) {
        self.free_bytes = free_bytes;
        self.needs.retain(|_, bytes| *bytes > free_bytes);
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
