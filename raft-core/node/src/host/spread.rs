//! Spreads the leaders over the hosts.
//!
//! Each group ranks its members by a hash of both ids (rendezvous hashing), and a leader hands over
//! to a member of higher rank. All hosts compute the same ranks, so they need no messages, and a
//! leadership never moves in a circle. The member of highest rank also stands first when its group
//! is new or has restarted, so that the group needs no random wait and no later hand-over.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_raft_core::multi::{GroupId, MultiRaft};
use quorate_raft_core::{Config, Raft, Role, Term};

use crate::health::Troubles;

/// The groups that are checked in one heartbeat interval.
const AT_ONCE: usize = 256;

/// Election timeouts for which a member leads before it hands over, and between two attempts.
/// Proposals fail during an attempt, and a host that shuts down must not get its groups back.
const PATIENCE: u32 = 10;

/// A restarted member stands this fraction of a heartbeat interval after its promises have ended,
/// because the others have started a little earlier or later.
const LATER_FRACTION: u32 = 8;

/// How often it stands, once in each heartbeat interval. Then it leaves the group to the timeouts.
const ATTEMPTS: u8 = 3;

pub(super) struct Spread {
    election_timeout: Duration,
    interval: Duration,
    patience: Duration,
    /// The groups that are led here, and when each may hand over.
    led: BTreeMap<GroupId, Instant>,
    /// The next check begins here.
    from: Bound<GroupId>,
    next_at: Instant,
    /// When restarted members stand, with their term at the start and the attempts that are left.
    restarted: BTreeMap<(Instant, GroupId), (Term, u8)>,
}

impl Spread {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            election_timeout: config.election_timeout,
            interval: config.heartbeat_interval,
            patience: config.election_timeout.saturating_mul(PATIENCE),
            led: BTreeMap::new(),
            from: Bound::Unbounded,
            next_at: Instant::ORIGIN,
            restarted: BTreeMap::new(),
        }
    }

    /// Lets a starting member stand early if it has the highest rank. If it cannot lead, the
    /// timeouts elect another one.
    pub(super) fn hasten_election(&mut self, group: GroupId, raft: &mut Raft, now: Instant) {
        let config = raft.config();
        let is_new = raft.term() == Term::ZERO;
        let members = if is_new {
            &config.founders
        } else {
            raft.membership()
        };
        let voters = members.members().iter().filter(|id| members.can_lead(**id));
        let is_first = voters.max_by_key(|id| rank(group, **id)) == Some(&config.id);
        if !is_first || !config.election_delay.is_zero() {
            return;
        }
        if is_new {
            // It stands as soon as it is admitted.
            let _ = raft.campaign(now);
        } else {
            // No member votes for an election timeout after its start.
            let at = now + self.election_timeout + self.interval / LATER_FRACTION;
            self.restarted.insert((at, group), (raft.term(), ATTEMPTS));
        }
    }

    /// Makes the election of up to `most` restarted members due, unless their group has a leader or
    /// an election. The cores then pace it like any other.
    pub(super) fn stand_when_due(&mut self, cores: &mut MultiRaft, most: usize, now: Instant) {
        for _ in 0..most {
            let Some(first) = self.restarted.first_entry().filter(|it| it.key().0 <= now) else {
                return;
            };
            let ((_, group), (term, attempts)) = first.remove_entry();
            let is_open = cores.with(group, now, |member| {
                member.term() == term
                    && member.leader().is_none()
                    && matches!(member.role(), Role::Follower | Role::PreCandidate)
            });
            if is_open != Ok(true) {
                continue;
            }
            cores.hasten_election(group, now);
            if attempts > 1 {
                let again = (now + self.interval, group);
                self.restarted.insert(again, (term, attempts - 1));
            }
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
        let stands_at = self.restarted.keys().next().map(|(at, _)| *at);
        let checks_at = (!self.led.is_empty()).then_some(self.next_at);
        stands_at.into_iter().chain(checks_at).min()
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

/// Hosts of all versions must agree on this.
fn rank(group: GroupId, member: NodeId) -> u64 {
    let group = SplitMix64::new(group.0).next_u64();
    SplitMix64::new(group ^ member.0).next_u64()
}

#[cfg(test)]
mod tests {
    use quorate_raft_core::multi::MultiConfig;
    use quorate_raft_core::{Identity, Recovered};

    use super::*;

    #[test]
    fn after_a_restart_the_first_member_stands_early_and_a_few_times() {
        let ids = [1, 2, 3].map(NodeId);
        let start = Instant::ORIGIN;
        let mut config = Config::new(ids[0], ids);
        // The random timers then expire long after the last attempt.
        config.election_timeout = Duration::from_secs(3_600);
        let mut common = Config::joining(ids[0]);
        common.election_timeout = config.election_timeout;
        let mut cores = MultiRaft::new(MultiConfig::new(common), 1, start).unwrap();
        let mut spread = Spread::new(&config);
        let groups = (0..30).map(GroupId);
        for group in groups.clone() {
            let mut recovered = Recovered::default();
            recovered.hard_state.term = Term(1);
            let identity = Identity::trusting_any_disk();
            let raft = Raft::new(config.clone(), recovered, identity, 1, start);
            let mut raft = raft.unwrap();
            spread.hasten_election(group, &mut raft, start);
            cores.insert(group, raft, start).unwrap();
        }
        let is_first = |group| ids.iter().all(|id| rank(group, *id) <= rank(group, ids[0]));
        let led = groups.clone().find(|group| is_first(*group)).unwrap();
        let commit = quorate_raft_core::Commit {
            term: Term(2),
            commit: quorate_raft_core::Index::ZERO,
        };
        let heard = cores.with(led, start, |member| {
            member.handle_message(ids[1], quorate_raft_core::Message::Commit(commit), start);
        });
        heard.unwrap();

        let first_at = spread.due().unwrap();
        assert!(first_at > start + config.election_timeout);
        assert!(first_at < start + config.election_timeout + config.heartbeat_interval);
        let mut now = start;
        while let Some(due) = spread.due() {
            now = due;
            spread.stand_when_due(&mut cores, 4, now);
            cores.handle_timeout(now);
        }
        for group in groups {
            let stood = cores.with(group, now, |member| member.counters().pre_votes);
            let hastened = is_first(group) && group != led;
            let expected = if hastened { 3 } else { 0 };
            assert_eq!(stood, Ok(expected), "{group}");
        }
    }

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
