//! Logs and snapshots are damaged on any number of members, while the members change. Then a quorum
//! is lost, and an operator [recovers](recovery) the cluster from repaired members.
//!
//! Outside of a recovery, no acknowledged command may be lost, and no read may be stale. The
//! operator acts only on the statuses, results and errors of running members. Each new member gets
//! a new id, and a lost member never returns.
//!
//! Damage also hits joint memberships with learners and a witness. Processes die inside their
//! repairs, partitions leave members behind, and clients read on leases. Every damaged member must
//! start, and be repaired once there is a leader. A run ends early if the only voter's log is
//! damaged.
//!
//! The random runs use `Node`, and one group of a `Host` (with a state in memory, and damage only
//! to snapshots). Some [`scripts`] use `Member`. The test learns what a disk holds from the
//! statuses, so it can miss the newest entries.

mod faults;
#[path = "../../../../node/tests/common/forced.rs"]
mod forced;
mod handle;
mod program;
mod record;
mod recovery;
pub(super) mod scripts;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_node::{Membership, NodeOptions, NodeStatus, Role, Status, Transition};
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Report, lock};
use quorate_sim::{Failure, Fault, Faults};

use self::handle::{Change, Handle};
use self::program::Process;
use self::record::Record;
use crate::site::{Hands, Site};

/// The highest id that a run may use.
const MAX_ID: u64 = 40;
const LOOK_MS: u64 = 200;
const PATIENCE_MS: u64 = 40_000;
/// The operator begins a recovery after this long without a leader.
const LEADERLESS_MS: u64 = 3_000;

/// Lease reads need steady clocks.
const UNSTEADY_CLOCKS: [Fault; 3] = [
    Fault::ClockSteps,
    Fault::BackwardClocks,
    Fault::ClockFreezes,
];

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Product {
    Node,
    Host,
    Member,
}

impl Product {
    const fn repair_path(self) -> &'static str {
        match self {
            Self::Node => "a node is repaired",
            Self::Host => "a group is repaired",
            Self::Member => "a member is repaired",
        }
    }
}

/// The messages that the network loses, beside the faults of the plan.
#[derive(Default)]
struct Outage {
    /// These computers reach only each other.
    island: BTreeSet<NodeId>,
    loses_snapshots: bool,
}

struct Setup {
    seed: u64,
    product: Product,
    is_on_disk: bool,
    /// The initial members have the ids from 1 to this.
    founders: u64,
    /// Whether the only initial member has settings with which it takes further members.
    may_grow: AtomicBool,
    clock_drift_ppm: u32,
    /// Changes the options that the seed has chosen.
    tune: fn(&mut NodeOptions),
    site: Site,
    outage: Arc<Mutex<Outage>>,
    record: Mutex<Record>,
}

impl Setup {
    fn new(seed: u64, plan: &Plan, product: Product) -> Self {
        Self {
            seed,
            product,
            is_on_disk: false,
            founders: plan.nodes,
            may_grow: AtomicBool::new(false),
            clock_drift_ppm: 2 * plan.faults.clock_drift_ppm + 100,
            tune: |_| {},
            site: Site::default(),
            outage: Arc::default(),
            record: Mutex::default(),
        }
    }
}

pub(super) fn damage(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    use Product::{Host, Node};

    let mut random = SplitMix64::new(seed.rotate_left(32));
    let product = if seed % 7 == 3 { Host } else { Node };
    let plan = Plan {
        nodes: [1, 3, 3, 5][random.index(4)],
        faults: {
            let mut faults = UNSTEADY_CLOCKS
                .into_iter()
                .fold(plan.faults, Faults::without);
            faults.clock_offset = Duration::ZERO;
            faults
        },
        ..*plan
    };
    let setup = Setup {
        is_on_disk: product != Host && random.below(3) == 0,
        ..Setup::new(seed, &plan, product)
    };
    operate(setup, &plan, trace, |operator| operator.run())
}

fn operate(
    setup: Setup,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
    work: impl Fn(&mut Operator<'_, '_>) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    use Product::{Host, Member, Node};

    let setup = Arc::new(setup);
    let script = |hands: Hands<'_>| {
        let mut operator = Operator {
            hands,
            setup: &setup,
            computers: BTreeSet::new(),
            last_id: setup.founders,
            settled_voters: Vec::new(),
            recovers_on: None,
        };
        work(&mut operator)
    };
    let site = &setup.site;
    let run = (setup.seed, plan, trace);
    let own = Arc::clone(&setup);
    let new = move |computer| Process::new(computer, &own);
    let report = match setup.product {
        Node => site.run(
            run,
            Box::new(move |on, net| Box::pin(new(on).node(net))),
            &script,
        ),
        Host => site.run(
            run,
            Box::new(move |on, net| Box::pin(new(on).host(net))),
            &script,
        ),
        Member => site.run(
            run,
            Box::new(move |on, net| Box::pin(new(on).member(net))),
            &script,
        ),
    };
    state::PROCESSES.with_borrow_mut(BTreeMap::clear);
    report
}

