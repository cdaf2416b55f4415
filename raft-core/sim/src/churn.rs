//! Replaces nodes: a new node joins as a learner and becomes a voter, then an old one is removed
//! with its disk.
//!
//! In some runs the old node has lost its disk. Then it may also come back under its old id: an
//! operator removes it, and adds it again with an empty disk.

use quorate_clocks::NodeId;
use quorate_raft_core::{Membership, MembershipChange, Raft};
use quorate_sim::{Knob, World};

use crate::cluster::{Cluster, Replacement, call_noted, leading};
use crate::record::Seen;

const CHURN: Knob = Knob::named("churn");
const IDENTITY: Knob = Knob::named("identity");

/// The average number of turns between two steps of a replacement.
const PAUSE: u64 = 8;

/// Sometimes takes the next step of the replacement, or begins a new one.
pub(crate) fn replace(world: &mut World<Cluster>, turn: u64) {
    if world.draws().below(CHURN, 0, 0, turn, PAUSE) == 0 {
        take_step(world, turn);
    }
}

/// Takes the next step of the replacement, or begins a new one. Each step is proposed again until
/// it is committed.
pub(crate) fn take_step(world: &mut World<Cluster>, turn: u64) {
    let draws = world.draws();
    let Some((leader, raft)) = leading(world) else {
        return;
    };
    let members = raft.membership();
    let is_settled = !members.is_joint() && raft.membership_index() <= raft.commit();
    if is_settled && world.process().is_growing {
        // One node has founded the cluster. Each other node becomes a learner, then a voter.
        let Some(next) = world.ids().find(|id| !members.is_voter(*id)) else {
            world.process_mut().is_growing = false;
            return;
        };
        let change = if members.contains(next) {
            raft.change().voter(next)
        } else {
            raft.change().learner(next)
        };
        return propose(world, leader, &change, &format!("add {next}"));
    }
    let Some(replacement) = world.process().replacement else {
        let mut voters = members.members().to_vec();
        voters.retain(|id| members.is_voter(*id));
        // A founder may not have started yet.
        let founders = world.process().config.founders.members();
        let newest = world.ids().chain(founders.iter().copied()).max();
        if let (true, Some(newest)) = (is_settled && voters.len() > 2, newest) {
            let at = draws.below(CHURN, 1, 1, turn, voters.len() as u64);
            let (old, mut new) = (voters[at as usize], NodeId(newest.0 + 1));
            if !can_found_without(world, members, old) {
                return;
            }
            let has_lost_disk = draws.chance(CHURN, 2, 2, turn, world.process().lost_disks_ppm)
                && may_lose_disk(world, raft, old);
            if has_lost_disk {
                // On a new disk, a node that founded the cluster alone would found a second one.
                let is_alone = world.process().config.founders.members() == [old];
                lose_disk(world, old, is_alone);
                world.note(|| format!("{old} loses its disk"));
                if draws.below(CHURN, 3, 3, turn, 2) == 0 {
                    new = old;
                }
            }
            world.process_mut().replacement = Some(Replacement {
                old,
                new,
                has_lost_disk,
            });
            world.join(new);
        }
        return;
    };
    if !is_settled {
        if world.process().identities.is_some() {
            // The leader may wait for an operator to do this.
            world.call(leader, |raft, now| raft.leave_joint(now).is_ok());
        }
        return;
    }
    let Replacement { old, new, .. } = replacement;
    if old == new {
        return bring_back(world, replacement);
    }
    if !members.contains(old) {
        // An old leader may not have heard of the removal yet, and still count on this node.
        let index = raft.membership_index();
        let counts_it =
            |raft: &Raft| raft.membership_index() > index && raft.membership().contains(old);
        if world.machines().any(|(_, raft)| counts_it(raft)) {
            return;
        }
        // The removal is committed, so no entry depends on this disk alone.
        world.process_mut().replacement = None;
        world.leave(old);
        return;
    }
    let change = match (members.contains(new), members.is_voter(new)) {
        (false, _) => raft.change().learner(new),
        (true, false) => raft.change().voter(new),
        (true, true) => raft.change().remove(old),
    };
    propose(world, leader, &change, &format!("replace {old} by {new}"));
}

/// Asks the leader for a change of the members. `what` describes it in the ladder.
fn propose(world: &mut World<Cluster>, leader: NodeId, change: &MembershipChange, what: &str) {
    let call = |raft: &mut Raft, now| raft.change_membership(change, now);
    call_noted(world, leader, call, format_args!("operator: {what}"));
}

