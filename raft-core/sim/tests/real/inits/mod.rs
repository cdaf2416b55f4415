//! `Member`s with a manual `init`, identical settings and one name as their seed. An operator wipes
//! any volumes, restarts, scales and hides nodes, and repeats `init` with the true number of nodes.
//!
//! The operator knows its own actions and the answers of running members, and nothing else. The
//! [`record`] checks one history for all clusters. After the [`remedy`], every node must write.
//! With [`replicas`], some nodes are read replicas.
//!
//! There are up to five nodes, and no restore from a backup. After wiping a quorum, the operator
//! runs `recover` with no node hidden. Each new cluster id must need an `init` or `recover`, and an
//! acknowledged command stays unless its disks were wiped before such a call. A new cluster of
//! several nodes takes no write with one voter.

mod program;
mod record;
mod remedy;
mod replicas;
pub(super) mod scripts;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use quorate_clocks::NodeId;
use quorate_raft_log::files::Operation;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Computer, Report, lock};
use quorate_sim::Failure;

use self::program::Dns;
pub(super) use self::program::History;
use self::record::Record;
use self::replicas::Replicas;
use crate::site::Hands;
use crate::wall_clock::Lead;

const COMPUTERS: u64 = 5;

struct Setup {
    seed: u64,
    dns: Arc<Dns>,
    record: Mutex<Record>,
    replicas: Mutex<Replicas>,
    /// By computer, from n1 on.
    clocks: [Lead; COMPUTERS as usize],
}

impl Setup {
    fn clock(&self, id: NodeId) -> &Lead {
        &self.clocks[id.0 as usize - 1]
    }

    fn check(&self, computer: &Computer, check: impl FnOnce(&mut Record) -> Result<(), String>) {
        if !computer.is_dead()
            && let Err(what) = check(&mut lock(&self.record))
        {
            computer.fail(what);
        }
    }
}

pub(super) fn inits(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    operate(seed, plan, trace, &|operator| operator.run(plan.nodes))
}

pub(super) fn read_replicas(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    operate(seed, plan, trace, &|operator| {
        *lock(&operator.setup.replicas) = Replicas::of(seed);
        operator.has_replicas = true;
        operator.run(COMPUTERS.min(plan.nodes + 1))
    })
}

/// The limit of `init`: the operator names three nodes, while two hidden ones have the data.
pub(super) fn init_with_too_few(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    operate(seed, plan, None, &|operator| {
        operator.hands.lab.calm();
        operator.scale_to(COMPUTERS);
        operator.settle()?;
        operator.wipe_first_three();
        // A survivor that is only missing from DNS would reach the new cluster, and pause it.
        for id in [4, 5] {
            operator.hands.boot(NodeId(id), None);
        }
        let call = operator.begin_init(3);
        operator.wait(&call)?.expect("three empty nodes answer");
        operator.hands.lab.pass(5_000)
    })
}

fn operate(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
    work: &dyn Fn(&mut Operator<'_, '_>) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    let plan = Plan {
        nodes: COMPUTERS,
        ..*plan
    };
    let setup = Arc::new(Setup {
        seed,
        dns: Arc::default(),
        record: Mutex::default(),
        replicas: Mutex::default(),
        clocks: Default::default(),
    });
    let script = |hands: Hands<'_>| {
        work(&mut Operator {
            hands,
            setup: &setup,
            nodes: Vec::new(),
            wiped: BTreeSet::new(),
            dismissed: BTreeSet::new(),
            has_replicas: false,
        })
    };
    let own = Arc::clone(&setup);
    let report = setup.dns.site.run(
        (seed, &plan, trace),
        Box::new(move |on, net| Box::pin(program::main(on, net, Arc::clone(&own)))),
        &script,
    );
    // The record holds members, whose tasks hold the record.
    *lock(&setup.record) = Record::default();
    report
}

struct Operator<'a, 'b> {
    hands: Hands<'a>,
    setup: &'b Arc<Setup>,
    /// The computers that have a volume, whether they run or not. Their ids count from 1.
    nodes: Vec<NodeId>,
    /// The nodes that got a new volume since all nodes were last seen as voters.
    wiped: BTreeSet<NodeId>,
    /// The nodes whose removal the operator has requested, or that have met a recovery.
    dismissed: BTreeSet<NodeId>,
    has_replicas: bool,
}

impl Operator<'_, '_> {
    fn run(&mut self, nodes: u64) -> Result<(), Failure> {
        self.scale_to(nodes);
        self.disturb_init()?;
        let calm_at = self.hands.pick(&[0, 3, 6, 6]);
        for round in 0..6 {
            if round == calm_at {
                self.hands.lab.calm();
            }
            if self.hands.random.below(4) > 0 {
                self.reveal_all();
                self.tend_for(3)?;
            }
            self.hands.pass_up_to(1_500)?;
            if self.has_replicas {
                self.act_on_replicas()?;
            }
            self.act()?;
        }
        self.hands.lab.calm();
        self.reveal_all();
        self.settle()?;
        for path in lock(&self.setup.record).paths() {
            self.hands.count(path);
        }
        Ok(())
    }

