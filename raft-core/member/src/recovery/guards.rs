//! The refusals of a recovery, as pure functions of a [`Survey`]. Each names a way out.

use std::collections::BTreeSet;

use quorate_raft_node::{Index, NodeId};

use super::plan::State;
use super::text::names;
use super::{Answer, Sighting, Survey};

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
        "nothing is left to recover: no member that answers has a log that it can continue. The \
         addresses may be outdated, so start the other members and ask each for the plan. If all \
         give this answer, restore a backup"
    )]
    NothingLeft,
    #[error(
        "{member} has entries up to {last}, but cannot lead, and no member that answers can. Start \
         another member. Otherwise restore a backup: `quorate backup --allow-stale` saves the \
         state of {member}. To give that state up, stop {member}"
    )]
    NobodyCanLead { member: NodeId, last: Index },
    #[error(
        "{member} has the longest log, but has lost its file `disk`. The members with an intact \
         file ignore its recovery. Stop {}, and ask for the plan again",
        names(.admitted)
    )]
    DiskIsUnknown {
        member: NodeId,
        admitted: Vec<NodeId>,
    },
    #[error("{0} may have data, but sends no report. When it has started, ask it for the plan")]
    NoReport(NodeId),
    #[error(
        "the state on the disk of {member} has entries up to {last}, which the logs have lost. \
         Start a member that has them. If none has, restore a backup of {member}, taken with \
         `quorate backup --allow-stale`. To give them up, stop {member}, and ask for the plan again"
    )]
    StateIsAhead { member: NodeId, last: Index },
    #[error(
        "{0} is marked as diverged, and the state on its disk has entries that the logs have \
         lost. Save them with `quorate backup --allow-stale --force`. Then stop {0}, and ask for \
         the plan again"
    )]
    MarkedStateIsAhead(NodeId),
    #[error(
        "{marked} has the longest log, but is marked as diverged, and {sound} would need its \
         snapshot. To keep the right data and lose the entries after {last}, stop {marked}. To \
         accept its data instead, run `quorate members clear-diverged {}`. Then ask for the plan \
         again",
        .marked.0
    )]
    SoundIsBehind {
        marked: NodeId,
        sound: NodeId,
        last: Index,
    },
    #[error(
        "{marked} has the longest log, but is marked as diverged, and sends no snapshot. The new \
         majority would wait for one. Stop {}, and ask for the plan again",
        names(.lagging)
    )]
    QuorumIsBehind {
        marked: NodeId,
        lagging: Vec<NodeId>,
    },
    #[error(
        "the fencing tokens reach {token}, but the wall clock is at {now} microseconds, so tokens \
         could repeat. Correct the clock of this node, or retry in {} s. Otherwise restore a \
         backup with --after (in a program, with QUORATE_RESTORE_AFTER)",
        token.saturating_sub(*now) / 1_000_000 + 1
    )]
    ClockIsBehind { token: u64, now: u64 },
    #[error(
        "{0}, but {1}. The node that was asked is empty, and cannot choose. Decide which cluster \
         to keep, and ask for the plan with only the address of one of its members"
    )]
    TwoClusters(String, String),
}

impl Refusal {
    /// A survivor that the operator can stop, to recover without it.
    pub(super) fn blocker(&self) -> Option<NodeId> {
        match self {
            Self::StateIsAhead { member, .. }
            | Self::NobodyCanLead { member, .. }
            | Self::MarkedStateIsAhead(member) => Some(*member),
            Self::SoundIsBehind { marked, .. } => Some(*marked),
            Self::QuorumIsBehind { lagging, .. } => lagging.first().copied(),
            Self::DiskIsUnknown { admitted, .. } => admitted.first().copied(),
            _ => None,
        }
    }
}

/// Lost leaders may have had higher fencing tokens than the newest `token` of this member. Only the
/// wall clock, `now` in microseconds, keeps the next token above them.
pub const fn check_clock(token: u64, now: u64) -> Result<(), Refusal> {
    if now <= token {
        return Err(Refusal::ClockIsBehind { token, now });
    }
    Ok(())
}

