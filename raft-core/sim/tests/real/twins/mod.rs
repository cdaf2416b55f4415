//! Clusters that must stay apart: two with the same founders, one in the middle of an upgrade, and
//! one that is recovered by force.
//!
//! The computer `10 * side + id` runs the member `id` of a side. Its address is its number, and an
//! address can lead elsewhere.
//!
//! Operators recover too early, at the wrong survivor, or twice at once. No command may cross over,
//! none that a survivor has is lost, and only removed members exit.

mod program;
mod recovery;
mod strangers;
mod switchboard;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_raft_node::{
    ClusterId, Membership, MembershipChange, Message, Node, Position, ReadLevel, Role, Status,
};
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Lab, Report, lock};
use quorate_sim::Failure;

use program::{Commands, Twins};

type SharedTown = Arc<Mutex<Town>>;

/// What the computers and their operator share.
#[derive(Default)]
struct Town {
    machines: BTreeMap<u64, Machine>,
    /// The addresses that lead to another computer than their own.
    crossed: BTreeMap<u64, u64>,
    /// These computers reach only each other.
    island: Vec<u64>,
    /// The appends to these computers are cut short before their first entry.
    starved: Vec<u64>,
    /// This computer gets no message. Its verdicts are delayed.
    deaf: Option<u64>,
    /// The delayed verdicts by their senders, which send them when `are_verdicts_due`.
    verdicts: BTreeMap<u64, Vec<Message>>,
    are_verdicts_due: bool,
    /// Simulates a hash collision: the network replaces the tag of each message by the tag that the
    /// receiver expects, so a message from another cluster passes that check.
    do_tags_collide: bool,
    election_delay: Duration,
    last_command: u64,
    acknowledged: Vec<Acknowledged>,
}

#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    command: u64,
    position: Position,
    by: u64,
    at: Instant,
}

#[derive(Default)]
struct Machine {
    /// Empty for a member that joins.
    founders: Membership,
    /// The commands of a backup, with which this computer founds its cluster.
    backup: Option<Vec<u64>>,
    /// Its directory is from a release without records of disks, so its cluster has no id.
    has_old_directory: bool,
    is_off: bool,
    /// It leads for a long time without a quorum.
    is_patient: bool,
    may_end: bool,
    has_ended: bool,
    node: Option<Node<Commands>>,
    /// The ids that it has shown, in all its incarnations.
    ids: BTreeSet<ClusterId>,
}

const fn member(computer: u64) -> NodeId {
    NodeId(computer % 10)
}

const fn side(computer: u64) -> u64 {
    computer / 10
}

pub(super) fn twins(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    let town = SharedTown::default();
    let plan = Plan { nodes: 5, ..*plan };
    let mut lab = Lab::new(seed, &plan, Twins(Arc::clone(&town)));
    if trace.is_some() {
        lab.record_trace();
    }
    let report = lab.run(|lab| {
        let town = &town;
        let random = SplitMix64::new(!seed);
        let mut operator = Operator { lab, town, random };
        match seed % 6 {
            0 | 1 => operator.cross_clusters(),
            2 => operator.upgrade(),
            3 => operator.outdate_verdict(),
            4 if seed.is_multiple_of(4) => operator.fork_logs(),
            _ => operator.lose_majority(),
        }
    });
    if let Some(trace) = trace {
        *trace = lab.trace();
    }
    // The state machines hold the town.
    let machines = std::mem::take(&mut lock(&town).machines);
    drop(machines);
    report
}

struct Operator<'a> {
    lab: &'a mut Lab<Twins>,
    town: &'a SharedTown,
    random: SplitMix64,
}