/// No survivor can recover the cluster, so the run ends.
struct NeedsRestore;

struct Operator<'a, 'b> {
    hands: Hands<'a>,
    setup: &'b Setup,
    /// The computers that are neither lost nor retired. They may be off.
    computers: BTreeSet<NodeId>,
    last_id: u64,
    /// The voters that all members have known as committed.
    settled_voters: Vec<NodeId>,
    /// The only survivor that is asked to recover. With `None`, each one is asked in turn.
    recovers_on: Option<NodeId>,
}

impl Operator<'_, '_> {
    fn run(&mut self) -> Result<(), Failure> {
        (1..=self.setup.founders).for_each(|id| self.install(NodeId(id)));
        if self.setup.founders == 1 {
            // A member without peers does not repair its log.
            if self.settle()?.is_break() {
                return Err(self.stuck("no bootstrap"));
            }
            if self.setup.product == Product::Member {
                self.setup.may_grow.store(true, Ordering::Relaxed);
                self.hands.lab.cut_power(NodeId(1));
                if self.settle()?.is_break() {
                    return Err(self.stuck("no restart"));
                }
            }
        } else {
            self.hands.lab.pass(2_000)?;
        }
        for phase in [Self::walk, Self::lose_quorum, Self::lose_quorum] {
            phase(self)?;
            if self.settle()?.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Ends all faults, and works until the cluster has three voters with a state, and every member
    /// has healed and written. Recovers the cluster if it gets no leader.
    fn settle(&mut self) -> Result<ControlFlow<NeedsRestore>, Failure> {
        self.hands.lab.calm();
        lock(&self.setup.outage).island.clear();
        self.start_all();
        let mut leaderless_ms = 0;
        for look in 0..PATIENCE_MS / LOOK_MS {
            if lock(&self.setup.record).has_lost_sole_voter {
                self.hands.count("the only voter is damaged");
                return Ok(ControlFlow::Break(NeedsRestore));
            }
            self.install_added();
            self.retire_ended();
            let leader = self.leader();
            leaderless_ms = if leader.is_some() {
                0
            } else {
                leaderless_ms + LOOK_MS
            };
            match leader {
                Some(leader) if look > 0 && self.is_complete(&leader) => {
                    if self.have_all_caught_up(&leader) && self.have_all_written(&leader) {
                        self.settled_voters = leader.membership.voters().members();
                        return Ok(ControlFlow::Continue(()));
                    }
                }
                _ => lock(&self.setup.record).have_written.clear(),
            }
            if leaderless_ms > LEADERLESS_MS {
                leaderless_ms = 0;
                if self.recover()?.is_break() {
                    return Ok(ControlFlow::Break(NeedsRestore));
                }
            }
            self.hands.lab.pass(LOOK_MS)?;
        }
        Err(self.stuck("no progress"))
    }

    /// Whether the membership needs no change. Otherwise, asks for the next one.
    fn is_complete(&mut self, leader: &Status) -> bool {
        let members = &leader.membership;
        if leader.membership_index > leader.commit {
            return false;
        }
        self.retire_all_except(members);
        let leaving = lock(&self.setup.record).leaving.clone();
        let find =
            |is_wanted: &dyn Fn(&NodeId) -> bool| members.members().iter().copied().find(is_wanted);
        let needs_voter = self.staying_voters(members).len() < 3;
        // A `Member` is ready only when it votes.
        let promotes = needs_voter || self.setup.product == Product::Member;
        let learner = find(&|id| promotes && members.is_learner(*id) && !leaving.contains(id));
        let change = if members.is_joint() {
            Change::LeaveJoint
        } else if let Some(id) = find(&|id| !self.computers.contains(id)) {
            Change::Remove(id)
        } else if let Some(id) = learner {
            Change::Promote { id, replaces: None }
        } else if needs_voter {
            Change::AddLearner(self.new_id())
        } else if let Some(id) = find(&|id| leaving.contains(id)) {
            Change::Remove(id)
        } else {
            return true;
        };
        self.ask(leader.id, change, Transition::Shortest);
        false
    }

    fn have_all_caught_up(&self, leader: &Status) -> bool {
        self.computers.iter().all(|id| {
            self.status(*id)
                .is_some_and(|NodeStatus { raft, applied, .. }| {
                    let has_applied = applied >= leader.membership_index;
                    raft.lost.is_none()
                        && raft.last.term == leader.term
                        && raft.commit >= leader.membership_index
                        && (has_applied || leader.membership.is_witness(*id))
                })
        })
    }

    fn have_all_written(&self, leader: &Status) -> bool {
        let record = lock(&self.setup.record);
        let is_done = |id| record.have_written.contains(id) || leader.membership.is_witness(*id);
        self.computers.iter().all(is_done)
    }

    /// The voters that have a state, and that the operator has not tried to remove.
    fn staying_voters(&self, members: &Membership) -> Vec<NodeId> {
        let leaving = &lock(&self.setup.record).leaving;
        let mut voters = members.voters().members();
        voters.retain(|id| !members.is_witness(*id) && !leaving.contains(id));
        voters
    }

    /// Asks a leader for a change, and does not wait for it.
    fn ask(&self, leader: NodeId, change: Change, through: Transition) {
        self.hands
            .outside
            .note(|| format!("asks {leader} for {change:?}, {through:?}"));
        if let Change::Remove(id)
        | Change::Promote {
            replaces: Some(id), ..
        } = change
        {
            lock(&self.setup.record).leaving.insert(id);
        }
        if let (Some(process), Some(handle)) = (self.hands.process(leader), self.handle(leader)) {
            process.spawn(async move { handle.change(change, through).await });
        }
    }

    fn new_id(&mut self) -> NodeId {
        self.last_id += 1;
        assert!(self.last_id <= MAX_ID, "no progress: all ids are used");
        NodeId(self.last_id)
    }

    fn install(&mut self, id: NodeId) {
        let volume = self.hands.new_volume(id);
        self.computers.insert(id);
        self.hands.boot(id, Some(volume));
        self.hands.outside.add(id);
    }

    /// Starts each new member that a status names.
    fn install_added(&mut self) {
        for raft in self.statuses() {
            for &id in raft.membership.members() {
                if self.setup.site.volumes(id) == 0 {
                    self.install(id);
                }
            }
        }
    }

    fn start_all(&mut self) {
        for &id in &self.computers {
            if self.setup.site.mounted(id).is_none() {
                self.hands.boot(id, Some(0));
            }
        }
    }

    /// Stops a computer for good.
    fn retire(&mut self, id: NodeId) {
        self.computers.remove(&id);
        self.hands.boot(id, None);
    }

    fn retire_all_except(&mut self, members: &Membership) {
        for id in self.computers.clone() {
            if !members.contains(id) {
                self.retire(id);
            }
        }
    }

    fn retire_ended(&mut self) {
        let ended = std::mem::take(&mut lock(&self.setup.record).ended);
        ended.iter().for_each(|id| self.retire(*id));
    }

    fn handle(&self, id: NodeId) -> Option<Arc<dyn Handle>> {
        self.hands.process(id)?;
        lock(&self.setup.record).running.get(&id).cloned()
    }

    fn status(&self, id: NodeId) -> Option<NodeStatus> {
        Some(self.handle(id)?.status())
    }

    /// The statuses of all running members.
    fn statuses(&self) -> Vec<Status> {
        let running = self.computers.iter().filter_map(|id| self.status(*id));
        running.map(|status| status.raft).collect()
    }

    fn leader(&self) -> Option<Status> {
        let statuses = self.statuses().into_iter();
        let leaders = statuses.filter(|raft| raft.role == Role::Leader);
        leaders.max_by_key(|raft| raft.term)
    }

    /// A failure with the statuses of all running members.
    fn stuck(&self, what: &str) -> Failure {
        self.failure_among(what, &self.statuses())
    }

    fn failure_among(&self, what: &str, statuses: &[Status]) -> Failure {
        let Setup {
            product,
            is_on_disk,
            ..
        } = self.setup;
        let mut lines = vec![format!("{what}: {product:?}, on disk: {is_on_disk}")];
        lines.extend(statuses.iter().map(|raft| {
            let Status {
                id,
                role,
                last,
                commit,
                lost,
                membership,
                conflicts,
                ..
            } = raft;
            let log = format!("at {last}, commit {commit}, lost {lost:?}");
            format!("{id} {role:?} {log}, {membership} {conflicts:?}")
        }));
        self.hands.lab.failure(lines.join("\n  "))
    }
}
