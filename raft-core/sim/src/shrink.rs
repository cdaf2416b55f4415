//! Makes a failing run as small as possible.

use core::time::Duration;

use quorate_sim::{Failure, greatest, least};

use crate::plan::may_lose_disks;
use crate::{Outcome, Plan, run_along};

/// The maximum number of rounds. With fewer nodes, for example, the failure may need fewer faults.
const MAX_ROUNDS: usize = 3;

/// The smallest failing run found.
///
/// ```
/// use quorate_raft_sim::{Plan, Plant, run, shrink};
///
/// let plan = |seed| Plan { plant: Plant::SkipsCommand, ..Plan::swarm(seed, 5) };
/// let (seed, failure) = (0..).find_map(|seed| Some((seed, run(seed, &plan(seed)).err()?))).unwrap();
/// let small = shrink(seed, &plan(seed), &failure);
/// // The bug needs one node, no faults, and a few commands.
/// assert_eq!((small.plan.nodes, small.plan.faults.kinds().len()), (1, 0));
/// assert_eq!(run(seed, &small.plan), Err(small.failure));
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Shrunk {
    /// The plan. Run it with the same seed.
    pub plan: Plan,
    /// The failure of that run.
    pub failure: Failure,
    /// The number of runs of the search.
    pub runs: u64,
}

struct Search<R> {
    /// Runs a plan.
    run: R,
    found: Shrunk,
}

impl<R: FnMut(&Plan) -> Result<Outcome, Failure>> Search<R> {
    fn new(plan: &Plan, failure: &Failure, run: R) -> Self {
        let found = Shrunk {
            plan: *plan,
            failure: failure.clone(),
            runs: 0,
        };
        Self { run, found }
    }

    /// Whether a plan fails in the same way. If so, keeps it as the smallest plan.
    fn fails(&mut self, plan: Plan) -> bool {
        self.found.runs += 1;
        match (self.run)(&plan) {
            Err(failure) if failure.kind() == self.found.failure.kind() => {
                self.found.plan = plan;
                self.found.failure = failure;
                true
            }
            _ => false,
        }
    }

    fn faults(&mut self) {
        let plan = self.found.plan;
        quorate_sim::shrink(plan.faults, |&faults| {
            let smaller = Plan { faults, ..plan };
            // Keep replacing lost disks, or the run fails for another reason.
            if plan.replaces_lost_disks()
                && may_lose_disks(&faults)
                && !smaller.replaces_lost_disks()
            {
                return false;
            }
            self.fails(smaller)
        });
    }

    fn nodes(&mut self) {
        // A smaller cluster behaves differently, so the search cannot be binary.
        let plan = self.found.plan;
        (1..plan.nodes).find(|&nodes| self.fails(Plan { nodes, ..plan }));
    }

    fn operators(&mut self) {
        let plan = self.found.plan;
        if plan.operated {
            self.fails(Plan {
                operated: false,
                ..plan
            });
        }
    }

    fn time(&mut self) {
        let plan = self.found.plan;
        let most = u64::try_from(plan.safety.as_millis()).unwrap_or(u64::MAX);
        least(0, most, |millis| {
            let safety = Duration::from_millis(millis);
            self.fails(Plan { safety, ..plan })
        });
    }

    fn operations(&mut self) {
        let plan = self.found.plan;
        let (first, last) = plan.operations;
        // Cap `last` at the run's final turn.
        let last = last.min(first.saturating_add(crate::run::max_turns(&plan)));
        least(first, last, |last| {
            let operations = (first, last);
            self.fails(Plan { operations, ..plan })
        });
        let plan = self.found.plan;
        let (first, last) = plan.operations;
        greatest(first, last, |first| {
            let operations = (first, last);
            self.fails(Plan { operations, ..plan })
        });
    }
}

/// Searches for the smallest plan that fails in the same way: fewer kinds of faults, fewer nodes,
/// no operators, less time, and fewer operations of clients.
///
/// `failure` is the failure of this seed and plan. The search takes some tens of runs.
pub fn shrink(seed: u64, plan: &Plan, failure: &Failure) -> Shrunk {
    shrink_run(plan, failure, |plan| {
        run_along(seed, plan, &failure.branches)
    })
}

/// Like [`shrink`], for another kind of run.
pub(crate) fn shrink_run(
    plan: &Plan,
    failure: &Failure,
    run: impl FnMut(&Plan) -> Result<Outcome, Failure>,
) -> Shrunk {
    let mut search = Search::new(plan, failure, run);
    for _ in 0..MAX_ROUNDS {
        let before = search.found.plan;
        search.operators();
        search.faults();
        search.nodes();
        search.time();
        search.operations();
        if search.found.plan == before {
            break;
        }
    }
    search.found
}

/// Removes the kinds of faults that the failure does not need, and leaves the rest of the plan as
/// it is. So the run stays similar.
///
/// `failure` is the failure of this seed and plan.
pub fn shrink_faults(seed: u64, plan: &Plan, failure: &Failure) -> Shrunk {
    let run = |plan: &Plan| run_along(seed, plan, &failure.branches);
    let mut search = Search::new(plan, failure, run);
    search.faults();
    search.found
}
