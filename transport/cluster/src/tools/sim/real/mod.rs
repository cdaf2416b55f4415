//! `quorate sim --real`: the whole service on simulated computers. `about.md` says what runs, and
//! what is checked.

mod bad_machine;
mod cluster;
mod holder;
mod node;
mod observations;
mod operator;
mod script;
#[cfg(test)]
mod swarm;
mod user;
mod watcher;
mod wire;

use std::sync::Arc;

use quorate_raft_sim::real::{self, Lab, Report};
use quorate_raft_sim::{Plan, Shrunk};
use quorate_sim::{Failure, Fault, Faults, Ladder};

use cluster::Cluster;
use node::Nodes;

/// Faults that erase or damage any disks, or replace nodes behind the back of the operator.
pub(super) const LEFT_OUT: [Fault; 5] = [
    Fault::Amnesia,
    Fault::Churn,
    Fault::LyingSyncs,
    Fault::BitRot,
    Fault::MisdirectedWrites,
];

pub(super) const CHECKS: [&str; 6] = [
    "histories",
    "watches",
    "leases",
    "equal states",
    "starts and ends",
    "tidy disks",
];

/// A run of many seeds fails unless one of them takes each of these paths.
pub(super) const RARE_PATHS: [&str; 35] = [
    "dies in a write",
    "dies in a sync",
    "dies in a rename",
    "the power fails",
    "a node ends because of its disk",
    "a node starts again in its process",
    "a second start is refused",
    "a node gets a snapshot",
    "a leader compares digests",
    "a leader hands over",
    "writes go on beside a bad machine",
    "a node repairs its log",
    "a node replaces itself",
    "a node joins",
    "a node learns of its removal",
    "a member is replaced",
    "a member is removed",
    "a client drops its request",
    "a retry gets the stored answer",
    "unknown-outcome",
    "key-in-flight",
    "overloaded",
    "storage-full",
    "revision-mismatch",
    "too-stale",
    "a read is served on a lease",
    "lease-held",
    "lease-lost",
    "stale-token",
    "a lease is renewed",
    "a waiter gets its turn",
    "a watcher resumes",
    "a watcher is sent revision-gone",
    "revision-gone",
    "the cluster works with a bare majority",
];

/// What runs with a seed if no option changes it.
pub(super) fn plan(seed: u64, nodes: u64) -> Plan {
    let plan = real::plan(seed, nodes);
    let faults = LEFT_OUT.into_iter().fold(plan.faults, Faults::without);
    Plan { faults, ..plan }
}

pub(super) fn run(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    run_in(&mut lab(seed, plan), plan)
}

pub(super) fn shrink(plan: &Plan, failure: &Failure) -> Shrunk {
    real::shrink(plan, failure, &mut |plan| run(failure.seed, plan))
}

/// The last events of a run, whether it fails or not.
pub(super) fn draw(seed: u64, plan: &Plan, rows: usize) -> Ladder {
    let mut lab = lab(seed, plan);
    lab.record_ladder(rows);
    let _ = run_in(&mut lab, plan);
    lab.ladder(rows)
}

/// All events of a run, whether it fails or not.
pub(super) fn trace(seed: u64, plan: &Plan) -> Vec<String> {
    let mut lab = lab(seed, plan);
    lab.record_trace();
    let _ = run_in(&mut lab, plan);
    lab.trace()
}

fn lab(seed: u64, plan: &Plan) -> Lab<Nodes> {
    Lab::new(seed, plan, Nodes(Arc::new(Cluster::new(seed, plan))))
}

fn run_in(lab: &mut Lab<Nodes>, plan: &Plan) -> Result<Report, Failure> {
    let cluster = lab.program().0.clone();
    let mut report = lab.run(|lab| script::run(lab, &cluster, plan))?;
    report.outcome.trace_hash ^= u64::from(cluster.observations().answers.clone().finalize());
    Ok(report)
}
