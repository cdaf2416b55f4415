//! Finds the step after which a cluster can no longer recover.

use quorate_sim::{Failure, Ladder, World};

use crate::cluster::Cluster;
use crate::simulation::{NO_PROGRESS, Simulation};
use crate::{Plan, run};

/// Finds the step that made a recovery impossible, for a run that fails with `no progress`. If all
/// faults had ended before this step, the cluster would have recovered. Returns the failure at this
/// step and the last `rows` events before it. `None` if the run does not fail, or fails in another
/// way.
///
/// Such a run fails long after the bug has occurred. To find that moment, copies of the run end the
/// faults earlier.
///
/// ```
/// use quorate_raft_sim::{Plan, Plant, no_way_back, run};
///
/// // A member that needs a snapshot never receives one.
/// let plan = |seed| Plan { plant: Plant::WithholdsSnapshots, ..Plan::swarm(seed, 3) };
/// let (seed, failure) = (0..).find_map(|seed| Some((seed, run(seed, &plan(seed)).err()?))).unwrap();
/// assert_eq!(failure.kind(), "no progress");
/// let (lost, ladder) = no_way_back(seed, &plan(seed), 10).unwrap();
/// assert!(lost.step < failure.step && ladder.rows() == 10);
/// ```
pub fn no_way_back(seed: u64, plan: &Plan, rows: usize) -> Option<(Failure, Ladder)> {
    run(seed, plan)
        .err()
        .filter(|failure| failure.kind() == NO_PROGRESS)?;
    let mut held = Simulation::new(seed, plan);
    held.record_ladder(rows);
    let lost = find(&mut held)?;
    let ladder = held.ladder(rows).verdict(lost.what.clone());
    Some((lost, ladder))
}

/// Runs a simulation until it can no longer recover.
fn find(simulation: &mut Simulation) -> Option<Failure> {
    // First 32 turns at a time, then one.
    for turns in [32, 1] {
        loop {
            let mut next = simulation.clone();
            let mut goes_on = true;
            for _ in 0..turns {
                goes_on = goes_on && next.guard(Simulation::turn).ok()?;
            }
            if !recovers(&next) {
                break;
            }
            if !goes_on {
                return None;
            }
            *simulation = next;
        }
    }
    // Then search for the step within the turn.
    let until = simulation.begin_turn();
    let template = simulation.clone();
    let check = |world: &World<Cluster>| {
        if recovers(&template.in_world(world.clone())) {
            Ok(())
        } else {
            Err(LOST.to_owned())
        }
    };
    if let Err(lost) = check(&simulation.world) {
        return Some(simulation.world.failure(lost));
    }
    let steps = simulation.world.run_and_bisect(until, u64::MAX, check);
    // If the cluster recovers after each step, a client or operator caused it at the end of the
    // turn.
    steps.err().or_else(|| {
        let _ = simulation.end_turn();
        Some(simulation.world.failure(LOST))
    })
}

const LOST: &str = "from here on the cluster does not recover";

/// Whether the cluster recovers if all faults end now.
fn recovers(simulation: &Simulation) -> bool {
    let healed = simulation.clone().guard(Simulation::heal);
    healed
        .err()
        .is_none_or(|failure| failure.kind() != NO_PROGRESS)
}
