//! One simulated run: clients under faults, then calm.

use std::ops::AddAssign;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_consistency::{Budget, KeyValue, Verdict, check};
use quorate_paxos::{Ballot, Change, Expected, Members, Outcome, Read, Version};
use quorate_raft_core::QuorumSet;
use quorate_sim::{Failure, Faults, Knob, World};

use super::cluster::{Cluster, FOUNDERS, Request, abandon, ask, history, note_ended};

const CLIENT: Knob = Knob::named("client");
const NEWCOMERS: [NodeId; 2] = [NodeId(4), NodeId(5)];

/// What happens in a run.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// Operations of the clients while there are faults.
    pub(crate) operations: u64,
    pub(crate) keys: u64,
    pub(crate) changes_members: bool,
    /// Prints everything that happens.
    pub(crate) is_traced: bool,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            operations: 100,
            keys: 2,
            changes_members: false,
            is_traced: false,
        }
    }
}

/// How many operations ended in each way.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Outcomes {
    found: u64,
    applied: u64,
    differs: u64,
    unknown: u64,
    /// Finished changes of the members.
    epochs: u64,
    runs: u64,
    /// Runs whose history the checker could not decide within its budget.
    undecided: u64,
}

impl Outcomes {
    fn count(&mut self, outcome: &Outcome) {
        *match outcome {
            Outcome::Found(_) => &mut self.found,
            Outcome::Applied(_) => &mut self.applied,
            Outcome::Differs(_) => &mut self.differs,
            Outcome::Unknown => &mut self.unknown,
        } += 1;
    }

    /// Checks that the runs were worth it.
    pub(crate) fn assert_varied(&self, plan: &Plan) {
        let counts = [self.found, self.applied, self.differs, self.unknown];
        assert!(counts.iter().all(|count| *count > 20), "{self:?}");
        assert!(!plan.changes_members || self.epochs > 20, "{self:?}");
        // An undecided run proves nothing about its history. None of the default seeds may be
        // undecided. `mod.rs` has the usual rate.
        let limit = match self.runs {
            ..=150 => 0,
            runs => runs / 100 + 3,
        };
        assert!(
            self.undecided <= limit,
            "too many histories are undecided: {self:?}"
        );
    }
}

impl AddAssign for Outcomes {
    fn add_assign(&mut self, other: Self) {
        self.found += other.found;
        self.applied += other.applied;
        self.differs += other.differs;
        self.unknown += other.unknown;
        self.epochs += other.epochs;
        self.runs += other.runs;
        self.undecided += other.undecided;
    }
}

fn key(number: u64) -> Bytes {
    format!("key {number}").into()
}

/// Runs until `until`, and records the operations that end.
fn advance(
    world: &mut World<Cluster>,
    until: Instant,
    outcomes: &mut Outcomes,
) -> Result<(), Failure> {
    loop {
        for (_, _, outcome) in note_ended(world) {
            outcomes.count(&outcome);
        }
        let next = world.next_at().filter(|next| *next <= until);
        world.run_until(next.unwrap_or(until), |_| Ok(()))?;
        if next.is_none() {
            return Ok(());
        }
    }
}

pub(crate) fn run(seed: u64, plan: &Plan) -> Result<Outcomes, Failure> {
    let nodes: Vec<NodeId> = if plan.changes_members {
        FOUNDERS.into_iter().chain(NEWCOMERS).collect()
    } else {
        FOUNDERS.into()
    };
    let mut world = World::new(Cluster::new(), seed, Faults::swarm(seed), nodes.clone());
    if plan.is_traced {
        world.record_trace();
    }
    let result = run_in(&mut world, &nodes, plan);
    for line in world.trace() {
        println!("{line}");
    }
    if plan.is_traced {
        for operation in &history(&world).operations {
            println!("{operation:?}");
        }
    }
    result
}

fn run_in(world: &mut World<Cluster>, nodes: &[NodeId], plan: &Plan) -> Result<Outcomes, Failure> {
    let mut outcomes = Outcomes {
        runs: 1,
        ..Outcomes::default()
    };
    for turn in 0..plan.operations {
        act(world, nodes, turn, plan);
        let draws = world.draws();
        // Half of the time the operations overlap.
        let longest = [2_000, 200_000][draws.below(CLIENT, 0, 0, turn, 2) as usize];
        let pause = Duration::from_micros(draws.below(CLIENT, 1, 0, turn, longest));
        let until = world.now() + pause;
        advance(world, until, &mut outcomes)?;
    }
    world.calm();
    let settled = world.now() + Duration::from_secs(3);
    advance(world, settled, &mut outcomes)?;
    finish_change(world, &mut outcomes)?;
    if let Some((at, stuck)) = world.process().open.iter().next() {
        let what = format!("an operation does not end after all faults: {at:?} {stuck:?}");
        return Err(world.failure(what));
    }
    no_deletion_stays(world, plan)?;
    every_key_accepts_a_write(world, plan, &mut outcomes)?;
    deleted_keys_leave_no_trace(world, plan, &mut outcomes)?;
    // The bootstrap begins epoch 2.
    outcomes.epochs = newest_members(world).epoch() - 2;
    match check(&KeyValue, history(world), Budget::steps(3_000_000)) {
        Verdict::Holds(_) => Ok(outcomes),
        Verdict::Violated(violation) => {
            Err(world.failure(violation.explain(history(world)).to_string()))
        }
        Verdict::Unknown(_) => {
            println!("seed {} is undecided", world.draws().seed());
            outcomes.undecided += 1;
            Ok(outcomes)
        }
    }
}

