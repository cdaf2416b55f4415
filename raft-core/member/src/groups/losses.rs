//! Finding the copies that a host has lost with its disk, and replacing them.
//!
//! The host has also lost the ids of its groups, so it asks the other hosts when it starts. They
//! also tell it in each sweep. To replace a copy, it saves an empty one, which then joins like a
//! member that replaces itself. So a restart of any host only delays the replacement.
//!
//! A host can also have the empty copy of an invitation, while its id has taken part on another
//! disk. That is a loss too, and the empty copy becomes the replacement.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::{GroupId, NodeId};

use super::moves::is_invited;
use super::requests::{HostRequest, PAUSE};
use super::table::{Group, Table, of_host};
use crate::calls::Topic;
use crate::start::peers::join_all;
use crate::{Error, Stored, lock};

/// The timeout of a request. The next sweep repeats it.
const PATIENCE: Duration = Duration::from_secs(2);

/// A lost copy has a verdict only while another host has reported it within this many sweeps.
const TOLD_WITHIN_SWEEPS: u32 = 3;

#[derive(Default)]
pub(super) struct Losses {
    /// For each group whose copy this host has lost, when another host last reported the loss.
    told_at: Mutex<BTreeMap<GroupId, Instant>>,
    has_asked: AtomicBool,
}

impl Losses {
    pub(super) fn forget(&self, id: GroupId) {
        lock(&self.told_at).remove(&id);
    }
}

impl<A: Stored> Table<A> {
    pub(super) fn has_lost(&self, id: GroupId) -> bool {
        lock(&self.losses.told_at).contains_key(&id)
    }

    /// The lost copies that their groups still count on.
    pub(super) fn missed_copies(&self) -> Vec<GroupId> {
        let now = self.link.env.now();
        let max_age = self.sweep_interval().saturating_mul(TOLD_WITHIN_SWEEPS);
        let told_at = lock(&self.losses.told_at);
        let current = told_at.iter().filter(|(_, at)| now.since(**at) < max_age);
        current.map(|(id, _)| *id).collect()
    }

    /// Whether [`ask_for_losses`](Self::ask_for_losses) has ended.
    pub(super) fn has_asked_for_losses(&self) -> bool {
        self.losses.has_asked.load(Ordering::Relaxed)
    }

    /// Asks each configured host once which groups count on this one, and acts on the losses.
    pub(super) async fn ask_for_losses(self: &Arc<Self>) {
        let env = &self.link.env;
        let host = self.host.id();
        // A call to a host must name a group.
        let link = &self.link_of(GroupId(0));
        let ask = async |address: &String| {
            link.await_address(address).await;
            let ask = HostRequest::Expected { of: host };
            let ids = link.ask::<_, Vec<(GroupId, bool)>>(address, Topic::Groups, &ask, PATIENCE);
            (address.clone(), ids.await.unwrap_or_default())
        };
        let addresses = self.settings.contacts();
        let mut missing: BTreeMap<GroupId, (Vec<String>, bool)> = BTreeMap::new();
        for (address, ids) in join_all(addresses.iter().map(ask).collect()).await {
            for (id, is_voter) in ids.into_iter().filter(|(id, _)| self.lacks(*id)) {
                let known = missing.entry(id).or_default();
                known.0.push(address.clone());
                known.1 |= is_voter;
            }
        }
        // The groups that this host has led elect a leader first.
        let mut progressed_at = env.now();
        while !missing.is_empty() && env.now().since(progressed_at) < self.link.timeout {
            for (id, (addresses, is_voter)) in std::mem::take(&mut missing) {
                match self.hear_loss(id, addresses.clone(), is_voter).await {
                    Err(Error::NotDone(_)) => drop(missing.insert(id, (addresses, is_voter))),
                    _ => progressed_at = env.now(),
                }
            }
            env.sleep(4 * PAUSE).await;
        }
        self.losses.has_asked.store(true, Ordering::Relaxed);
    }

    /// The answer to [`HostRequest::Expected`].
    pub(super) async fn groups_of(&self, host: NodeId) -> Vec<(GroupId, bool)> {
        let mut ids = Vec::new();
        for group in self.all() {
            tokio::task::consume_budget().await;
            group.with_status(|status| {
                let members = &status.raft.membership;
                if members.contact(host).is_some_and(|it| it.disk.is_some()) {
                    ids.push((group.id, members.is_voter(host)));
                }
            });
        }
        ids
    }

    /// The answer to [`HostRequest::Missing`].
    pub(super) fn missing_among(&self, mut ids: Vec<GroupId>) -> Vec<GroupId> {
        ids.retain(|id| self.lacks(*id));
        let now = self.link.env.now();
        let mut told_at = lock(&self.losses.told_at);
        for id in &ids {
            told_at.entry(*id).and_modify(|at| *at = now);
        }
        ids
    }

