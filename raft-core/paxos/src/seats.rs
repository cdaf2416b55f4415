//! Which disk votes for a voter.
//!
//! A voter's *seat* is its disk in [`Members`]. A seat without a disk is *open*: it adds to the
//! size of a quorum, like a voter that is down.
//!
//! 1. A node votes only if it [`counts`](Paxos::counts). It votes only in its own epoch, so the
//!    proposer has the same seats, and need not check them again.
//! 2. A bound seat never changes while its voter stays a member.
//! 3. The first seats come from the initial members' *charter*. Each later epoch is chosen in the
//!    register of the members, so two disks never get the same seat.
//!
//! An epoch that only binds seats copies no keys, because its quorums are those of the last one.

use alloc::collections::BTreeMap;

use quorate_clocks::NodeId;

use crate::reconfigure::MEMBERS;
use crate::task::{Asker, Command};
use crate::{Members, Outcome, Paxos, Read};

/// The id of the cluster, and the disks of its voters.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Seats {
    pub(crate) cluster: Option<u64>,
    /// Empty without `cluster`, and after version 0.1.4 has added a voter without tags.
    pub(crate) disks: BTreeMap<NodeId, u64>,
    /// The number of epochs that have only bound seats.
    pub(crate) bindings: u64,
}

#[doc(hidden)]
impl Members {
    pub const fn cluster(&self) -> Option<u64> {
        self.seats.cluster
    }

    pub(crate) fn has_seats(&self) -> bool {
        !self.seats.disks.is_empty()
    }

    pub fn seat(&self, id: NodeId) -> Option<u64> {
        self.seats.disks.get(&id).copied()
    }

    /// Removes the seats and the id of the cluster.
    pub fn strip(&mut self) {
        self.seats = Seats::default();
    }

    /// The next epoch, in which these disks have the seats that are open.
    pub(crate) fn binding(&self, cluster: u64, mut disks: BTreeMap<NodeId, u64>) -> Self {
        let mut next = self.clone();
        disks.extend(&self.seats.disks);
        next.epoch += 1;
        next.seats.cluster.get_or_insert(cluster);
        next.seats.disks = disks;
        next.seats.bindings += 1;
        next
    }

    /// Like the epoch, but grows only when the voters change.
    pub(crate) const fn changes(&self) -> u64 {
        self.epoch.saturating_sub(self.seats.bindings)
    }
}

impl Paxos {
    /// Whether this node votes.
    pub(crate) fn counts(&self) -> bool {
        if self.members.has_seats() {
            return self.disk.is_some() && self.members.seat(self.config.id) == self.disk;
        }
        self.members.position(self.config.id).is_some() && !self.abstains
    }

    /// Proposes a [`Members::binding`] once. Call this again until the seats are bound.
    pub(crate) fn bind(&mut self, binding: Members) {
        if !self.tasks.contains_key(&MEMBERS) {
            self.binding = Some(binding);
            self.submit(&MEMBERS, Asker::Seats, Command::Load(Read::Newest));
            self.settle();
        }
    }

    /// Takes the next step of `bind`: read the register, write it, and read it again.
    pub(crate) fn continue_binding(&mut self, outcome: Outcome) {
        let Outcome::Found(cell) = outcome else {
            return self.submit(&MEMBERS, Asker::Seats, Command::Load(Read::Newest));
        };
        // Newer members discard `binding`. So it follows the very members that it replaces.
        let expected = self.follow_register(cell);
        if let Some(binding) = self.binding.take() {
            let value = Some(binding.encode_with_seats());
            self.submit(&MEMBERS, Asker::Seats, Command::Change { expected, value });
        }
    }
}
