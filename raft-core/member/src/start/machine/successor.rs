//! Noticing that a recovery has given up this node.
//!
//! The core learns that only from a greeting, and greetings are routed by node id. None arrives
//! once a new node has taken the id. So a node asks for cards by address, as soon as its Raft node
//! runs. It does so beside the actions of the start, because a request for a vote can take long.
//!
//! A node keeps asking under a leader: the lost nodes can have elected one, and a follower cannot
//! tell that a voter is silent.

use std::time::Duration;

use quorate_raft_node::NodeStatus;

use super::{Card, Phase, Standing, Start};

/// The time from one round of questions to the next, for a node without a leader.
const LEADERLESS_INTERVAL: Duration = Duration::from_millis(500);
/// The same for a node with a leader.
const INTERVAL: Duration = Duration::from_secs(3);

/// One round of questions for a successor of this node's cluster.
#[derive(Debug, Eq, PartialEq)]
pub(crate) struct Round {
    /// Each with whether to ask all addresses of its name.
    pub(crate) addresses: Vec<(String, bool)>,
    /// From the beginning of this round to that of the next one.
    pub(crate) interval: Duration,
}

impl Start {
    /// `recorded` are the addresses of the other members.
    pub(crate) fn successor_round(&self, node: &Standing, mut recorded: Vec<String>) -> Round {
        let mut addresses = Vec::new();
        if node.cluster.id.is_some() {
            let seeds = self.plan.contacts();
            recorded.retain(|address| !address.is_empty() && !seeds.contains(address));
            addresses.extend(seeds.into_iter().map(|it| (it, self.plan.is_manual())));
            addresses.extend(recorded.into_iter().map(|it| (it, false)));
        }
        let interval = if node.cluster.has_leader {
            INTERVAL
        } else {
            LEADERLESS_INTERVAL
        };
        Round {
            addresses,
            interval,
        }
    }
}

impl Card {
    /// A copy of a group has no start machine, and so no process.
    pub(crate) fn of_group(node: &NodeStatus) -> Self {
        Self {
            id: Some(node.raft.id),
            process: None,
            phase: Phase::Member(Standing::of(node).cluster),
            seats: seats_after_recovery(node),
        }
    }

    /// Whether this card proves that a recovery has given up `node`.
    ///
    /// The verdict is saved, so each part needs proof. Without a leader, the recovery may have been
    /// abandoned. A survivor has the old cluster id until it hears of the recovery, and only its
    /// seat tells it from a lost node.
    pub(crate) fn supersedes(&self, node: &Standing) -> bool {
        let ours = node.cluster;
        let (Phase::Member(theirs), Some(seats), Some(disk)) = (self.phase, &self.seats, ours.disk)
        else {
            return false;
        };
        let is_successor = ours.id.is_some() && theirs.previous == ours.id && theirs.id != ours.id;
        is_successor && theirs.has_leader && !seats.contains(&short_disk(disk))
    }
}

/// The value of [`Card::seats`].
pub(crate) fn seats_after_recovery(node: &NodeStatus) -> Option<Vec<u32>> {
    let raft = &node.raft;
    let members = &raft.membership;
    // A new member has the id at once, but first receives the memberships from before the recovery.
    let has_recovery = raft.previous_cluster.is_some() && members.cluster() == raft.cluster;
    let disks = members.contacts().iter().filter_map(|(_, it)| it.disk);
    // The last status of a stopped node can still name a leader.
    (has_recovery && !node.stopped).then(|| disks.map(|disk| short_disk(disk.0)).collect())
}

/// A card must fit into a header. After a collision, a lost disk counts as kept.
const fn short_disk(disk: u128) -> u32 {
    disk as u32
}

#[cfg(test)]
mod tests {
    use quorate_clocks::Instant;

    use super::super::tests::manual;
    use super::super::{Action, Cluster, Disk, Event, Kind, Refusal};
    use super::*;

    /// On disk 1, in cluster 7.
    fn old_node() -> Standing {
        let mut node = Standing::default();
        node.cluster.id = Some(7);
        node.cluster.disk = Some(1);
        node
    }

    fn card(previous: Option<u32>, has_leader: bool, seats: Option<Vec<u32>>) -> Card {
        let phase = Phase::Member(Cluster {
            id: Some(9),
            previous,
            has_leader,
            ..Cluster::default()
        });
        Card {
            id: None,
            process: None,
            phase,
            seats,
        }
    }

    #[test]
    fn only_a_successor_with_a_leader_and_without_this_disk_supersedes() {
        assert!(card(Some(7), true, Some(vec![3])).supersedes(&old_node()));
        for (case, other) in [
            ("abandoned", card(Some(7), false, Some(vec![3]))),
            ("kept", card(Some(7), true, Some(vec![1, 3]))),
            ("unknown seats", card(Some(7), true, None)),
            ("another predecessor", card(Some(8), true, Some(vec![3]))),
        ] {
            assert!(!other.supersedes(&old_node()), "{case}");
        }
        let mut empty = old_node();
        empty.cluster.id = None;
        assert!(!card(None, true, Some(vec![3])).supersedes(&empty));
    }

    #[test]
    fn a_card_without_seats_is_that_of_release_0_1_2() {
        let text = r#"{"id":3,"process":null,"phase":"Loading"}"#;
        let card: Card = serde_json::from_str(text).unwrap();
        assert_eq!(card.seats, None);
        assert_eq!(serde_json::to_string(&card).unwrap(), text);
    }

    #[test]
    fn a_member_asks_its_seeds_and_the_recorded_addresses_also_under_a_leader() {
        let start = Start::new(manual(Kind::Member, 1), 0);
        let recorded = || Vec::from(["at-2", "", "seeds"].map(String::from));
        let expected = [("seeds".to_owned(), true), ("at-2".to_owned(), false)];
        let mut node = old_node();
        for has_leader in [false, true] {
            node.cluster.has_leader = has_leader;
            assert_eq!(start.successor_round(&node, recorded()).addresses, expected);
        }
        let of_empty = start.successor_round(&Standing::default(), recorded());
        assert_eq!(of_empty.addresses, []);
    }

    #[test]
    fn a_saved_verdict_ends_the_start_although_the_node_replaces_itself() {
        let mut start = Start::new(manual(Kind::Service, 1), 0);
        start.poll_action();
        start.handle(Event::Opened(Disk::Superseded), None, Instant::ORIGIN);
        assert_eq!(start.actions, [Action::Stop(Refusal::Superseded)]);
    }
}
