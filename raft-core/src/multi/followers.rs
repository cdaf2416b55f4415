//! Which followers of a leader are up to date, and which are absent together with their whole
//! nodes.

use quorate_clocks::NodeId;

use super::peers::{Peer, Peers};
use crate::Raft;
use crate::progress::{Mode, Progress};

/// Whether a follower counts and has the whole log, as far as its leader knows.
pub(super) fn is_up_to_date(raft: &Raft, peer: &Progress) -> bool {
    matches!(&peer.mode, Mode::Replicate { in_flight } if in_flight.is_empty())
        && peer.counts
        && peer.matched == raft.log.last().index
}

/// Whether neither a follower nor anything else on its node has been heard for an election timeout.
pub(super) fn is_absent(raft: &Raft, peer: &Progress, peers: &Peers) -> bool {
    let timeout = raft.config.election_timeout;
    let has_timed_out = |heard| raft.now.since(heard) >= timeout;
    // If groups watch the node, they must first be told that it is silent: it may lead them.
    let is_gone = |node: &Peer| has_timed_out(node.heard) && (node.is_silent || node.watching == 0);
    has_timed_out(peer.answered) && peers.find(peer.id).is_none_or(is_gone)
}

/// The absent followers of a leader, one bit for each by its position in [`Raft::peers`]. Followers
/// after the 64th always count as present.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Absent(u64);

impl Absent {
    pub(super) fn new(raft: &Raft, peers: &Peers) -> Self {
        let first = raft.peers.iter().take(u64::BITS as usize).enumerate();
        let absent = first.filter(|(_, peer)| is_absent(raft, peer, peers));
        Self(absent.fold(0, |all, (at, _)| all | 1 << at))
    }

    pub(super) const fn has(self, at: usize) -> bool {
        at < u64::BITS as usize && self.0 & 1 << at != 0
    }

    pub(super) const fn count(self) -> u32 {
        self.0.count_ones()
    }

    pub(super) fn absent<T>(self, followers: &[T]) -> impl Iterator<Item = &T> {
        let followers = followers.iter().enumerate();
        followers.filter_map(move |(at, follower)| self.has(at).then_some(follower))
    }

    pub(super) fn present<T>(self, followers: &[T]) -> impl Iterator<Item = &T> {
        let followers = followers.iter().enumerate();
        followers.filter_map(move |(at, follower)| (!self.has(at)).then_some(follower))
    }

    /// Whether the leader and the present followers are a quorum.
    pub(super) fn leaves_a_quorum(self, raft: &Raft) -> bool {
        let is_present = |id: NodeId| {
            let mut present = self.present(&raft.peers);
            id == raft.config.id || present.any(|peer| peer.id == id)
        };
        self.0 == 0 || raft.membership().is_quorum(is_present)
    }
}
