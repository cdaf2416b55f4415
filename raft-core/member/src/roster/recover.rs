//! Continuing a cluster or group that has lost its majority.

use std::sync::Arc;

use quorate_raft_node::{Membership, NodeId, NodeStatus, ReadFailed, RecoverFailed, Recovery};

use super::Roster;
use crate::recovery::{self, Failed, Survey};
use crate::{Error, Report, Settings, lock};

impl Roster {
    /// Continues the cluster **without a majority**, after the `lost` members are gone for good.
    /// Call it on one survivor, while all survivors run. It takes about five election timeouts.
    /// [`Admin::plan_recovery`](crate::Admin::plan_recovery) shows beforehand what it would do.
    ///
    /// **Commands that only the lost members had are lost.** The call refuses to lose more: its
    /// error names the survivor with newer entries, or the members that really do not answer. It
    /// also refuses
    ///
    /// - beside a working leader, or if a lost member answers from its recorded disk;
    /// - if damage has left no entries. Then restore a backup;
    /// - if a survivor's state on disk has entries that all logs have lost;
    /// - if the longest log is on a diverged member, and the others depend on its snapshot;
    /// - if the wall clock of this member is behind the fencing tokens.
    pub async fn recover(&self, lost: &[NodeId]) -> Result<(), Error> {
        let Recovery { lost, dropped, .. } = self.recover_without(Some(lost.to_vec())).await?;
        let group = self.link.group.map(|group| group.0);
        tracing::warn!(
            group,
            ?lost,
            ?dropped,
            "the recovery has given up these members and entries"
        );
        Ok(())
    }

    /// With `None`, all members that do not answer are lost.
    pub(crate) async fn recover_without(
        &self,
        lost: Option<Vec<NodeId>>,
    ) -> Result<Recovery, Error> {
        let survey = self.survey().await?;
        self.check_wall_clock().await?;
        let attempt = |lost| async move {
            let recovery = self.node.recover(lost);
            let recovered = self.link.env.timeout(self.link.timeout, recovery).await;
            recovered.unwrap_or(Err(RecoverFailed::Unknown))
        };
        match recovery::run(&survey, lost, attempt).await {
            Ok(mut recovery) => {
                let node = self
                    .node
                    .fresh_status()
                    .await
                    .unwrap_or_else(|_| self.status());
                survey.complete(&mut recovery, node.raft.membership.members());
                Ok(recovery)
            }
            Err(Failed::Guard(why)) => Err(Error::Refused(why.to_string())),
            Err(Failed::Node(RecoverFailed::Refused(why))) => Err(Error::Refused(why.to_string())),
            Err(Failed::Node(RecoverFailed::Stopped)) => {
                Err(self.end_within(self.link.timeout).await)
            }
            Err(Failed::Node(unknown)) => Err(Error::Unknown(unknown.to_string())),
        }
    }

    /// Asks the recorded addresses, and those in the settings.
    pub(crate) async fn survey(&self) -> Result<Survey, Error> {
        let Ok(node) = self.node.fresh_status().await else {
            return Err(self.end_within(self.link.timeout).await);
        };
        let own = Report::of(&node);
        Ok(recovery::survey(&self.link, own.into(), self.seeds(&node)).await)
    }

    /// The addresses that this member knows beside the recorded ones.
    pub(crate) fn seeds(&self, node: &NodeStatus) -> Vec<String> {
        let id = node.raft.id;
        let mut contacts = self.configured.to_vec();
        contacts.extend(lock(&self.discovered).iter().flatten().cloned());
        // Without a leader, nobody can record a new address. A node that this log does not name may
        // have a newer log.
        if let Some(settings) = &self.settings {
            let mut hosts = Vec::from_iter(settings.founders.iter().filter(|it| *it.0 != id));
            hosts.sort_by_key(|(id, _)| !node.raft.membership.contains(**id));
            hosts.truncate(Membership::MAX_MEMBERS);
            contacts.extend(hosts.into_iter().map(|(_, address)| address.clone()));
        }
        contacts
    }

    pub(crate) fn with_host(mut self, settings: Arc<Settings>) -> Self {
        self.settings = self.link.group.map(|_| settings);
        self
    }

    async fn check_wall_clock(&self) -> Result<(), Error> {
        let Some(read) = &self.facts else {
            return Ok(());
        };
        let token = match self.link.env.timeout(self.link.timeout, read()).await {
            Ok(Ok(facts)) => facts.token,
            Ok(Err(ReadFailed::Stopped)) => return Err(self.end_within(self.link.timeout).await),
            Ok(Err(failed)) => return Err(Error::NotDone(failed.to_string())),
            Err(_) => {
                let why = "the state of this member does not answer. Restart the member, and retry";
                return Err(Error::NotDone(why.to_owned()));
            }
        };
        recovery::check_clock(token, self.link.micros())
            .map_err(|why| Error::Refused(why.to_string()))
    }
}
