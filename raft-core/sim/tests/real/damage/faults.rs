//! Damage, partitions, changes of the members, and the loss of a quorum.

use std::path::{Path, PathBuf};

use quorate_clocks::NodeId;
use quorate_raft_log::files::Operation;
use quorate_raft_node::{Status, Transition};
use quorate_raft_sim::real::lock;
use quorate_sim::Failure;

use super::handle::Change;
use super::{Operator, Product};

const STEPS: u32 = 20;
const MAX_MEMBERS: usize = 6;

#[derive(Clone, Copy, Eq, PartialEq)]
enum Fate {
    Intact,
    Damaged,
    Lost,
}

impl Operator<'_, '_> {
    /// Takes random steps. The faults of the plan go on meanwhile, unless they have ended before.
    pub(super) fn walk(&mut self) -> Result<(), Failure> {
        self.settled_voters.clear();
        let calm_at = self.hands.pick(&[0, STEPS / 2, STEPS]);
        for step in 0..STEPS {
            if step == calm_at {
                self.hands.lab.calm();
            }
            self.retire_ended();
            self.install_added();
            let anybody = self.any_computer();
            let leader = self.leader().map_or(anybody, |raft| raft.id);
            let id = self.hands.pick(&[anybody, anybody, leader]);
            match self.hands.random.below(16) {
                0..=2 => self.damage(id),
                3 => {
                    self.damage(id);
                    self.hands.boot(id, None);
                }
                4 => {
                    let other = self.any_computer();
                    self.damage(id);
                    self.damage(other);
                }
                5 => lock(&self.setup.outage).island = [id].into(),
                // The members on the island lag. They and a damaged member meet without the others.
                6 if !lock(&self.setup.outage).island.is_empty() => {
                    self.damage(id);
                    lock(&self.setup.outage).island.insert(id);
                    self.hands.lab.pass(1_000)?;
                }
                6..=8 => {
                    lock(&self.setup.outage).island.clear();
                    self.start_all();
                }
                9 | 10 => {
                    self.change_members();
                    self.hands.pass_up_to(60)?;
                    self.damage(id);
                }
                _ => self.change_members(),
            }
            self.hands.pass_up_to(600)?;
        }
        Ok(())
    }

    /// Loses and damages members until the intact voters are no quorum. Before that, one member
    /// may fall behind, and a change of the members may begin.
    pub(super) fn lose_quorum(&mut self) -> Result<(), Failure> {
        if self.hands.random.below(2) == 0 {
            lock(&self.setup.outage).island = [self.any_computer()].into();
        }
        self.hands.pass_up_to(1_500)?;
        let Some(leader) = self.leader() else {
            return Ok(());
        };
        match self.hands.random.below(3) {
            0 => self.change_members(),
            // This learner starts only after the loss.
            1 => {
                let change = Change::AddLearner(self.new_id());
                self.ask(leader.id, change, Transition::Shortest);
            }
            _ => {}
        }
        self.hands.pass_up_to(100)?;

        let spared = self.any_computer();
        let mut intact = Vec::new();
        for id in self.computers.clone() {
            let harm = if id == spared {
                Fate::Damaged
            } else {
                self.hands.pick(&[Fate::Damaged, Fate::Lost, Fate::Lost])
            };
            let members = &leader.membership;
            let makes_quorum = members.is_quorum(|it| it == id || intact.contains(&it));
            let other = if makes_quorum { harm } else { Fate::Intact };
            match self.hands.pick(&[harm, harm, other]) {
                Fate::Intact => intact.push(id),
                Fate::Damaged => self.damage(id),
                Fate::Lost => self.retire(id),
            }
        }
        Ok(())
    }

    fn any_computer(&mut self) -> NodeId {
        self.hands.pick(&Vec::from_iter(self.computers.clone()))
    }

    /// Asks the leader for a random change that leaves at least two voters with a state.
    fn change_members(&mut self) {
        let Some(Status {
            id: leader,
            membership: members,
            ..
        }) = self.leader()
        else {
            return;
        };
        let voters = self.staying_voters(&members);
        let id = self.hands.pick(members.members());
        let has_room = members.members().len() < MAX_MEMBERS;
        let has_spare = voters.len() > 2 || !voters.contains(&id);
        let learner = members.learners().first().copied();
        let change = match (self.hands.random.below(8), learner) {
            _ if members.is_joint() => Change::LeaveJoint,
            (0..=2, Some(learner)) => Change::Promote {
                id: learner,
                replaces: self
                    .hands
                    .pick(&[None, Some(id)])
                    .filter(|id| voters.contains(id)),
            },
            (0..=3, _) if has_room => Change::AddLearner(self.new_id()),
            (4, _) if has_room && members.witnesses().is_empty() => {
                Change::AddWitness(self.new_id())
            }
            (5, _) if has_spare => Change::Demote(id),
            (4..=6, _) if has_spare => Change::Remove(id),
            _ => Change::Transfer(id),
        };
        let through = self.hands.pick(&[
            Transition::Shortest,
            Transition::Joint,
            Transition::JointUntilLeft,
        ]);
        self.ask(leader, change, through);
    }

    /// Kills a running member, damages one or two files that it can repair, and starts it again.
    ///
    /// The limits: a member that is not admitted has no peers, and damage can pass for a torn
    /// write if the power or a sync has failed since the last start.
    fn damage(&mut self, id: NodeId) {
        let (Some(process), Some(status)) = (self.hands.process(id), self.status(id)) else {
            return;
        };
        if !status.raft.is_admitted || process.has_failed_io() {
            return;
        }
        lock(&self.setup.record).note_damage(status.raft);
        let is_host = self.setup.product == Product::Host;
        let can_repair = |path: &Path| {
            let has = |word| path.to_string_lossy().contains(word);
            let is_log = if is_host {
                has("groups")
            } else {
                has("segment") || has("snapshot")
            };
            is_log && !has("damaged-")
        };
        let files = process.disk().sizes().into_keys();
        let is_segment = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
        let newest = files.filter(|it| is_segment(it) && can_repair(it)).max();
        // Damage to the newest segment leaves most of the log.
        let is_newest = |path: &Path| Some(path) == newest.as_deref();
        let spares_most = newest.is_some() && self.hands.random.below(2) == 0;
        for _ in 0..self.hands.pick(&[1, 1, 1, 2]) {
            let may_hit = |path: &Path| can_repair(path) && (is_newest(path) || !spares_most);
            self.hands.lab.damage(id, &may_hit);
        }
        if !is_host && self.hands.random.below(3) == 0 {
            let (operation, word) = self.hands.pick(&[
                (Operation::Rename, "damaged-"),
                (Operation::SyncDirectory, "damaged-"),
                (Operation::Rename, "disk"),
                (Operation::Write, "end"),
                (Operation::Sync, "segment"),
            ]);
            self.hands.lab.set_trap(id, operation, word);
        }
        self.hands.boot(id, Some(0));
    }
}
