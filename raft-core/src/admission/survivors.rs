//! The rules that decide, from the answers of the survivors, whether a member may recover its
//! cluster.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_clocks::NodeId;

use super::Disks;
use super::loss::Loss;
use crate::{Index, Position, RecoverError, SurveyReply};

/// The newest answer of each survivor, and that of the member that recovers.
pub(super) struct Survivors<'a> {
    pub(super) me: NodeId,
    pub(super) own: &'a SurveyReply,
    pub(super) others: &'a BTreeMap<NodeId, SurveyReply>,
    pub(super) disks: &'a Disks,
}

impl Survivors<'_> {
    pub(super) fn all(&self) -> impl Iterator<Item = (NodeId, &SurveyReply)> {
        let others = self.others.iter().map(|(id, reply)| (*id, reply));
        others.chain([(self.me, self.own)])
    }

    /// The other members, and those that a survivor with a newer log names, or named before damage.
    /// Also the [newcomers](super::newcomers) that any survivor hears.
    pub(super) fn asked(&self) -> BTreeSet<NodeId> {
        let current = self
            .all()
            .filter(|(id, reply)| *id == self.me || reply.last > self.own.last);
        let members = current.flat_map(|(_, reply)| reply.membership.members());
        let newer_losses = self.losses().filter(|loss| loss.last > self.own.last);
        let remembered = newer_losses.flat_map(|loss| loss.members);
        let newcomers = self.others.values().flat_map(SurveyReply::newcomers);
        let all = members.copied().chain(remembered).chain(newcomers);
        all.filter(|id| *id != self.me).collect()
    }

    fn losses(&self) -> impl Iterator<Item = Loss> {
        self.all().filter_map(|(_, reply)| Loss::of(reply))
    }

    pub(super) fn silent(&self) -> Vec<NodeId> {
        let asked = self.asked().into_iter();
        asked.filter(|id| !self.others.contains_key(id)).collect()
    }

    /// The last entry that a survivor knows as committed, and that survivor. Only members that can
    /// lead count, because only a leader passes its entries on. A state on disk that is ahead of
    /// its log counts too: a backup can save its entries, and it cannot follow a log without them.
    pub(super) fn committed(&self) -> (Position, NodeId) {
        let known = self
            .all()
            .filter(|(_, reply)| reply.has_state || is_ahead(reply));
        let known = known.map(|(id, reply)| (reply.commit, id));
        known.max().unwrap_or((Position::ZERO, self.me))
    }

    /// Fails if the cluster can go on without a recovery.
    pub(super) fn check_need(&self) -> Result<(), RecoverError> {
        // A recovery can lose committed entries, so it is refused while Raft can still continue.
        if let Some(leader) = self.all().find_map(|(_, reply)| reply.leader) {
            return Err(RecoverError::HasLeader { leader });
        }
        // Play an ordinary election for each survivor, with the rule of §5.4.1. If a damaged member
        // could vote for one, the survey has left time for that.
        let would_win = |(id, candidate): (NodeId, &SurveyReply)| {
            let seats = &candidate.membership;
            let counts = |voter| {
                let is_legacy = seats.cluster().is_none() && seats.seat(voter).is_none();
                is_legacy || seats.counts(id, voter, self.disks.get(&voter).copied())
            };
            let would_vote = |voter| {
                counts(voter)
                    && self.all().any(|(id, reply)| {
                        id == voter
                            && reply.is_admitted
                            && !reply.has_lost
                            && reply.last <= candidate.last
                    })
            };
            let stands =
                candidate.is_admitted && candidate.has_state && candidate.membership.can_lead(id);
            stands && !candidate.has_lost && counts(id) && seats.is_quorum(would_vote)
        };
        if self.all().any(would_win) {
            return Err(RecoverError::HasQuorum);
        }
        Ok(())
    }

    /// Fails unless this member may recover the cluster without the `lost` members, or without the
    /// silent ones.
    pub(super) fn check(&self, lost: Option<&[NodeId]>) -> Result<(), RecoverError> {
        self.check_need()?;
        // The operator's list must be exact. A silent member that is not on it may only be cut off,
        // and may hold committed entries.
        let silent = self.silent();
        if lost.is_some_and(|lost| lost != silent) {
            return Err(RecoverError::OthersAreSilent { silent });
        }
        // The survivor with the newest log must recover. That rule is enough for a quorum (§5.4.1),
        // but not for fewer members: the newest log can end with uncommitted entries, and lack a
        // committed one. So a survivor must also hold `committed`. One that has not answered for
        // this entry yet is assumed to hold it.
        let (committed, knower) = self.committed();
        let is_eligible = |reply: &SurveyReply| {
            reply.has_state && (reply.holds_committed || reply.to.committed != committed)
        };
        let eligible = self.all().filter(|(_, reply)| is_eligible(reply));
        let best =
            eligible.max_by_key(|(id, reply)| (reply.last, reply.is_admitted, *id == self.me));
        // The refusal of that survivor says how to save its state.
        if best.is_none() && self.others.get(&knower).is_some_and(is_ahead) {
            return Err(RecoverError::Behind { newer: knower });
        }
        // An empty state must not pass for the recovered one.
        if best.is_none_or(|(_, reply)| reply.last.index == Index::ZERO)
            && let Some(lost) = self.losses().map(|loss| loss.last).max()
        {
            return Err(RecoverError::NothingLeft { lost });
        }
        match best {
            Some((id, _)) if id == self.me => Ok(()),
            Some((newer, _)) => Err(RecoverError::Behind { newer }),
            None if self.own.has_state => Err(RecoverError::Behind { newer: knower }),
            None => Err(RecoverError::CanNotLead),
        }
    }
}

/// Whether the survivor's state on disk has entries that its log has lost.
fn is_ahead(reply: &SurveyReply) -> bool {
    reply.commit > reply.last
}
