//! An operator who slips, at any moment and on any number of computers: volumes are empty, replaced
//! ones return, addresses change, and a founder never runs.
//!
//! No slip may lose a command of the first cluster. A second founding is another cluster, and must
//! never mix with the first. After the [`repair`], every member must write again. No volume is ever
//! copied.
//!
//! A second cluster must keep the commands that it has acknowledged, too. It shares no command,
//! disk or `Client` with the first.

mod bad;
mod program;
mod record;
mod repair;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_node::Founding;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Report, lock};
use quorate_sim::Failure;

pub(super) use self::program::History;
use self::program::Process;
use self::record::{Record, Volume};
use crate::site::{Hands, Site};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Product {
    Node,
    Host,
    Member,
}

/// The command line that belongs to a volume.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Start {
    Founds,
    Joins,
    /// Joins in place of the member with the same id.
    Replaces,
    /// Has taken part, and needs its first list of founders no more. A `Node` names no founders,
    /// and a `Member` names all members.
    Resumes,
}

struct Setup {
    seed: u64,
    product: Product,
    site: Site,
    /// All of them should become voters.
    ids: Vec<NodeId>,
    founders: Vec<NodeId>,
    founding: Founding,
    starts: Mutex<BTreeMap<Volume, Start>>,
    groups: Vec<Mutex<Record>>,
    /// The computers that may refuse to start, because of damage.
    beyond_repair: Mutex<BTreeSet<NodeId>>,
    /// Whether processes that start keep only a few large commands in memory.
    has_small_windows: AtomicBool,
}

impl Setup {
    const fn replaces_itself(&self) -> bool {
        self.seed % 5 < 2
    }
}

pub(super) fn slips(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    operate(seed, plan, trace, |operator| operator.run())
}

pub(super) fn bad_machines(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    operate(seed, plan, trace, |operator| operator.endure_bad_machines())
}

/// With one node in the plan, there is one founder. Two more members join.
pub(super) fn founder_without_files(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    let plan = Plan { nodes: 1, ..*plan };
    operate(seed, &plan, None, |operator| {
        operator.lose_files_of_founder()
    })
}

/// The seed must choose a `Member` with `Founding::Auto`.
pub(super) fn founder_beside_its_cluster(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    let plan = Plan { nodes: 1, ..*plan };
    operate(seed, &plan, None, |operator| {
        operator.restart_second_cluster()
    })
}

fn operate(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
    work: fn(&mut Operator<'_, '_>) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    let mut random = SplitMix64::new(seed.rotate_left(32));
    let product = [Product::Node, Product::Host, Product::Member][((seed + seed / 3) % 3) as usize];
    let founders = if random.below(3) == 0 { 1 } else { plan.nodes };
    let plan = Plan {
        nodes: plan.nodes.max(3),
        ..*plan
    };
    let groups = if product == Product::Host { 2 } else { 1 };
    let setup = Arc::new(Setup {
        seed,
        product,
        site: Site::default(),
        ids: (1..=plan.nodes).map(NodeId).collect(),
        founders: (1..=founders).map(NodeId).collect(),
        founding: if random.below(3) == 0 {
            Founding::All
        } else {
            Founding::Auto
        },
        starts: Mutex::default(),
        beyond_repair: Mutex::default(),
        has_small_windows: AtomicBool::new(false),
        groups: (0..groups).map(|_| Mutex::default()).collect(),
    });
    let script = |hands: Hands<'_>| {
        work(&mut Operator {
            hands,
            setup: &setup,
        })
    };
    let site = &setup.site;
    let run = (seed, &plan, trace);
    let own = Arc::clone(&setup);
    let new = move |computer| Process::new(computer, &own);
    match product {
        Product::Node => site.run(
            run,
            Box::new(move |on, net| Box::pin(new(on).node(net))),
            &script,
        ),
        Product::Host => site.run(
            run,
            Box::new(move |on, net| Box::pin(new(on).host(net))),
            &script,
        ),
        Product::Member => site.run(
            run,
            Box::new(move |on, net| Box::pin(new(on).member(net))),
            &script,
        ),
    }
}

struct Operator<'a, 'b> {
    hands: Hands<'a>,
    setup: &'b Arc<Setup>,
}

