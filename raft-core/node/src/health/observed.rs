//! The evidence that a voter could do its job: it has the older entries, it reaches the other
//! voters, and its machine works.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Index, PeerStatus, Status};

use super::{Condition, Conditions};

/// An entry is overdue between this many and twice as many election timeouts after its commit.
const LAG_TIMEOUTS: u32 = 3;
/// With short election timeouts, a single slow sync would otherwise count as lag.
const MIN_LAG: Duration = Duration::from_secs(1);

/// What the [links](super::Links) show. It holds for all groups of a host.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Troubles {
    pub(super) conditions: BTreeMap<NodeId, Conditions>,
    /// Each has its lower id first.
    pub(super) broken_links: BTreeSet<(NodeId, NodeId)>,
    /// The nodes whose answers wait behind a large message, which is still arriving.
    pub(super) held_up: BTreeSet<NodeId>,
    /// The free space that this node needs, if it is short of space.
    pub(super) needed_bytes: Option<u64>,
}

impl Troubles {
    pub(crate) fn concern(&self, id: NodeId) -> bool {
        let mut links = self.broken_links.iter();
        self.conditions.contains_key(&id) || links.any(|&(one, other)| id == one || id == other)
    }
}

/// Follows the commit index at a distance. Followers do so too, because they may lead next.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Lag {
    overdue: Overdue,
    /// This entry is overdue from the time `due`.
    next: Index,
    due: Instant,
}

/// The last entry that each voter should have.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Overdue {
    index: Index,
    /// A new leader knows nothing of a follower until that has answered a probe.
    is_new_term: bool,
}

impl Lag {
    #[inline]
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        now >= self.due
    }

    pub(crate) fn advance(&mut self, commit: Index, election_timeout: Duration, now: Instant) {
        self.overdue = Overdue {
            index: self.next,
            is_new_term: false,
        };
        self.wait(commit, election_timeout, now);
    }

    pub(crate) fn begin_term(&mut self, commit: Index, election_timeout: Duration, now: Instant) {
        self.overdue.is_new_term = true;
        self.wait(commit, election_timeout, now);
    }

    fn wait(&mut self, commit: Index, election_timeout: Duration, now: Instant) {
        self.next = commit;
        self.due = now + election_timeout.saturating_mul(LAG_TIMEOUTS).max(MIN_LAG);
    }

    #[inline]
    pub(crate) const fn overdue(&self) -> Overdue {
        self.overdue
    }
}

impl Overdue {
    fn is_missing_on(self, peer: &PeerStatus) -> bool {
        if self.is_new_term && peer.matched == Index::ZERO {
            peer.next <= self.index
        } else {
            peer.matched < self.index
        }
    }
}

/// The part of a status that depends on the present progress of the followers. So a voter counts
/// again as soon as it has caught up, and one that returns does not count before.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Observed {
    pub(crate) overdue: Overdue,
    pub(crate) troubles: Option<Arc<Troubles>>,
    /// The free space of this node's volume, once it is measured.
    pub(crate) free_bytes: Option<u64>,
}

impl Observed {
    /// For this member, or on a leader for a member that answers.
    pub(crate) fn conditions(&self, raft: &Status, id: NodeId) -> Conditions {
        let peer = answering(raft, id);
        let troubles = self.troubles.as_ref();
        let of_machine = troubles.and_then(|it| it.conditions.get(&id));
        let of_machine = of_machine.filter(|_| id == raft.id || peer.is_some());
        let lags = peer.is_some_and(|it| self.overdue.is_missing_on(it));
        let mut links = self.broken_links(raft);
        let is_cut_off = links.any(|(one, other)| id == one || id == other);
        (of_machine.copied().unwrap_or_default())
            .with(Condition::Behind, lags && raft.membership.is_voter(id))
            .with(Condition::CutOff, is_cut_off)
    }

    /// On a leader, the pairs of voters that answer it, and do not reach each other. The leader
    /// itself is in a pair if its link loses large packets.
    pub(crate) fn broken_links(&self, raft: &Status) -> impl Iterator<Item = (NodeId, NodeId)> {
        let works = |id| id == raft.id || answering(raft, id).is_some();
        let matters = move |id| raft.membership.is_voter(id) && works(id);
        let links = self.troubles.iter().flat_map(|it| &it.broken_links);
        (links.copied()).filter(move |(one, other)| matters(*one) && matters(*other))
    }
}

fn answering(raft: &Status, id: NodeId) -> Option<&PeerStatus> {
    raft.peers.iter().find(|it| it.id == id && it.active)
}
