//! How groups sleep and wake up.

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::{GroupId, MultiConfig, Parcel};
use quorate_raft_core::{Config, Membership, ReadError, Role, Term};
use quorate_test_kit::bound;

use super::mesh::Mesh;
use crate::common::private_number;

const GROUPS: u64 = 30;

/// All groups have a leader and sleep.
fn asleep() -> Mesh {
    let mut mesh = Mesh::new(3, GROUPS);
    mesh.run_until(5_000, |mesh| mesh.sleeps());
    mesh
}

fn beats(mesh: &Mesh) -> Vec<usize> {
    let parcels = mesh.sent.iter().map(|(_, transmit)| &transmit.message);
    parcels
        .map(|parcel| match parcel {
            Parcel::Beats(beats) => beats.len(),
            _ => panic!("a sleeping group sent a message: {parcel:?}"),
        })
        .collect()
}

#[test]
fn sleeping_groups_send_nothing() {
    let mut mesh = asleep();
    let before = mesh.counters();
    mesh.sent.clear();
    mesh.run(60_000);
    // Each of three nodes shows two others ten times per second that it is alive, whatever the
    // number of groups.
    let beats = beats(&mesh);
    assert!((3_590..=3_610).contains(&beats.len()), "{}", beats.len());
    assert_eq!(beats.iter().sum::<usize>(), 0);
    for (before, after) in before.iter().zip(mesh.counters()) {
        assert_eq!((before.woken, before.slept), (after.woken, after.slept));
    }
}

#[test]
fn a_node_alone_has_no_deadline_while_its_groups_sleep() {
    let mut mesh = Mesh::new(1, GROUPS);
    mesh.run_until(5_000, |mesh| mesh.sleeps());
    assert_eq!(mesh.node(1).multi.poll_timeout(), None);
    mesh.propose(GroupId(3), "x");
    assert!(mesh.has_applied(GroupId(3), &["x"]));
    mesh.run_until(5_000, |mesh| mesh.sleeps());
}

#[test]
fn a_command_wakes_its_group_and_no_other() {
    let mut mesh = asleep();
    mesh.propose(GroupId(7), "x = 1");
    mesh.run(1);
    assert!(mesh.has_applied(GroupId(7), &["x = 1"]));
    for counters in mesh.counters() {
        assert_eq!(counters.asleep, GROUPS - 1);
    }
    mesh.run_until(3_000, |mesh| mesh.sleeps());
    // The leader and its term are the same.
    let now = mesh.now;
    let term = mesh
        .node(1)
        .multi
        .with(GroupId(7), now, |group| group.term());
    assert_eq!(term.unwrap(), Term(1));
}

#[test]
fn reading_and_compacting_do_not_wake_a_group() {
    let mut mesh = asleep();
    let leader = mesh.leader(GroupId(7)).unwrap();
    let now = mesh.now;
    let node = &mut mesh.node(leader).multi;
    let start = node.with(GroupId(7), now, |group| {
        let applied = group.applied();
        group.compact(applied);
        group.status().start.index
    });
    let start = start.unwrap();
    assert!(start.0 > 0);
    assert_eq!(
        node.with(GroupId(7), now, |group| group.status().start.index),
        Ok(start)
    );
    assert!(mesh.sleeps());
    mesh.propose(GroupId(7), "x = 1");
    mesh.run(1);
    assert!(mesh.has_applied(GroupId(7), &["x = 1"]));
}

/// A lease starts at a round that a majority answered (thesis §6.4.1). A sleeping leader sends no
/// rounds.
#[test]
fn a_leader_that_slept_reads_on_a_lease_only_after_a_round() {
    let mut mesh = asleep();
    mesh.run(2_000);
    let leader = mesh.leader(GroupId(7)).unwrap();
    let now = mesh.now;
    let read = |mesh: &mut Mesh| {
        let now = mesh.now;
        let node = &mut mesh.node(leader).multi;
        node.with(GroupId(7), now, |group| group.lease_read(now))
            .unwrap()
    };
    assert_eq!(read(&mut mesh), Err(ReadError::NoLease));
    // Signs of life between nodes do not prolong a lease.
    assert_eq!(read(&mut mesh), Err(ReadError::NoLease));
    mesh.settle();
    assert_eq!(mesh.now, now);
    assert!(read(&mut mesh).is_ok());
}

