//! A running simulation: a cluster, its clients, operators and faults, and the invariants.

use core::time::Duration;
use std::panic::{self, AssertUnwindSafe};

use bytes::Bytes;
use quorate_clocks::internal::panic_message;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Config, Founding, Index, Raft};
use quorate_sim::{Draws, Failure, Fault, Knob, Ladder, World};

use crate::client::{self, CLIENT};
use crate::cluster::{Cluster, leading, tighten};
use crate::identities::Identities;
use crate::invariants::{INVARIANTS, Invariants};
use crate::leader_faults::LeaderFaults;
use crate::plan::may_lose_disks;
use crate::{Outcome, Plan, churn, hints, leases, operator, slips};

const SETTING: Knob = Knob::named("setting");

/// If a run takes more steps than this, messages multiply without end.
const MAX_STEPS: u64 = 500_000;

/// The approximate number of recorded moments in a row of a ladder.
const MOMENTS_PER_ROW: usize = 4;

/// The number of turns between two moments from which [`run_branches`](crate::run_branches)
/// continues: about a tenth of a second.
const TURNS_BETWEEN_BRANCHES: u32 = 5;

/// A copy is independent. It includes everything that acts on the cluster or checks it.
#[derive(Clone)]
pub(crate) struct Simulation {
    pub(crate) world: World<Cluster>,
    seed: u64,
    plan: Plan,
    /// When the faults end.
    pub(crate) calm_at: Instant,
    has_leases: bool,
    /// Initial members that have not started yet, and when they do.
    late: Vec<(Instant, NodeId)>,
    invariants: Invariants,
    leader_faults: LeaderFaults,
    turns: u64,
    /// All current nodes. A field, to reuse its memory in each turn.
    ids: Vec<NodeId>,
}

impl Simulation {
    pub(crate) fn new(seed: u64, plan: &Plan) -> Self {
        let draws = Draws::new(seed);
        let ids: Vec<NodeId> = (1..=plan.nodes.max(1)).map(NodeId).collect();
        let mut config = config(draws, &ids);
        let may_have_records = plan.replaces_lost_disks() || !may_lose_disks(&plan.faults);
        let has_steady_clocks = plan.has_steady_clocks();
        let mixes_timeouts =
            may_have_records && has_steady_clocks && draws.below(SETTING, 9, 9, 0, 2) == 0;
        if mixes_timeouts {
            config.election_timeout = Duration::from_millis(200);
            config.heartbeat_interval = Duration::from_millis(60);
            config.leases = true;
        } else if ids.len() > 2 && !may_lose_disks(&plan.faults) {
            add_witness(draws, &mut config);
        }
        let mut faults = plan.faults;
        let mut late = Vec::new();
        let mut cluster = Cluster::new(config, plan.plant);
        cluster.mixed.leases = draws.below(SETTING, 8, 8, 0, 4) == 0;
        cluster.mixed.timeouts = mixes_timeouts;
        if mixes_timeouts || plan.replaces_lost_disks() {
            cluster.identities = Some(Identities::default());
        }
        if plan.replaces_lost_disks() {
            match draws.below(SETTING, 4, 4, 0, 4) {
                0 => cluster.config.strict_founding = true,
                1 => cluster.config.founding = Founding::All,
                _ => {}
            }
            cluster.lost_disks_ppm = faults.amnesia_ppm;
            // Disks are lost only when the cluster can survive that.
            faults = faults.without(Fault::Amnesia);
            if draws.below(SETTING, 7, 7, 0, 4) == 0 {
                cluster.config.founders = Config::new(ids[0], [ids[0]]).founders;
                cluster.is_growing = true;
                // Members that come back then replay the log from the bootstrap on.
                cluster.snapshot_every = u64::MAX;
            } else {
                late = late_founders(draws, &ids);
            }
        }
        if let Some(only) = plan.only.filter(|only| !INVARIANTS.contains(only)) {
            let what = format!(
                "unknown invariant: {only:?}; there are {}",
                INVARIANTS.join(", ")
            );
            cluster.record.fail(what);
        }
        // Operators replace nodes, because only they know when an old one may be removed.
        let on_time = ids
            .into_iter()
            .filter(|id| late.iter().all(|(_, late)| late != id));
        let world = World::new(cluster, seed, faults.without(Fault::Churn), on_time);
        let is_wanted = |name: &str| {
            plan.only.is_none_or(|only| only == name) && (has_steady_clocks || name != "currency")
        };
        Self {
            calm_at: world.now() + plan.safety,
            world,
            seed,
            plan: *plan,
            has_leases: has_steady_clocks,
            late,
            invariants: Invariants::new(is_wanted),
            leader_faults: LeaderFaults::new(plan),
            turns: 0,
            ids: Vec::new(),
        }
    }

