//! Replicas that are lost, or leave a node and return.

use quorate_clocks::NodeId;
use quorate_raft_core::multi::{GroupId, MultiEvent};
use quorate_raft_core::{Event, Membership, MembershipChange, Recovered, Rejection};

use super::mesh::{Mesh, change};

const GROUP: GroupId = GroupId(0);

/// A running group, its leader, and the other two nodes.
fn running() -> (Mesh, u64, [u64; 2]) {
    let mut mesh = Mesh::new(3, 1);
    mesh.run_until(10_000, |mesh| mesh.sleeps());
    let leader = mesh.leader(GROUP).unwrap();
    (mesh, leader, [leader % 3 + 1, (leader + 1) % 3 + 1])
}

fn is_reported(mesh: &mut Mesh, id: u64) -> bool {
    let mut events = mesh.node(id).events.iter();
    events.any(|event| matches!(event, MultiEvent::Unknown { .. }))
}

/// Creates the group as `MultiEvent::Unknown` says.
fn create_empty(mesh: &mut Mesh, id: u64) {
    let now = mesh.now;
    let node = mesh.node(id);
    node.disks.clear();
    node.applied.clear();
    node.events.clear();
    let founders = Membership::default();
    let created = node
        .multi
        .create(GROUP, founders, Recovered::default(), None, now);
    created.unwrap();
}

fn ask(mesh: &mut Mesh, what: impl FnOnce(MembershipChange) -> MembershipChange) {
    let leader = mesh.leader(GROUP).unwrap();
    let now = mesh.now;
    let node = &mut mesh.node(leader).multi;
    let asked = node.with(GROUP, now, |group| change(group, what, now));
    asked.unwrap().unwrap();
    mesh.run(100);
}

fn remove(mesh: &mut Mesh, id: u64) {
    let now = mesh.now;
    mesh.node(id).multi.remove(GROUP, now).unwrap();
    mesh.node(id).events.clear();
}

#[test]
fn a_lost_replica_loses_no_command_and_is_rejected() {
    let (mut mesh, leader, [behind, wiped]) = running();
    mesh.part(leader, behind);
    mesh.propose(GROUP, "a");
    assert_eq!(mesh.node(leader).applied[&GROUP], ["a"]);
    mesh.crash(leader);
    mesh.restart_empty(wiped);
    mesh.run_until(10_000, |mesh| is_reported(mesh, wiped));
    create_empty(&mut mesh, wiped);
    mesh.run(10_000);
    assert_eq!(mesh.leader(GROUP), None);

    mesh.cut.clear();
    mesh.restart(leader);
    mesh.run(10_000);
    assert_eq!(mesh.node(behind).applied[&GROUP], ["a"]);
    let rejection = mesh.node(wiped).events.iter().find_map(|it| match it {
        MultiEvent::Group {
            event: Event::Rejected(why),
            ..
        } => Some(why),
        _ => None,
    });
    assert!(matches!(rejection, Some(Rejection::OtherDisk { .. })));
}

#[test]
fn a_replica_moves_away_and_back() {
    for pause in [0, 60_000] {
        let (mut mesh, _, [node, _]) = running();
        let id = NodeId(node);
        mesh.propose(GROUP, "a");
        let mut disks = Vec::new();
        for _ in 0..3 {
            disks.push(mesh.node(node).disks[&GROUP].record.as_ref().unwrap().disk);
            ask(&mut mesh, |it| it.remove(id));
            remove(&mut mesh, node);
            mesh.run(pause);
            assert!(!is_reported(&mut mesh, node));
            ask(&mut mesh, |it| it.learner(id));
            mesh.run_until(5_000, |mesh| is_reported(mesh, node));
            create_empty(&mut mesh, node);
            mesh.run_until(5_000, |mesh| mesh.has_applied(GROUP, &["a"]));
            mesh.run(1_000);
            ask(&mut mesh, |it| it.voter(id));
        }
        assert!(disks[0] != disks[1] && disks[1] != disks[2]);
    }
}

/// A group is deleted on one node after the other.
#[test]
fn a_removed_replica_is_not_reported_while_its_seat_is_taken() {
    let (mut mesh, leader, [node, _]) = running();
    remove(&mut mesh, node);
    mesh.propose(GROUP, "a");
    mesh.run(5_000);
    mesh.restart(leader);
    mesh.run(10_000);
    assert!(!is_reported(&mut mesh, node));
    assert!(mesh.node(node).multi.counters().late > 0);
}
