//! How a host gets a copy of a group, and how it learns that the group has left.
//!
//! A host starts or deletes a copy only after a current read in the group has shown its
//! [`Standing`]. Most removed members need no such read, because the leader or their own log tells
//! them.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::{GroupId, Index, NodeId, Position, ReadLevel};
use serde::{Deserialize, Serialize};

use super::readiness::Start;
use super::record::{Birth, Record};
use super::requests::{HostRequest, MAX_PAUSE, PAUSE, retry};
use super::table::{Group, Table, of_host};
use super::turns::Turn;
use crate::calls::{Link, Topic};
use crate::{Error, Stored};

/// The timeout of a host's linearizable read. Its caller waits twice as long.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of election timeouts between two searches for copies that the group has left behind.
const SWEEP_EVERY: u32 = 5;

/// What the committed members of a group say about a host.
#[derive(Deserialize, Serialize)]
pub(super) struct Standing {
    pub(super) birth: Birth,
    cluster: Option<u128>,
    /// Whether the group is known to have had no recovery.
    #[serde(default)]
    is_original: bool,
    /// The [`App::VERSION`](crate::App::VERSION) that the group has reached.
    version: u32,
    pub(super) is_member: bool,
    /// Whether the group knows that the host has had a copy.
    has_taken_part: bool,
    /// The disk of that copy.
    #[serde(default)]
    disk: Option<u128>,
    #[serde(default)]
    pub(super) is_voter: bool,
}

impl Standing {
    /// Whether `copy` is an invited one, and the group has recorded another disk for this host.
    /// The leader never admits such a copy.
    pub(super) fn passes_over<A: Stored>(&self, copy: &Group<A>) -> bool {
        let own = copy.member().ok().and_then(|member| member.status().disk);
        let is_other = (own.zip(self.disk)).is_some_and(|((own, _), known)| own.0 != known);
        is_other && self.birth == copy.birth && is_invited(copy)
    }
}

/// Returns when `host` has a durable member that can be added to the group of `link`. The group
/// runs at some of the `addresses`.
pub(crate) async fn invite(
    link: &Link,
    (host, address): (NodeId, &str),
    addresses: impl Fn() -> Vec<String>,
    deadline: Instant,
) -> Result<(), Error> {
    let ask = || HostRequest::Invite {
        host,
        addresses: addresses(),
    };
    retry(link, address, ask, deadline).await
}

/// Returns when `host` has served a linearizable read. A host acknowledges a snapshot before it
/// opens it, and the old copy must stay until the new one has opened.
pub(crate) async fn await_state(
    link: &Link,
    (host, address): (NodeId, &str),
    deadline: Instant,
) -> Result<(), Error> {
    let ask = HostRequest::Standing { of: host };
    let mut pause = PAUSE;
    while link.env.now() < deadline {
        let standing = link.ask(address, Topic::Groups, &ask, 2 * READ_TIMEOUT);
        if let Ok(Some(Standing { .. })) = standing.await {
            return Ok(());
        }
        link.env.sleep(pause).await;
        pause = (2 * pause).min(MAX_PAUSE);
    }
    let why = format!(
        "it has not opened the state within {:?}, or is still replacing a lost copy",
        link.timeout
    );
    Err(Error::NotDone(why))
}

impl<A: Stored> Table<A> {
    pub(super) async fn standing_of(&self, id: GroupId, host: NodeId) -> Option<Standing> {
        let group = self.get(id)?;
        let member = group.member().ok()?;
        member.status().raft.leader?;
        let raft = member.current(READ_TIMEOUT).await?;
        // The host that adds this copy relies on the answer. A fault after it is no failed start.
        self.starts.change(&group, Start::Joins, None);
        let version = member
            .local()
            .read_once(ReadLevel::Local, |replica, _| replica.control.version());
        let members = &raft.membership;
        // A move asks its target about itself, just before it removes a voter. A copy that replaces
        // a lost one is a learner for a moment, but is no further voter. So it answers only when it
        // votes again. The leader then refuses the move.
        if host == raft.id && group.is_replacement() && members.is_learner(host) {
            return None;
        }
        let disk = members.contact(host).and_then(|told| told.disk);
        Some(Standing {
            birth: group.birth.clone(),
            cluster: raft.cluster.map(|cluster| cluster.0),
            is_original: raft.previous_cluster.is_none(),
            version: version.await.ok()?,
            is_member: members.contains(host),
            has_taken_part: disk.is_some() || members.is_voter(host),
            disk: disk.map(|disk| disk.0),
            is_voter: members.is_voter(host),
        })
    }