    fn lacks(&self, id: GroupId) -> bool {
        self.get(id).is_none_or(|copy| is_invited(&copy))
    }

    /// Asks each other host whether it has the groups that are led here, or that have no leader.
    pub(super) async fn find_losses(&self) {
        let mut expected: BTreeMap<(NodeId, String), Vec<GroupId>> = BTreeMap::new();
        for group in self.all() {
            tokio::task::consume_budget().await;
            if let Ok(raft) = group.member().map(|member| member.status().raft)
                && raft.leader.is_none_or(|leader| leader == raft.id)
            {
                for (host, contact) in raft.membership.contacts() {
                    if *host != raft.id && contact.disk.is_some() {
                        // An empty host cannot tell the group a new address.
                        for address in self
                            .settings
                            .founders
                            .get(host)
                            .into_iter()
                            .chain([&contact.address])
                        {
                            let ids = expected.entry((*host, address.clone())).or_default();
                            ids.push(group.id);
                        }
                    }
                }
            }
        }
        for ((host, address), mut ids) in expected {
            ids.dedup();
            let link = self.link_of(ids[0]);
            let ask = HostRequest::Missing { host, ids };
            let missing = link.ask::<_, Vec<GroupId>>(&address, Topic::Groups, &ask, PATIENCE);
            for id in missing.await.unwrap_or_default() {
                self.tell_loss(id, host, &address).await;
            }
        }
    }

    async fn tell_loss(&self, id: GroupId, host: NodeId, address: &str) {
        let Ok(member) = self.member(id) else { return };
        let link = self.link_of(id);
        let raft = member.status().raft;
        // The host may have left the group since it was asked.
        if !raft.membership.contains(host) {
            return;
        }
        let ask = HostRequest::Lost {
            host,
            addresses: member.addresses(&raft),
            is_voter: raft.membership.is_voter(host),
        };
        if let Err(why) = link
            .ask::<_, ()>(address, Topic::Groups, &ask, PATIENCE)
            .await
        {
            tracing::warn!(group = id.0, host = host.0, %why, "a host has no copy of its group");
        }
    }

    /// Handles the news that this host is a member of a group of which it has no copy.
    pub(super) async fn hear_loss(
        self: &Arc<Self>,
        id: GroupId,
        addresses: Vec<String>,
        is_voter: bool,
    ) -> Result<(), Error> {
        match self.get(id) {
            Some(copy) if is_invited(&copy) => {
                return (self.check_invited(&copy, addresses, &mut BTreeSet::new())).await;
            }
            // The group has reached the copy since this host was asked.
            Some(_) => return Ok(()),
            None => {}
        }
        let noted = self.exclusive(id, move |table| {
            // A group that the program deletes host by host must not come back.
            if table.get(id).is_some() || table.host.has_removed(id).map_err(of_host)? {
                let me = table.host.id();
                return Err(Error::Refused(format!(
                    "the copy of {id} was deleted. If the group shall stay, remove {me} from it, \
                     and then add it again"
                )));
            }
            if (lock(&table.losses.told_at).insert(id, table.link.env.now())).is_none() {
                tracing::warn!(group = id.0, "this host has lost its copy of a group");
                table.events.changed(id);
            }
            Ok(())
        });
        noted.await?;
        // The replacement of a learner would vote, beside the member that it was meant to relieve.
        if self.settings.replaces_itself && is_voter {
            return self.replace_copy(id, addresses).await;
        }
        Err(Error::Refused(self.describe_loss(id)))
    }

    /// Asks at the `addresses` whether an invited copy is lost, and acts on that.
    pub(super) async fn check_invited(
        self: &Arc<Self>,
        copy: &Arc<Group<A>>,
        addresses: Vec<String>,
        silent: &mut BTreeSet<String>,
    ) -> Result<(), Error> {
        let id = copy.id;
        let standing = self.ask_standing(id, &addresses, silent).await;
        let Some(standing) = standing.filter(|standing| standing.passes_over(copy)) else {
            return Ok(());
        };
        if self.settings.replaces_itself && standing.is_voter {
            tracing::warn!(group = id.0, "this host has lost its copy of a group");
            let copy = Arc::clone(copy);
            let replace = move |table: &Arc<Self>| table.make_replacement(&copy, addresses);
            return self.exclusive(id, replace).await;
        }
        // The copy keeps running, because it can still be added again, or become a replacement.
        let why = self.describe_loss(id);
        copy.member()?.local().roster.note_delay(why.clone());
        Err(Error::Refused(why))
    }

    pub(super) fn describe_loss(&self, id: GroupId) -> String {
        let me = self.host.id();
        format!(
            "{me} has lost its copy of {id}. Remove {me} from the group, and then add it again. \
             `replaces_itself` does that for a voter"
        )
    }
}
