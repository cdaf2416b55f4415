//! The roll call: a host asks the others which of its groups run there.
//!
//! The answers show the copies that this host has [lost](super::losses), and the groups that cannot
//! elect a leader. The host asks in rounds from its start, while its
//! [readiness](super::readiness) depends on the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use quorate_clocks::Instant;
use quorate_raft_node::{GroupId, NodeId};

use super::losses::PATIENCE;
use super::moves::is_empty;
use super::readiness::{Start, obstacle};
use super::requests::{HostRequest, PAUSE};
use super::table::Table;
use crate::calls::Topic;
use crate::error::list;
use crate::start::peers::join_all;
use crate::{Stored, lock};

/// For each address that has answered: the groups there that count on this host, each with whether
/// this host votes in it.
pub(super) type Answers = BTreeMap<String, BTreeMap<GroupId, bool>>;

/// A host that has moved can have two addresses.
type Hosts = BTreeSet<(NodeId, String)>;

#[derive(Default)]
pub(super) struct Roll(Mutex<Progress>);

#[derive(Default)]
enum Progress {
    #[default]
    FirstRound,
    /// These hosts have never answered.
    Awaits(Vec<NodeId>),
    /// The host has heard enough to know its losses.
    Complete,
}

impl Roll {
    pub(super) fn is_in_first_round(&self) -> bool {
        matches!(*lock(&self.0), Progress::FirstRound)
    }

    fn is_complete(&self) -> bool {
        matches!(*lock(&self.0), Progress::Complete)
    }

    pub(super) fn hindrance(&self) -> Option<String> {
        let why = "it asks the other hosts whether it has lost copies";
        match &*lock(&self.0) {
            Progress::FirstRound => Some(why.to_owned()),
            Progress::Awaits(silent) => Some(format!(
                "{why}, and has no answer from {}. Start them, or correct `founders`",
                list(silent)
            )),
            Progress::Complete => None,
        }
    }
}

/// The result of asking each host once.
struct Round {
    hosts: Hosts,
    answers: Answers,
    /// The silent hosts that count as dead.
    dead: BTreeSet<NodeId>,
}

impl Round {
    fn answers_of(&self, host: NodeId) -> impl Iterator<Item = &BTreeMap<GroupId, bool>> {
        let addresses = self.hosts.iter().filter(move |(id, _)| *id == host);
        addresses.filter_map(|(_, address)| self.answers.get(address))
    }

    /// False only if the host has said that the group does not run there, or if it is dead.
    fn may_run(&self, host: NodeId, group: GroupId) -> bool {
        let mut answers = self.answers_of(host).peekable();
        match answers.peek() {
            Some(_) => answers.any(|groups| groups.contains_key(&group)),
            None => !self.dead.contains(&host),
        }
    }
}

/// When each host has last answered.
struct Attendance {
    began: Instant,
    heard_at: BTreeMap<NodeId, Instant>,
}

impl<A: Stored> Table<A> {
    /// Never returns.
    pub(super) async fn call_the_roll(self: &Arc<Self>) {
        let env = &self.link.env;
        let was_empty = self.all().iter().all(|copy| is_empty(copy));
        let mut attendance = Attendance {
            began: env.now(),
            heard_at: BTreeMap::new(),
        };
        let mut pause = PAUSE;
        loop {
            let awaited = self.starts.with(Start::Awaited);
            let lost = self.losses.ids();
            let round = self.ask_hosts(&awaited, &mut attendance).await;
            self.review_losses(&lost, &round.answers).await;
            self.excuse(&awaited, &round).await;
            if !self.roll.is_complete() {
                // Its empty copies may be lost ones.
                for copy in self.expected_invitations(&round.answers) {
                    self.starts
                        .change(&copy, Start::Joins, Some(Start::Awaited));
                }
                let mut silent = Vec::from_iter(self.settings.founders.keys().copied());
                silent.retain(|id| *id != self.host.id() && !attendance.heard_at.contains_key(id));
                // A host with data can lack copies too, if it has restarted while it fetched them.
                // Once its copies have caught up, it reaches other hosts, and this round has asked.
                let is_complete = silent.is_empty()
                    || !was_empty && awaited.is_empty()
                    || self.can_do_without(&silent, &round).await;
                *lock(&self.roll.0) = if is_complete {
                    Progress::Complete
                } else {
                    Progress::Awaits(silent)
                };
            }
            self.replace_lost_copies().await;
            if self.roll.is_complete()
                && self.starts.with(Start::Awaited).is_empty()
                && self.losses.ids().is_empty()
            {
                self.losses.found.notified().await;
                pause = PAUSE;
                continue;
            }
            env.sleep(pause).await;
            pause = (2 * pause).min(self.options.raft.election_timeout);
        }
    }