    /// Asks for this host's standing, until one of the hosts can tell. Skips the `silent` ones, and
    /// adds to them.
    pub(super) async fn ask_standing(
        &self,
        id: GroupId,
        addresses: &[String],
        silent: &mut BTreeSet<String>,
    ) -> Option<Standing> {
        let link = self.link_of(id);
        let ask = HostRequest::Standing { of: self.host.id() };
        for address in addresses {
            if !silent.contains(address) {
                match link
                    .ask(address, Topic::Groups, &ask, 2 * READ_TIMEOUT)
                    .await
                {
                    Ok(Some(standing)) => return Some(standing),
                    Ok(None) => {}
                    Err(_) => drop(silent.insert(address.clone())),
                }
            }
        }
        None
    }

    /// Answers an invitation.
    pub(super) async fn accept(
        self: &Arc<Self>,
        id: GroupId,
        addresses: &[String],
    ) -> Result<(), Error> {
        // Look up the copy before the read, so that an old result never deletes a newer copy.
        let old = self.get(id);
        let last = old.as_deref().and_then(last_entry);
        let mut silent = BTreeSet::new();
        let standing = self.standing_to_join(id, addresses, &mut silent).await?;
        let me = self.host.id();
        let now = self.link.env.now();
        let repair = format!("Remove {me} from the group, and then add it again");
        match old {
            Some(old) if old.birth != standing.birth => Err(Error::Refused(format!(
                "{me} has another group with the id {}. Use another host",
                id.0
            ))),
            Some(old) if standing.passes_over(&old) => Err(Error::Refused(self.describe_loss(id))),
            Some(old) if standing.is_member || is_empty(&old) => {
                old.phase.send_modify(|phase| phase.invited_at = now);
                let ended =
                    |end| Error::Refused(format!("{id} has ended on {me} ({end}). {repair}"));
                old.member().map(drop).map_err(ended)
            }
            // The copy has received entries, so another call may have added it after the read.
            Some(old) if last_entry(&old) != last => {
                Err(Error::NotDone(format!("{id} has just reached {me}")))
            }
            // The copy was removed without learning it. Start empty: with its old log, it could
            // mistake that removal for a new one.
            Some(old) => {
                self.delete(&old).await?;
                self.join(id, standing.birth, Vec::new(), None).await
            }
            None if standing.has_taken_part => Err(Error::Refused(self.describe_loss(id))),
            None => self.join(id, standing.birth, Vec::new(), None).await,
        }
    }

    pub(super) async fn standing_to_join(
        &self,
        id: GroupId,
        addresses: &[String],
        silent: &mut BTreeSet<String>,
    ) -> Result<Standing, Error> {
        let standing = self.ask_standing(id, addresses, silent).await;
        let standing = standing.ok_or_else(|| {
            let me = self.host.id();
            Error::NotDone(format!("{me} reaches no member of {id} that has a leader"))
        })?;
        self.check_version(id, standing.version).map(|()| standing)
    }

    /// Starts an empty copy. One that replaces a lost copy has `joins_at`, and a `turn`.
    pub(super) async fn join(
        self: &Arc<Self>,
        id: GroupId,
        birth: Birth,
        joins_at: Vec<String>,
        turn: Option<Turn>,
    ) -> Result<(), Error> {
        self.exclusive(id, move |table| {
            if table.get(id).is_some() {
                return Err(Error::NotDone(format!("{id} has just started here")));
            }
            // A crash can leave the verdict on a deleted copy behind.
            table.forget_successor(id)?;
            let record = Record {
                host: table.host.id(),
                birth,
                is_creating: false,
                joins_at,
            };
            // Save the record first, so that a crash never leaves a copy without one.
            let host = &table.host;
            host.set_metadata(id, record.encode()).map_err(of_host)?;
            let synced = host.sync().map_err(|error| Error::Start(error.to_string()));
            let node = synced.and_then(|()| table.start(id));
            let start = match turn {
                Some(_) => Start::Awaited,
                None => Start::Joins,
            };
            let copy = table.insert(id, record, node, Some(start), turn);
            copy.member().map(drop)
        })
        .await
    }

