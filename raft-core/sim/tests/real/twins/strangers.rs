//! Slips between two clusters with the same founders and ids, and an upgrade.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_node::Status;
use quorate_raft_sim::real::lock;
use quorate_sim::Failure;

use super::{Operator, member};

/// How a pair of clusters begins.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Founding {
    Three,
    /// The third founder never starts on these many sides. Their old directories get no id.
    Incomplete(usize),
    /// The first member founds each cluster alone. The second one begins with a backup of the
    /// first.
    Restored,
}

impl Operator<'_> {
    pub(super) fn cross_clusters(&mut self) -> Result<(), Failure> {
        let foundings = [
            Founding::Three,
            Founding::Incomplete(1),
            Founding::Incomplete(2),
            Founding::Restored,
        ];
        let founding = foundings[self.random.below(4) as usize];
        let mut sides = [vec![1, 2, 3, 4], vec![11, 12, 13]];
        let mut without_id = Vec::new();
        if let Founding::Incomplete(count) = founding {
            let first = self.random.below(2) as usize;
            without_id.extend([first, 1 - first].into_iter().take(count));
        }
        for &side in &without_id {
            sides[side].remove(2);
            for &founder in &sides[side][..2] {
                self.machine(founder, |machine| machine.has_old_directory = true);
            }
        }
        for computer in sides.concat() {
            match (founding, computer) {
                (Founding::Restored, 11) => {}
                (Founding::Restored, 1) => self.install(1, &[1]),
                (Founding::Restored, _) | (_, 4) => self.install(computer, &[]),
                _ => self.install(computer, &[1, 2, 3]),
            }
        }
        let mut is_ready = false;
        let mut slips = 0;
        // A new disk trusts any node. So operators make mistakes only after all disks are admitted.
        for step in 0..200 {
            if step == 16 {
                self.lab.calm();
            }
            if !is_ready {
                is_ready = self.grow(&sides, &without_id, founding)?;
                if is_ready && self.random.below(2) == 0 {
                    self.town().do_tags_collide = true;
                    sides
                        .concat()
                        .into_iter()
                        .for_each(|computer| self.switch(computer, true));
                }
            } else if step < 16 || slips < 6 {
                slips += 1;
                self.slip(&mut sides, without_id.len())?;
            }
        }
        self.check(is_ready, || {
            "no progress: the clusters do not grow".to_owned()
        })?;
        self.town().crossed.retain(|address, _| *address == 14);
        sides
            .iter()
            .try_for_each(|members| self.check_whole(members))?;
        if without_id.contains(&0) {
            return self.add_with_address(&sides[0]);
        }
        self.remove_running(&sides[0])
    }

    /// A founder has never answered, so the membership has no records yet. Without an address,
    /// nobody would reach a new member.
    fn add_with_address(&mut self, members: &[u64]) -> Result<(), Failure> {
        let new = NodeId(5);
        self.change(members, |change| change.learner(new).at(new, "5"))?;
        let mut statuses = members.iter().filter_map(|computer| self.status(*computer));
        let is_unreachable = statuses.any(|status| {
            status.membership.contains(new) && status.membership.contact(new).is_none()
        });
        self.check(!is_unreachable, || "no address: member 5".to_owned())
    }

    /// Does the next step of the founding. Returns whether both clusters are complete.
    fn grow(
        &mut self,
        sides: &[Vec<u64>; 2],
        without_id: &[usize],
        founding: Founding,
    ) -> Result<bool, Failure> {
        self.pass_up_to(600)?;
        if founding == Founding::Restored && !self.town().machines.contains_key(&11) {
            if let Some(backup) = self.commands(1)?.filter(|commands| !commands.is_empty()) {
                self.install(11, &[1]);
                self.machine(11, |machine| machine.backup = Some(backup));
                self.count("a cluster begins with a backup");
            }
            return Ok(false);
        }
        let mut is_ready = true;
        for (side, members) in sides.iter().enumerate() {
            for &computer in members {
                let id = member(computer);
                let has_joined =
                    |status: &Status| status.is_admitted && status.membership.contains(id);
                let status = self.status(computer).filter(has_joined);
                let joins = self.machine(computer, |machine| machine.founders.members().is_empty());
                match &status {
                    None if joins => {
                        self.change(members, |change| change.learner(id))?;
                    }
                    Some(status) if status.membership.is_learner(id) && computer != 4 => {
                        self.change(members, |change| change.voter(id))?;
                        is_ready = false;
                    }
                    _ => {}
                }
                let has_id =
                    |status: &Status| status.cluster.is_some() || without_id.contains(&side);
                is_ready &= status.is_some_and(|status| {
                    has_id(&status)
                        && status.commit >= status.membership_index
                        && status.leader.is_some()
                });
            }
        }
        Ok(is_ready)
    }

    fn slip(&mut self, sides: &mut [Vec<u64>; 2], sides_without_id: usize) -> Result<(), Failure> {
        // Without any id, only founders that know each other's disks stay apart.
        let ids: &[u64] = if sides_without_id == 2 {
            &[1, 2]
        } else {
            &[1, 2, 3]
        };
        let id = self.pick(ids);
        match self.random.below(6) {
            0 => self.town().crossed.extend([(id, 10 + id)]),
            1 => self.town().crossed.extend([(10 + id, id)]),
            2 => self.town().crossed.extend([(id, 10 + id), (10 + id, id)]),
            3 if sides_without_id < 2 => {
                self.town().crossed.insert(14, 4);
                if self.change(&sides[1], |change| change.learner(NodeId(4)))? {
                    self.count("a member of another cluster is added");
                }
                if self.random.below(2) == 0 {
                    self.change(&sides[1], |change| change.remove(NodeId(4)))?;
                }
            }
            4 if sides[0].contains(&4) => self.add_again(&mut sides[0])?,
            _ => self.town().crossed.retain(|address, _| *address == 14),
        }
        self.pass_up_to(2_000)
    }

    /// Removes the learner while it is down, and adds it again before it starts. A leader that has
    /// missed that must not end it.
    fn add_again(&mut self, members: &mut Vec<u64>) -> Result<(), Failure> {
        self.switch(4, false);
        self.change(members, |change| change.remove(NodeId(4)))?;
        self.pass_up_to(1_500)?;
        if self.change(members, |change| change.learner(NodeId(4)))? {
            self.count("a member is removed and added again");
            self.switch(4, true);
        } else {
            members.retain(|computer| *computer != 4);
        }
        Ok(())
    }

    fn remove_running(&mut self, members: &[u64]) -> Result<(), Failure> {
        let gone = self.pick(members);
        self.machine(gone, |machine| machine.may_end = true);
        if !self.change(members, |change| change.remove(member(gone)))? {
            return Ok(());
        }
        self.count("a running member is removed");
        let town = self.town;
        self.lab.wait_for(|_| {
            let has_ended = lock(town).machines[&gone].has_ended;
            has_ended
                .then_some(())
                .ok_or_else(|| format!("not told: computer {gone} was removed"))
        })
    }

    /// The members have old directories, and get one id when the last one has started.
    pub(super) fn upgrade(&mut self) -> Result<(), Failure> {
        let members = [1, 2, 3];
        for computer in members {
            self.install(computer, &members);
            self.machine(computer, |machine| {
                machine.has_old_directory = true;
            });
        }
        self.switch(3, false);
        for computer in members {
            self.pass_up_to(2_500)?;
            self.switch(computer, true);
        }
        self.lab.pass(Duration::from_secs(4))?;
        self.lab.calm();
        let town = self.town;
        self.lab.wait_for(|_| {
            let lacks = members
                .iter()
                .find(|computer| lock(town).machines[computer].ids.is_empty());
            lacks.map_or(Ok(()), |computer| {
                Err(format!("no id: computer {computer}"))
            })
        })?;
        self.count("an upgraded cluster gets an id");
        self.check_whole(&members)
    }
}
