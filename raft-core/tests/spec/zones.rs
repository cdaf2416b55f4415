//! Commits that wait for a second zone.

use crate::common::{Cluster, HEARTBEAT};
use quorate_clocks::NodeId;
use quorate_raft_core::{Cause, Commitment, Event, Index, Role};

/// A cluster of five. The members from `second` on are in another zone, which is cut off.
fn two_zones(second: u64) -> Cluster {
    let mut cluster = Cluster::with(5, |config| {
        let zone = |id| (NodeId(id), if id < second { 1 } else { 2 });
        config.zones = (1..=5).map(zone).collect();
    });
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.raft(1).commit(), Index(1));
    for id in second..=5 {
        cluster.isolate(id);
    }
    cluster.propose(1, "a");
    cluster.run(HEARTBEAT * 4);
    cluster
}

#[test]
fn an_entry_in_a_single_zone_is_not_committed() {
    let mut cluster = two_zones(4);
    assert_eq!(cluster.raft(1).commit(), Index(1));
    let now = cluster.now;
    let explained = cluster.raft(1).explain(now);
    let waits = Commitment::WaitsForZone {
        commit: Index(1),
        last: Index(2),
    };
    assert_eq!(explained.commit, waits);
    cluster.heal();
    cluster.run(HEARTBEAT * 8);
    assert_eq!(cluster.applied(4), ["a"]);
}

#[test]
fn a_lost_zone_can_be_ignored() {
    let mut cluster = two_zones(4);
    let now = cluster.now;
    cluster.raft(1).set_zones([].into(), now);
    assert_eq!(cluster.raft(1).commit(), Index(2));
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.applied(2), ["a"]);
}

/// A leader waits for the other zone to commit its own removal. When the zones are removed, it
/// steps down at once and reports it.
#[test]
fn a_leader_removed_by_a_zone_change_reports_it() {
    let mut cluster = two_zones(5);
    cluster
        .change(1, |change| change.remove(NodeId(1)))
        .unwrap();
    cluster.run(HEARTBEAT * 2);
    assert_eq!(cluster.raft(1).role(), Role::Leader);
    let now = cluster.now;
    cluster.raft(1).set_zones([].into(), now);
    assert_eq!(cluster.raft(1).role(), Role::Follower);
    cluster.drain(1);
    let is_told = |event: &Event| {
        matches!(
            event,
            Event::RoleChanged {
                role: Role::Follower,
                cause: Cause::Removed,
                ..
            }
        )
    };
    assert!(cluster.node(1).events.iter().any(is_told));
}