    /// Asks the hosts of the settings, those of the `awaited` copies, and those of the lost ones.
    async fn ask_hosts(&self, awaited: &[GroupId], attendance: &mut Attendance) -> Round {
        let me = self.host.id();
        let copies = awaited.iter().filter_map(|id| self.get(*id)).collect();
        let mut hosts = self.hosts_of(copies).await;
        hosts.extend(self.settings.founders.clone());
        hosts.retain(|(id, _)| *id != me);
        let mut addresses = self.losses.addresses();
        addresses.extend(hosts.iter().map(|(_, address)| address.clone()));
        let ask = async |address: String| {
            let groups = self.ask_for_groups(&address, me).await?;
            Some((address, groups))
        };
        let answers = join_all(addresses.into_iter().map(ask).collect()).await;
        let mut round = Round {
            hosts,
            answers: answers.into_iter().flatten().collect(),
            dead: BTreeSet::new(),
        };
        let ids = round.hosts.iter().map(|(id, _)| *id);
        let (present, silent): (BTreeSet<_>, BTreeSet<_>) =
            ids.partition(|id| round.answers_of(*id).next().is_some());
        let now = self.link.env.now();
        let Attendance { began, heard_at } = attendance;
        heard_at.extend(present.iter().map(|id| (*id, now)));
        // Without a majority of the hosts on its side, this host may be the one that is cut off.
        if silent.len() <= present.len() {
            let silence = |id: &NodeId| now.since(*heard_at.get(id).unwrap_or(began));
            let is_dead = |id: &NodeId| silence(id) >= self.sweep_interval();
            round.dead = silent.into_iter().filter(is_dead).collect();
        }
        round
    }

    /// The groups that run at `address`, and in which the host `of` has taken part.
    async fn ask_for_groups(&self, address: &str, of: NodeId) -> Option<BTreeMap<GroupId, bool>> {
        // A call to a host must name a group.
        let link = self.link_of(GroupId(0));
        link.await_address(address).await;
        let ask = HostRequest::Expected { of };
        let groups = link.ask::<_, Vec<(GroupId, bool)>>(address, Topic::Groups, &ask, PATIENCE);
        Some(groups.await.ok()?.into_iter().collect())
    }

    /// Whether the others can speak for the `silent` hosts. A group of three has a copy beside that
    /// of one dead host. But hosts without any group may have lost their disks too.
    async fn can_do_without(&self, silent: &[NodeId], round: &Round) -> bool {
        if !matches!(silent, [only] if round.dead.contains(only)) {
            return false;
        }
        for (host, address) in &round.hosts {
            if round.answers.contains_key(address)
                && let Some(groups) = self.ask_for_groups(address, *host).await
                && !groups.is_empty()
            {
                return true;
            }
        }
        false
    }

    /// Stops waiting for the copies whose groups run on no majority of their voters.
    async fn excuse(&self, awaited: &[GroupId], round: &Round) {
        for &id in awaited {
            tokio::task::consume_budget().await;
            let Some(copy) = self.get(id) else { continue };
            let lacks_majority = copy.with_status(|status| {
                let raft = &status.raft;
                let may_run = |host| host == raft.id || round.may_run(host, id);
                raft.leader.is_none() && !raft.membership.is_quorum(may_run)
            });
            if lacks_majority == Some(true)
                && let Ok(member) = copy.member()
                && obstacle(&copy, &member).is_none()
            {
                self.starts
                    .change(&copy, Start::Awaited, Some(Start::Excused));
            }
        }
    }
}
