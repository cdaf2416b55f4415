//! Groups replace the leaders of a node that has stopped, and keep their promises, in whatever
//! state they rest.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::{GroupId, MultiConfig, Parcel};
use quorate_raft_core::{Config, Term};

use super::mesh::Mesh;
use crate::common::{is_lease_setting, private_number};

const GROUPS: u64 = 30;

#[derive(Clone, Copy, Debug)]
enum Rest {
    /// Directly after many commands.
    Awake,
    /// Soon after a command. Each group still has its own heartbeats.
    Dozing,
    /// The groups share the heartbeats of their nodes.
    Supported,
    Asleep,
}

const RESTS: [Rest; 4] = [Rest::Awake, Rest::Dozing, Rest::Supported, Rest::Asleep];

fn groups() -> impl Iterator<Item = GroupId> {
    (0..GROUPS).map(GroupId)
}

/// Also returns the groups that n1 leads.
fn resting(rest: Rest) -> (Mesh, Vec<GroupId>) {
    resting_with(rest, 500, |_| {})
}

fn resting_with(rest: Rest, timeout_ms: u64, prepare: fn(&mut Mesh)) -> (Mesh, Vec<GroupId>) {
    let mut config = MultiConfig::new(Config::joining(NodeId(0)));
    config.groups.election_timeout = Duration::from_millis(timeout_ms);
    if !matches!(rest, Rest::Asleep) {
        config.hibernate_after = None;
    }
    let mut mesh = Mesh::with(3, GROUPS, config);
    prepare(&mut mesh);
    mesh.run(timeout_ms * 10);
    // A call may wake a group, so it goes to a copy.
    let now = mesh.now;
    let mut n1 = mesh.node(1).multi.clone();
    let leads = |group: &GroupId| n1.with(*group, now, |it| it.leader()) == Ok(Some(NodeId(1)));
    let led = Vec::from_iter(groups().filter(leads));
    assert!(led.len() >= 4, "{led:?}");
    let supported: u64 = mesh.counters().iter().map(|it| it.supported).sum();
    match rest {
        Rest::Awake => {
            // A member dozes at most twelve times in a heartbeat interval.
            let commands = led.iter().flat_map(|group| [*group; 13]);
            commands.for_each(|group| mesh.propose(group, "x"));
        }
        Rest::Dozing => {
            groups().for_each(|group| mesh.propose(group, "x"));
            mesh.run(200);
        }
        Rest::Supported => assert_eq!(supported, GROUPS),
        Rest::Asleep => assert!(mesh.sleeps()),
    }
    (mesh, led)
}

fn hint(mesh: &mut Mesh, followers: &[u64]) {
    let now = mesh.now;
    for &id in followers {
        mesh.node(id).multi.handle_stopped(NodeId(1), now);
    }
}

/// The groups' terms and leaders as a node sees them, without waking its groups.
fn seen(mesh: &mut Mesh, id: u64, groups: &[GroupId]) -> Vec<(Term, Option<NodeId>)> {
    let now = mesh.now;
    let mut copy = mesh.node(id).multi.clone();
    let look = |group: &GroupId| copy.with(*group, now, |it| (it.term(), it.leader()));
    groups.iter().map(look).map(Result::unwrap).collect()
}

/// Runs until n2 knows a new leader of each group, and returns these leaders.
fn successors(mesh: &mut Mesh, led: &[GroupId], limit: Duration) -> BTreeSet<NodeId> {
    let is_new = |(_, leader): &(Term, Option<NodeId>)| leader.is_some_and(|id| id != NodeId(1));
    mesh.run_until(limit.as_millis() as u64, |mesh| {
        seen(mesh, 2, led).iter().all(is_new)
    });
    seen(mesh, 2, led).iter().filter_map(|it| it.1).collect()
}

#[test]
fn by_default_the_groups_have_new_leaders_within_a_heartbeat() {
    for rest in RESTS {
        let (mut mesh, led) = resting(rest);
        let others = Vec::from_iter(groups().filter(|group| !led.contains(group)));
        let before = seen(&mut mesh, 2, &others);
        mesh.crash(1);
        hint(&mut mesh, &[2, 3]);
        let heartbeat = mesh.config.groups.heartbeat_interval;
        let leaders = successors(&mut mesh, &led, heartbeat);
        assert_eq!(leaders, [2, 3].map(NodeId).into(), "{rest:?}");
        assert_eq!(seen(&mut mesh, 2, &others), before, "{rest:?}");
    }
}

/// Lets n1 take a lease in these groups, and returns the end of the longest one.
fn lease_end(mesh: &mut Mesh, led: &[GroupId]) -> Instant {
    let ends = led.iter().map(|group| mesh.lease(1, *group));
    ends.max().unwrap()
}

/// Cuts n1 off, and shows that no hint begins an election in its groups before `end`.
fn assert_bound_until(mesh: &mut Mesh, led: &[GroupId], end: Instant) {
    let terms = |mesh: &mut Mesh| Vec::from_iter(seen(mesh, 2, led).iter().map(|it| it.0));
    let before = terms(mesh);
    mesh.part(1, 2);
    mesh.part(1, 3);
    while mesh.now < end {
        hint(mesh, &[2, 3]);
        mesh.run(5);
    }
    assert_eq!(terms(mesh), before);
}

