//! Finding the copies that a host has lost with its disk.
//!
//! The host has also lost the ids of its groups, so it [asks the other hosts](super::roll) when it
//! starts. They also tell it in each sweep.
//!
//! A host can also have the empty copy of an invitation, while its id has taken part on another
//! disk. That is a loss too, and the empty copy becomes the [replacement](super::replace).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_raft_node::{GroupId, NodeId};
use quorate_tcp::CallError;
use tokio::sync::Notify;

use super::moves::is_invited;
use super::readiness::Start;
use super::requests::HostRequest;
use super::roll::Answers;
use super::table::{Group, Table, of_host};
use crate::calls::Topic;
use crate::{Error, Stored, lock};

/// The timeout of a request. The next round or sweep repeats it.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);

/// The groups that count on this host, but have no copy here.
#[derive(Default)]
pub(super) struct Losses {
    known: Mutex<BTreeMap<GroupId, Loss>>,
    /// Wakes the roll call for a new loss.
    pub(super) found: Notify,
}

struct Loss {
    /// The group runs at some of these.
    addresses: Vec<String>,
    is_voter: bool,
    /// The addresses that have reported the loss. It ends by their answers, never by their silence.
    witnesses: Vec<String>,
    /// Whether a host has reported the loss in the last round of the roll call.
    is_current: bool,
    /// Why the last attempt at a replacement has failed.
    delay: Option<String>,
}

impl Losses {
    pub(super) fn forget(&self, id: GroupId) {
        lock(&self.known).remove(&id);
    }

    pub(super) fn ids(&self) -> Vec<GroupId> {
        lock(&self.known).keys().copied().collect()
    }

    /// All addresses that may know about a loss.
    pub(super) fn addresses(&self) -> BTreeSet<String> {
        let known = lock(&self.known);
        let all = (known.values()).flat_map(|loss| loss.addresses.iter().chain(&loss.witnesses));
        BTreeSet::from_iter(all).into_iter().cloned().collect()
    }

    /// The addresses of a group in which this host has lost a voter.
    pub(super) fn of_voter(&self, id: GroupId) -> Option<Vec<String>> {
        let known = lock(&self.known);
        let loss = known.get(&id).filter(|loss| loss.is_voter)?;
        Some(loss.addresses.clone())
    }

    /// Returns false if the loss is not known.
    fn update(&self, id: GroupId, addresses: &[String], is_voter: bool) -> bool {
        let mut known = lock(&self.known);
        let Some(loss) = known.get_mut(&id) else {
            return false;
        };
        addresses.clone_into(&mut loss.addresses);
        loss.is_voter = is_voter;
        true
    }

    pub(super) fn note_delay(&self, id: GroupId, error: &Error) {
        if let Some(loss) = lock(&self.known).get_mut(&id) {
            loss.delay = Some(error.to_string());
        }
    }
}

impl<A: Stored> Table<A> {
    pub(super) fn has_lost(&self, id: GroupId) -> bool {
        lock(&self.losses.known).contains_key(&id)
    }

    /// Whether this host has lost a copy that it replaces by itself.
    pub(super) fn will_replace(&self, id: GroupId) -> bool {
        self.settings.replaces_itself && self.losses.of_voter(id).is_some()
    }

    /// The number of the lost copies, and the state of the first one.
    pub(super) fn describe_losses(&self) -> Option<String> {
        let known = lock(&self.losses.known);
        let (&id, loss) = known.first_key_value()?;
        let state = match &loss.delay {
            _ if !self.settings.replaces_itself || !loss.is_voter => self.describe_loss(id),
            Some(why) => format!("{id} is not replaced yet: {why}"),
            None => format!("{id} waits for its replacement"),
        };
        Some(format!(
            "it has lost {} of its copies. {state}",
            known.len()
        ))
    }