/// Finishes a change of the members whose node has crashed, as its operator would. Maybe only the
/// others do not know the end.
fn finish_change(world: &mut World<Cluster>, outcomes: &mut Outcomes) -> Result<(), Failure> {
    let members = newest_members(world);
    let joint = members.all().iter().find_map(|id| {
        let next = world.machine(*id)?.members().next()?;
        Some((*id, next.clone()))
    });
    if let Some((id, next)) = joint {
        world.call(id, |paxos, now| paxos.change_members(next, now).is_ok());
        let until = world.now() + Duration::from_secs(2);
        advance(world, until, outcomes)?;
        if world
            .machine(id)
            .is_some_and(|paxos| paxos.members().next().is_some())
        {
            return Err(world.failure("a change of the members does not end"));
        }
    }
    Ok(())
}

/// The members have removed what was deleted while there were faults, whichever nodes have crashed.
fn no_deletion_stays(world: &World<Cluster>, plan: &Plan) -> Result<(), Failure> {
    let members = newest_members(world);
    for key in (0..plan.keys).map(key) {
        let disks = members.all().iter().filter_map(|id| world.disk(*id));
        let changes = disks.filter_map(|disk| disk.change(&key));
        let newest = changes.max_by_key(|change| change.accepted);
        if let Some(Change {
            accepted,
            value: None,
            ..
        }) = newest
            && *accepted != Ballot::ZERO
        {
            return Err(world.failure(format!(
                "{members} still have {key:?}, which was deleted in {accepted}"
            )));
        }
    }
    Ok(())
}

/// Each node writes to each key within ten round trips, once it has seen how long a round trip
/// takes without faults.
fn every_key_accepts_a_write(
    world: &mut World<Cluster>,
    plan: &Plan,
    outcomes: &mut Outcomes,
) -> Result<(), Failure> {
    let round_trip = 2 * (world.faults().link.delay.max + world.faults().sync_delay.max);
    let patience = [Duration::from_secs(1), 10 * round_trip];
    let writes = patience.into_iter().flat_map(|limit| {
        let keys = 0..plan.keys;
        keys.flat_map(move |number| FOUNDERS.map(|node| (limit, key(number), node)))
    });
    for (limit, key, node) in writes {
        let request = Request::Swap(Expected::Any, "the last value".into());
        let ticket = ask(world, node, &key, request);
        let until = world.now() + limit;
        advance(world, until, outcomes)?;
        if ticket.is_none_or(|ticket| world.process().open.contains_key(&(node, ticket))) {
            let what = format!("{node} cannot write {key:?} within {limit:?} after all faults");
            return Err(world.failure(what));
        }
    }
    Ok(())
}

/// The members remove deleted keys from their disks.
fn deleted_keys_leave_no_trace(
    world: &mut World<Cluster>,
    plan: &Plan,
    outcomes: &mut Outcomes,
) -> Result<(), Failure> {
    let keys = (0..plan.keys).map(key);
    for key in keys.clone() {
        ask(world, FOUNDERS[0], &key, Request::Delete(Expected::Any));
    }
    let until = world.now() + Duration::from_secs(2);
    advance(world, until, outcomes)?;
    for id in newest_members(world).all() {
        let disk = world.disk(*id);
        if disk.is_some_and(|disk| keys.clone().any(|key| disk.has(&key))) {
            return Err(world.failure(format!("{id} still has a deleted key")));
        }
    }
    Ok(())
}

/// A node that is no member any more may not know it.
fn newest_members(world: &World<Cluster>) -> Members {
    let members = world.machines().map(|(_, paxos)| paxos.members());
    let newest = members.max_by_key(|members| members.epoch());
    newest.expect("all nodes are up").clone()
}

/// A client or an operator does something.
fn act(world: &mut World<Cluster>, nodes: &[NodeId], turn: u64, plan: &Plan) {
    let draws = world.draws();
    let below = |what: u64, end: u64| draws.below(CLIENT, 10 + what, 0, turn, end);
    let node = nodes[below(0, nodes.len() as u64) as usize];
    if plan.changes_members && below(1, 15) == 0 {
        let next = nodes.iter().filter(|id| below(20 + id.0, 3) > 0).copied();
        let next = QuorumSet::majority(next).unwrap();
        world.call(node, |paxos, now| paxos.change_members(next, now).is_ok());
        return;
    }
    let key = key(below(2, plan.keys));
    let version = known_version(world, &key);
    let expected = match below(3, 4) {
        0 => Expected::Any,
        1 => Expected::Missing,
        _ => version.map_or(Expected::Missing, Expected::Version),
    };
    let request = match below(4, 10) {
        0..=2 => Request::Load(Read::Newest),
        3 => Request::Load(Read::Settled),
        4..=5 => Request::Delete(expected),
        _ => Request::Swap(expected, format!("value {turn}").into()),
    };
    ask(world, node, &key, request);
    if below(5, 8) == 0 {
        let mut open = world.process().open.keys().copied();
        let oldest = open.next();
        if let Some((node, ticket)) = oldest {
            abandon(world, node, ticket);
        }
    }
}

/// The last version that some client has seen.
fn known_version(world: &World<Cluster>, key: &Bytes) -> Option<Version> {
    use quorate_consistency::{KeyValueOutput as Output, Outcome as Recorded};
    let operations = history(world).operations.iter().rev();
    let mut versions = operations.filter_map(|operation| match &operation.output {
        Recorded::Ok(
            Output::Got { revision, .. }
            | Output::Written { revision }
            | Output::Swapped { revision, .. },
        ) if operation.input.key() == key => *revision,
        _ => None,
    });
    versions.next().map(Version)
}
