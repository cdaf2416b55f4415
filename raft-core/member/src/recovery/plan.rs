//! The plan of a recovery and its refusals, as pure functions of a [`Survey`].

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft_node::{Index, NodeId, Position};
use serde::Serialize;

use super::text::names;
use super::{Answer, Sighting, Survey};

/// What a recovery would do. [`Admin::plan_recovery`](crate::Admin::plan_recovery) returns it.
///
/// `Display` explains it to an operator: who answers, whose log is longest, which entries are known
/// to be lost, and what is unknown. The plan is advice. The recovery makes its own checks, and can
/// still refuse.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RecoveryPlan {
    /// The survivor with the longest log. `None` if the recovery would be refused.
    pub recover_on: Option<NodeId>,
    /// The address of that survivor, if known.
    pub address: Option<String>,
    /// The members to give up.
    pub lost: Vec<NodeId>,
    /// Why the recovery would be refused, and what to do.
    pub refusal: Option<String>,
    /// The last entry of the longest log.
    pub(super) kept: Index,
    pub(super) dropped: Vec<Dropped>,
    pub(super) members: Vec<Finding>,
}

/// Entries that a survivor had, and that the longest log lacks.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Dropped {
    pub(super) member: NodeId,
    pub(super) last: Position,
    /// Whether they are among its damaged files. Otherwise they are in its log.
    pub(super) is_damaged: bool,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Finding {
    pub(super) id: NodeId,
    #[serde(flatten)]
    pub(super) state: State,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum State {
    Survivor {
        last: Position,
        before_damage: Option<Position>,
        can_lead: bool,
    },
    Unreadable,
    OtherDisk,
    Empty,
    Damaged,
    OtherCluster,
    Silent,
}

/// Why a recovery must not run.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[allow(missing_docs)]
pub enum Refusal {
    #[error(
        "{member} knows {leader} as the leader, so a majority still works. Repair the links \
         between the members, and remove lost members one by one"
    )]
    HasLeader { member: NodeId, leader: NodeId },
    #[error(
        "{0} has a leader, in a cluster that a recovery has made from this one. Let the other \
         members join it with empty directories"
    )]
    Superseded(NodeId),
    #[error(
        "{} would count as lost, but answers with its data. Wait for its start or repair the link \
         to it, and do not name it as lost. Or stop it",
        names(.0)
    )]
    LostAnswers(Vec<NodeId>),
    #[error(
        "a majority of the voters answers, and can elect a leader. If it elects none, repair the \
         links between the members"
    )]
    HasQuorum,
    #[error(
        "nothing is left to recover: no member that answers has a log that it can continue. Start \
         another member, or restore a backup"
    )]
    NothingLeft,
    #[error("{0} may have data, but sends no report. When it has started, ask it for the plan")]
    NoReport(NodeId),
}

impl Survey {
    /// `lost` are the members that the operator has named.
    pub fn plan(&self, lost: Option<&[NodeId]>) -> RecoveryPlan {
        let survivors = self.survivors();
        let longest = self.longest();
        let base = longest.unwrap_or(&self.own);
        let refusal = self.obstacle(lost).err();
        let chosen = longest.filter(|_| refusal.is_none());
        let dropped = survivors.values().filter_map(|answer| {
            let last = answer.lost().unwrap_or(answer.last);
            // Entries of a newer term can have lower indexes.
            (last > base.last || last.index > base.last.index).then(|| Dropped {
                member: answer.id,
                last,
                is_damaged: answer.lost().is_some(),
            })
        });
        let mut ids = self.members_for(base);
        ids.extend(survivors.keys());
        ids.extend(self.unreadable());
        let members = ids.into_iter().map(|id| Finding {
            id,
            state: self.state_of(id),
        });
        RecoveryPlan {
            recover_on: chosen.map(|answer| answer.id),
            address: chosen.and_then(|answer| self.address_of(answer)),
            lost: self.lost_for(base),
            refusal: refusal.map(|refusal| refusal.to_string()),
            kept: base.last.index,
            dropped: dropped.collect(),
            members: members.collect(),
        }
    }

