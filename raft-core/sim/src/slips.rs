//! Lost disks, operator errors, and the supervisor of the processes.

use quorate_clocks::NodeId;
use quorate_raft_core::{Founding, Raft};
use quorate_sim::{Failure, Knob, World};

use crate::cluster::{Cluster, has_committed_in_term};
use crate::identities::LostDisk;
use crate::record::Fact;

const IDENTITY: Knob = Knob::named("identity");

/// Whether the cluster survives the loss of this disk without a recovery. This limits the fault,
/// not the operator, so it may look at all disks.
pub(crate) fn may_lose_disk(world: &World<Cluster>, leader: &Raft, id: NodeId) -> bool {
    let knows_all = has_committed_in_term(leader);
    // A deposed leader does not know the memberships of its successor.
    let mut disks = world.ids().filter_map(|id| world.disk(id));
    let is_newest = disks.all(|disk| disk.hard_state.term <= leader.term());
    let members = leader.membership();
    let stays = |other| other != id && members.contact(other).is_some_and(|it| it.disk.is_some());
    world.process().identities.is_some() && knows_all && is_newest && members.is_quorum(stays)
}

/// Stops a node and replaces its disk by an empty one. If it `joins`, an operator has done this to
/// add the node again, and starts it without the list of initial members.
pub(crate) fn lose_disk(world: &mut World<Cluster>, id: NodeId, joins: bool) {
    world.crash(id);
    let disk = world.disk(id).cloned().unwrap_or_default();
    world.replace_disk(id);
    let cluster = world.process_mut();
    cluster.record.note(Fact::DiskLost { node: id });
    if let Some(identities) = &mut cluster.identities {
        identities.lose(id, disk, joins);
    }
}

/// Sometimes starts a member on one of its replaced disks, or corrects that operator error.
pub(crate) fn confuse_disks(world: &mut World<Cluster>, turn: u64) -> Option<()> {
    let cluster = world.process();
    let draws = world.draws();
    let identities = cluster
        .identities
        .as_ref()
        .filter(|it| !it.lost.is_empty())?;
    if identities.stray.is_some() && draws.below(IDENTITY, 1, 1, turn, 60) == 0 {
        return correct_disks(world);
    }
    let is_due = identities.stray.is_none() && cluster.replacement.is_none();
    let at = draws.below(IDENTITY, 2, 2, turn, 4 * identities.lost.len() as u64);
    swap_disks(world, is_due.then_some(at as usize)?)
}

/// Gives a member its right disk back.
pub(crate) fn correct_disks(world: &mut World<Cluster>) -> Option<()> {
    swap_disks(world, world.process().identities.as_ref()?.stray?)
}

fn swap_disks(world: &mut World<Cluster>, at: usize) -> Option<()> {
    let LostDisk { id, disk, .. } = world.process().identities.as_ref()?.lost.get(at)?.clone();
    world.crash(id);
    let before = world.swap_disk(id, disk)?;
    let cluster = world.process_mut();
    cluster.record.note(Fact::DiskLost { node: id });
    cluster.identities.as_mut()?.swap(at, before);
    world.note(|| format!("operator: start {id} on its other disk"));
    world.restart(id);
    Some(())
}

/// Whether the run has reached a limit: initial members on lost disks have bootstrapped a second
/// cluster.
///
/// # Errors
///
/// If there is a second cluster for any other reason.
pub(crate) fn has_second_cluster(world: &mut World<Cluster>) -> Result<bool, Failure> {
    let Cluster {
        config, identities, ..
    } = world.process();
    let Some(identities) = identities else {
        return Ok(false);
    };
    let Some(id) = identities.founded_again else {
        return Ok(false);
    };
    // Only a sole initial member, or a quorum that needs no more, can bootstrap again.
    let is_exempt = config.founders.members().len() == 1
        || config.founding == Founding::Auto && !config.strict_founding;
    if !is_exempt || identities.lost.is_empty() {
        return Err(world.failure(format!("second cluster: {id} has founded one")));
    }
    world.note(|| format!("limit: {id} has founded a second cluster after a lost disk"));
    Ok(true)
}

/// Stops the nodes that were rejected, and sometimes restarts the one that has lost its disk, as a
/// supervisor does.
pub(crate) fn supervise(world: &mut World<Cluster>, turn: u64) -> Option<()> {
    for id in core::mem::take(&mut world.process_mut().identities.as_mut()?.rejected) {
        world.crash(id);
    }
    let lost = world.process().replacement.filter(|it| it.has_lost_disk)?;
    (world.draws().below(IDENTITY, 0, 0, turn, 4) == 0).then(|| world.restart(lost.old))
}

#[cfg(test)]
mod tests {
    use quorate_sim::{Fault, Faults};

    use super::*;
    use crate::Plan;
    use crate::simulation::Simulation;

    /// A run in which the only initial member has just restarted on an empty disk.
    fn founder_without_its_disk() -> Simulation {
        let plan = Plan {
            faults: Faults::NONE.with(Fault::Amnesia).with(Fault::Churn),
            operations: (0, 0),
            ..Plan::swarm(0, 3)
        };
        let mut runs = (0..).map(|seed| Simulation::new(seed, &plan));
        let mut run = runs.find(|run| run.world.process().is_growing).unwrap();
        let founder = NodeId(1);
        let has_leader = |run: &Simulation| {
            let raft = run.world.machine(founder);
            raft.is_some_and(|raft| raft.leader().is_some())
        };
        while !has_leader(&run) {
            assert!(run.turn().unwrap());
        }
        lose_disk(&mut run.world, founder, false);
        run.world.restart(founder);
        run
    }

    #[test]
    fn a_second_cluster_is_a_limit_only_after_a_lost_disk() {
        let mut run = founder_without_its_disk();
        run.run_along(&[]).unwrap();
        assert!(has_second_cluster(&mut run.world).unwrap());

        let identities = run.world.process_mut().identities.as_mut().unwrap();
        identities.lost.clear();
        assert_eq!(run.heal().unwrap_err().kind(), "second cluster");
    }
}