impl Survey {
    /// The refusals that the Raft core cannot make, because they concern members that it does not
    /// reach, or marks.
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
        self.check_states_ahead()?;
        self.check_withheld_snapshot()
    }

    /// The check of an operator's process. Returns the list of lost members for its request.
    ///
    /// The member that recovers protects the members in its own survey, `of_member`. If further
    /// ones have answered here, only a list keeps it from giving them up.
    pub fn lost_to_send(
        &mut self,
        of_member: Option<Self>,
        lost: Option<&[NodeId]>,
    ) -> Result<Option<Vec<NodeId>>, Refusal> {
        let known = of_member.as_ref().map(Self::protected).unwrap_or_default();
        self.merge(of_member);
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

    /// Whether all `silent` members are `named` as lost, and the plan gives up the other named ones
    /// too. The core hears an empty member that runs a core, but the data of that member is lost.
    /// It does not ask the members that only a survivor out of its reach names.
    pub(super) fn explains_difference(&self, named: &[NodeId], silent: &[NodeId]) -> bool {
        let planned = self.lost();
        let is_lost = |id: &NodeId| {
            silent.contains(id)
                || matches!(self.state_of(*id), State::Empty | State::Damaged)
                || planned.contains(id) && !self.own.keeps(*id)
        };
        silent.iter().all(|id| named.contains(id)) && named.iter().all(is_lost)
    }

    /// Predicts the refusals of the core, too.
    pub(super) fn obstacle(&self, lost: Option<&[NodeId]>) -> Result<(), Refusal> {
        self.check_one_cluster()?;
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
        let longest = longest.ok_or_else(|| self.refusal_without_log())?;
        if (survivors.values()).any(|it| it.can_lead() && self.can_elect(it)) {
            return Err(Refusal::HasQuorum);
        }
        self.check_disk_of(longest)
    }

    /// An empty member takes the answers of all clusters, but their logs cannot be compared.
    fn check_one_cluster(&self) -> Result<(), Refusal> {
        let answers = self.answers().filter(|it| it.cluster().is_some());
        let newest = answers.max_by_key(|it| it.last);
        let Some(newest) = newest.filter(|_| self.own.is_empty()) else {
            return Ok(());
        };
        let is_foreign =
            |it: &&Answer| it.is_of_another_cluster(newest.cluster()) && !it.is_kin_of(newest);
        let Some(other) = self.answers().find(is_foreign) else {
            return Ok(());
        };
        // Both can have the same node id.
        let describe = |it: &Answer| {
            let address = self.address_of(it).unwrap_or_default();
            let cluster = it.cluster().unwrap_or_default();
            format!("{} at {address} belongs to the cluster {cluster}", it.id)
        };
        Err(Refusal::TwoClusters(describe(newest), describe(other)))
    }

    /// An admitted disk has recorded the disks of its members, and answers no other one.
    fn check_disk_of(&self, longest: &Answer) -> Result<(), Refusal> {
        let is_admitted = |it: &&Answer| it.details.is_some() && !it.is_new();
        let admitted = self.survivors().into_values().filter(is_admitted);
        let admitted = Vec::from_iter(admitted.map(|it| it.id));
        let longest = self.outranking(longest).unwrap_or(longest);
        if longest.is_new() && !admitted.is_empty() {
            let member = longest.id;
            return Err(Refusal::DiskIsUnknown { member, admitted });
        }
        Ok(())
    }

    fn refusal_without_log(&self) -> Refusal {
        let newest = self.survivors().into_values().max_by_key(|it| it.last);
        match (self.unreadable().next(), newest) {
            (Some(id), _) => Refusal::NoReport(id),
            (None, Some(it)) if it.last.index > Index::ZERO => Refusal::NobodyCanLead {
                member: it.id,
                last: it.last.index,
            },
            (None, _) => Refusal::NothingLeft,
        }
    }

    fn can_elect(&self, longest: &Answer) -> bool {
        let would_vote = |voter: &Answer| {
            let is_seated = longest.details.is_none() || longest.seat(voter.id).is_some();
            let is_copy = voter.details.as_ref().is_some_and(|it| it.is_older_copy);
            is_seated
                && !voter.is_new()
                && !is_copy
                && voter.lost().unwrap_or(voter.last) <= longest.last
        };
        would_vote(longest) && longest.has_voter(longest.id) && self.is_quorum(longest, would_vote)
    }

    /// A state on disk cannot follow a log that lacks its entries, and is their only copy.
    fn check_states_ahead(&self) -> Result<(), Refusal> {
        let longest = self.longest();
        let survivors = self.survivors().into_values();
        let states = survivors.filter_map(|it| Some((!it.is_marked, it.state_ahead()?, it.id)));
        let ahead = states.filter(|(_, last, _)| longest.is_none_or(|it| !it.holds(*last)));
        let Some((is_sound, last, member)) = ahead.max() else {
            return Ok(());
        };
        Err(match self.unreadable().next() {
            Some(id) => Refusal::NoReport(id),
            None if is_sound => Refusal::StateIsAhead {
                member,
                last: last.index,
            },
            None => Refusal::MarkedStateIsAhead(member),
        })
    }

    /// A marked leader sends no snapshot. The survivors that need one must be neither necessary
    /// for the new quorum, nor the only ones with the right data.
    fn check_withheld_snapshot(&self) -> Result<(), Refusal> {
        let Some(marked) = self
            .longest()
            .filter(|it| it.is_marked && !self.can_elect(it))
        else {
            return Ok(());
        };
        let survivors = self.survivors().into_values();
        let (behind, following): (Vec<_>, Vec<_>) = survivors
            .filter(|it| marked.keeps(it.id))
            .partition(|it| it.needs_snapshot_of(marked));
        let voters = |group: &[&Answer]| {
            let voters = group
                .iter()
                .filter(|it| it.id == marked.id || marked.has_voter(it.id) && !it.is_new());
            voters.count()
        };
        let has_quorum = voters(&following) > voters(&behind);
        let has_successor = self.successor_of(marked).is_some();
        let sound = behind
            .iter()
            .filter(|it| !it.is_marked && it.can_lead() && it.last.index > Index::ZERO);
        let marked = marked.id;
        let lagging = behind.iter().map(|it| it.id).collect();
        match sound.max_by_key(|it| it.last) {
            Some(sound) if !has_successor => Err(Refusal::SoundIsBehind {
                marked,
                sound: sound.id,
                last: sound.last.index,
            }),
            _ if has_quorum => Ok(()),
            _ => Err(Refusal::QuorumIsBehind { marked, lagging }),
        }
    }
}
