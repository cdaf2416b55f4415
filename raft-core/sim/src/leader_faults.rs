//! Faults that target the leader. The faults of the schedule hit any node.
//!
//! Most Raft bugs need a leader that loses its majority while entries are in flight, and again soon
//! after (Raft figure 8), or an old leader that still answers reads. That is rare by chance. This
//! module only uses kinds of faults that the run has anyway, and their frequency follows from the
//! seed.

use core::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Raft, Role};
use quorate_sim::{Fault, Knob, World};

use crate::cluster::{Cluster, has_committed_in_term, leading};
use crate::{Plan, client, hints, leases, operator};

/// The name is part of every draw, so another name would change all runs.
const KNOB: Knob = Knob::named("hunter");

/// A step that follows a fault.
#[derive(Clone, Copy)]
enum Then {
    Mend(NodeId, NodeId),
    Restart(NodeId),
    Resume(NodeId),
    /// Reads from the node as soon as it knows a leader, and once more. The number limits the
    /// attempts.
    Read(NodeId, u32),
    /// Rushes the election of a successor, with the draws of this turn.
    Rush(NodeId, u64),
}

/// The messages that isolated nodes lose.
#[derive(Clone, Copy, PartialEq)]
enum Block {
    Incoming,
    Outgoing,
    Both,
}

#[derive(Clone)]
pub(crate) struct LeaderFaults {
    operated: bool,
    has_leases: bool,
    then: Vec<(Instant, Then)>,
}

