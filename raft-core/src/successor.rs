//! The one rule for who leads next. Stops, removals, stalls and hand-overs all use it.

use core::cmp::Reverse;
use core::time::Duration;

use quorate_clocks::NodeId;

use crate::Raft;
use crate::progress::{Mode, Progress};

/// Reasons not to choose a member as the next leader. The default is none, and less is better.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub struct Handicap {
    /// It could not serve clients, and would hand over again.
    pub is_unfit: bool,
    /// It was asked to show that it applies the log, and has not done so in time.
    pub is_overdue: bool,
    /// How likely it is to fail as the leader. This only orders the voters, and excludes none.
    pub risk: u8,
    /// It would serve clients slowly.
    pub is_slow: bool,
    /// Its [`Config::election_delay`](crate::Config::election_delay).
    pub delay: Duration,
}

crate::saved::saved!(struct Handicap {
    is_unfit, is_overdue, risk, is_slow, delay
});

/// # Choosing a successor
impl Raft {
    /// The best voter to take over the leadership, of those that have answered within an election
    /// timeout. `None` if there is none, or if this member does not lead.
    ///
    /// It prefers a voter without a [`Handicap`] that receives entries as they are appended. The
    /// longest log decides only between voters that are equal in those respects.
    ///
    /// ```
    /// # use quorate_clocks::Instant;
    /// # use quorate_raft_core::{Raft, TransferError};
    /// fn hand_over(raft: &mut Raft, now: Instant) -> Result<(), TransferError> {
    ///     match raft.successor() {
    ///         Some(successor) => raft.transfer_leadership(successor, now),
    ///         None => Ok(()),
    ///     }
    /// }
    /// ```
    pub fn successor(&self) -> Option<NodeId> {
        self.best_successor(|peer| Some(peer.matched.0))
    }

    /// The [`successor`](Self::successor) for a leader that can also stay.
    #[doc(hidden)]
    pub fn fit_successor(&self) -> Option<NodeId> {
        self.successor().filter(|to| !self.handicap(*to).is_unfit)
    }

    /// The successor for a leader that moves only to a higher `rank`, and only if that costs
    /// nothing: the successor has caught up, and is in no respect worse than this leader.
    #[doc(hidden)]
    pub fn successor_above(&self, rank: impl Fn(NodeId) -> u64) -> Option<NodeId> {
        let own = self.handicap(self.config.id);
        self.best_successor(|peer| {
            let theirs = self.handicap(peer.id);
            let is_worse = theirs.is_unfit
                || theirs.is_overdue
                || theirs.is_slow && !own.is_slow
                || theirs.delay > own.delay
                || peer.matched < self.commit;
            Some(rank(peer.id)).filter(|theirs| !is_worse && *theirs > rank(self.config.id))
        })
    }

    /// `merit` decides between equally good voters. `None` excludes one.
    fn best_successor(&self, merit: impl Fn(&Progress) -> Option<u64>) -> Option<NodeId> {
        let voters = self.peers.iter().filter(|peer| {
            self.membership().can_lead(peer.id) && peer.counts && self.is_active(peer)
        });
        let ranked = voters.filter_map(|peer| {
            let handicap = self.handicap(peer.id);
            // Such a member was unreachable lately, or needs a snapshot.
            let is_behind = !matches!(peer.mode, Mode::Replicate { .. });
            let order = (
                handicap.is_unfit,
                handicap.is_overdue,
                is_behind,
                handicap,
                Reverse(merit(peer)?),
            );
            Some((order, peer.id))
        });
        ranked.min().map(|(_, id)| id)
    }

    fn handicap(&self, id: NodeId) -> Handicap {
        let known = self.handicaps.iter().find(|(of, _)| *of == id);
        known.map_or_else(Handicap::default, |(_, handicap)| *handicap)
    }
}