/// The others have elected a new leader and committed a command. The old leader slept and could not
/// hear them.
#[test]
fn a_leader_that_was_replaced_in_its_sleep_reads_nothing() {
    let mut mesh = asleep();
    let old = mesh.leader(GroupId(7)).unwrap();
    for other in (1..=3).filter(|id| *id != old) {
        mesh.part(old, other);
    }
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    mesh.run_until(5_000, |mesh| {
        others
            .iter()
            .any(|id| mesh.role(*id, GroupId(7)) == Role::Leader)
    });
    mesh.propose(GroupId(7), "new");
    mesh.run(200);
    let now = mesh.now;
    let node = &mut mesh.node(old).multi;
    let read = node
        .with(GroupId(7), now, |group| group.lease_read(now))
        .unwrap();
    assert!(read.is_err(), "{read:?}");
    // It notices that the others are silent, and steps down.
    mesh.run(1_500);
    assert_ne!(mesh.role(old, GroupId(7)), Role::Leader);
}

#[test]
fn the_groups_of_a_node_that_dies_elect_others_and_sleep_again() {
    let mut mesh = asleep();
    let led: Vec<u64> = (1..=3)
        .map(|id| {
            let mut groups = (0..GROUPS).map(GroupId);
            groups
                .by_ref()
                .filter(|group| mesh.role(id, *group) == Role::Leader)
                .count() as u64
        })
        .collect();
    assert_eq!(led.iter().sum::<u64>(), GROUPS);
    let dead = 1 + led
        .iter()
        .position(|count| *count == *led.iter().max().unwrap())
        .unwrap() as u64;
    mesh.crash(dead);
    mesh.run_until(5_000, |mesh| {
        let mut groups = (0..GROUPS).map(GroupId);
        groups.all(|group| mesh.leader(group).is_some())
    });
    // A node that is down keeps no group awake.
    mesh.run_until(5_000, |mesh| mesh.sleeps());
    mesh.propose(GroupId(7), "while it is down");
    mesh.run_until(5_000, |mesh| mesh.sleeps());
    // The node returns, and is brought up to date.
    mesh.restart(dead);
    mesh.run_until(5_000, |mesh| {
        mesh.has_applied(GroupId(7), &["while it is down"])
    });
    mesh.run_until(5_000, |mesh| mesh.sleeps());
}

/// Awake groups treat the node as absent early. Sleeping groups must notice its silence all the
/// same.
#[test]
fn sleeping_groups_miss_a_dead_node_although_others_were_busy() {
    // The node dies at different times between two heartbeats.
    for wait in (100..200).step_by(bound(24, 3)) {
        let mut mesh = asleep();
        mesh.delay = Duration::from_millis(1);
        let led_by = |mesh: &mut Mesh, id: u64| {
            let mut groups = (0..GROUPS).map(GroupId);
            groups.find(|group| mesh.role(id, *group) == Role::Leader)
        };
        let [busy, also_busy, idle] = [1, 2, 3].map(|id| led_by(&mut mesh, id).unwrap());
        mesh.propose(busy, "x = 1");
        mesh.propose(also_busy, "x = 1");
        mesh.run(wait);
        mesh.crash(3);
        mesh.run(5_000);
        assert!(mesh.leader(idle).is_some(), "{wait}");
        let survivors = &mesh.counters()[..2];
        assert!(survivors.iter().all(|node| node.silences == 1), "{wait}");
    }
}