    /// Runs both phases, and [branches](Self::branch) after these steps, with these numbers.
    pub(crate) fn run_along(&mut self, branches: &[(u64, u64)]) -> Result<Outcome, Failure> {
        self.guard(|simulation| {
            for (step, number) in branches {
                while simulation.world.stats().steps < *step && simulation.turn()? {}
                *simulation = simulation.branch(*number);
            }
            while simulation.turn()? {}
            simulation.heal()
        })?;
        Ok(self.outcome())
    }

    /// Turns a panic of `act` into a failure.
    pub(crate) fn guard<R>(
        &mut self,
        act: impl FnOnce(&mut Self) -> Result<R, Failure>,
    ) -> Result<R, Failure> {
        // After a panic the world is only used for its trace.
        catch_panic(|| act(self))
            .unwrap_or_else(|what| Err(self.world.failure(what)))
            .map_err(|failure| Failure {
                // Report the plan's faults. The world does not know those that operators cause.
                faults: Box::new(self.plan.faults),
                ..failure
            })
    }

    /// Runs one turn of the first phase: targeted faults, some time, then clients and operators.
    /// Returns `false` once the phase is over.
    pub(crate) fn turn(&mut self) -> Result<bool, Failure> {
        if self.world.now() >= self.calm_at || slips::has_second_cluster(&mut self.world)? {
            return Ok(false);
        }
        let until = self.begin_turn();
        self.run_until(until)?;
        self.end_turn()?;
        Ok(true)
    }

    /// Begins a turn. Returns the time at which clients and operators act.
    pub(crate) fn begin_turn(&mut self) -> Instant {
        self.turns += 1;
        self.start_late_founders(self.world.now());
        self.leader_faults.act(&mut self.world, self.turns);
        let wait = self.world.draws().below(CLIENT, 0, 0, self.turns, 40);
        self.world.now() + Duration::from_millis(wait)
    }

    /// Ends a turn: clients and operators act.
    pub(crate) fn end_turn(&mut self) -> Result<(), Failure> {
        let (first, last) = self.plan.operations;
        if (first..=last).contains(&self.turns) {
            let world = &mut self.world;
            let turn = self.turns;
            self.ids.clear();
            self.ids.extend(world.ids());
            client::act(world, &self.ids, turn);
            if self.has_leases {
                leases::act(world, turn);
            }
            hints::act(world, &self.ids, turn);
            if self.plan.operated {
                operator::act(world, &self.ids, turn);
            }
            self.check_calls()?;
            if self.plan.faults.has(Fault::Churn) {
                churn::replace(&mut self.world, turn);
                self.check_calls()?;
            }
        }
        slips::supervise(&mut self.world, self.turns);
        self.invariants.forget_seen(&mut self.world);
        Ok(())
    }

    /// Checks the effects of calls between two steps. This must precede any crash, also that of a
    /// replacement: a call can commit entries with a membership that the crash then loses.
    fn check_calls(&mut self) -> Result<(), Failure> {
        let held = check(&mut self.invariants, &self.world);
        held.map_err(|what| self.world.failure(what))
    }

    fn start_late_founders(&mut self, until: Instant) {
        for (_, id) in self.late.extract_if(.., |(at, _)| *at <= until) {
            self.world.join(id);
        }
    }

    fn run_until(&mut self, until: Instant) -> Result<(), Failure> {
        let invariants = &mut self.invariants;
        self.world
            .run_until(until, |world| check(invariants, world))
    }