#[test]
fn a_leader_behind_a_firewall_keeps_its_leases_and_is_replaced_when_the_promises_end() {
    for rest in RESTS {
        let (mut mesh, led) = resting(rest);
        let end = lease_end(&mut mesh, &led);
        let config = &mesh.config.groups;
        let limit = mesh.now + config.election_timeout + config.heartbeat_interval;
        assert_bound_until(&mut mesh, &led, end);
        assert!(led.iter().all(|it| mesh.lease_read(1, *it).is_err()));
        let left = limit.since(mesh.now);
        successors(&mut mesh, &led, left);
    }
}

#[test]
fn a_leader_of_0_1_4_binds_the_followers_of_its_groups() {
    for rest in RESTS {
        let (mut mesh, led) = resting_with(rest, 500, |mesh| {
            mesh.lose = Some(
                |_, transmit| matches!(&transmit.message, Parcel::Group { message, .. } if is_lease_setting(message)),
            );
        });
        // The last heartbeat is up to an interval old.
        let end = mesh.now + Duration::from_millis(390);
        assert_bound_until(&mut mesh, &led, end);
        successors(&mut mesh, &led, Duration::from_millis(200));
    }
}

/// The heartbeats and replies in one second. Any other message fails the test.
fn idle_traffic(mesh: &mut Mesh) -> usize {
    mesh.sent.clear();
    mesh.run(1_000);
    let beats = mesh.sent.iter().map(|(_, it)| match &it.message {
        Parcel::Beats(beats) => beats.len().max(1),
        other => panic!("{other:?}"),
    });
    beats.sum()
}

#[test]
fn a_read_each_second_keeps_a_lease_and_a_quiet_time_ends_its_costs() {
    for rest in [Rest::Supported, Rest::Asleep] {
        let (mut mesh, led) = resting(rest);
        let before = idle_traffic(&mut mesh);
        lease_end(&mut mesh, &led);
        for _ in 0..4 {
            mesh.run(1_000);
            assert!(led.iter().all(|it| mesh.lease_read(1, *it).is_ok()));
        }
        mesh.run(4_500);
        assert_eq!(idle_traffic(&mut mesh), before, "{rest:?}");
        assert_eq!(mesh.sleeps(), matches!(rest, Rest::Asleep));
        mesh.crash(1);
        hint(&mut mesh, &[2, 3]);
        let heartbeat = mesh.config.groups.heartbeat_interval;
        successors(&mut mesh, &led, heartbeat);
    }
}

#[test]
fn a_restart_with_a_shorter_timeout_keeps_the_promises_of_all_groups() {
    let (mut mesh, led) = resting_with(Rest::Asleep, 2_000, |_| {});
    let end = lease_end(&mut mesh, &led);
    mesh.config.groups.election_timeout = Duration::from_millis(500);
    mesh.restart(2);
    mesh.restart(3);
    assert_bound_until(&mut mesh, &led, end);
    mesh.crash(1);
    mesh.run_until(10_000, |mesh| mesh.sleeps());
    for disk in mesh.node(2).disks.values() {
        assert_eq!(private_number(&disk.record, "promise_ms"), 500);
    }
}

#[test]
fn a_flood_of_hints_deposes_one_leader_of_a_group_in_an_election_timeout() {
    for rest in RESTS {
        let (mut mesh, led) = resting(rest);
        let before = seen(&mut mesh, 2, &led);
        for _ in 0..49 {
            let now = mesh.now;
            for (id, stopped) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
                mesh.node(id).multi.handle_stopped(NodeId(stopped), now);
            }
            mesh.run(10);
        }
        for (old, new) in before.iter().zip(seen(&mut mesh, 2, &led)) {
            assert_eq!(new.0, old.0.next(), "{rest:?}");
        }
    }
}

#[test]
fn false_hints_on_one_node_change_no_leader() {
    for (rest, leases) in RESTS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (mut mesh, led) = resting(rest);
        if leases {
            lease_end(&mut mesh, &led);
        }
        let before = seen(&mut mesh, 2, &led);
        for pause in [1, 7, 30, 600, 5_000] {
            hint(&mut mesh, &[2]);
            mesh.run(pause);
        }
        assert_eq!(seen(&mut mesh, 2, &led), before, "{rest:?}, {leases}");
        assert_eq!(mesh.sleeps(), matches!(rest, Rest::Asleep));
    }
}

#[test]
fn groups_keep_their_leaders_while_a_large_message_blocks_their_links() {
    for rest in RESTS {
        let (mut mesh, led) = resting(rest);
        let timeout = mesh.config.groups.election_timeout;
        let before = seen(&mut mesh, 2, &led);
        mesh.part(1, 2);
        mesh.part(1, 3);
        let run_busy = |mesh: &mut Mesh, timeouts: u32| {
            for _ in 0..timeouts * 10 {
                let now = mesh.now;
                for (id, peer) in [(1, 2), (2, 1), (1, 3), (3, 1)] {
                    mesh.node(id).multi.handle_busy_link(NodeId(peer), now);
                }
                mesh.run(timeout.as_millis() as u64 / 10);
            }
        };
        run_busy(&mut mesh, 8);
        for id in 1..=3 {
            assert_eq!(seen(&mut mesh, id, &led), before, "{rest:?} on n{id}");
        }
        // Without a whole message, the hints stop counting.
        run_busy(&mut mesh, 20);
        successors(&mut mesh, &led, Duration::from_millis(1));
    }
}
