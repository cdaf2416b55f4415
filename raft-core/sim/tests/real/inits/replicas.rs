//! The operator's part with read replicas: it changes roles, and their disks are damaged.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_clocks::NodeId;
use quorate_raft::{Membership, Report};
use quorate_raft_sim::real::lock;
use quorate_sim::Failure;

use super::Operator;

/// Who has `read_replica` in its settings.
#[derive(Default)]
pub(super) struct Replicas {
    pub(super) configured: BTreeSet<NodeId>,
    /// Those whose role the operator may have changed.
    pub(super) changed: BTreeSet<NodeId>,
}

impl Replicas {
    /// n1 is always a voter.
    pub(super) fn of(seed: u64) -> Self {
        let mask = 1 + seed / 7 % 15;
        let ids = (2..=5).filter(|id| mask & (1 << (id - 2)) != 0);
        Self {
            configured: ids.map(NodeId).collect(),
            changed: BTreeSet::new(),
        }
    }

    pub(super) fn check(&self, members: &Membership) -> Result<(), String> {
        let is_replica = |id| members.is_read_replica(id);
        let is_wrong = |id: &&NodeId| {
            !self.changed.contains(id) && is_replica(**id) != self.configured.contains(id)
        };
        match members.members().iter().find(is_wrong) {
            Some(id) => Err(format!(
                "role: nobody has asked for that of {id} in {members}"
            )),
            None => Ok(()),
        }
    }
}

impl Operator<'_, '_> {
    pub(super) fn is_replica(&self, id: NodeId) -> bool {
        lock(&self.setup.replicas).configured.contains(&id)
    }

    pub(super) fn voters(&self) -> Vec<NodeId> {
        let ids = self.nodes.iter().copied();
        ids.filter(|id| !self.is_replica(*id)).collect()
    }

    pub(super) fn act_on_replicas(&mut self) -> Result<(), Failure> {
        let id = self.hands.pick(&self.nodes);
        match self.hands.random.below(3) {
            0 if id != NodeId(1) => self.switch_setting(id),
            1 if self.is_replica(id) => self.damage(id)?,
            _ => {}
        }
        Ok(())
    }

    /// The remedies then promote or demote the member.
    pub(super) fn switch_setting(&mut self, id: NodeId) {
        let mut replicas = lock(&self.setup.replicas);
        replicas.changed.insert(id);
        if !replicas.configured.remove(&id) {
            replicas.configured.insert(id);
        }
        drop(replicas);
        lock(&self.setup.dns.listed).insert(id);
        self.restart(id);
    }

    /// Damages a read replica of a complete cluster.
    fn damage(&mut self, id: NodeId) -> Result<(), Failure> {
        self.reveal_all();
        if !self.tend_for(3)? {
            return Ok(());
        }
        self.hands.boot(id, None);
        let word = self
            .hands
            .pick(&["segment", "segment", "snapshot", "owner"]);
        let may_hit = |path: &Path| {
            let path = path.to_string_lossy();
            path.contains(word) && !path.contains("damaged-")
        };
        if self.hands.lab.damage(id, &may_hit).is_some() {
            self.hands.count("a read replica is damaged");
            lock(&self.setup.record).forget_commands(id);
        }
        self.restart(id);
        Ok(())
    }

    /// Gives each member the role in its settings.
    pub(super) fn correct_roles(&mut self, leader: &Report) -> Result<(), Failure> {
        for seat in &leader.members {
            let id = seat.id;
            let admin = self.admin(self.addresses());
            if !self.nodes.contains(&id) || seat.is_read_replica == self.is_replica(id) {
                continue;
            }
            let (path, call) = if seat.is_read_replica {
                let promote = async move { admin.promote(id).await };
                ("a read replica is promoted", self.begin("promote", promote))
            } else {
                let demote = async move { admin.demote(id).await };
                ("a member is demoted", self.begin("demote", demote))
            };
            if self.wait(&call)?.is_ok() {
                self.hands.count(path);
            }
        }
        Ok(())
    }
}
