//! The plan of a recovery and its losses, as pure functions of a [`Survey`].

use std::collections::BTreeSet;

use quorate_raft_node::{Index, NodeId, Position, Recovery};
use serde::Serialize;

use super::{Answer, Refusal, Sighting, Survey};

/// What a recovery would do. [`Admin::plan_recovery`](crate::Admin::plan_recovery) returns it.
///
/// `Display` explains it to an operator: who answers, whose log is longest, which entries are known
/// to be lost, and what is unknown. The plan is advice. The recovery makes its own checks, and can
/// still refuse.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RecoveryPlan {
    /// The survivor with the longest log that has all entries which a survivor knows as committed.
    /// Among equal logs, a member that is not marked as diverged comes first, and then a voter.
    /// `None` if the recovery would be refused.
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
    /// The survivors that the longest log does not name.
    pub(super) left_out: Vec<NodeId>,
    /// The survivor whose state causes the refusal.
    blocked_by: Option<NodeId>,
    pub(super) afterwards: Vec<Step>,
}

/// A command of `quorate members` that follows the recovery.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(tag = "command", content = "member", rename_all = "kebab-case")]
pub(super) enum Step {
    Promote(NodeId),
    ClearDiverged(NodeId),
    Demote(NodeId),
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
        state_ahead: Option<Position>,
        is_marked: bool,
        is_read_replica: bool,
        is_older_copy: bool,
    },
    Unreadable,
    OtherDisk,
    Empty,
    Damaged,
    OtherCluster,
    Silent,
}

impl Survey {
    /// `lost` are the members that the operator has named.
    pub fn plan(&self, lost: Option<&[NodeId]>) -> RecoveryPlan {
        let survivors = self.survivors();
        let longest = self.longest();
        let base = longest.unwrap_or(&self.own);
        let refusal = self.obstacle(lost).err();
        let chosen = longest.filter(|_| refusal.is_none());
        let left_out = survivors.keys().copied().filter(|id| !base.keeps(*id));
        let members = self.nodes_for(base).into_iter().map(|id| Finding {
            id,
            state: self.state_of(id),
        });
        RecoveryPlan {
            recover_on: chosen.map(|answer| answer.id),
            address: chosen.and_then(|answer| self.address_of(answer)),
            lost: self.lost_for(base),
            blocked_by: refusal.as_ref().and_then(Refusal::blocker),
            refusal: refusal.map(|refusal| refusal.to_string()),
            kept: base.last.index,
            dropped: self.dropped_for(base),
            left_out: left_out.collect(),
            afterwards: chosen.map(|it| self.steps_after(it)).unwrap_or_default(),
            members: members.collect(),
        }
    }

    /// The plan of an operator's process, which has reached [`own`](Self::own) at `address`.
    /// `of_member` is the survey of that member.
    pub fn plan_with(
        mut self,
        of_member: Option<Self>,
        address: String,
        lost: Option<&[NodeId]>,
    ) -> RecoveryPlan {
        self.merge(of_member);
        let mut plan = self.plan(lost);
        if plan.recover_on == Some(self.own.id) {
            plan.address = Some(address);
        }
        plan
    }

    /// The nodes that are no `members` after a recovery on [`own`](Self::own), each with its last
    /// entry if that is known to be dropped. The core reports only the nodes that it has asked.
    pub fn given_up(&self, members: &[NodeId]) -> Vec<(NodeId, Option<Position>)> {
        let dropped = self.dropped_for(&self.own);
        let last = |id| dropped.iter().find(|it| it.member == id).map(|it| it.last);
        let ids = self.nodes_for(&self.own).into_iter();
        ids.filter(|id| !members.contains(id))
            .map(|id| (id, last(id)))
            .collect()
    }

    /// Adds [`given_up`](Self::given_up) to the result of the core.
    pub fn complete(&self, recovery: &mut Recovery, members: &[NodeId]) {
        for (id, last) in self.given_up(members) {
            recovery.lost.push(id);
            if recovery.dropped.iter().all(|(known, _)| *known != id) {
                recovery.dropped.extend(last.map(|last| (id, last)));
            }
        }
        recovery.lost.sort_unstable();
        recovery.lost.dedup();
    }

    /// The members that the core of `base` asks, and the other nodes that run.
    fn nodes_for(&self, base: &Answer) -> BTreeSet<NodeId> {
        let mut ids = self.members_for(base);
        ids.extend(self.owners_of_logs().keys());
        ids.extend(self.unreadable());
        ids
    }