impl Operator<'_> {
    fn town(&self) -> MutexGuard<'_, Town> {
        lock(self.town)
    }

    fn machine<R>(&self, computer: u64, look: impl FnOnce(&mut Machine) -> R) -> R {
        look(self.town().machines.entry(computer).or_default())
    }

    fn pick(&mut self, choices: &[u64]) -> u64 {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn count(&self, path: &'static str) {
        self.lab.outside().count(path);
    }

    fn check(&self, holds: bool, what: impl FnOnce() -> String) -> Result<(), Failure> {
        if holds {
            Ok(())
        } else {
            Err(self.lab.failure(what()))
        }
    }

    fn pass_up_to(&mut self, millis: u64) -> Result<(), Failure> {
        self.lab
            .pass(Duration::from_millis(1 + self.random.below(millis)))
    }

    /// Starts a member on an empty disk.
    fn install(&mut self, computer: u64, founders: &[u64]) {
        let founders = Membership::of_voters(founders.iter().copied().map(member)).unwrap();
        self.machine(computer, |machine| machine.founders = founders);
        self.lab.outside().add(NodeId(computer));
    }

    fn switch(&mut self, computer: u64, is_on: bool) {
        let node = self.machine(computer, |machine| {
            machine.is_off = !is_on;
            machine.node.take()
        });
        self.lab.switch_off(NodeId(computer));
        self.lab.switch_on(NodeId(computer));
        drop(node);
    }

    fn node(&self, computer: u64) -> Option<Node<Commands>> {
        self.machine(computer, |machine| machine.node.clone())
    }

    fn status(&self, computer: u64) -> Option<Status> {
        Some(self.node(computer)?.status().raft)
    }

    /// Begins a call. The result appears in the returned place.
    fn begin<R: Send + 'static>(
        &self,
        call: impl Future<Output = R> + Send + 'static,
    ) -> Arc<Mutex<Option<R>>> {
        let result = Arc::new(Mutex::new(None));
        let place = Arc::clone(&result);
        self.lab.outside().spawn(async move {
            let done = call.await;
            *lock(&place) = Some(done);
        });
        result
    }

    /// Waits for a call for up to five seconds.
    fn finish<R>(&mut self, result: &Mutex<Option<R>>) -> Result<Option<R>, Failure> {
        for _ in 0..100 {
            if lock(result).is_none() {
                self.lab.pass(Duration::from_millis(50))?;
            }
        }
        Ok(lock(result).take())
    }

    /// Returns whether the change is known to be complete.
    fn change(
        &mut self,
        among: &[u64],
        change: impl FnOnce(MembershipChange) -> MembershipChange,
    ) -> Result<bool, Failure> {
        let mut nodes = among.iter().filter_map(|computer| self.node(*computer));
        let Some(leader) = nodes.find(|node| node.status().raft.role == Role::Leader) else {
            return self.pass_up_to(1_000).map(|()| false);
        };
        let changed = self.begin(leader.change_membership(change(leader.change())));
        Ok(self
            .finish(&changed)?
            .is_some_and(|changed| changed.is_ok()))
    }

    fn leads(&self, computer: u64) -> bool {
        self.status(computer)
            .is_some_and(|status| status.role == Role::Leader)
    }

    /// Hands the leadership to the first of the voters.
    fn appoint(&mut self, voters: &[u64]) -> Result<(), Failure> {
        for _ in 0..10 {
            if self.leads(voters[0]) {
                break;
            }
            for node in voters.iter().filter_map(|computer| self.node(*computer)) {
                self.begin(node.transfer_leadership(member(voters[0])));
            }
            self.lab.pass(Duration::from_secs(1))?;
        }
        self.settle(voters).map(drop)
    }

    fn commands(&mut self, computer: u64) -> Result<Option<Vec<u64>>, Failure> {
        let Some(node) = self.node(computer) else {
            return Ok(None);
        };
        let read = self.begin(node.read(ReadLevel::Local, |state, _| state.applied.clone()));
        Ok(self.finish(&read)?.and_then(Result::ok))
    }

    /// Waits until all these members have applied a new command, and checks that they have the same
    /// history and the same id. Returns the history.
    fn settle(&mut self, members: &[u64]) -> Result<Vec<u64>, Failure> {
        let town = self.town;
        let start = self.lab.outside().true_now();
        self.lab.wait_for(|_| {
            let town = lock(town);
            let mut acknowledged = town.acknowledged.iter();
            let new = acknowledged.find(|done| done.at > start && members.contains(&done.by));
            let new = new.ok_or_else(|| format!("no progress: {members:?} commit nothing"))?;
            let has_it = |computer: &&u64| {
                let node = town.machines[computer].node.as_ref();
                node.is_some_and(|node| node.status().applied >= new.position.index)
            };
            let behind = members.iter().find(|computer| !has_it(computer));
            behind.map_or(Ok(()), |computer| {
                Err(format!("behind: computer {computer}"))
            })
        })?;
        let mut longest = Vec::new();
        for &computer in members {
            let applied = self.commands(computer)?.unwrap_or_default();
            let agrees = applied
                .iter()
                .zip(&longest)
                .all(|(one, other)| one == other);
            self.check(agrees, || format!("states differ: computer {computer}"))?;
            longest = std::cmp::max_by_key(longest, applied, Vec::len);
        }
        let ids = BTreeSet::from_iter(
            members
                .iter()
                .filter_map(|computer| self.status(*computer)?.cluster),
        );
        self.check(ids.len() <= 1, || {
            format!("several ids: {members:?} have {ids:?}")
        })?;
        Ok(longest)
    }

    /// Checks that a cluster has kept every acknowledged command, and that no member has changed
    /// its id.
    fn check_whole(&mut self, members: &[u64]) -> Result<(), Failure> {
        let acknowledged = self.town().acknowledged.clone();
        let history = self.settle(members)?;
        let is_lost = |done: &&Acknowledged| {
            side(done.by) == side(members[0]) && !history.contains(&done.command)
        };
        let lost = acknowledged.iter().find(is_lost);
        self.check(lost.is_none(), || format!("lost: {lost:?}"))?;
        let ids = members
            .iter()
            .flat_map(|computer| self.machine(*computer, |machine| machine.ids.clone()));
        let ids = BTreeSet::from_iter(ids);
        self.check(ids.len() <= 1, || {
            format!("several ids: {members:?} had {ids:?}")
        })
    }
}