impl Operator<'_, '_> {
    fn run(&mut self) -> Result<(), Failure> {
        let setup = self.setup;
        let outside = self.hands.outside.clone();
        if setup.product == Product::Member {
            outside.spawn(program::client(outside.clone(), Arc::clone(setup)));
        }
        // Most slips hit one computer, because harm takes several of them.
        let unlucky = self.hands.pick(&setup.ids);
        let absent = self.hands.pick(&setup.ids);
        let is_absent = setup.founding == Founding::Auto
            && setup.founders.len() >= 3
            && self.hands.random.below(2) == 0;
        for &id in &setup.ids {
            if is_absent && id == absent {
                self.hands.count("a founder never runs");
            } else {
                self.install(id, self.first_start(id));
            }
        }
        let calm_at = self.hands.pick(&[0, 4, 10]);
        let first_slip = self.hands.pick(&[0, 2, 2]);
        for round in 0..10 {
            if round == calm_at {
                self.hands.lab.calm();
            }
            let longest = self.hands.pick(&[100, 2_500, 2_500, 2_500]);
            self.hands.pass_up_to(longest)?;
            self.grow()?;
            let anybody = self.hands.pick(&setup.ids);
            let id = self.hands.pick(&[unlucky, unlucky, anybody]);
            if round == 2 && self.hands.random.below(2) == 0 {
                self.replace(unlucky)?;
                self.work_in_shifts(unlucky)?;
            } else if round >= first_slip {
                self.slip(id)?;
            }
        }
        self.hands.lab.calm();
        for (group, shared) in setup.groups.iter().enumerate() {
            self.repair(group)?;
            if lock(shared).histories.len() > 1 {
                self.hands.count("a cluster is founded a second time");
            }
        }
        self.lose_volume(setup.groups.len() - 1, unlucky)
    }

    fn slip(&mut self, id: NodeId) -> Result<(), Failure> {
        let ids = &self.setup.ids;
        match self.hands.random.below(12) {
            0 => self.replace(id)?,
            1 => self.empty(id),
            2 => self.boot_any(id),
            3 | 4 => self.hands.relocate(&[id]),
            5 => self.hands.relocate(ids),
            // After a full stop, just enough founders start first, on empty volumes.
            6 => {
                let mut founders = self.setup.founders.clone();
                founders.rotate_left(id.0 as usize % self.setup.founders.len());
                ids.iter().for_each(|id| self.hands.boot(*id, None));
                founders[..=founders.len() / 2]
                    .iter()
                    .for_each(|id| self.empty(*id));
                let millis = self.hands.pick(&[2_500, 2_500, 12_000]);
                self.hands.lab.pass(millis)?;
            }
            7 => self.work_in_shifts(id)?,
            // All restart, but a minority stays down.
            _ => {
                let down = Vec::from_iter((0..ids.len() / 2).map(|_| self.hands.pick(ids)));
                self.restart_without(&down);
                self.boot_any(id);
            }
        }
        Ok(())
    }

    fn restart_without(&mut self, down: &[NodeId]) {
        let site = &self.setup.site;
        for &id in &self.setup.ids {
            let volume = site.mounted(id).or_else(|| site.volumes(id).checked_sub(1));
            self.hands.boot(id, volume.filter(|_| !down.contains(&id)));
        }
    }

    /// Two majorities run in turn. They share only one computer, which changes its volume.
    fn work_in_shifts(&mut self, id: NodeId) -> Result<(), Failure> {
        let mut others = self.setup.ids.clone();
        others.retain(|other| *other != id);
        others.rotate_left(self.hands.random.below(2) as usize);
        let volumes = self.setup.site.volumes(id);
        for (down, age) in others.chunks(others.len() / 2).zip([2, 1]) {
            self.restart_without(down);
            self.hands.boot(id, volumes.checked_sub(age));
            self.hands.lab.pass(2_500)?;
        }
        Ok(())
    }

    fn first_start(&self, id: NodeId) -> Start {
        if self.setup.founders.contains(&id) {
            Start::Founds
        } else {
            Start::Joins
        }
    }

    /// Starts a computer on a new volume.
    fn install(&mut self, id: NodeId, start: Start) {
        let volume = self.hands.new_volume(id);
        lock(&self.setup.starts).insert((id, volume), start);
        self.hands.boot(id, Some(volume));
    }

    fn empty(&mut self, id: NodeId) {
        self.hands.count("a volume is empty");
        self.install(id, self.first_start(id));
    }

    /// Starts a computer that has run before on any of its volumes.
    fn boot_any(&mut self, id: NodeId) {
        let volumes = self.setup.site.volumes(id);
        let volume = self.hands.random.below(volumes as u64) as usize;
        if volume + 1 < volumes {
            self.hands.count("an earlier volume returns");
        }
        self.hands.boot(id, (volumes > 0).then_some(volume));
    }
}
