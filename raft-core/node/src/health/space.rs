//! Whether the disk has room to go on: for the log, for new files, and for the snapshots of its
//! members.

use std::collections::BTreeMap;

use crate::disk::{Room, Slot};

/// A snapshot and the next segment of the log need only a few, but other programs take some too.
const MIN_INODES: u64 = 64;

/// One for all groups of a host, because they share a disk.
pub(crate) struct Space {
    /// As last measured.
    room: Room,
    /// The free space that must remain for the log.
    reserved_bytes: u64,
    /// The members that lack room, and the free space that each needs.
    needs: BTreeMap<Slot, u64>,
    /// The same for their copies for other members.
    needs_of_copies: BTreeMap<Slot, u64>,
}

impl Space {
    pub(crate) fn new(reserved_bytes: u64) -> Self {
        Self {
            room: Room::default(),
            reserved_bytes,
            needs: BTreeMap::new(),
            needs_of_copies: BTreeMap::new(),
        }
    }

    pub(crate) const fn free_bytes(&self) -> Option<u64> {
        self.room.bytes
    }

    pub(crate) fn is_short(&self) -> bool {
        self.lacks_inodes() || self.largest_need().is_some()
    }

    /// The free space that ends the shortage. `None` if no number of bytes does.
    pub(crate) fn needed_bytes(&self) -> Option<u64> {
        self.largest_need().filter(|_| !self.lacks_inodes())
    }

    fn largest_need(&self) -> Option<u64> {
        let reserve = Some(self.reserved_bytes).filter(|it| self.lacks(*it));
        let needs = self.needs.values().chain(self.needs_of_copies.values());
        needs.copied().chain(reserve).max()
    }

    fn lacks(&self, bytes: u64) -> bool {
        self.room.bytes.is_some_and(|free| free < bytes)
    }

    fn lacks_inodes(&self) -> bool {
        self.room.inodes.is_some_and(|free| free < MIN_INODES)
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

    pub(crate) fn handle_measured(&mut self, room: Room) {
        // The disk may have refused snapshots only for their inodes.
        if self.lacks_inodes() {
            self.needs.clear();
        }
        self.room = room;
        let free_bytes = room.bytes.unwrap_or(u64::MAX);
        self.needs.retain(|_, bytes| *bytes > free_bytes);
        self.needs_of_copies.retain(|_, bytes| *bytes > free_bytes);
    }

    /// The next snapshot of a member needs this much free space.
    pub(crate) fn expect(&mut self, member: Slot, bytes: u64) {
        if self.lacks(bytes) {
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

    fn room(bytes: u64, inodes: Option<u64>) -> Room {
        let bytes = Some(bytes);
        Room { bytes, inodes }
    }

    #[test]
    fn the_disk_needs_its_reserve_and_inodes_if_it_counts_them() {
        let mut space = Space::new(100);
        assert!(!space.is_short());
        for (room, is_short, needed_bytes) in [
            (room(100, None), false, None),
            (room(99, None), true, Some(100)),
            (room(100, Some(MIN_INODES - 1)), true, None),
            (room(0, Some(0)), true, None),
            (room(100, Some(MIN_INODES)), false, None),
        ] {
            space.handle_measured(room);
            assert_eq!(
                (space.is_short(), space.needed_bytes()),
                (is_short, needed_bytes),
                "{room:?}"
            );
        }
    }

    #[test]
    fn a_refusal_for_lack_of_inodes_ends_when_some_are_free() {
        let mut space = Space::new(100);
        space.handle_measured(room(500, Some(0)));
        space.handle_refusal(Slot(1), 601);
        space.handle_measured(room(500, Some(MIN_INODES)));
        assert!(!space.is_short());
    }

    #[test]
    fn the_disk_is_short_until_each_member_has_its_room_or_its_snapshot() {
        let mut space = Space::new(0);
        space.expect(Slot(1), 500);
        space.handle_measured(room(500, None));
        space.expect(Slot(1), 500);
        assert!(!space.is_short());
        space.handle_measured(room(499, None));
        space.expect(Slot(1), 500);
        assert!(space.is_short());
        space.handle_refusal(Slot(2), 900);
        space.expect(Slot(2), 600);
        space.handle_measured(room(899, None));
        assert!(space.is_short());
        space.forget(Slot(2));
        assert!(!space.is_short());
    }
}
