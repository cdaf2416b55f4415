//! The only initial member of a cluster.
//!
//! Without seeds, it bootstraps whenever its directory is empty. That is safe only while no other
//! node has the data. So such a node takes no second member, and does not start on data that has
//! one. With seeds, it bootstraps only if all of them show that there is no cluster.

use quorate_raft_node::{Founding, NodeId};

use super::{Answer, Standing, Start};
use crate::error::list;

impl Start {
    /// Fails if the cluster of this `node` must not get the member `id`.
    pub fn check_newcomer(&self, id: NodeId, node: &Standing) -> Result<(), String> {
        if !self.lacks_seeds || !node.is_only_member || id == self.plan.id {
            return Ok(());
        }
        let me = self.plan.id;
        Err(format!(
            "{me} cannot add {id}, because {me} has no seeds. {}. Then start {id} again",
            self.advice_on_seeds()
        ))
    }

    /// Fails if the directory has other members, which these settings could not find without it.
    pub(super) fn check_other_members(&self) -> Result<(), String> {
        let me = self.plan.id;
        let mut others = self.content.members.clone();
        others.retain(|id| *id != me);
        // A removed node has its own advice.
        if !self.lacks_seeds || others.is_empty() || !self.content.members.contains(&me) {
            return Ok(());
        }
        Err(format!(
            "{me} is in a cluster with {}, but has no seeds. {}",
            list(&others),
            self.advice_on_seeds()
        ))
    }

    fn advice_on_seeds(&self) -> String {
        format!(
            "If {me} lost its data, it would bootstrap a second cluster (split brain). Restart \
             {me} with the {}",
            self.plan.kind.setting_of_seeds(),
            me = self.plan.id
        )
    }

    /// The seeds that keep a sole initial member from its bootstrap. `None` for any other node.
    ///
    /// An earlier answer does not count, because that seed may have joined the cluster since. A
    /// name can lead to this node while all others are down, so one other node must answer.
    pub(super) fn seeds_against_bootstrap(&self, answers: &[Answer]) -> Option<Vec<String>> {
        if !self.plan.is_sole() || self.founding != Founding::All {
            return None;
        }
        let has_witness = answers.iter().any(|it| it.id() != Some(self.plan.id));
        let objects = |answer: &&Answer| !has_witness || !self.consents(answer);
        let objections = answers.iter().filter(objects);
        Some(objections.map(|it| it.address.clone()).collect())
    }
}