    /// Runs the second phase: all faults end, then a new command must be applied everywhere, and
    /// every request must get an answer. A split brain on lost disks ends it early.
    pub(crate) fn heal(&mut self) -> Result<(), Failure> {
        self.calm();
        let end = self.world.now() + self.plan.liveness;
        let mut probe: Option<Probe> = None;
        while self.world.now() < end {
            if slips::has_second_cluster(&mut self.world)? {
                return Ok(());
            }
            self.run_until(self.world.now() + Duration::from_millis(50))?;
            if let Some(probe) = &mut probe {
                let seen = self.world.process().record.acknowledged_at(&probe.command);
                probe.acknowledged = probe.acknowledged.or(seen);
            }
            self.invariants.forget_seen(&mut self.world);
            slips::supervise(&mut self.world, self.turns);
            let world = &mut self.world;
            // Operators first replace the member that has lost its disk.
            if world.process().identities.is_some() && world.process().replacement.is_some() {
                self.turns += 1;
                churn::take_step(world, self.turns);
                continue;
            }
            match (&probe, leading(world)) {
                // Existing entries must reach all members before a new command is proposed.
                (None, Some((leader, raft))) if has_caught_up(world, raft) => {
                    self.turns += 1;
                    let command = client::command(world, self.turns, 0);
                    probe = client::propose(world, leader, command.clone()).then_some(Probe {
                        command,
                        acknowledged: None,
                    });
                }
                (Some(probe), Some((_, raft)))
                    if probe.is_applied_everywhere(world, raft) && is_settled(raft) =>
                {
                    let end = end_of_waits(world);
                    self.run_until(end)?;
                    let held = self.invariants.finish(&self.world);
                    return held.map_err(|what| self.world.failure(what));
                }
                // The command may be lost with an old leader. Sometimes propose another.
                (Some(_), Some(_)) if world.draws().below(CLIENT, 9, 9, self.turns, 20) == 0 => {
                    probe = None;
                }
                _ => self.turns += 1,
            }
        }
        let state: Vec<_> = self
            .world
            .machines()
            .map(|(_, raft)| raft.status())
            .collect();
        Err(self.world.failure(format!(
            "{NO_PROGRESS}: {:?} after all faults ended, the cluster has not applied a new \
             command on every member, or has not finished a change of its members. Members: \
             {state:?}",
            self.plan.liveness
        )))
    }

    fn calm(&mut self) {
        let zones = core::mem::take(&mut self.world.process_mut().config.zones);
        slips::correct_disks(&mut self.world);
        self.world.calm();
        self.start_late_founders(Instant::MAX);
        if !zones.is_empty() {
            // The members of a zone may have lost their disks, so an operator removes the zones.
            for id in self.world.ids().collect::<Vec<_>>() {
                self.world
                    .call(id, |raft, now| raft.set_zones([].into(), now));
            }
        }
    }

    /// Runs until the next moment from which another run can continue. Returns `false` if the run
    /// is over.
    pub(crate) fn advance(&mut self) -> Result<bool, Failure> {
        let mut turns = 0;
        loop {
            let steps = self.world.stats().steps;
            if !self.turn()? {
                return self.heal().map(|()| false);
            }
            turns += 1;
            // The number of steps identifies the moment, so it must have changed.
            if turns >= TURNS_BETWEEN_BRANCHES && self.world.stats().steps > steps {
                return Ok(true);
            }
        }
    }

    /// A copy that continues in another way. See [`World::branch`].
    pub(crate) fn branch(&self, number: u64) -> Self {
        self.in_world(self.world.branch(number))
    }

    /// A copy that continues in `world`.
    pub(crate) fn in_world(&self, world: World<Cluster>) -> Self {
        Self {
            world,
            ..self.clone()
        }
    }

    /// Records enough events to draw `rows` rows.
    pub(crate) fn record_ladder(&mut self, rows: usize) {
        self.world.record_ladder(moments(rows));
    }

    /// The last `rows` events.
    pub(crate) fn ladder(&self, rows: usize) -> Ladder {
        let seed = self.seed;
        let nodes = self.plan.nodes;
        let ladder = self.world.ladder().last(rows);
        ladder.title(format!("Raft, seed {seed}, {nodes} nodes"))
    }

    pub(crate) fn outcome(&self) -> Outcome {
        let cluster = self.world.process();
        Outcome {
            stats: *self.world.stats(),
            trace_hash: self.world.trace_hash(),
            witnessed: u64::from(!cluster.config.founders.witnesses().is_empty()),
            ..cluster.record.counts
        }
    }
}

/// The number of moments to record for a ladder with `rows` rows. Messages are recorded when they
/// are sent, long before the row in which they arrive.
pub(crate) const fn moments(rows: usize) -> usize {
    rows.saturating_mul(MOMENTS_PER_ROW).saturating_add(1_000)
}

/// The kind of a failure of the second phase.
pub(crate) const NO_PROGRESS: &str = "no progress";

