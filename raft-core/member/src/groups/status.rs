//! What a host says about itself and its copies, to its program and to an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use quorate_raft_node::health::Evidence;
use quorate_raft_node::{GroupId, NodeId, Role, Verdict};
use quorate_tcp::CallError;

use super::readiness::Hindrance;
use super::requests::PAUSE;
use super::table::{Group, Table};
use crate::admin::{Ask, Envelope, HostStatus, Part, RelayAsk};
use crate::calls::{Request, reply};
use crate::{Error, Stored};

pub(super) const NAME_A_GROUP: &str = "this is a host of groups. Name one with `--group`, \
                                       `Admin::group` or `Client::group`";

impl<A: Stored> Table<A> {
    /// All copies, also the failed and the lost ones. No idle group wakes.
    pub(super) async fn judge_copies(&self) -> BTreeMap<GroupId, (Part, Verdict)> {
        let mut copies = BTreeMap::new();
        let judged = self.host.each_status(|id, status| {
            let verdict = status.verdict();
            let raft = &status.raft;
            let part = match verdict.failure_tolerance {
                Some(tolerance) if raft.role == Role::Leader && !status.stopped => {
                    Part::Leads(raft.term, tolerance)
                }
                _ => Part::Follows(raft.leader.filter(|_| !status.stopped)),
            };
            copies.insert(id, (part, verdict));
        });
        judged.await;
        let me = self.host.id().0;
        for group in self.all() {
            match group.member() {
                Ok(_) => {}
                Err(Error::Removed) => drop(copies.remove(&group.id)),
                Err(end) => {
                    let finding = format!("the copy on node {me} has ended: {end}");
                    copies.insert(group.id, ended(finding));
                }
            }
        }
        for id in self.losses.ids() {
            let finding = format!(
                "node {me} has lost its copy. Remove it from the group, and then add it again. \
                 `replaces_itself` does that for a voter"
            );
            copies.entry(id).or_insert_with(|| ended(finding));
        }
        copies
    }

    /// Returns the groups that this host still leads at the timeout.
    pub(super) async fn drain(&self) -> Vec<GroupId> {
        self.set_drained(true);
        let deadline = self.link.env.now().saturating_add(self.link.timeout);
        loop {
            // For each group that is led here, whether it has another voter.
            let mut led = BTreeMap::new();
            let looked = self.host.each_status(|id, status| {
                if status.raft.role == Role::Leader && !status.stopped {
                    led.insert(id, status.raft.membership.voters().members().len() > 1);
                }
            });
            looked.await;
            if led.values().all(|has_other| !has_other) || self.link.env.now() >= deadline {
                return led.into_keys().collect();
            }
            self.link.env.sleep(4 * PAUSE).await;
        }
    }

    pub(super) fn set_drained(&self, is_drained: bool) {
        self.is_drained.store(is_drained, Ordering::Relaxed);
        self.host.set_drained(is_drained);
    }

    /// Answers a request of an operator that names no group. Each caller may see the status.
    pub(super) async fn answer_operator(&self, request: &Request) -> Result<Bytes, CallError> {
        if let Some(relay) = RelayAsk::of(request) {
            let members = Vec::from_iter(self.members().await.into_iter().map(|(_, at)| at));
            let seeds = self.settings.contacts();
            return relay
                .answer_as_host(request.origin, &self.link, &members, &seeds)
                .await;
        }
        match request.body::<Envelope>()?.ask {
            Ask::Hosts => reply(&self.hosts().await),
            Ask::HostStatus => reply(&self.status().await),
            _ => Err(CallError::Refused(NAME_A_GROUP.to_owned())),
        }
    }

    async fn status(&self) -> HostStatus {
        let failure = self.failure.borrow().clone();
        let trouble = match failure {
            None => (self.hindrance()).map(|(Hindrance::Waits(why) | Hindrance::Failed(why))| {
                format!("is not ready: {why}")
            }),
            Some(failure) => Some(format!(
                "has a failed log: {failure}. Check its disk and its free space, and restart it"
            )),
        };
        let is_drained = self.is_drained.load(Ordering::Relaxed);
        let mut status = HostStatus::new(self.host.id(), self.hosts().await, trouble, is_drained);
        status.expiring = self.link.expiring();
        status.address = Some(self.options.address.clone()).filter(|it| !it.is_empty());
        let copies = self.judge_copies().await.into_iter();
        status.add_copies(copies.map(|(id, (part, verdict))| (id, part, verdict.findings)));
        status
    }

    /// The hosts of the settings and of the groups. One that has moved can have two addresses.
    async fn hosts(&self) -> BTreeSet<(NodeId, String)> {
        let mut hosts = self.members().await;
        hosts.extend(self.settings.founders.clone());
        hosts
    }

    /// This host, and those that share a group with it.
    async fn members(&self) -> BTreeSet<(NodeId, String)> {
        let mut hosts = self.hosts_of(self.all()).await;
        hosts.insert((self.host.id(), self.options.address.clone()));
        hosts
    }

    /// The members of these copies' groups, with their recorded addresses.
    pub(super) async fn hosts_of(&self, copies: Vec<Arc<Group<A>>>) -> BTreeSet<(NodeId, String)> {
        let mut hosts = BTreeSet::new();
        for group in copies {
            tokio::task::consume_budget().await;
            group.with_status(|status| {
                let contacts = status.raft.membership.contacts().iter();
                for (id, contact) in contacts.filter(|(_, it)| !it.address.is_empty()) {
                    hosts.insert((*id, contact.address.clone()));
                }
            });
        }
        hosts
    }
}

fn ended(finding: String) -> (Part, Verdict) {
    let mut verdict = Evidence::default().judge();
    verdict.failure_tolerance = None;
    verdict.findings = vec![finding];
    (Part::Ended, verdict)
}