    fn act(&mut self) -> Result<(), Failure> {
        match self.hands.random.below(10) {
            0 => {
                self.hands.count("the cluster grows");
                let more = self.hands.pick(&[1, 2, 4]);
                self.scale_to(COMPUTERS.min(self.nodes.len() as u64 + more));
            }
            1 => self.shrink()?,
            2 => {
                let ids = self.any_nodes();
                if self.hands.random.below(2) == 0 {
                    self.hands.relocate(&ids);
                } else {
                    ids.iter().for_each(|id| self.restart(*id));
                }
            }
            3 => self.any_nodes().iter().for_each(|id| self.hide(*id)),
            4 => self.any_nodes().iter().for_each(|id| self.wipe(*id)),
            5 => self.init()?,
            6 => {
                self.nodes.clone().iter().for_each(|id| self.wipe(*id));
                self.hands.pass_up_to(1_000)?;
                self.disturb_init()?;
            }
            7 => {
                self.scale_to(COMPUTERS);
                self.reveal_all();
                self.tend_for(3)?;
                self.wipe_first_three();
                self.init()?;
            }
            // Each node is empty or hidden, so the cluster looks like a new installation.
            _ => {
                let empty = self.any_nodes();
                for id in self.nodes.clone() {
                    if empty.contains(&id) {
                        self.wipe(id);
                    } else {
                        self.hide(id);
                    }
                }
                self.init()?;
            }
        }
        Ok(())
    }

    /// Runs `init`, while a node is killed, wiped or hidden.
    fn disturb_init(&mut self) -> Result<(), Failure> {
        let call = self.begin_init(self.voters().len());
        let anybody = self.hands.pick(&self.nodes);
        let id = self.hands.pick(&[NodeId(1), NodeId(1), anybody]);
        let longest = self.hands.pick(&[400, 1_200]);
        self.hands.pass_up_to(longest)?;
        match self.hands.random.below(6) {
            0 => self.restart(id),
            1 | 2 => self.wipe(id),
            3 => self.hide(id),
            4 => {
                let operations = [Operation::Sync, Operation::Rename, Operation::SyncDirectory];
                let operation = self.hands.pick(&operations);
                self.hands.lab.set_trap(id, operation, "/data");
            }
            _ => {
                self.hands.count("two inits run at once");
                self.init()?;
            }
        }
        self.end_init(&call)
    }

    fn any_nodes(&mut self) -> Vec<NodeId> {
        let mask = 1 + self.hands.random.below((1 << self.nodes.len()) - 1);
        let ids = self.nodes.iter().copied();
        ids.filter(|id| mask & (1 << (id.0 - 1)) != 0).collect()
    }

    fn scale_to(&mut self, nodes: u64) {
        for id in (self.nodes.len() as u64 + 1..=nodes).map(NodeId) {
            self.nodes.push(id);
            self.wipe(id);
        }
    }

    /// Removes the last node, and deletes its volume once the removal has succeeded.
    fn shrink(&mut self) -> Result<(), Failure> {
        let [_, .., last] = self.nodes[..] else {
            return Ok(());
        };
        if self.remove(last)? {
            self.hands.count("the cluster shrinks");
            self.nodes.pop();
            self.delete_volume(last);
            lock(&self.setup.dns.listed).remove(&last);
        }
        Ok(())
    }

    fn wipe_first_three(&mut self) {
        self.hands.count("the first three of five are wiped");
        [4, 5].map(NodeId).iter().for_each(|id| self.hide(*id));
        [1, 2, 3].map(NodeId).iter().for_each(|id| self.wipe(*id));
    }

    fn delete_volume(&mut self, id: NodeId) {
        self.setup.check(&self.hands.outside, Record::observe);
        self.hands.boot(id, None);
        lock(&self.setup.record).delete_volume(id);
    }

    /// Starts a node on an empty volume.
    fn wipe(&mut self, id: NodeId) {
        self.delete_volume(id);
        self.wiped.insert(id);
        self.hands.new_volume(id);
        lock(&self.setup.record).add_volume(id);
        lock(&self.setup.dns.listed).insert(id);
        self.restart(id);
    }

    fn restart(&mut self, id: NodeId) {
        self.hands.boot(id, Some(self.hands.site.volumes(id) - 1));
    }

    /// Takes a node out of DNS, or stops it, or both.
    fn hide(&mut self, id: NodeId) {
        self.hands.count("a node is hidden");
        let how = self.hands.random.below(4);
        // `init` cannot count read replicas, so the guides demand that the seeds lead to them.
        if how > 0 && !self.is_replica(id) {
            self.hands.outside.note(|| format!("{id} leaves DNS"));
            lock(&self.setup.dns.listed).remove(&id);
        }
        if how < 3 {
            self.hands.boot(id, None);
        }
    }

    fn reveal_all(&mut self) {
        for id in self.nodes.clone() {
            lock(&self.setup.dns.listed).insert(id);
            if self.hands.site.mounted(id).is_none() {
                self.restart(id);
            }
        }
    }
}
