//! Spreads the leaders over the hosts.
//!
//! Each group ranks its members by a hash of both ids (rendezvous hashing), and a leader hands over
//! to a member of higher rank. All hosts compute the same ranks, so they need no messages, and a
//! leadership never moves in a circle.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_raft_core::multi::{GroupId, MultiRaft};
use quorate_raft_core::{Config, Raft, Term};

use crate::health::Troubles;

/// The groups that are checked in one heartbeat interval.
const AT_ONCE: usize = 256;

/// Election timeouts for which a member leads before it hands over, and between two attempts.
/// Proposals fail during an attempt, and a host that shuts down must not get its groups back.
const PATIENCE: u32 = 10;

pub(super) struct Spread {
    interval: Duration,
    patience: Duration,
    /// The groups that are led here, and when each may hand over.
    led: BTreeMap<GroupId, Instant>,
    /// The next check begins here.
    from: Bound<GroupId>,
    next_at: Instant,
}

impl Spread {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            interval: config.heartbeat_interval,
            patience: config.election_timeout.saturating_mul(PATIENCE),
            led: BTreeMap::new(),
            from: Bound::Unbounded,
            next_at: Instant::ORIGIN,
        }
    }

    /// The member of a group has begun or ceased to lead.
    pub(super) fn note(&mut self, group: GroupId, leads: bool, now: Instant) {
        if leads {
            self.led.insert(group, now + self.patience);
        } else {
            self.led.remove(&group);
        }
    }

    pub(super) fn due(&self) -> Option<Instant> {
        (!self.led.is_empty()).then_some(self.next_at)
    }

    /// No group moves to a host that the `troubles` concern.
    pub(super) fn hand_over_when_due(
        &mut self,
        cores: &mut MultiRaft,
        troubles: Option<&Troubles>,
        now: Instant,
    ) {
        if now < self.next_at {
            return;
        }
        self.next_at = now + self.interval;
        let from = std::mem::replace(&mut self.from, Bound::Unbounded);
        let led = self.led.range_mut((from, Bound::Unbounded));
        let due = led.filter(|(_, at)| **at <= now);
        for (count, (&group, at)) in due.enumerate() {
            if count == AT_ONCE {
                self.from = Bound::Included(group);
                return;
            }
            *at = now + self.patience;
            // Reading does not wake the group. A refused transfer is tried again later.
            let _ = cores.with(group, now, |member| {
                let own = member.config().id;
                let is_avoided = |id| id != own && troubles.is_some_and(|it| it.concern(id));
                let successor =
                    member.successor_above(|id| if is_avoided(id) { 0 } else { rank(group, id) });
                successor.map(|to| member.transfer_leadership(to, now))
            });
        }
    }
}

/// Lets the initial member with the highest rank campaign as soon as it is admitted, so that a new
/// group need not wait for an election timeout.
pub(super) fn hasten_first_election(group: GroupId, raft: &mut Raft, now: Instant) {
    let config = raft.config();
    let founders = config.founders.members().iter();
    let is_first = founders.max_by_key(|id| rank(group, **id)) == Some(&config.id);
    if is_first && raft.term() == Term::ZERO && config.election_delay.is_zero() {
        // If it cannot lead, the timeouts elect another one.
        let _ = raft.campaign(now);
    }
}

/// Hosts of all versions must agree on this.
fn rank(group: GroupId, member: NodeId) -> u64 {
    let group = SplitMix64::new(group.0).next_u64();
    SplitMix64::new(group ^ member.0).next_u64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_ranks_first_in_its_share_of_the_groups() {
        let mut first = BTreeMap::new();
        for group in (0..3_000).map(GroupId) {
            let best = (1..=3).max_by_key(|id| rank(group, NodeId(*id)));
            *first.entry(best).or_insert(0) += 1;
        }
        // Exact, because another hash would make hosts of two versions hand groups back and forth.
        assert_eq!(Vec::from_iter(first.into_values()), [1_075, 912, 1_013]);
    }
}