    /// Deletes the copies that no leader will contact again, and looks for lost ones. Never
    /// returns.
    ///
    /// It deletes failed members that were replaced, groups that have left all the hosts that this
    /// copy knows, and abandoned moves.
    pub(super) async fn sweep(self: &Arc<Self>) {
        loop {
            self.link.env.sleep(self.sweep_interval()).await;
            let mut silent = BTreeSet::new();
            for group in self.all() {
                // Thousands of groups without an `await` would delay the program's tasks.
                tokio::task::consume_budget().await;
                // If its twin has another address, nobody asks this host about the group.
                if is_invited(&group) {
                    let addresses = self.settings.founders.values().cloned().collect();
                    let _ = self.check_invited(&group, addresses, &mut silent).await;
                }
                if self.is_left_behind(&group, &mut silent).await
                    && let Err(error) = self.delete(&group).await
                {
                    tracing::warn!(
                        group = group.id.0,
                        %error,
                        "cannot delete the copy of a removed member"
                    );
                }
            }
            self.find_losses().await;
        }
    }

    pub(super) fn sweep_interval(&self) -> Duration {
        (self.options.raft.election_timeout).saturating_mul(SWEEP_EVERY)
    }

    async fn is_left_behind(&self, group: &Group<A>, silent: &mut BTreeSet<String>) -> bool {
        // The host that has invited an empty copy may still add it, until its timeout. The
        // replacement of a lost copy adds itself.
        let is_awaited = || {
            let waited = self.link.env.now().since(group.phase.borrow().invited_at);
            (waited < self.link.timeout || group.is_replacement()) && is_empty(group)
        };
        let mut addresses = Vec::new();
        let mut cluster = None;
        if let Ok(member) = &group.started {
            let status = member.status();
            let raft = &status.raft;
            let takes_part = raft.leader.is_some() && raft.membership.is_voter(raft.id);
            if takes_part && !status.stopped || is_awaited() {
                return false;
            }
            addresses = member.addresses(raft);
            cluster = raft.cluster.map(|id| id.0);
        }
        addresses.extend(self.settings.founders.values().cloned());
        let mut listed = BTreeSet::from([self.options.address.clone()]);
        addresses.retain(|address| listed.insert(address.clone()));
        let last = last_entry(group);
        let Some(standing) = self.ask_standing(group.id, &addresses, silent).await else {
            return false;
        };
        // A recovery has a new cluster id. If it was a mistake, the members that it called lost
        // have the only current copies. A copy that does not open may be one of them.
        let is_own = standing.birth == group.birth
            && match cluster {
                Some(own) => standing.cluster == Some(own),
                None => standing.is_original || last == Some(Position::ZERO),
            };
        // A copy that has received entries meanwhile may have been added after the read. That check
        // comes last, because the first entry also ends the protection of `is_awaited`.
        is_own && !standing.is_member && !is_awaited() && last_entry(group) == last
    }
}

fn last_entry<A: Stored>(group: &Group<A>) -> Option<Position> {
    Some(group.started.as_ref().ok()?.status().raft.last)
}

/// Whether a copy runs, and has never heard from its group.
pub(super) fn is_empty<A: Stored>(group: &Group<A>) -> bool {
    let is_new = group.with_status(|it| !it.raft.is_admitted && it.raft.last.index == Index::ZERO);
    is_new == Some(true) && group.phase.borrow().end.is_none()
}

/// Whether a copy is empty, and waits for another host to add it.
pub(super) fn is_invited<A: Stored>(group: &Group<A>) -> bool {
    is_empty(group) && !group.is_replacement()
}