    /// Acts on a round of the roll call. `earlier` are the losses that were known before it began.
    pub(super) async fn review_losses(self: &Arc<Self>, earlier: &[GroupId], answers: &Answers) {
        let mut missing: BTreeMap<GroupId, (Vec<String>, bool)> = BTreeMap::new();
        for (address, groups) in answers {
            for (&id, &is_voter) in groups {
                tokio::task::consume_budget().await;
                if self.lacks(id) {
                    let known = missing.entry(id).or_default();
                    known.0.push(address.clone());
                    known.1 |= is_voter;
                }
            }
        }
        for id in earlier.iter().filter(|id| !missing.contains_key(id)) {
            let mut known = lock(&self.losses.known);
            let Some(loss) = known.get_mut(id) else {
                continue;
            };
            loss.is_current = false;
            // The group has removed this host, or runs there no more.
            if loss.witnesses.iter().any(|at| answers.contains_key(at)) {
                known.remove(id);
            }
        }
        for (id, (addresses, is_voter)) in missing {
            // The readiness and the verdicts report what the host cannot repair.
            let _ = self.hear_loss(id, addresses.clone(), is_voter).await;
            if let Some(loss) = lock(&self.losses.known).get_mut(&id) {
                loss.witnesses = addresses;
                loss.is_current = true;
            }
        }
    }

    /// The invited copies of groups in which this host has taken part.
    pub(super) fn expected_invitations(&self, answers: &Answers) -> Vec<Arc<Group<A>>> {
        let mut ids = self.starts.with(Start::Joins);
        ids.retain(|id| answers.values().any(|groups| groups.contains_key(id)));
        ids.into_iter().filter_map(|id| self.get(id)).collect()
    }

    /// The answer to [`HostRequest::Expected`].
    pub(super) async fn groups_of(&self, host: NodeId) -> Result<Vec<(GroupId, bool)>, CallError> {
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
        // The caller would conclude that the groups which have stopped do not count on it.
        if self.is_stopping.load(Ordering::SeqCst) || self.failure.borrow().is_some() {
            return Err(CallError::NotSent("this host is stopping".to_owned()));
        }
        Ok(ids)
    }

    /// The answer to [`HostRequest::Missing`]. Each id in it causes another call, so it omits the
    /// copies that only wait for their replacement.
    pub(super) fn missing_among(&self, mut ids: Vec<GroupId>) -> Vec<GroupId> {
        ids.retain(|id| self.lacks(*id));
        if self.settings.replaces_itself {
            let known = lock(&self.losses.known);
            ids.retain(|id| !known.get(id).is_some_and(|it| it.is_voter && it.is_current));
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
        mut addresses: Vec<String>,
        is_voter: bool,
    ) -> Result<(), Error> {
        addresses.retain(|address| *address != self.options.address);
        match self.get(id) {
            Some(copy) if is_invited(&copy) => {
                return (self.check_invited(&copy, addresses, &mut BTreeSet::new())).await;
            }
            // The group has reached the copy since this host was asked.
            Some(_) => return Ok(()),
            None => {}
        }
        // The roll call repeats each loss, and a known one needs no thread that may block.
        if !self.losses.update(id, &addresses, is_voter) {
            self.note_loss(id, addresses, is_voter).await?;
        }
        if self.settings.replaces_itself && is_voter {
            return Ok(());
        }
        Err(Error::Refused(self.describe_loss(id)))
    }

    async fn note_loss(
        self: &Arc<Self>,
        id: GroupId,
        addresses: Vec<String>,
        is_voter: bool,
    ) -> Result<(), Error> {
        let noted = self.exclusive(id, move |table| {
            // A group that the program deletes host by host must not come back.
            if table.get(id).is_some() || table.host.has_removed(id).map_err(of_host)? {
                let me = table.host.id();
                return Err(Error::Refused(format!(
                    "the copy of {id} was deleted. If the group shall stay, remove {me} from it, \
                     and then add it again"
                )));
            }
            if !table.losses.update(id, &addresses, is_voter) {
                tracing::warn!(group = id.0, "this host has lost its copy of a group");
                let loss = Loss {
                    witnesses: addresses.clone(),
                    addresses,
                    is_voter,
                    is_current: false,
                    delay: None,
                };
                lock(&table.losses.known).insert(id, loss);
                table.events.changed(id);
                table.losses.found.notify_one();
            }
            Ok(())
        });
        noted.await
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
        self.starts.change(copy, Start::Joins, Some(Start::Awaited));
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
