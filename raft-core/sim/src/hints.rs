//! Hints that a node has stopped: true ones after a crash, and false ones, as behind a firewall.

use quorate_clocks::NodeId;
use quorate_raft_core::Raft;
use quorate_sim::{Fault, Knob, World};

use crate::cluster::{Cluster, call_noted};

const HINTS: Knob = Knob::named("hints");

/// Tells some followers that their leader has stopped. A quarter of the seeds have no hints.
pub(crate) fn act(world: &mut World<Cluster>, ids: &[NodeId], turn: u64) {
    let draws = world.draws();
    let false_ppm = match draws.below(HINTS, 0, 0, 0, 4) {
        0 => return,
        _ if !world.faults().has(Fault::Partitions) => 0,
        1 => 2_000,
        2 => 20_000,
        _ => 200_000,
    };
    for &id in ids {
        let leader = world.machine(id).and_then(Raft::leader);
        let Some(leader) = leader.filter(|leader| *leader != id) else {
            continue;
        };
        let is_down = world.machine(leader).is_none();
        let ppm = if is_down { 500_000 } else { false_ppm };
        if draws.chance(HINTS, 1, id.0, turn, ppm) {
            tell(world, id, leader);
        }
    }
}

fn tell(world: &mut World<Cluster>, id: NodeId, stopped: NodeId) {
    let hint = |raft: &mut Raft, now| raft.handle_stopped(stopped, now);
    let note = format_args!("transport: {stopped} seems to have stopped");
    call_noted(world, id, hint, note);
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use quorate_raft_core::Config;
    use quorate_sim::{Faults, Link, Span};
    use quorate_test_kit::{bound, seeds};

    use super::*;
    use crate::cluster::leading;
    use crate::invariants::Invariants;
    use crate::{Plant, client};

    /// The members with hints are cut off from the leader, restart, and change their setting of
    /// leases. Returns whether the leader has kept its term.
    fn leader_stays(seed: u64, nodes: u64, hinted: usize) -> bool {
        let ids = Vec::from_iter((1..=nodes).map(NodeId));
        let mut cluster = Cluster::new(Config::new(ids[0], ids.clone()), Plant::Nothing);
        cluster.mixes_leases = true;
        let link = Link {
            delay: Span::millis(1, 20),
            ..Link::CLEAN
        };
        let mut faults = Faults::NONE;
        faults.link = link;
        let mut world = World::new(cluster, seed, faults, ids.clone());
        let mut invariants = Invariants::new(|_| true);
        let mut pass = |world: &mut World<Cluster>, millis| {
            let until = world.now() + Duration::from_millis(millis);
            let held = world.run_until(until, |world| invariants.check(world));
            held.unwrap_or_else(|failure| panic!("{failure}"));
        };
        pass(&mut world, 5_000);
        let (leader, raft) = leading(&world).unwrap();
        let term = raft.term();
        let mut others = ids.clone();
        others.retain(|id| *id != leader);
        let draws = world.draws();
        for turn in 0..400 {
            let id = others[draws.below(HINTS, 2, 0, turn, hinted as u64) as usize];
            match draws.below(HINTS, 3, 0, turn, 60) {
                0 => {
                    world.crash(id);
                    world.restart(id);
                }
                1 => world.mend(leader, id),
                2..5 => world.cut(leader, id),
                _ => tell(&mut world, id, leader),
            }
            pass(&mut world, draws.below(HINTS, 4, 0, turn, 20));
            client::act(&mut world, &ids, turn, true);
        }
        world.machines().all(|(_, raft)| raft.term() == term)
    }

    #[test]
    fn a_leader_stays_while_a_quorum_without_hints_hears_it() {
        for seed in seeds(0..bound(3, 200)) {
            assert!(leader_stays(seed, 3, 1), "seed {seed}");
            assert!(leader_stays(seed, 5, 2), "seed {seed}");
        }
    }

    #[test]
    fn a_majority_with_hints_can_replace_it() {
        assert!((0..9).any(|seed| !leader_stays(seed, 3, 2)));
    }
}