#[test]
fn a_node_that_was_cut_off_is_brought_up_to_date() {
    let mut mesh = asleep();
    let leader = mesh.leader(GroupId(7)).unwrap();
    let cut = leader % 3 + 1;
    let third = 6 - leader - cut;
    mesh.part(cut, leader);
    mesh.part(cut, third);
    mesh.run(1_000);
    mesh.propose(GroupId(7), "missed");
    mesh.run(5_000);
    let others = [leader, third];
    assert!(
        others
            .iter()
            .all(|id| mesh.node(*id).multi.counters().asleep == GROUPS)
    );
    mesh.cut.clear();
    mesh.run_until(5_000, |mesh| mesh.has_applied(GroupId(7), &["missed"]));
    mesh.run_until(5_000, |mesh| mesh.sleeps());
}

/// Nodes recognise a restart that is faster than an election timeout by the node's new incarnation.
#[test]
fn a_leader_that_restarts_at_once_is_noticed() {
    let mut mesh = asleep();
    let leader = mesh.leader(GroupId(7)).unwrap();
    mesh.crash(leader);
    mesh.restart(leader);
    mesh.run_until(5_000, |mesh| mesh.leader(GroupId(7)).is_some());
    mesh.propose(GroupId(7), "x = 1");
    mesh.run_until(1_000, |mesh| mesh.has_applied(GroupId(7), &["x = 1"]));
    mesh.run_until(5_000, |mesh| mesh.sleeps());
}

#[test]
fn a_restart_with_a_repeated_seed_is_announced() {
    let mut mesh = asleep();
    let announced = |mesh: &mut Mesh| {
        mesh.node(1).incarnation = 5;
        mesh.restart(1);
        mesh.sent.clear();
        mesh.run(3_000);
        let mut sent = mesh.sent.iter().filter(|(from, _)| *from == NodeId(1));
        let (_, beats) = sent
            .find(|(_, it)| matches!(it.message, Parcel::Beats(_)))
            .unwrap();
        private_number(beats, "incarnation")
    };
    assert_ne!(announced(&mut mesh), announced(&mut mesh));
}

/// No member of the old leader's node can wake the followers.
#[test]
fn a_leader_whose_node_restarts_without_it_is_noticed() {
    let mut mesh = asleep();
    let leader = mesh.leader(GroupId(7)).unwrap();
    mesh.crash(leader);
    mesh.restart_empty(leader);
    let follower = leader % 3 + 1;
    mesh.run_until(5_000, |mesh| {
        !mesh.node(follower).multi.is_asleep(GroupId(7))
    });
    mesh.run_until(5_000, |mesh| mesh.leader(GroupId(7)).is_some());
}

/// A learner never stands for election. Only its leader can notice that it must catch up.
#[test]
fn a_learner_that_returns_is_brought_up_to_date() {
    let founders = Membership::of_voters([1, 2].map(NodeId)).unwrap();
    let founders = founders.with_learners([NodeId(3)]).unwrap();
    let config = MultiConfig::new(Config::joining(NodeId(0)));
    let mut mesh = Mesh::founded(founders, GROUPS, config);
    mesh.run_until(5_000, |mesh| mesh.sleeps());
    mesh.part(3, 1);
    mesh.part(3, 2);
    mesh.run(1_000);
    mesh.propose(GroupId(7), "missed");
    mesh.run(5_000);
    let voters = [1, 2];
    assert!(
        voters
            .iter()
            .all(|id| mesh.node(*id).multi.counters().asleep == GROUPS)
    );
    mesh.cut.clear();
    mesh.run_until(2_000, |mesh| mesh.has_applied(GroupId(7), &["missed"]));
    mesh.run_until(5_000, |mesh| mesh.sleeps());
}

