//! Groups replace the leaders of a node that has stopped, whether they doze or sleep.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::{GroupId, MultiConfig};
use quorate_raft_core::{Config, Term};

use super::mesh::Mesh;

const GROUPS: u64 = 30;

#[derive(Clone, Copy, Debug)]
enum Rest {
    /// Directly after a command.
    Awake,
    /// The groups share the heartbeats of their nodes.
    Dozing,
    Asleep,
}

const RESTS: [Rest; 3] = [Rest::Awake, Rest::Dozing, Rest::Asleep];

fn groups() -> impl Iterator<Item = GroupId> {
    (0..GROUPS).map(GroupId)
}

/// Also returns the groups that n1 leads.
fn resting(rest: Rest, leases: bool) -> (Mesh, Vec<GroupId>) {
    let mut config = MultiConfig::new(Config::joining(NodeId(0)));
    config.groups.leases = leases;
    if !matches!(rest, Rest::Asleep) {
        config.hibernate_after = None;
    }
    let mut mesh = Mesh::with(3, GROUPS, config);
    mesh.run(5_000);
    // A call may wake a group, so it goes to a copy.
    let now = mesh.now;
    let mut n1 = mesh.node(1).multi.clone();
    let leads = |group: &GroupId| n1.with(*group, now, |it| it.leader()) == Ok(Some(NodeId(1)));
    let led = Vec::from_iter(groups().filter(leads));
    assert!(led.len() >= 4, "{led:?}");
    let supported: u64 = mesh.counters().iter().map(|it| it.supported).sum();
    match rest {
        Rest::Awake => groups().for_each(|group| mesh.propose(group, "x")),
        Rest::Dozing => assert_eq!(supported, GROUPS),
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
fn without_leases_the_groups_have_new_leaders_within_a_heartbeat() {
    for rest in RESTS {
        let (mut mesh, led) = resting(rest, false);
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

#[test]
fn with_leases_the_groups_have_new_leaders_when_the_promises_end() {
    for rest in RESTS {
        let (mut mesh, led) = resting(rest, true);
        mesh.crash(1);
        hint(&mut mesh, &[2, 3]);
        let config = &mesh.config.groups;
        let limit = config.election_timeout + config.heartbeat_interval;
        successors(&mut mesh, &led, limit);
    }
}

/// The end of the longest lease that n1 can use for these groups.
fn lease_end(mesh: &mut Mesh, led: &[GroupId]) -> Option<Instant> {
    let now = mesh.now;
    let mut copy = mesh.node(1).multi.clone();
    let read = |group: &GroupId| copy.with(*group, now, |it| it.lease_read(now)).ok()?.ok();
    led.iter().filter_map(read).map(|it| it.until).max()
}

#[test]
fn a_leader_behind_a_firewall_keeps_its_leases() {
    for rest in [Rest::Awake, Rest::Dozing] {
        let (mut mesh, led) = resting(rest, true);
        let before = seen(&mut mesh, 2, &led);
        mesh.part(1, 2);
        mesh.part(1, 3);
        assert!(lease_end(&mut mesh, &led).is_some());
        while lease_end(&mut mesh, &led).is_some() {
            for (old, new) in before.iter().zip(seen(&mut mesh, 2, &led)) {
                assert_eq!(old.0, new.0, "{rest:?}");
            }
            hint(&mut mesh, &[2, 3]);
            mesh.run(1);
        }
        let timeout = mesh.config.groups.election_timeout;
        successors(&mut mesh, &led, timeout);
    }
}

#[test]
fn false_hints_on_one_node_change_no_leader() {
    for (rest, leases) in RESTS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let (mut mesh, led) = resting(rest, leases);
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
        let (mut mesh, led) = resting(rest, true);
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
