//! Simulated operators: they change the members, transfer the leadership and start elections. The
//! seed decides which of these a run has.

use std::collections::BTreeSet;

use quorate_clocks::NodeId;
use quorate_raft_core::{Membership, Raft, Transition};
use quorate_sim::{Knob, World};

use crate::cluster::{Cluster, call_noted, has_committed_in_term, leading};
use crate::plan::may_lose_disks;
use crate::record::Ticket;
use crate::{Plant, client};

const OPERATOR: Knob = Knob::named("operator");

/// Takes at most one action, of the kinds that this run has.
pub(crate) fn act(world: &mut World<Cluster>, ids: &[NodeId], turn: u64) {
    let draws = world.draws();
    let number = |what: u64, end: u64| draws.below(OPERATOR, what, what, turn, end);
    let has = |action: u64| draws.below(OPERATOR, 0, action, 0, 4) > 0;
    let any = |what: u64| ids[number(what, ids.len() as u64) as usize];
    let leader = leading(world).map(|(id, _)| id);
    if world.process().plant == Plant::ForcesMembers && number(9, 100) == 0 {
        let id = any(10);
        let alone = Membership::of_voters([id]).unwrap_or_default();
        world.crash(id);
        if let Some(mut disk) = world.disk(id).cloned() {
            disk.force_membership(alone);
            world.swap_disk(id, disk);
        }
        world.restart(id);
    }
    match (number(1, 60), leader) {
        (0..=2, Some(leader)) if has(1) => {
            let transition = [
                Transition::Shortest,
                Transition::Joint,
                Transition::JointUntilLeft,
            ][number(2, 3) as usize];
            change(world, leader, [any(3), any(4)], transition);
        }
        // Request a change from a leader that must refuse it for the moment.
        (13..=22, Some(leader)) if has(1) && must_wait(world, leader) => {
            change(world, leader, [any(3), any(3)], Transition::Shortest);
        }
        (3, Some(leader)) if has(2) => {
            let to = any(5);
            let transfer = |raft: &mut Raft, now| raft.transfer_leadership(to, now);
            if world.call(leader, transfer).is_some() {
                world.note(|| format!("operator: transfer the leadership to {to}"));
            }
        }
        (4, _) if has(3) => campaign(world, any(6)),
        (5, _) if has(4) => forget_leader(world, any(7)),
        (6..=12, _) if has(5) => client::read_anywhere(world, any(8)),
        (13, _) if has(6) => deliver_snapshot(world, any(11), any(12)),
        _ => {}
    }
}

pub(crate) fn campaign(world: &mut World<Cluster>, id: NodeId) {
    let note = format_args!("operator: start an election");
    call_noted(world, id, Raft::campaign, note);
}

pub(crate) fn forget_leader(world: &mut World<Cluster>, id: NodeId) {
    let note = format_args!("operator: forget the leader");
    call_noted(world, id, Raft::forget_leader, note);
}

/// Installs the snapshot of one node on another, whether it needs it or not.
fn deliver_snapshot(world: &mut World<Cluster>, from: NodeId, to: NodeId) {
    let snapshot = world.disk(from).and_then(|disk| disk.snapshot().cloned());
    // The snapshot of a witness has no state.
    let Some(snapshot) = snapshot.filter(|_| !world.process().is_witness(from)) else {
        return;
    };
    let installed = world.call(to, |raft, now| raft.install_snapshot(snapshot, now));
    if let Some(Ok(())) = installed {
        world.note(|| format!("operator: install the snapshot of {from} on {to}"));
    }
}

/// Whether a leader must refuse a change of the members: it has committed no entry of its term, or
/// the last change is not committed.
fn must_wait(world: &World<Cluster>, leader: NodeId) -> bool {
    world
        .machine(leader)
        .is_some_and(|raft| !has_committed_in_term(raft) || raft.membership_index() > raft.commit())
}

/// Turns these voters into learners and these learners into voters, or leaves a joint membership.
/// At least two voters remain, so that a committed entry is never on one disk alone. Does nothing
/// if disks may lose data, or until a lost disk is replaced.
fn change(world: &mut World<Cluster>, leader: NodeId, nodes: [NodeId; 2], transition: Transition) {
    let replacement = world.process().replacement;
    if may_lose_disks(world.faults()) || replacement.is_some_and(|it| it.has_lost_disk) {
        return;
    }
    let witnesses = world.process().config.founders.witnesses().to_vec();
    let called = world.call(leader, |raft, now| {
        if raft.membership().is_joint() {
            return raft.leave_joint(now);
        }
        let mut change = raft.change().through(transition);
        // A witness never gets another role, even after it was removed.
        let others = BTreeSet::from(nodes)
            .into_iter()
            .filter(|id| !witnesses.contains(id));
        for id in others {
            let members = change.target();
            change = match members {
                Ok(members) if !members.is_voter(id) => change.voter(id),
                Ok(members) if members.voters().members().len() > 2 => change.learner(id),
                _ => change,
            };
        }
        raft.change_membership(&change, now)
    });
    if let Some(Ok(position)) = called {
        let record = &mut world.process_mut().record;
        record.asked(leader, Ticket::Proposal(position));
    }
    if called.is_some() {
        let [one, other] = nodes;
        world.note(|| format!("operator: change the roles of {one} and {other}"));
    }
}