    /// The refusals that the Raft core cannot make, because they concern members that it does not
    /// reach.
    ///
    /// A survivor remembers its lost leader for an election timeout, and the core waits for that.
    /// So a leader counts here only beside a majority, or if the recovery would leave out the
    /// member that knows it.
    pub(super) fn check(&self, lost: Option<&[NodeId]>) -> Result<(), Refusal> {
        for (_, found) in &self.found {
            if let Sighting::Successor(member) = found {
                return Err(Refusal::Superseded(*member));
            }
        }
        let lost = lost.unwrap_or_default();
        let asked = self.members_for(&self.own);
        for answer in self.survivors().into_values() {
            let is_left_out = lost.contains(&answer.id) || !asked.contains(&answer.id);
            let has_majority = || self.own.leader.is_none() && self.is_quorum(answer, |_| true);
            if let Some(leader) = answer.leader
                && answer.id != self.own.id
                && (is_left_out || has_majority())
            {
                let member = answer.id;
                return Err(Refusal::HasLeader { member, leader });
            }
        }
        let mut answering = self.protected();
        answering.retain(|id| lost.contains(id));
        if !answering.is_empty() {
            return Err(Refusal::LostAnswers(answering.into_iter().collect()));
        }
        Ok(())
    }

    /// The check of an operator's process. Returns the list of lost members for its request.
    ///
    /// The member that recovers protects the members in its own survey, `of_member`. If further
    /// ones have answered here, only a list keeps it from giving them up.
    pub fn lost_to_send(
        mut self,
        of_member: Option<Self>,
        lost: Option<&[NodeId]>,
    ) -> Result<Option<Vec<NodeId>>, Refusal> {
        let known = of_member.as_ref().map(Self::protected).unwrap_or_default();
        self.found
            .extend(of_member.into_iter().flat_map(|it| it.found));
        self.check(lost)?;
        let needs_list = !self.protected().is_subset(&known);
        let lost = lost.map(<[_]>::to_vec);
        Ok(lost.or_else(|| needs_list.then(|| self.lost())))
    }

    /// The other members that answer from their recorded disks. No recovery may give them up.
    pub(super) fn protected(&self) -> BTreeSet<NodeId> {
        let survivors = self.survivors().into_values();
        let ids = survivors.filter(|it| !it.is_new()).map(|answer| answer.id);
        let ids = ids.chain(self.unreadable());
        ids.filter(|id| *id != self.own.id).collect()
    }

    /// The members that a recovery on [`own`](Self::own) would give up.
    pub(super) fn lost(&self) -> Vec<NodeId> {
        self.lost_for(&self.own)
    }

    /// Whether all `silent` members are `named` as lost, and the other named ones are empty. The
    /// core hears an empty member that runs a core, but the data of that member is lost.
    pub(super) fn differ_by_empty_members(&self, named: &[NodeId], silent: &[NodeId]) -> bool {
        let is_lost = |id: &NodeId| {
            silent.contains(id) || matches!(self.state_of(*id), State::Empty | State::Damaged)
        };
        silent.iter().all(|id| named.contains(id)) && named.iter().all(is_lost)
    }

    /// Predicts the refusals of the core, too.
    fn obstacle(&self, lost: Option<&[NodeId]>) -> Result<(), Refusal> {
        let survivors = self.survivors();
        let mut led = survivors
            .values()
            .filter_map(|it| Some((it.id, it.leader?)));
        if let Some((member, leader)) = led.next() {
            return Err(Refusal::HasLeader { member, leader });
        }
        self.check(lost)?;
        let is_damaged = survivors.values().any(|answer| answer.lost().is_some());
        let longest = self.longest();
        let longest = longest.filter(|answer| answer.last.index > Index::ZERO || !is_damaged);
        let unreadable = self.unreadable().next();
        let without_log = unreadable.map_or(Refusal::NothingLeft, Refusal::NoReport);
        let longest = longest.ok_or(without_log)?;
        let would_vote = |voter: &Answer| {
            let is_seated = longest.details.is_none() || longest.seat(voter.id).is_some();
            is_seated && !voter.is_new() && voter.lost().unwrap_or(voter.last) <= longest.last
        };
        let stands =
            would_vote(longest) && longest.listed(longest.id).is_some_and(|it| it.is_voter);
        if stands && self.is_quorum(longest, would_vote) {
            return Err(Refusal::HasQuorum);
        }
        Ok(())
    }

