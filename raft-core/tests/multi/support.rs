//! Quiet groups that share the heartbeats of their nodes behave like others.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::Role;
use quorate_raft_core::multi::{GroupId, MultiConfig, Parcel};
use quorate_raft_core::{Config, Membership, Term};

use super::mesh::Mesh;

const GROUPS: u64 = 30;

fn config(hibernate_after: Option<Duration>) -> MultiConfig {
    let mut config = MultiConfig::new(Config::joining(NodeId(0)));
    config.hibernate_after = hibernate_after;
    config
}

/// All groups have leaders and share heartbeats. They never sleep.
fn quiet(nodes: u64) -> Mesh {
    let mut mesh = Mesh::with(nodes, GROUPS, config(None));
    mesh.run_until(5_000, |mesh| supported(mesh) == GROUPS);
    mesh
}

/// How often a group began to share heartbeats.
fn supported(mesh: &Mesh) -> u64 {
    let counters = mesh.counters();
    counters.iter().map(|counters| counters.supported).sum()
}

fn groups() -> impl Iterator<Item = GroupId> {
    (0..GROUPS).map(GroupId)
}

fn leaders(mesh: &mut Mesh) -> Vec<Option<u64>> {
    groups().map(|group| mesh.leader(group)).collect()
}

fn term(mesh: &mut Mesh, id: u64, group: GroupId) -> Term {
    let now = mesh.now;
    let node = &mut mesh.node(id).multi;
    node.with(group, now, |group| group.term()).unwrap()
}

/// The leader of a group, and one of its followers.
fn pair(mesh: &mut Mesh, group: GroupId) -> (u64, u64) {
    let leader = mesh.leader(group).unwrap();
    (leader, leader % 3 + 1)
}

/// The age of the newest round that a quorum has answered. Asking does not wake the group.
fn confirmed_ago(mesh: &mut Mesh, leader: u64, group: GroupId) -> Duration {
    let now = mesh.now;
    let node = &mut mesh.node(leader).multi;
    let current = node.with(group, now, |it| it.current_as_of()).unwrap();
    now.since(current.unwrap().0)
}

#[test]
fn quiet_groups_share_one_heartbeat() {
    let mut mesh = quiet(3);
    let before = leaders(&mut mesh);
    mesh.run(500);
    mesh.sent.clear();
    mesh.run(10_000);
    // Each of three nodes sends two others a round and a reply ten times per second, whatever the
    // number of groups.
    let beats = mesh
        .sent
        .iter()
        .map(|(_, transmit)| match &transmit.message {
            Parcel::Beats(beats) => beats.len(),
            other => panic!("{other:?}"),
        });
    assert_eq!(beats.sum::<usize>(), 100 * 3 * 4);
    assert_eq!(supported(&mesh), GROUPS);
    assert_eq!(leaders(&mut mesh), before);
}

#[test]
fn a_leader_is_idle_with_its_followers_only_while_its_status_shows_them_active() {
    let mut mesh = quiet(3);
    let group = GroupId(0);
    let (leader, follower) = pair(&mut mesh, group);
    let look = |mesh: &mut Mesh| {
        let now = mesh.now;
        let node = &mut mesh.node(leader).multi;
        let peers = node.with(group, now, |it| it.status().peers).unwrap();
        let is_idle = node.is_idle_with(group, peers.iter().map(|it| it.id));
        assert!(!is_idle || peers.iter().all(|it| it.active), "{peers:?}");
        is_idle
    };
    mesh.run_until(1_000, look);
    mesh.crash(follower);
    for _ in 0..500 {
        mesh.run(10);
        look(&mut mesh);
    }
    assert!(!look(&mut mesh));
    mesh.restart(follower);
    mesh.run_until(5_000, look);
}

#[test]
fn a_quiet_leader_always_has_a_recent_answer() {
    let mut mesh = quiet(3);
    for _ in 0..100 {
        mesh.run(17);
        for group in groups() {
            let leader = mesh.leader(group).unwrap();
            assert!(confirmed_ago(&mut mesh, leader, group) < Duration::from_millis(190));
        }
    }
    assert_eq!(supported(&mesh), GROUPS);
}

#[test]
fn a_command_wakes_only_its_group() {
    let mut mesh = quiet(3);
    mesh.propose(GroupId(7), "x = 1");
    mesh.run(1);
    assert!(mesh.has_applied(GroupId(7), &["x = 1"]));
    mesh.run_until(2_000, |mesh| supported(mesh) == GROUPS + 1);
    mesh.run(5_000);
    assert_eq!(supported(&mesh), GROUPS + 1);
}

