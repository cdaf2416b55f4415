//! The first decision: what the content of the directory allows.

use std::time::Duration;

use quorate_raft_node::{Founding, NodeId};

use super::{
    Action, Answer, Cluster, Content, Disk, FirstState, Phase, Refusal, Stage, Start, State, Target,
};
use crate::error::list;

impl Start {
    pub(super) fn on_opened(&mut self, disk: Disk) {
        let content = match disk {
            Disk::Sound(content) => content,
            Disk::Damaged { addresses } => return self.on_damage(addresses),
            Disk::Superseded => return self.stop(Refusal::Superseded),
        };
        // An earlier start may have ended between setting the log aside and joining.
        self.plan.seeds.extend_from_slice(&content.former_addresses);
        // Damaged files show that a cluster has existed. A bootstrap would hide its data.
        if self.plan.is_manual() || content.has_damaged_files && self.may_replace_itself() {
            self.founding = Founding::Never;
        }
        let is_own_init = self.plan.is_manual() && content.bootstrap_size.is_some();
        self.content = content;
        match self.content.stage {
            Stage::Prepared if is_own_init || self.plan.has_first_state() => {
                self.act(Action::Discard);
            }
            Stage::Prepared => self.stop(Refusal::Unfinished),
            // It has neither voted nor stored an entry, but has recorded how to take part.
            Stage::Unadmitted if self.plan.is_manual() => self.act(Action::Discard),
            Stage::Unused if self.plan.is_manual() => self.wait_for_cluster(Duration::ZERO),
            Stage::Unused if self.plan.is_isolated() => self.stop(Refusal::Isolated),
            _ if !self.accepts_list() => self.stop(Refusal::OtherList),
            Stage::Unused | Stage::Unadmitted => self.begin_without_data(),
            Stage::Used => self.resume(),
        }
    }

    /// The damaged files stay in their place as long as possible, so that an operator finds them
    /// there if the cluster is lost. Only a `Member` without `init` must have a node at once.
    fn on_damage(&mut self, addresses: Vec<String>) {
        // All nodes in the settings may have been replaced since they were written.
        self.plan.seeds.extend(addresses);
        if !self.may_replace_itself() {
            return self.stop(Refusal::Damaged);
        }
        if self.plan.is_manual() {
            self.is_damaged = true;
            self.founding = Founding::Never;
            self.wait_for_cluster(Duration::ZERO);
        } else if self.plan.kind.joins_before_node() {
            self.is_damaged = true;
            self.ask_contacts();
        } else {
            self.act(Action::SetAside);
        }
    }

    pub(super) fn on_replaced(&mut self, content: Content, target: Target) {
        self.content = content;
        self.is_damaged = false;
        self.start_to_join(target);
    }

    /// A sole initial member that starts empty at once would wait for a cluster that only its own
    /// damaged files have.
    fn may_replace_itself(&self) -> bool {
        let plan = &self.plan;
        let is_sole = plan.is_sole() && !plan.kind.joins_before_node();
        plan.replaces_itself && !plan.contacts().is_empty() && !is_sole
    }

    /// A list that differs from the recorded one may only give addresses. Any other is probably
    /// meant to add nodes, and those could bootstrap a second cluster (split brain).
    fn accepts_list(&self) -> bool {
        let plan = &self.plan;
        let content = &self.content;
        // A repaired log may lack the members.
        if !content.has_other_list || content.initial_members.is_empty() || content.is_healing {
            return true;
        }
        let is_member = |id: &NodeId| content.members.contains(id);
        if plan.kind.needs_known_list() {
            let is_known = |id| is_member(id) || content.removed.contains(id);
            return plan.list.len() > 1 && plan.list.keys().all(is_known);
        }
        let names_member = plan.list.keys().any(|id| *id != plan.id && is_member(id));
        names_member || plan.replaces_itself && !content.members.is_empty()
    }

    fn resume(&mut self) {
        if let Err(why) = self.check_other_members() {
            return self.stop(Refusal::LacksSeeds(why));
        }
        self.bootstrap_size = self.content.bootstrap_size;
        if self.plan.has_first_state() {
            self.first_state = FirstState::Skipped;
        }
        let mut unlisted = self.content.members.clone();
        unlisted.retain(|id| !self.plan.list.contains_key(id));
        if self.plan.is_listed() && self.founding != Founding::Never && !unlisted.is_empty() {
            self.act(Action::Warn(format!(
                "the cluster has outgrown its list of initial members, which lacks {}. If the \
                 listed nodes lose their data, they bootstrap a second cluster (split brain). \
                 Replace the list with QUORATE_JOIN and QUORATE_INIT=manual",
                list(&unlisted)
            )));
        }
        self.check_seeds();
    }

    /// A node that is alone beside another cluster has probably lacked `join` at its first start,
    /// or was restored while its old cluster ran.
    pub(super) fn check_seeds(&mut self) {
        let contacts = self.plan.contacts();
        self.has_unlisted_members = !contacts.is_empty();
        if self.content.is_alone && !contacts.is_empty() {
            self.enter(State::CheckingSeeds, self.survey(contacts, Duration::ZERO));
        } else {
            self.check_old_address();
        }
    }

    pub(super) fn on_seeds_checked(&mut self, answers: &[Answer]) {
        let ours = Cluster {
            id: self.content.cluster,
            ..Cluster::default()
        };
        let mut others = answers.iter().filter(|it| it.id() != Some(self.plan.id));
        self.has_unlisted_members = others.any(|it| !matches!(it.phase(), Phase::Empty { .. }));
        match other_cluster(&ours, answers) {
            Some(address) => self.stop(Refusal::SplitBrain { address }),
            None => self.check_old_address(),
        }
    }

    fn check_old_address(&mut self) {
        match self.content.old_address.clone() {
            Some(address) => self.enter(State::CheckingOldAddress, Action::FindCopy { address }),
            None => self.start_as_configured(),
        }
    }

    pub(super) fn on_old_address_checked(&mut self, has_copy: bool) {
        match self.content.old_address.clone().filter(|_| has_copy) {
            Some(original) => self.stop(Refusal::Copy { original }),
            None => self.start_as_configured(),
        }
    }
}

/// The address of a member of another cluster than `ours`.
pub(super) fn other_cluster(ours: &Cluster, answers: &[Answer]) -> Option<String> {
    let is_other = |theirs: Cluster| theirs.id.is_some() && !theirs.is_related_to(ours);
    let mut answers = answers.iter();
    let other = answers.find(|answer| answer.cluster().is_some_and(is_other))?;
    Some(other.address.clone())
}