    /// The members that a recovery can keep.
    fn survivors(&self) -> BTreeMap<NodeId, &Answer> {
        let mut survivors = BTreeMap::new();
        for answer in self.answers().filter(|it| !self.has_other_disk(it)) {
            survivors.entry(answer.id).or_insert(answer);
        }
        survivors
    }

    /// Whether the newest log that seats this member names another disk.
    fn has_other_disk(&self, answer: &Answer) -> bool {
        // Restored directories all have new disks, and can recover together.
        if answer.id == self.own.id || answer.is_new() && self.own.is_new() {
            return false;
        }
        let seats = self.answers();
        let seats = seats.filter_map(|other| Some((other.last, other.seat(answer.id)?)));
        let disks = seats.max().zip(answer.details.as_ref());
        disks.is_some_and(|((_, seat), details)| seat != details.disk)
    }

    fn unreadable(&self) -> impl Iterator<Item = NodeId> {
        self.found.iter().filter_map(|(_, found)| match found {
            Sighting::Unreadable(id) => Some(*id),
            _ => None,
        })
    }

    fn longest(&self) -> Option<&Answer> {
        let candidates = self.survivors().into_values().filter(|it| it.can_lead());
        candidates.max_by_key(|answer| (answer.last, !answer.is_new(), answer.id == self.own.id))
    }

    /// Whether the survivors that `count` are a majority of the voters in `view`.
    fn is_quorum(&self, view: &Answer, count: impl Fn(&Answer) -> bool) -> bool {
        let survivors = self.survivors();
        let voters = view.members.iter().filter(|member| member.is_voter);
        let answers = voters.clone().filter_map(|voter| survivors.get(&voter.id));
        2 * answers.filter(|answer| count(answer)).count() > voters.count()
    }

    /// The members that the core of `base` asks: its own, and those that a survivor with a newer
    /// log names, or named before damage.
    fn members_for(&self, base: &Answer) -> BTreeSet<NodeId> {
        let mut ids = BTreeSet::new();
        for answer in self.survivors().into_values() {
            if answer.id == base.id || answer.last > base.last {
                ids.extend(answer.members.iter().map(|member| member.id));
            } else if answer.lost() > Some(base.last) {
                ids.extend(answer.details.iter().flat_map(|it| &it.remembered));
            }
        }
        ids
    }

    fn lost_for(&self, base: &Answer) -> Vec<NodeId> {
        let is_kept = |id| {
            matches!(
                self.state_of(id),
                State::Survivor { .. } | State::Unreadable
            )
        };
        let members = self.members_for(base).into_iter();
        members.filter(|id| !is_kept(*id)).collect()
    }

    fn state_of(&self, id: NodeId) -> State {
        if let Some(answer) = self.survivors().get(&id) {
            return State::Survivor {
                last: answer.last,
                before_damage: answer.lost(),
                can_lead: answer.can_lead(),
            };
        }
        if self.unreadable().any(|other| other == id) {
            return State::Unreadable;
        }
        if self.answers().any(|answer| answer.id == id) {
            return State::OtherDisk;
        }
        if id == self.own.id {
            return State::Empty;
        }
        let is_recorded = |address: &str| {
            let mut listed = self.answers().filter_map(|answer| answer.listed(id));
            listed.any(|member| member.address.as_deref() == Some(address))
        };
        let state = self.found.iter().find_map(|(address, found)| match found {
            Sighting::Member(answer) if answer.id == id && answer.is_empty() => Some(State::Empty),
            Sighting::Member(answer) if answer.id == id => Some(State::OtherCluster),
            Sighting::Empty if is_recorded(address) => Some(State::Empty),
            Sighting::Damaged if is_recorded(address) => Some(State::Damaged),
            Sighting::Successor(member) if *member == id => Some(State::OtherCluster),
            Sighting::OtherCluster if is_recorded(address) => Some(State::OtherCluster),
            _ => None,
        });
        state.unwrap_or(State::Silent)
    }

    /// Prefers an address at which the member has answered.
    fn address_of(&self, member: &Answer) -> Option<String> {
        let answered = self.found.iter().find(|(_, found)| {
            matches!(found, Sighting::Member(answer)
                if answer.id == member.id && answer.last == member.last
                    && answer.cluster() == member.cluster())
        });
        let recorded = || member.listed(member.id)?.address.clone();
        answered
            .map(|(address, _)| address.clone())
            .or_else(recorded)
    }
}