fn check(invariants: &mut Invariants, world: &World<Cluster>) -> Result<(), String> {
    if world.stats().steps > MAX_STEPS {
        return Err(format!(
            "too many messages: the run takes over {MAX_STEPS} steps. Counts: {}",
            world.stats()
        ));
    }
    let identities = world.process().identities.as_ref();
    if identities.is_some_and(|it| it.founded_again.is_some()) {
        // The next turn judges the second cluster, and ends the run.
        return Ok(());
    }
    world.process().record.failed()?;
    invariants.check(world)
}

/// The kind of a failure by a panic.
pub(crate) const PANIC: &str = "panic";

/// Runs `act`. If it panics, returns a message of the kind [`PANIC`].
pub(crate) fn catch_panic<R>(act: impl FnOnce() -> R) -> Result<R, String> {
    panic::catch_unwind(AssertUnwindSafe(act))
        .map_err(|payload| format!("{PANIC}: {}", panic_message(&*payload)))
}

/// The last command of the second phase.
struct Probe {
    command: Bytes,
    /// Its index, once a client knows that it is committed.
    acknowledged: Option<Index>,
}

impl Probe {
    fn is_applied_everywhere(&self, world: &World<Cluster>, leader: &Raft) -> bool {
        // Nodes that are down refuse to start from a damaged disk, and removed nodes receive
        // nothing. Ignore both.
        let is_member = |id: &NodeId| {
            leader.membership().members().contains(id) && !world.process().is_witness(*id)
        };
        let mut there = world.machines().map(|(id, _)| id).filter(is_member);
        self.acknowledged
            .is_some_and(|index| there.all(|id| world.process().applied(id) >= index))
    }
}

/// When all current requests must have an answer. Members give up by their own clocks. A clock that
/// was set back first has to reach its old time again.
fn end_of_waits(world: &World<Cluster>) -> Instant {
    let due = |(id, raft): (NodeId, &Raft)| Some(world.clock(id)?.when(raft.poll_timeout()?));
    let due = world.machines().filter_map(due);
    let cluster = world.process();
    // Two election timeouts on a slow clock.
    due.fold(world.now(), Instant::max) + cluster.mixed.longest_timeout(&cluster.config) * 9 / 4
}

/// Whether the leader's whole log is committed, and every member knows it.
fn has_caught_up(world: &World<Cluster>, leader: &Raft) -> bool {
    let last = leader.last();
    let is_member = |id: &NodeId| leader.membership().contains(*id);
    let mut members = world.machines().filter(|(id, _)| is_member(id));
    members.all(|(_, raft)| (raft.last(), raft.commit()) == (last, last.index))
}

/// Whether the leader has left a joint membership, unless an operator must end it.
fn is_settled(leader: &Raft) -> bool {
    !leader.membership().is_joint() || !leader.membership().leaves_alone()
}

/// Random settings: usual limits or very low ones, sometimes short election timeouts, and sometimes
/// no leases.
fn config(draws: Draws, ids: &[NodeId]) -> Config {
    let mut config = Config::new(ids[0], ids.iter().copied());
    // Only with this rule can an initial member start late.
    config.founding = Founding::Auto;
    if draws.below(SETTING, 1, 0, 0, 4) == 0 {
        config.zones = ids.iter().map(|id| (*id, id.0 as u32 % 2)).collect();
    }
    if draws.below(SETTING, 0, 0, 0, 2) == 0 {
        tighten(&mut config);
    }
    if draws.below(SETTING, 1, 1, 0, 3) == 0 {
        config.election_timeout = Duration::from_millis(150);
        config.heartbeat_interval = Duration::from_millis(30);
    }
    config.leases = draws.below(SETTING, 2, 2, 0, 8) > 0;
    config
}

/// The initial members that start after the first one. Some never run while there are faults.
fn late_founders(draws: Draws, ids: &[NodeId]) -> Vec<(Instant, NodeId)> {
    let others = ids.iter().skip(1).copied();
    let late = others.filter(|id| draws.below(SETTING, 5, id.0, 0, 4) == 0);
    let after = |id: NodeId| draws.below(SETTING, 6, id.0, 0, 150).pow(2);
    late.map(|id| (Instant::from_millis(after(id)), id))
        .collect()
}

/// Sometimes makes the last initial member a witness.
fn add_witness(draws: Draws, config: &mut Config) {
    let last = config.founders.members().last().copied();
    if draws.below(SETTING, 3, 3, 0, 4) == 0
        && let Ok(witnessed) = config.founders.with_witnesses(last)
    {
        config.founders = witnessed;
    }
}