impl LeaderFaults {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            operated: plan.operated,
            has_leases: plan.has_steady_clocks(),
            then: Vec::new(),
        }
    }

    /// Takes the steps that are due, and sometimes begins a new fault.
    pub(crate) fn act(&mut self, world: &mut World<Cluster>, turn: u64) {
        let now = world.now();
        let due: Vec<_> = self.then.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, what) in due {
            self.continue_with(world, what);
        }
        let draws = world.draws();
        let number = |what: u64, end: u64| draws.below(KNOB, what, what, turn, end);
        // The average number of turns between two faults. 0 is never.
        let choices = if world.process().mixed.timeouts {
            [0, 0, 0, 15]
        } else {
            [0, 6, 15, 50]
        };
        let every = choices[draws.below(KNOB, 0, 0, 0, 4) as usize];
        if every == 0 && draws.below(KNOB, 17, 17, 0, 8) > 0 {
            self.rush_working_leader(world, turn);
        }
        let leader = leading(world).map(|(id, _)| id);
        let is_busy = leading(world)
            .is_some_and(|(_, raft)| raft.transferring().is_some() || raft.membership().is_joint());
        let every = if is_busy { every.min(4) } else { every };
        if every > 0 {
            self.read_from_deposed_leaders(world, |id| draws.chance(KNOB, 14, id.0, turn, 300_000));
        }
        if every == 0 || number(1, every) > 0 {
            return;
        }
        let ids: Vec<NodeId> = world.ids().collect();
        let anyone = ids[number(2, ids.len() as u64) as usize];
        let victim = leader.filter(|_| number(3, 4) > 0).unwrap_or(anyone);
        let lasts = Duration::from_millis(20 + number(4, 1_200));
        let has = |fault| world.faults().has(fault);
        let [cuts, crashes, pauses] = [Fault::Partitions, Fault::Crashes, Fault::Pauses].map(has);
        match number(5, 8) {
            0..=3 if cuts => self.partition(world, turn, victim, lasts),
            4 if cuts => self.rush_election(world, turn, victim, crashes && number(7, 2) == 0),
            5 if self.operated => {
                world.call(victim, |raft, now| {
                    raft.transfer_leadership(anyone, now).is_ok()
                });
            }
            6 if pauses => {
                // The answers to this read arrive while the node is paused.
                client::read(world, victim);
                world.pause(victim);
                self.later(world, lasts, Then::Resume(victim));
            }
            7 if crashes => self.restart(world, victim, Duration::from_millis(number(6, 40))),
            _ => {}
        }
    }

    fn continue_with(&mut self, world: &mut World<Cluster>, what: Then) {
        match what {
            Then::Mend(from, to) => world.mend(from, to),
            Then::Restart(id) => {
                world.restart(id);
                self.later(world, Duration::ZERO, Then::Read(id, 20));
            }
            Then::Read(id, tries) => match world.machine(id).map(|raft| raft.leader()) {
                Some(None) if tries > 0 => {
                    self.later(world, Duration::ZERO, Then::Read(id, tries - 1));
                }
                _ => {
                    client::read_anywhere(world, id);
                    if tries > 0 {
                        self.later(world, Duration::ZERO, Then::Read(id, 0));
                    }
                }
            },
            Then::Rush(id, turn) => self.rush_election(world, turn, id, false),
            Then::Resume(id) => {
                world.resume(id);
                // Read before the messages of a new leader arrive.
                client::read(world, id);
                if self.has_leases {
                    client::lease_read(world, id);
                }
            }
        }
    }

    fn later(&mut self, world: &World<Cluster>, after: Duration, what: Then) {
        self.then.push((world.now() + after, what));
    }

    fn restart(&mut self, world: &mut World<Cluster>, id: NodeId, after: Duration) {
        client::read_anywhere(world, id);
        world.crash(id);
        match after {
            Duration::ZERO => self.continue_with(world, Then::Restart(id)),
            _ => self.later(world, after, Then::Restart(id)),
        }
    }

    /// Sometimes deposes a leader that works, while no other fault of this module lasts. Frequent
    /// faults leave few leaders the time to get a lease.
    fn rush_working_leader(&mut self, world: &mut World<Cluster>, turn: u64) {
        let draws = world.draws();
        let is_due = self.then.is_empty() && draws.below(KNOB, 18, 18, turn, 12) == 0;
        let working = leading(world).filter(|(_, raft)| is_due && has_committed_in_term(raft));
        let Some((leader, _)) = working else {
            return;
        };
        let has_crashes = world.faults().has(Fault::Crashes);
        let timeouts = world.machines().map(|(id, _)| has_long_timeout(world, id));
        let long = timeouts.filter(|is_long| *is_long).count();
        let is_long = has_long_timeout(world, leader);
        // A restart makes a member wait, so it would prevent the fast failovers of a quiet time.
        let may_restart = has_crashes && leases::is_in_burst(world);
        let way = draws.below(KNOB, 19, 19, turn, 4);
        let cluster = world.process();
        if may_restart && is_long && long > 1 && way < 2 {
            // The leader alone keeps its long timeout, until the long promises have ended.
            let wait = cluster.mixed.longest_timeout(&cluster.config);
            self.later(world, wait, Then::Rush(leader, turn));
            client::lease_read(world, leader);
            self.restart_others(world, leader, true);
        } else if may_restart && cluster.mixed.timeouts && way < 3 {
            self.rush_election(world, turn, leader, true);
        } else if has_crashes || world.faults().has(Fault::Partitions) {
            let restarts = may_restart && way == 0;
            self.rush_election(world, turn, leader, restarts);
        }
    }

    /// Cuts off or crashes a node directly after it has read on its lease. The others try to
    /// replace it sooner than their promises allow: after `restarts`, on an operator's calls, or
    /// after hints.
    fn rush_election(
        &mut self,
        world: &mut World<Cluster>,
        turn: u64,
        victim: NodeId,
        restarts: bool,
    ) {
        let draws = world.draws();
        let lasts = Duration::from_millis(400 + draws.below(KNOB, 20, 20, turn, 600));
        let was_long = has_long_timeout(world, victim);
        if self.has_leases {
            client::lease_read(world, victim);
        }
        if world.faults().has(Fault::Partitions) {
            self.cut(world, &[victim], Block::Both, lasts);
        } else {
            self.restart(world, victim, lasts);
        }
        // Its last messages would renew the promises, and cancel the hints.
        world.disconnect(victim);
        let others = Vec::from_iter(world.ids().filter(|id| *id != victim));
        let at = draws.below(KNOB, 15, 15, turn, others.len().max(1) as u64);
        let successor = others.get(at as usize).copied();
        if restarts {
            self.restart_others(world, victim, was_long);
        } else if self.operated && draws.below(KNOB, 16, 16, turn, 3) == 0 {
            for id in others {
                operator::forget_leader(world, id);
            }
        } else {
            for id in others {
                hints::tell(world, id, victim);
            }
            return;
        }
        if let Some(successor) = successor.filter(|_| self.operated) {
            operator::campaign(world, successor);
        }
    }

    /// Restarts all nodes but one. If timeouts differ, most get the short one or the long one.
    fn restart_others(&mut self, world: &mut World<Cluster>, stays: NodeId, is_short: bool) {
        world.process_mut().mixed.is_short_usual = is_short;
        for id in Vec::from_iter(world.ids().filter(|id| *id != stays)) {
            self.restart(world, id, Duration::ZERO);
        }
    }

    /// Reads from old leaders while a newer term exists. Some old leaders are also cut off, so that
    /// they do not hear of it.
    fn read_from_deposed_leaders(
        &mut self,
        world: &mut World<Cluster>,
        is_deaf: impl Fn(NodeId) -> bool,
    ) {
        let newest = world.machines().map(|(_, raft)| raft.term()).max();
        let is_old = |raft: &Raft| raft.role() == Role::Leader && Some(raft.term()) < newest;
        let old = world.machines().filter(|(_, raft)| is_old(raft));
        for id in old.map(|(id, _)| id).collect::<Vec<_>>() {
            client::read(world, id);
            if self.has_leases {
                client::lease_read(world, id);
            }
            if is_deaf(id) && world.faults().has(Fault::Partitions) {
                self.cut(world, &[id], Block::Incoming, Duration::from_millis(400));
            }
        }
    }

    /// Isolates a node together with some others, and sometimes restarts one side.
    fn partition(
        &mut self,
        world: &mut World<Cluster>,
        turn: u64,
        victim: NodeId,
        lasts: Duration,
    ) {
        let draws = world.draws();
        let joins = |id: NodeId| draws.chance(KNOB, 10, id.0, turn, 250_000);
        let (with, without): (Vec<NodeId>, Vec<NodeId>) =
            world.ids().partition(|id| *id == victim || joins(*id));
        let block = match draws.below(KNOB, 11, 11, turn, 6) {
            0 => Block::Outgoing,
            1 => Block::Incoming,
            _ => Block::Both,
        };
        self.cut(world, &with, block, lasts);
        let restarts = draws.below(KNOB, 12, 12, turn, 6);
        if restarts < 2 && world.faults().has(Fault::Crashes) {
            let side = if restarts == 0 { with } else { without };
            for id in side {
                let after = draws.below(KNOB, 13, id.0, turn, 40);
                self.restart(world, id, Duration::from_millis(after));
            }
        }
    }

    /// Isolates these nodes from all others.
    fn cut(
        &mut self,
        world: &mut World<Cluster>,
        inside: &[NodeId],
        block: Block,
        lasts: Duration,
    ) {
        let hears = block == Block::Outgoing;
        let is_heard = block == Block::Incoming;
        for &one in inside {
            let outside = world.ids().filter(|id| !inside.contains(id));
            for other in outside.collect::<Vec<_>>() {
                for (from, to, stays) in [(one, other, is_heard), (other, one, hears)] {
                    if !stays {
                        world.cut(from, to);
                        self.later(world, lasts, Then::Mend(from, to));
                    }
                }
            }
        }
    }
}

fn has_long_timeout(world: &World<Cluster>, id: NodeId) -> bool {
    let short = world.process().config.election_timeout;
    world
        .machine(id)
        .is_some_and(|raft| raft.config().election_timeout > short)
}
