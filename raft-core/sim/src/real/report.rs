//! The settings of a run in a lab, its result, and making a failed one smaller.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_sim::{Failure, Fault, Faults};

use super::lab::LEFT_OUT;
use crate::shrink::shrink_run;
use crate::{Outcome, Plan, Shrunk};

/// A random mix of the faults that a [`Lab`](super::Lab) has, for 10 seconds. Three of four seeds
/// have crashes.
pub fn plan(seed: u64, nodes: u64) -> Plan {
    let plan = Plan::swarm(seed, nodes);
    let mut faults = LEFT_OUT.into_iter().fold(plan.faults, Faults::without);
    // The wall clocks of a lab drift too, and programs limit how far those may differ.
    faults.clock_drift_ppm = faults.clock_drift_ppm.min(10_000);
    Plan {
        faults: if seed.is_multiple_of(3) {
            faults.with(Fault::Crashes)
        } else {
            faults
        },
        safety: Duration::from_secs(10),
        liveness: Duration::from_secs(60),
        ..plan
    }
}

/// Like [`shrink`](crate::shrink()), for runs in a lab. `run` uses the seed of `failure`.
pub fn shrink(
    plan: &Plan,
    failure: &Failure,
    run: &mut dyn FnMut(&Plan) -> Result<Report, Failure>,
) -> Shrunk {
    shrink_run(plan, failure, |plan| Ok(run(plan)?.outcome))
}

/// The result of one or several runs that passed.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Report {
    /// The counts of the world, and a hash of all events, including the file operations.
    pub outcome: Outcome,
    /// How often each [rare path](super::Computer::count) was taken.
    pub paths: BTreeMap<&'static str, u64>,
}

impl Report {
    /// Adds the result of another run.
    pub fn add(&mut self, other: &Self) {
        self.outcome.add(&other.outcome);
        for (path, count) in &other.paths {
            *self.paths.entry(path).or_default() += count;
        }
    }

    /// Those of `paths` that were never taken.
    pub fn never<'a>(&self, paths: &[&'a str]) -> Vec<&'a str> {
        let never = paths.iter().filter(|path| !self.paths.contains_key(**path));
        never.copied().collect()
    }
}

impl From<Outcome> for Report {
    fn from(outcome: Outcome) -> Self {
        let paths = BTreeMap::new();
        Self { outcome, paths }
    }
}

/// One line for each path.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut paths = self.paths.iter();
        paths.try_for_each(|(path, count)| writeln!(f, "{count:>9}  {path}"))
    }
}