/// The node stays alive and keeps leading its other groups.
#[test]
fn a_removed_leader_is_missed_although_its_node_is_alive() {
    let mut mesh = quiet(3);
    let group = GroupId(7);
    let (leader, _) = pair(&mut mesh, group);
    let before = leaders(&mut mesh);
    let now = mesh.now;
    mesh.node(leader).multi.remove(group, now).unwrap();
    mesh.run_until(2_500, |mesh| mesh.leader(group).is_some());
    for (other, before) in groups().zip(before) {
        if other != group {
            assert_eq!(mesh.leader(other), before);
        }
    }
}

#[test]
fn the_removal_of_a_leader_is_told_until_it_is_heard() {
    let mut mesh = quiet(3);
    let group = GroupId(7);
    let (leader, _) = pair(&mut mesh, group);
    let now = mesh.now;
    mesh.node(leader).multi.remove(group, now).unwrap();
    mesh.lose = Some(|_, _| true);
    mesh.run(150);
    mesh.lose = None;
    mesh.run_until(2_500, |mesh| mesh.leader(group).is_some());
}

#[test]
fn leaders_without_a_quorum_step_down() {
    let mut mesh = quiet(3);
    let (cut, _) = pair(&mut mesh, GroupId(7));
    for other in (1..=3).filter(|id| *id != cut) {
        mesh.part(cut, other);
    }
    mesh.run(1_100);
    for group in groups() {
        assert_ne!(mesh.role(cut, group), Role::Leader, "{group}");
    }
    mesh.run_until(3_000, |mesh| leaders(mesh).iter().all(Option::is_some));
    mesh.cut.clear();
    let before = supported(&mesh);
    mesh.run_until(5_000, |mesh| supported(mesh) >= before + GROUPS);
}

/// One of two followers is enough for a quorum and a lease.
#[test]
fn leaders_that_lose_one_follower_keep_leading() {
    let mut mesh = quiet(3);
    let group = GroupId(7);
    let (leader, follower) = pair(&mut mesh, group);
    let before = term(&mut mesh, leader, group);
    mesh.crash(follower);
    for _ in 0..300 {
        mesh.run(10);
        assert!(confirmed_ago(&mut mesh, leader, group) < Duration::from_millis(490));
    }
    mesh.lease(leader, group);
    assert_eq!(term(&mut mesh, leader, group), before);
    mesh.restart(follower);
    mesh.run(3_000);
    assert_eq!(term(&mut mesh, leader, group), before);
}

/// The number of heartbeats, replies and changes in one second.
fn beats_in_a_second(mesh: &mut Mesh) -> usize {
    mesh.sent.clear();
    mesh.run(1_000);
    let beats = mesh
        .sent
        .iter()
        .map(|(from, transmit)| match &transmit.message {
            Parcel::Beats(beats) => beats.len(),
            // A learner that is cut off asks for its leader.
            Parcel::Group {
                message: quorate_raft_core::Message::Greeting(_),
                ..
            } if mesh.cut.contains(&(*from, transmit.to)) => 0,
            other => panic!("{other:?}"),
        });
    beats.sum()
}

#[test]
fn groups_share_heartbeats_while_a_node_is_down() {
    let mut mesh = quiet(3);
    mesh.crash(3);
    mesh.run_until(5_000, |mesh| leaders(mesh).iter().all(Option::is_some));
    mesh.run(3_000);
    // Two nodes send each other a round and a reply ten times per second.
    assert_eq!(beats_in_a_second(&mut mesh), 10 * 4);
    let leader = mesh.leader(GroupId(7)).unwrap();
    mesh.lease(leader, GroupId(7));
    mesh.propose(GroupId(7), "missed");
    mesh.run(3_000);
    mesh.restart(3);
    mesh.run_until(2_000, |mesh| mesh.has_applied(GroupId(7), &["missed"]));
    mesh.run(3_000);
    // The restarted node leads no group, so it sends only replies.
    assert_eq!(beats_in_a_second(&mut mesh), 10 * 2 * 4);
}

