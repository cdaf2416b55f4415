//! What a driver needs to keep the entries of all groups within one budget.

use quorate_clocks::NodeId;

use super::MultiRaft;
use crate::progress::Mode;
use crate::tagged::any;
use crate::{Index, Message, Raft};

impl MultiRaft {
    /// Removes entries from the memory of the group at a [`place`](Self::place), and returns the
    /// bytes that stay. All groups together have `used` bytes. This does not wake the group.
    ///
    /// Entries for slow followers get only half of the budget, so new entries need not be loaded
    /// because of them. Entries that are not durable always stay. Without a budget, which is
    /// `usize::MAX`, all stay.
    #[doc(hidden)]
    pub fn release_entries(&mut self, place: u32, used: usize, budget: usize) -> usize {
        let Some(raft) = self.groups.awake(place).map(|awake| &mut awake.raft) else {
            return 0;
        };
        if budget == usize::MAX {
            return raft.log.release(Index::ZERO);
        }
        let mut through = raft.gate.durable_index();
        if used <= budget {
            through = through.min(raft.applied);
        }
        if used <= budget / 2 {
            for peer in &raft.peers {
                if matches!(peer.mode, Mode::Replicate { .. }) {
                    through = through.min(peer.matched);
                }
            }
        }
        raft.log.release(through)
    }
}

impl Raft {
    /// The entry before the log.
    #[doc(hidden)]
    pub const fn compacted(&self) -> Index {
        self.log.start().index
    }

    /// Whether this follower needs a snapshot that the driver has not provided.
    #[doc(hidden)]
    pub fn awaits_snapshot(&self, follower: NodeId) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|peer| peer.id == follower && matches!(peer.mode, Mode::AwaitSnapshot { .. }))
    }
}

impl Message {
    /// Whether this is an append with entries.
    #[doc(hidden)]
    pub const fn has_entries(&self) -> bool {
        matches!(self, any!(Append(append)) if !append.entries.is_empty())
    }
}
