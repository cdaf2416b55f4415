//! More runs from one seed, which continue from rare states.

use quorate_raft_core::{Raft, Role};
use quorate_sim::{Failure, explore};

use crate::cluster::leading;
use crate::simulation::Simulation;
use crate::{Outcome, Plan, run};

/// Runs a plan, then `more` runs that continue from earlier moments in other ways. It prefers
/// moments at which the cluster was in a rare state.
///
/// This finds bugs that need several rare events in a row. The outcome adds up all runs. Parts that
/// runs share count once.
///
/// ```
/// use quorate_raft_sim::{Plan, run, run_branches};
///
/// let plan = Plan::swarm(7, 3);
/// let alone = run(7, &plan)?;
/// let all = run_branches(7, &plan, 5)?;
/// assert!(all.stats.steps > alone.stats.steps);
/// # Ok::<(), quorate_sim::Failure>(())
/// ```
///
/// A failure names [the branches](Failure::branches) of its run. Pass them to
/// [`run_along`](crate::run_along) to reproduce it.
///
/// # Errors
///
/// The first failure. See [`run`](crate::run()).
pub fn run_branches(seed: u64, plan: &Plan, more: u64) -> Result<Outcome, Failure> {
    if more == 0 {
        return run(seed, plan);
    }
    let simulation = Simulation::new(seed, plan);
    let mut sum = simulation.outcome();
    let advance = |simulation: &mut Simulation| {
        let before = simulation.outcome();
        let goes_on = simulation.guard(Simulation::advance)?;
        sum.add(&simulation.outcome().since(&before));
        Ok(goes_on)
    };
    explore(
        simulation,
        more.saturating_add(1),
        Simulation::branch,
        advance,
        state,
    )?;
    Ok(sum)
}

/// The state of a cluster, for [`explore`]. There are fewer than 200 different values.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct State {
    /// At most 2, in different terms.
    leaders: usize,
    /// Whether a member is in a newer term than the leader.
    is_challenged: bool,
    /// At most 2.
    down: usize,
    is_joint: bool,
    /// Whether two members have different entries at an index.
    has_diverged: bool,
}

fn state(simulation: &Simulation) -> State {
    let world = &simulation.world;
    let rafts = || world.machines().map(|(_, raft)| raft);
    let led = leading(world).map(|(_, raft)| raft.term());
    let differ = |raft: &Raft| {
        let last = raft.last();
        let held = rafts().filter_map(|other| other.position_at(last.index));
        held.into_iter().any(|held| held != last)
    };
    State {
        leaders: rafts()
            .filter(|raft| raft.role() == Role::Leader)
            .count()
            .min(2),
        is_challenged: rafts().any(|raft| Some(raft.term()) > led),
        down: (world.ids().count() - rafts().count()).min(2),
        is_joint: rafts().any(|raft| raft.membership().is_joint()),
        has_diverged: rafts().any(differ),
    }
}