/// A learner never stands for election. Only its leader can notice that it must catch up.
#[test]
fn a_learner_that_was_away_is_brought_up_to_date() {
    let founders = Membership::of_voters([1, 2].map(NodeId)).unwrap();
    let founders = founders.with_learners([NodeId(3)]).unwrap();
    let mut mesh = Mesh::founded(founders, GROUPS, config(None));
    mesh.run_until(5_000, |mesh| supported(mesh) == GROUPS);
    mesh.part(3, 1);
    mesh.part(3, 2);
    mesh.run(1_000);
    mesh.propose(GroupId(7), "missed");
    mesh.run(3_000);
    assert_eq!(beats_in_a_second(&mut mesh), 10 * 4);
    mesh.cut.clear();
    mesh.run_until(1_000, |mesh| mesh.has_applied(GroupId(7), &["missed"]));
}

#[test]
fn the_groups_of_a_node_that_dies_elect_others() {
    let mut mesh = quiet(3);
    let (dead, _) = pair(&mut mesh, GroupId(7));
    mesh.crash(dead);
    mesh.run_until(3_000, |mesh| leaders(mesh).iter().all(Option::is_some));
}

/// It restarts faster than an election timeout.
#[test]
fn a_node_that_restarts_at_once_supports_nothing() {
    for restarts in 1..=3 {
        let mut mesh = quiet(3);
        mesh.crash(restarts);
        mesh.restart(restarts);
        mesh.run_until(3_000, |mesh| leaders(mesh).iter().all(Option::is_some));
        let before = supported(&mesh);
        mesh.run_until(3_000, |mesh| supported(mesh) > before);
        mesh.propose(GroupId(7), "x = 1");
        mesh.run_until(1_000, |mesh| mesh.has_applied(GroupId(7), &["x = 1"]));
    }
}

/// The follower hears its leader, but the leader does not hear the follower.
#[test]
fn a_link_that_works_one_way_keeps_the_leader() {
    let mut mesh = quiet(3);
    let group = GroupId(7);
    let (leader, follower) = pair(&mut mesh, group);
    let before = term(&mut mesh, leader, group);
    mesh.cut.insert((NodeId(follower), NodeId(leader)));
    mesh.run(5_000);
    assert_eq!(mesh.leader(group), Some(leader));
    assert_eq!(term(&mut mesh, leader, group), before);
    mesh.cut.clear();
    mesh.propose(group, "x = 1");
    mesh.run_until(2_000, |mesh| mesh.has_applied(group, &["x = 1"]));
}

#[test]
fn quiet_groups_sleep_when_it_is_time() {
    let mut mesh = Mesh::with(3, GROUPS, config(Some(Duration::from_secs(4))));
    mesh.run(3_000);
    assert_eq!(supported(&mesh), GROUPS);
    assert!(mesh.counters().iter().all(|counters| counters.asleep == 0));
    // All sleep at the first attempt. The last group was used after a second.
    mesh.run(2_500);
    assert!(mesh.sleeps());
    assert_eq!(supported(&mesh), GROUPS);
    mesh.run(5_000);
    assert!(mesh.sleeps());
}

#[test]
fn a_quiet_node_alone_has_no_deadline() {
    let mut mesh = quiet(1);
    mesh.run(200);
    assert_eq!(mesh.node(1).multi.poll_timeout(), None);
    mesh.run(5_000);
    let now = mesh.now;
    let node = &mut mesh.node(1).multi;
    let read = node.with(GroupId(7), now, |group| group.lease_read(now));
    assert!(read.unwrap().is_ok());
    mesh.propose(GroupId(7), "x = 1");
    assert!(mesh.has_applied(GroupId(7), &["x = 1"]));
}

/// With small messages, support begins for a few groups at a time.
#[test]
fn small_messages_are_enough() {
    for max_beats in [1, 2, 5] {
        let mut config = config(None);
        config.max_beats = max_beats;
        let mut mesh = Mesh::with(3, GROUPS, config);
        mesh.run(10_000);
        assert_eq!(supported(&mesh) >= GROUPS, max_beats > 2, "{max_beats}");
        mesh.sent.clear();
        for group in groups() {
            mesh.propose(group, "x");
        }
        mesh.run(10_000);
        assert!(groups().all(|group| mesh.has_applied(group, &["x"])));
        let lens = mesh
            .sent
            .iter()
            .map(|(_, transmit)| match &transmit.message {
                Parcel::Beats(beats) => beats.len(),
                _ => 0,
            });
        assert!(lens.max() <= Some(max_beats));
    }
}