/// A member with unpolled events must not sleep.
#[test]
fn a_follower_whose_application_lags_keeps_its_group_awake() {
    let mut mesh = asleep();
    let leader = mesh.leader(GroupId(7)).unwrap();
    let follower = leader % 3 + 1;
    mesh.node(follower).is_slow = true;
    mesh.propose(GroupId(7), "x = 1");
    let slept = mesh.node(leader).multi.counters().slept;
    mesh.run(10_000);
    assert_eq!(mesh.node(leader).multi.counters().slept, slept);
    mesh.node(follower).is_slow = false;
    mesh.run_until(3_000, |mesh| mesh.sleeps());
}

/// The first replies are late. The leader must wait for them for a whole election timeout.
#[test]
fn a_waking_leader_does_not_step_down_at_once() {
    let mut mesh = asleep();
    mesh.run(5_000);
    let leader = mesh.leader(GroupId(7)).unwrap();
    mesh.lose = Some(|_, _| true);
    mesh.propose(GroupId(7), "x = 1");
    mesh.run(300);
    mesh.lose = None;
    mesh.run_until(1_000, |mesh| mesh.has_applied(GroupId(7), &["x = 1"]));
    assert_eq!(mesh.leader(GroupId(7)), Some(leader));
    let now = mesh.now;
    let node = &mut mesh.node(leader).multi;
    assert_eq!(
        node.with(GroupId(7), now, |group| group.term()),
        Ok(Term(1))
    );
}

/// A follower sleeps, but its reply is lost. The leader asks again, and no election begins.
#[test]
fn groups_sleep_despite_lost_replies() {
    let mut mesh = Mesh::new(3, GROUPS);
    // A quarter of all heartbeats and replies is lost.
    mesh.lose = Some(|from, transmit| {
        use std::hash::{DefaultHasher, Hash, Hasher};
        let mut hasher = DefaultHasher::new();
        (from, transmit).hash(&mut hasher);
        matches!(transmit.message, Parcel::Beats(_)) && hasher.finish().is_multiple_of(4)
    });
    mesh.run(10_000);
    mesh.lose = None;
    mesh.run_until(10_000, |mesh| mesh.sleeps());
    for group in (0..GROUPS).map(GroupId) {
        mesh.propose(group, "x");
        mesh.run(1);
        assert!(mesh.has_applied(group, &["x"]));
    }
}

/// A command wakes one follower, and its wake-up for the leader is lost.
#[test]
fn a_follower_that_wakes_alone_deposes_no_leader() {
    let mut mesh = asleep();
    let leader = mesh.leader(GroupId(7)).unwrap();
    let follower = leader % 3 + 1;
    mesh.lose =
        Some(|_, transmit| matches!(&transmit.message, Parcel::Beats(beats) if !beats.is_empty()));
    let now = mesh.now;
    let node = &mut mesh.node(follower).multi;
    let refused = node.with(GroupId(7), now, |group| {
        group.propose(Bytes::from_static(b"x"), now)
    });
    assert!(refused.unwrap().is_err());
    mesh.settle();
    mesh.lose = None;
    mesh.run(3_000);
    let now = mesh.now;
    for id in 1..=3 {
        let status = mesh
            .node(id)
            .multi
            .with(GroupId(7), now, |group| group.status());
        let status = status.unwrap();
        assert_eq!(
            (status.term, status.leader),
            (Term(1), Some(NodeId(leader)))
        );
    }
    mesh.run_until(3_000, |mesh| mesh.sleeps());
}

#[test]
fn a_follower_that_reads_wakes_its_leader_at_once() {
    let mut mesh = asleep();
    let leader = mesh.leader(GroupId(7)).unwrap();
    let follower = leader % 3 + 1;
    let now = mesh.now;
    let node = &mut mesh.node(follower).multi;
    node.with(GroupId(7), now, |group| group.read_anywhere(now))
        .unwrap()
        .unwrap();
    mesh.node(follower).events.clear();
    mesh.settle();
    let events = &mesh.node(follower).events;
    let ready = |event: &_| {
        matches!(
            event,
            quorate_raft_core::multi::MultiEvent::Group {
                group: GroupId(7),
                event: quorate_raft_core::Event::ReadReady { .. }
            }
        )
    };
    assert!(events.iter().any(ready), "{events:?}");
}