    fn dropped_for(&self, base: &Answer) -> Vec<Dropped> {
        let dropped = self.owners_of_logs().into_values().filter_map(|answer| {
            let last = answer.lost().unwrap_or(answer.last);
            (!base.holds(last)).then(|| Dropped {
                member: answer.id,
                last,
                is_damaged: answer.lost().is_some(),
            })
        });
        dropped.collect()
    }

    fn steps_after(&self, chosen: &Answer) -> Vec<Step> {
        let mut steps = Vec::new();
        if chosen.is_marked {
            match self.successor_of(chosen) {
                Some(id) if chosen.has_read_replica(id) => {
                    steps.extend([Step::Promote(id), Step::Demote(id)])
                }
                Some(_) => {}
                None => steps.push(Step::ClearDiverged(chosen.id)),
            }
        }
        if chosen.has_read_replica(chosen.id) {
            steps.push(Step::Demote(chosen.id));
        }
        steps
    }

    /// A sound survivor that can take over from a marked leader, which sends only entries.
    pub(super) fn successor_of(&self, marked: &Answer) -> Option<NodeId> {
        let sound = self.survivors().into_values().filter(|it| !it.is_marked);
        let fit = sound.filter(|it| marked.keeps(it.id) && !it.needs_snapshot_of(marked));
        fit.map(|it| it.id)
            .min_by_key(|id| marked.has_read_replica(*id))
    }

    pub(super) fn unreadable(&self) -> impl Iterator<Item = NodeId> {
        self.found.iter().filter_map(|(_, found)| match found {
            Sighting::Unreadable(id) => Some(*id),
            _ => None,
        })
    }

    /// The last entry that a survivor knows as committed.
    pub(super) fn committed(&self) -> Option<Position> {
        Answer::committed_by_any(self.survivors().into_values())
    }

    /// The survivor with the highest [rank](Answer::rank).
    pub(super) fn longest(&self) -> Option<&Answer> {
        let committed = self.committed();
        let candidates = self.survivors().into_values().filter(|it| it.can_lead());
        candidates.max_by_key(|it| {
            // The core demands the first two, and accepts any member that ties in them.
            let preference = (!it.is_marked, it.has_voter(it.id), it.id == self.own.id);
            (it.rank(committed), !it.is_new(), preference)
        })
    }

    /// Whether the survivors that `count` are a majority of the voters in `view`.
    pub(super) fn is_quorum(&self, view: &Answer, count: impl Fn(&Answer) -> bool) -> bool {
        let survivors = self.survivors();
        let voters = view.members.iter().filter(|member| member.is_voter);
        let answers = voters.clone().filter_map(|voter| survivors.get(&voter.id));
        2 * answers.filter(|answer| count(answer)).count() > voters.count()
    }

    /// The members that the core of `base` asks: its own, and those that a survivor with a newer
    /// log names, or named before damage.
    pub(super) fn members_for(&self, base: &Answer) -> BTreeSet<NodeId> {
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

    pub(super) fn lost_for(&self, base: &Answer) -> Vec<NodeId> {
        let is_kept = |id| {
            matches!(
                self.state_of(id),
                State::Survivor { .. } | State::Unreadable
            )
        };
        let members = self.members_for(base).into_iter();
        members.filter(|id| !is_kept(*id)).collect()
    }

    pub(super) fn state_of(&self, id: NodeId) -> State {
        if let Some(answer) = self.survivors().get(&id) {
            return State::Survivor {
                last: answer.last,
                before_damage: answer.lost(),
                can_lead: answer.can_lead(),
                state_ahead: answer.state_ahead().filter(|it| !answer.holds(*it)),
                is_marked: answer.is_marked,
                is_older_copy: answer.details.as_ref().is_some_and(|it| it.is_older_copy),
                is_read_replica: answer.has_read_replica(id),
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
    pub(super) fn address_of(&self, member: &Answer) -> Option<String> {
        let answered = self.found.iter().filter(|(_, found)| {
            matches!(found, Sighting::Member(answer)
                if answer.id == member.id && answer.last == member.last
                    && answer.cluster() == member.cluster())
        });
        let recorded = member.listed(member.id).and_then(|it| it.address.as_ref());
        let addresses = answered.map(|(address, _)| address);
        let best = addresses.min_by_key(|it| Some(*it) != recorded);
        best.or(recorded).cloned()
    }
}