/// Removes a node that has lost its disk. Once that is committed, adds it again with an empty disk.
fn bring_back(world: &mut World<Cluster>, replacement: Replacement) {
    let (id, has_lost_disk) = (replacement.old, replacement.has_lost_disk);
    let Some((leader, raft)) = leading(world) else {
        return;
    };
    let members = raft.membership();
    let (is_member, votes) = (members.contains(id), members.is_voter(id));
    if has_lost_disk && !is_member {
        lose_disk(world, id, true);
        world.process_mut().replacement = Some(Replacement {
            has_lost_disk: false,
            ..replacement
        });
        world.restart(id);
        return;
    }
    if !has_lost_disk && votes {
        world.process_mut().replacement = None;
        return;
    }
    let change = match (has_lost_disk, is_member) {
        (true, _) => raft.change().remove(id),
        (false, false) => raft.change().learner(id),
        (false, true) => raft.change().voter(id),
    };
    propose(world, leader, &change, &format!("bring back {id}"));
}

/// Whether founders that have not taken part yet can still do so without this node. Enough founders
/// must know their disks.
fn can_found_without(world: &World<Cluster>, members: &Membership, gone: NodeId) -> bool {
    let config = &world.process().config;
    let Some(identities) = &world.process().identities else {
        return true;
    };
    let founders = config.founders.members().iter().copied();
    let stays = |id: &NodeId| {
        *id != gone && members.contains(*id) && identities.lost_disks(*id).next().is_none()
    };
    let staying: Vec<NodeId> = founders.filter(stays).collect();
    let others = config.founders.members().len() - 1;
    let needed = if config.strict_founding {
        others / 2 + 1
    } else {
        others.div_ceil(2)
    };
    staying.len() > needed || staying.iter().all(|id| identities.is_admitted(*id))
}

/// Whether the cluster survives the loss of this disk: the other members can decide without it, and
/// no change of the members is under way that the leader does not know.
fn may_lose_disk(world: &World<Cluster>, leader: &Raft, id: NodeId) -> bool {
    let config = &world.process().config;
    let Some(identities) = &world.process().identities else {
        return false;
    };
    let committed = leader.position_at(leader.commit());
    let knows_all = committed.is_some_and(|committed| committed.term == leader.term());
    // A deposed leader does not know the memberships of its successor.
    let mut disks = world.ids().filter_map(|id| world.disk(id));
    let is_newest = disks.all(|disk| disk.hard_state.term <= leader.term());
    let is_there = |other| other != id && identities.is_admitted(other);
    // With the default settings, all founders must know all disks before one may be lost.
    let is_aware = |(_, raft): (_, &Raft)| raft.unaware_founders().is_empty();
    let is_founded =
        config.strict_founding || world.machine(id).is_some() && world.machines().all(is_aware);
    knows_all && is_newest && is_founded && leader.membership().is_quorum(is_there)
}

/// Stops a node and replaces its disk by an empty one.
///
/// `is_readded` says that an operator does this to add the node again. It then starts without the
/// list of founders, and no connection of the old process is left.
fn lose_disk(world: &mut World<Cluster>, id: NodeId, is_readded: bool) {
    world.crash(id);
    let disk = world.disk(id).cloned().unwrap_or_default();
    world.replace_disk(id);
    if is_readded {
        world.disconnect(id);
    }
    let cluster = world.process_mut();
    cluster.record.note(Seen::DiskLost { node: id });
    if let Some(identities) = &mut cluster.identities {
        identities.lose(id, disk, is_readded);
    }
}

/// Saves the records that are due, stops the nodes that were rejected, and sometimes restarts the
/// one that has lost its disk, as a supervisor does.
pub(crate) fn supervise(world: &mut World<Cluster>, turn: u64) {
    if world.process().identities.is_none() {
        return;
    }
    for id in world.ids().collect::<Vec<_>>() {
        if world.machine(id).is_none() || world.is_paused(id) {
            continue;
        }
        let identities = world.process_mut().identities.as_mut();
        if let Some(number) = identities.and_then(|identities| identities.save(id)) {
            world.call(id, |raft, now| raft.remembered(number, now));
        }
    }
    let identities = world.process_mut().identities.as_mut();
    let rejected = identities.map(|identities| core::mem::take(&mut identities.rejected));
    for (id, has_reason) in rejected.into_iter().flatten() {
        world.crash(id);
        if !has_reason {
            // The node was added again, and an outdated leader has named its earlier disk.
            world.restart(id);
        }
    }
    let replacement = world.process().replacement;
    if let Some(Replacement { old, .. }) = replacement.filter(|it| it.has_lost_disk)
        && world.draws().below(IDENTITY, 0, 0, turn, 4) == 0
    {
        world.restart(old);
    }
}
