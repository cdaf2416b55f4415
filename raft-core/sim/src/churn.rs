//! Replaces nodes: a new node joins as a learner and becomes a voter, then an old one is removed
//! with its disk.
//!
//! In some runs the old node has lost its disk. Then it may also come back under its old id: an
//! operator removes it, and adds it again with an empty disk.

use quorate_clocks::NodeId;
use quorate_raft_core::{MembershipChange, Raft};
use quorate_sim::{Knob, World};

use crate::cluster::{Cluster, Replacement, call_noted, has_committed_in_term, leading};
use crate::disk::Disk;
use crate::slips::{confuse_disks, lose_disk, may_lose_disk};

const CHURN: Knob = Knob::named("churn");

/// The average number of turns between two steps of a replacement.
const PAUSE: u64 = 8;

/// Sometimes takes the next step of the replacement, or begins a new one.
pub(crate) fn replace(world: &mut World<Cluster>, turn: u64) {
    confuse_disks(world, turn);
    let has_slipped = (world.process().identities.as_ref()).is_some_and(|it| it.stray.is_some());
    if !has_slipped && world.draws().below(CHURN, 0, 0, turn, PAUSE) == 0 {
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
        // One node has bootstrapped the cluster. Each other node becomes a learner, then a voter.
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
        // An initial member may not have started yet.
        let founders = world.process().config.founders.members();
        let newest = world.ids().chain(founders.iter().copied()).max();
        if let (true, Some(newest)) = (is_settled && voters.len() > 2, newest) {
            let at = draws.below(CHURN, 1, 1, turn, voters.len() as u64);
            let old = voters[at as usize];
            let mut new = NodeId(newest.0 + 1);
            let has_lost_disk = draws.chance(CHURN, 2, 2, turn, world.process().lost_disks_ppm)
                && may_lose_disk(world, raft, old);
            if has_lost_disk {
                lose_disk(world, old, false);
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
        if !has_committed_in_term(raft) || is_member_later(world, raft, old) {
            return;
        }
        // The removal is committed, so no entry depends on this disk alone.
        world.process_mut().replacement = None;
        world.leave(old);
        world.process_mut().removed.push(old);
        return;
    }
    let change = match (members.contains(new), members.is_voter(new)) {
        (false, _) => raft.change().learner(new),
        (true, false) => raft.change().voter(new),
        (true, true) => raft.change().remove(old),
    };
    propose(world, leader, &change, &format!("replace {old} by {new}"));
}

/// Whether a newer membership than that of `leader` has this node. A deposed leader does not know
/// the memberships of its successors, but the most up-to-date log has all committed ones.
fn is_member_later(world: &World<Cluster>, leader: &Raft, id: NodeId) -> bool {
    let disks = world.ids().filter_map(|id| world.disk(id));
    let newest = disks.max_by_key(|disk| disk.last());
    let mut memberships = newest.into_iter().flat_map(Disk::memberships);
    memberships.any(|(index, members)| index > leader.membership_index() && members.contains(id))
}

/// Asks the leader for a change of the members. `what` describes it in the ladder.
fn propose(world: &mut World<Cluster>, leader: NodeId, change: &MembershipChange, what: &str) {
    let call = |raft: &mut Raft, now| raft.change_membership(change, now);
    call_noted(world, leader, call, format_args!("operator: {what}"));
}

/// Removes a node that has lost its disk. Once that is committed, adds it again with an empty disk.
fn bring_back(world: &mut World<Cluster>, replacement: Replacement) {
    let id = replacement.old;
    let has_lost_disk = replacement.has_lost_disk;
    let Some((leader, raft)) = leading(world) else {
        return;
    };
    let members = raft.membership();
    let is_member = members.contains(id);
    let votes = members.is_voter(id);
    if has_lost_disk && !is_member {
        // A deposed leader can mislead the operator, who then starts the node while it is still a
        // member. The others may reject it, and the removal remains to be done.
        let is_still_member = is_member_later(world, raft, id);
        lose_disk(world, id, true);
        world.process_mut().replacement = Some(Replacement {
            has_lost_disk: is_still_member,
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

#[cfg(test)]
mod tests {
    use quorate_sim::Faults;

    use super::*;
    use crate::Plan;
    use crate::simulation::Simulation;

    const NEW: NodeId = NodeId(4);

    fn run_until(run: &mut Simulation, is: impl Fn(&Raft) -> bool) -> NodeId {
        loop {
            match leading(&run.world) {
                Some((leader, raft)) if raft.commit() == raft.last().index && is(raft) => {
                    return leader;
                }
                _ => assert!(run.turn().unwrap()),
            }
        }
    }

    /// Runs one event. In a whole turn, a new leader would already commit its first entry.
    fn step(run: &mut Simulation) {
        assert!(run.world.next_at().is_some_and(|at| at < run.calm_at));
        run.world.run_one().unwrap();
    }

    fn quiet_run() -> Simulation {
        let plan = Plan {
            faults: Faults::NONE,
            operations: (0, 0),
            ..Plan::swarm(0, 3)
        };
        Simulation::new(0, &plan)
    }

    /// A run whose only leader has missed a newer term, in which [`NEW`] was added or not.
    fn with_deposed_leader(is_added: bool) -> Simulation {
        let mut run = quiet_run();
        let deposed = run_until(&mut run, |_| true);
        run.world.pause(deposed);
        let successor = run_until(&mut run, |raft| raft.config().id != deposed);
        run.world.join(NEW);
        if is_added {
            let change = run.world.machine(successor).unwrap().change().learner(NEW);
            propose(&mut run.world, successor, &change, "add");
            run_until(&mut run, |raft| raft.membership().contains(NEW));
        }
        for id in (1..=4).map(NodeId).filter(|id| *id != deposed) {
            run.world.crash(id);
        }
        run
    }

    #[test]
    fn a_removal_stays_open_only_if_a_deposed_leader_has_missed_the_member() {
        for is_added in [false, true] {
            for new in [NEW, NodeId(5)] {
                let mut world = with_deposed_leader(is_added).world;
                world.process_mut().replacement = Some(Replacement {
                    old: NEW,
                    new,
                    has_lost_disk: true,
                });
                take_step(&mut world, 0);
                let replacement = world.process().replacement;
                let is_open = replacement.is_some_and(|it| it.may_reject(NEW));
                assert_eq!(is_open, is_added, "replaced by {new}");
            }
        }
    }

    /// The most up-to-date log lacks an entry that is committed later (Raft §5.4.2, figure 8).
    #[test]
    fn a_removal_stays_open_while_an_older_leader_can_still_add_the_member() {
        let mut run = quiet_run();
        let first = run_until(&mut run, |_| true);
        let others = Vec::from_iter((1..=3).map(NodeId).filter(|id| *id != first));
        run.world.join(NEW);
        run.world.partition(&[&[first], &others, &[NEW]]);
        let change = run.world.machine(first).unwrap().change().learner(NEW);
        propose(&mut run.world, first, &change, "add");
        let (second, last) = loop {
            match leading(&run.world) {
                Some((id, raft)) if id != first => break (id, raft.last()),
                _ => step(&mut run),
            }
        };
        let third = others.into_iter().find(|id| *id != second).unwrap();
        run.world.disconnect(third);
        run.world
            .partition(&[&[first], &[second], &[third], &[NEW]]);
        while run.world.disk(second).unwrap().last() < last {
            step(&mut run);
        }

        run.world.process_mut().replacement = Some(Replacement {
            old: NEW,
            new: NodeId(5),
            has_lost_disk: false,
        });
        take_step(&mut run.world, 0);
        assert!(run.world.process_mut().replacement.take().is_some());

        run.world.crash(second);
        run.world.heal();
        let leader = run_until(&mut run, |raft| raft.membership().contains(NEW));
        assert_eq!(leader, first);
    }
}
