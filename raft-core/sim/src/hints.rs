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

pub(crate) fn tell(world: &mut World<Cluster>, id: NodeId, stopped: NodeId) {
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
    use crate::identities::Identities;
    use crate::invariants::Invariants;
    use crate::leases::{self, Mixed};
    use crate::{Plant, client, operator};

    /// A cluster with default settings and slewed clocks, on a network that loses nothing.
    struct Run {
        world: World<Cluster>,
        invariants: Invariants,
        ids: Vec<NodeId>,
    }

    impl Run {
        fn new(seed: u64, nodes: u64, mixed: Mixed) -> Self {
            let ids = Vec::from_iter((1..=nodes).map(NodeId));
            let mut cluster = Cluster::new(Config::new(ids[0], ids.clone()), Plant::Nothing);
            cluster.identities = Some(Identities::default());
            cluster.mixed = mixed;
            let mut faults = Faults::NONE;
            faults.link = Link {
                delay: Span::millis(1, 20),
                ..Link::CLEAN
            };
            faults.clock_drift_ppm = cluster.config.clock_drift_ppm;
            let mut run = Self {
                world: World::new(cluster, seed, faults, ids.clone()),
                invariants: Invariants::new(|_| true),
                ids,
            };
            while leading(&run.world).is_none() {
                run.pass(100);
            }
            run.pass(5_000);
            run
        }

        fn pass(&mut self, millis: u64) {
            let until = self.world.now() + Duration::from_millis(millis);
            let check = |world: &World<Cluster>| self.invariants.check(world);
            let held = self.world.run_until(until, check);
            held.unwrap_or_else(|failure| panic!("{failure}"));
        }

        fn leader(&self) -> NodeId {
            leading(&self.world).unwrap().0
        }

        /// Returns whether the leader has served the read on its lease.
        fn lease_read(&mut self) -> bool {
            let before = self.world.process().record.counts.lease_reads;
            let leader = self.leader();
            client::lease_read(&mut self.world, leader);
            self.world.process().record.counts.lease_reads > before
        }

        /// Kills the leader. Returns whether it has a successor after 250 ms.
        fn fails_over_fast(&mut self) -> bool {
            let old = self.leader();
            self.world.crash(old);
            // The last messages of the leader would cancel the hints.
            self.pass(20);
            for id in self.ids.clone() {
                tell(&mut self.world, id, old);
            }
            self.pass(230);
            let is_fast = leading(&self.world).is_some();
            self.pass(2_000);
            self.world.restart(old);
            self.pass(2_000);
            is_fast
        }
    }

    #[test]
    fn only_recent_lease_reads_delay_a_failover() {
        for seed in 0..bound(2, 20) {
            let mut run = Run::new(seed, 3, Mixed::default());
            assert!(run.fails_over_fast(), "seed {seed}");
            for (quiet_millis, is_fast) in [(0, false), (4_000, true)] {
                assert!(!run.lease_read(), "seed {seed}");
                run.pass(50);
                assert!(run.lease_read(), "seed {seed}");
                run.pass(quiet_millis);
                assert_eq!(run.fails_over_fast(), is_fast, "seed {seed}");
            }
        }
    }

    /// The members with hints are cut off from the leader, restart with other settings, and get the
    /// calls that hasten an election. Returns whether the leader has kept its term.
    fn leader_stays(seed: u64, nodes: u64, hinted: usize) -> bool {
        let mixed = Mixed {
            leases: true,
            timeouts: seed % 2 == 1,
            is_short_usual: false,
        };
        let mut run = Run::new(seed, nodes, mixed);
        let (leader, raft) = leading(&run.world).unwrap();
        let term = raft.term();
        let mut others = run.ids.clone();
        others.retain(|id| *id != leader);
        let draws = run.world.draws();
        for turn in 0..400 {
            let world = &mut run.world;
            let id = others[draws.below(HINTS, 2, 0, turn, hinted as u64) as usize];
            match draws.below(HINTS, 3, 0, turn, 60) {
                0 => {
                    world.process_mut().mixed.is_short_usual ^= true;
                    world.crash(id);
                    world.restart(id);
                }
                1 => world.mend(leader, id),
                2..5 => world.cut(leader, id),
                5..10 => operator::campaign(world, id),
                10..15 => operator::forget_leader(world, id),
                _ => tell(world, id, leader),
            }
            run.pass(draws.below(HINTS, 4, 0, turn, 20));
            client::act(&mut run.world, &run.ids, turn);
            leases::act(&mut run.world, turn);
        }
        run.world.machines().all(|(_, raft)| raft.term() == term)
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
