//! What the disk behind each answer means for a recovery. A directory that has lost its file `disk`
//! has its log, but a new disk id.

use quorate_raft_node::NodeId;
use quorate_raft_node::small::SmallMap;

use super::{Answer, Survey};

#[derive(Clone, Copy, Eq, PartialEq)]
enum Standing {
    /// A recovery can keep the member.
    Survivor,
    /// The member has lost its file `disk`. A recovery gives it up, and reports its entries.
    Orphan,
    /// Another disk has taken the member's id, so its entries mean nothing.
    Replaced,
}

impl Survey {
    fn standing(&self, answer: &Answer) -> Standing {
        // Restored directories all have new disks, and can recover together. An admitted disk with
        // the newest log recovers without them.
        let is_accepted = if self.own.is_new() {
            let committed = Answer::committed_by_any(self.answers());
            let newest = (self.answers()).max_by_key(|it| (it.rank(committed), !it.is_new()));
            answer.is_new() && newest.is_some_and(Answer::is_new)
        } else {
            answer.id == self.own.id
        };
        // The newest log that seats this member decides.
        let seats = self.answers();
        let seats = seats.filter_map(|other| Some((other.last, other.seat(answer.id)?)));
        let disks = seats.max().zip(answer.details.as_ref());
        if is_accepted || disks.is_none_or(|((_, seat), details)| seat == details.disk) {
            Standing::Survivor
        } else if answer.is_new() {
            Standing::Orphan
        } else {
            Standing::Replaced
        }
    }

    fn answers_of(&self, standing: Standing) -> impl Iterator<Item = &Answer> {
        self.answers()
            .filter(move |it| self.standing(it) == standing)
    }

    /// The members that a recovery can keep.
    pub(super) fn survivors(&self) -> SmallMap<NodeId, &Answer> {
        let mut survivors = SmallMap::new();
        for answer in self.answers_of(Standing::Survivor) {
            survivors.get_or_insert_with(answer.id, || answer);
        }
        survivors
    }

    /// The members whose entries a recovery keeps or reports.
    pub(super) fn owners_of_logs(&self) -> SmallMap<NodeId, &Answer> {
        let orphans = self.answers_of(Standing::Orphan);
        let mut owners = SmallMap::from_iter(orphans.map(|it| (it.id, it)));
        owners.extend(self.survivors().into_values().map(|it| (it.id, it)));
        owners
    }

    /// The orphan to whose longer log the core of `chosen` would yield. The core hears any disk of
    /// a node that its own log has not seated.
    pub(super) fn outranking(&self, chosen: &Answer) -> Option<&Answer> {
        let asked = self.members_for(chosen);
        let known = self.committed();
        let is_heard = |it: &&Answer| {
            let is_unseated = chosen.details.is_some() && chosen.seat(it.id).is_none();
            let committed = known.max(it.committed());
            let is_ahead = it.rank(committed) > chosen.rank(committed);
            is_unseated && asked.contains(&it.id) && it.can_lead() && is_ahead
        };
        let heard = Vec::from_iter(self.answers_of(Standing::Orphan).filter(is_heard));
        let committed = known.max(Answer::committed_by_any(heard.iter().copied()));
        heard.into_iter().max_by_key(|it| it.rank(committed))
    }
}
