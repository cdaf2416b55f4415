//! Runs a plan with a seed.

use quorate_sim::{Failure, Ladder};

use crate::simulation::Simulation;
use crate::{Outcome, Plan};

/// Runs a plan with a seed. The result is the same on every machine and in every thread.
///
/// ```
/// use quorate_raft_sim::{Plan, run};
///
/// let outcome = run(7, &Plan::swarm(7, 5))?;
/// assert_eq!(outcome, run(7, &Plan::swarm(7, 5))?);
/// # Ok::<(), quorate_sim::Failure>(())
/// ```
///
/// # Errors
///
/// The first violation of an invariant, a cluster that did not recover, or a panic.
pub fn run(seed: u64, plan: &Plan) -> Result<Outcome, Failure> {
    run_along(seed, plan, &[])
}

/// Like [`run`], for a run with [branches](crate::run_branches). `branches` are the
/// [`Failure::branches`] of a failure. With another plan, the run branches at about the same place.
///
/// # Errors
///
/// See [`run`].
pub fn run_along(seed: u64, plan: &Plan, branches: &[(u64, u64)]) -> Result<Outcome, Failure> {
    Simulation::new(seed, plan).run_along(branches)
}

/// Like [`run_along`], and also returns all events as text, one per line.
///
/// ```
/// use quorate_raft_sim::{Plan, run, run_traced};
///
/// let plan = Plan::swarm(7, 3);
/// let (outcome, lines) = run_traced(7, &plan, &[]);
/// assert_eq!(outcome, run(7, &plan));
/// assert_eq!(lines[0], "0.003000s #0 n3 is called");
/// ```
pub fn run_traced(
    seed: u64,
    plan: &Plan,
    branches: &[(u64, u64)],
) -> (Result<Outcome, Failure>, Vec<String>) {
    let mut simulation = Simulation::new(seed, plan);
    simulation.world.record_trace();
    let outcome = simulation.run_along(branches);
    (outcome, simulation.world.trace().to_vec())
}

/// Like [`run_along`], and also returns the last `rows` events as a diagram. They are those before
/// the failure if the run fails.
///
/// ```
/// use quorate_raft_sim::{Plan, Plant, draw};
///
/// let plan = Plan { plant: Plant::AcknowledgesEarly, ..Plan::swarm(1, 3) };
/// let (failed, ladder) = draw(1, &plan, &[], 10);
/// assert!(failed.is_err() && ladder.rows() == 10);
/// assert!(ladder.to_html().contains("was acknowledged, but"));
/// ```
pub fn draw(
    seed: u64,
    plan: &Plan,
    branches: &[(u64, u64)],
    rows: usize,
) -> (Result<Outcome, Failure>, Ladder) {
    let mut simulation = Simulation::new(seed, plan);
    simulation.record_ladder(rows);
    let outcome = simulation.run_along(branches);
    let mut ladder = simulation.ladder(rows);
    if let Err(failure) = &outcome {
        ladder = ladder.verdict(failure.what.clone());
    }
    (outcome, ladder)
}

/// The largest possible number of turns. All but one in forty take at least a millisecond.
pub(crate) fn max_turns(plan: &Plan) -> u64 {
    let millis = u64::try_from(plan.safety.as_millis()).unwrap_or(u64::MAX);
    millis.saturating_mul(2).saturating_add(40)
}