#[test]
fn groups_stay_awake_while_used_or_if_sleep_is_disabled() {
    let mut config = MultiConfig::new(Config::joining(NodeId(0)));
    config.hibernate_after = None;
    let mut mesh = Mesh::with(3, 5, config);
    mesh.run(10_000);
    assert!(mesh.counters().iter().all(|counters| counters.slept == 0));
    let mut mesh = Mesh::new(3, 5);
    mesh.run(1_000);
    for _ in 0..100 {
        for group in (0..5).map(GroupId) {
            if let Some(leader) = mesh.leader(group) {
                let now = mesh.now;
                let node = &mut mesh.node(leader).multi;
                // A lease read adds nothing to the log, but counts as use.
                let _ = node.with(group, now, |group| group.lease_read(now));
            }
        }
        mesh.run(100);
    }
    assert!(mesh.counters().iter().all(|counters| counters.slept == 0));
}

#[test]
fn the_followers_of_a_removed_leader_wake() {
    let mut mesh = asleep();
    let leader = mesh.leader(GroupId(7)).unwrap();
    let now = mesh.now;
    mesh.node(leader).multi.remove(GroupId(7), now).unwrap();
    mesh.settle();
    mesh.run_until(5_000, |mesh| mesh.leader(GroupId(7)).is_some());
    assert!(mesh.now.since(now) < Duration::from_secs(4));
}

/// A round trip takes one and a half heartbeat intervals, so there is always an unanswered round.
#[test]
fn groups_whose_members_are_far_apart_sleep_too() {
    let mut mesh = Mesh::new(3, GROUPS);
    mesh.delay = Duration::from_millis(75);
    mesh.run_until(10_000, |mesh| mesh.sleeps());
    let before = mesh.counters();
    mesh.run(10_000);
    assert_eq!(mesh.counters()[0].woken, before[0].woken);
}

#[test]
fn dozing_groups_get_leases_and_miss_a_dead_leader() {
    let mut config = MultiConfig::new(Config::joining(NodeId(0)));
    config.hibernate_after = None;
    for delay in [0, 75] {
        let mut mesh = Mesh::with(3, GROUPS, config.clone());
        mesh.delay = Duration::from_millis(delay);
        mesh.run(10_000);
        let before = mesh.counters();
        assert!(before.iter().all(|counters| counters.dozed >= GROUPS));
        mesh.run(10_000);
        assert_eq!(mesh.counters(), {
            let mut after = before;
            for (after, now) in after.iter_mut().zip(mesh.counters()) {
                after.parcels = now.parcels;
                after.beats = now.beats;
            }
            after
        });
        let leader = mesh.leader(GroupId(7)).unwrap();
        let follower = leader % 3 + 1;
        let now = mesh.now;
        let node = &mut mesh.node(follower).multi;
        let current = node.with(GroupId(7), now, |group| group.current_as_of());
        let (at, _) = current.unwrap().unwrap();
        assert!(now.since(at) <= Duration::from_millis(300 + 4 * delay));
        mesh.lease(leader, GroupId(7));
        mesh.crash(leader);
        mesh.run_until(3_000, |mesh| {
            (0..GROUPS).all(|group| mesh.leader(GroupId(group)).is_some())
        });
    }
}

/// The call must return.
#[test]
fn the_latest_instant_is_harmless() {
    let mut mesh = Mesh::new(3, GROUPS);
    mesh.run(1_000);
    let node = &mut mesh.node(1).multi;
    node.handle_timeout(Instant::MAX);
    node.handle_timeout(Instant::MAX);
    assert!(node.poll_timeout().is_some());
}
