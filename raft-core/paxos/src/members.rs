//! The voters of an epoch, and their quorums.

use alloc::vec::Vec;
use core::fmt;

use quorate_clocks::NodeId;
use quorate_raft_core::QuorumSet;

use crate::seats::Seats;

/// The members of an epoch. Each change of the members begins two new epochs: in the first one,
/// which is *joint*, a decision needs a quorum of the old and one of the new voters.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct Members {
    pub(crate) epoch: u64,
    pub(crate) voters: QuorumSet,
    pub(crate) next: Option<QuorumSet>,
    /// Up to this round, versions of deleted keys may have been used.
    pub(crate) floor: u64,
    /// All voters, by id. A [`MemberSet`] has a bit for each.
    all: Vec<NodeId>,
    /// For each of them, the epoch in which it joined. What it has accepted before does not count
    /// any more: the key may have been deleted while it was away.
    joined: Vec<u64>,
    pub(crate) seats: Seats,
}

impl Members {
    /// The maximum number of voters, the old and the new ones together.
    pub const MAX: usize = 64;

    /// Decodes members. `joined` belongs to [`all`](Self::all).
    ///
    /// Returns `None` if there are more than [`Members::MAX`] voters, or `joined` has another
    /// length.
    pub fn from_parts(
        epoch: u64,
        voters: QuorumSet,
        next: Option<QuorumSet>,
        floor: u64,
        joined: Vec<u64>,
    ) -> Option<Self> {
        let all = union(&voters, next.as_ref());
        let is_valid = all.len() <= Self::MAX && all.len() == joined.len();
        is_valid.then_some(Self {
            epoch,
            voters,
            next,
            floor,
            all,
            joined,
            seats: Seats::default(),
        })
    }

    /// The first epoch. Without voters, the node has not joined.
    pub(crate) fn founders(voters: QuorumSet) -> Self {
        let all = voters.members();
        Self {
            epoch: u64::from(!all.is_empty()),
            joined: all.iter().map(|_| 1).collect(),
            all,
            voters,
            ..Self::default()
        }
    }

    /// The joint epoch between these members and the next ones. The error is the number of all
    /// voters, which is too high.
    pub(crate) fn joint(&self, next: QuorumSet) -> Result<Self, usize> {
        let all = union(&self.voters, Some(&next));
        if all.len() > Self::MAX {
            return Err(all.len());
        }
        Ok(self.following(all, self.voters.clone(), Some(next), self.floor))
    }

    /// The epoch after this joint one.
    pub(crate) fn last(&self, floor: u64) -> Self {
        let voters = self.next.clone().unwrap_or_else(|| self.voters.clone());
        self.following(voters.members(), voters, None, self.floor.max(floor))
    }

    fn following(
        &self,
        all: Vec<NodeId>,
        voters: QuorumSet,
        next: Option<QuorumSet>,
        floor: u64,
    ) -> Self {
        let epoch = self.epoch + 1;
        let joined = |id: &NodeId| {
            let joined = self.position(*id).and_then(|at| self.joined.get(at));
            joined.copied().unwrap_or(epoch)
        };
        let mut seats = self.seats.clone();
        seats.disks.retain(|id, _| all.contains(id));
        Self {
            epoch,
            voters,
            next,
            floor,
            joined: all.iter().map(joined).collect(),
            all,
            seats,
        }
    }

    /// The number of the epoch. The initial members have epoch 1, and a node that has not joined
    /// yet has epoch 0.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The voters. While the epoch is joint, the old ones.
    pub const fn voters(&self) -> &QuorumSet {
        &self.voters
    }

    /// The new voters, while the epoch is joint.
    pub const fn next(&self) -> Option<&QuorumSet> {
        self.next.as_ref()
    }

    /// Up to this round, versions of deleted keys may have been used.
    pub const fn floor(&self) -> u64 {
        self.floor
    }

    /// All voters, the old and the new ones, by id.
    pub fn all(&self) -> &[NodeId] {
        &self.all
    }

    /// The epochs in which the voters joined, in the order of [`all`](Self::all).
    pub fn joined(&self) -> &[u64] {
        &self.joined
    }

    /// In a joint epoch, `set` needs a quorum of the old and one of the new voters.
    pub(crate) fn is_quorum(&self, set: MemberSet) -> bool {
        let has = |id| self.position(id).is_some_and(|at| set.contains(at));
        self.voters.is_quorum(has) && self.next.as_ref().is_none_or(|next| next.is_quorum(has))
    }

    pub(crate) fn is_all(&self, set: MemberSet) -> bool {
        set.0.count_ones() as usize == self.all.len()
    }

    pub(crate) fn position(&self, id: NodeId) -> Option<usize> {
        self.all.binary_search(&id).ok()
    }
}

/// The members of both sets, by id.
fn union(voters: &QuorumSet, next: Option<&QuorumSet>) -> Vec<NodeId> {
    let mut all = voters.members();
    all.extend(next.iter().flat_map(|next| next.members()));
    all.sort_unstable();
    all.dedup();
    all
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {}:", self.epoch)?;
        for id in self.voters.members() {
            write!(f, " {id}")?;
        }
        if let Some(next) = &self.next {
            f.write_str(" and")?;
            for id in next.members() {
                write!(f, " {id}")?;
            }
        }
        Ok(())
    }
}

/// A subset of the members of one epoch: one bit for each position in [`Members::all`].
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct MemberSet(u64);

impl MemberSet {
    pub(crate) const fn add(&mut self, at: usize) {
        self.0 |= 1 << at;
    }

    pub(crate) const fn contains(self, at: usize) -> bool {
        self.0 >> at & 1 == 1
    }
}
