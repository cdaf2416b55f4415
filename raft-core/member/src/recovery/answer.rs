//! What one member says for the plan of a recovery.

use quorate_raft_node::health::Condition;
use quorate_raft_node::{DiskId, DiskState, Index, NodeId, NodeStatus, Position};
use serde::{Deserialize, Serialize};

use crate::Report;
use crate::start::machine::{Card, Phase};

/// The part of a member's report that a plan needs.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[allow(missing_docs)]
pub struct Answer {
    pub id: NodeId,
    pub cluster_id: Option<String>,
    pub leader: Option<NodeId>,
    pub last: Position,
    pub members: Vec<Listed>,
    /// Whether it is marked as diverged.
    #[serde(default)]
    pub is_marked: bool,
    /// `None` from a member that knows a leader.
    pub details: Option<Details>,
}

/// A member in an [`Answer`].
#[derive(Clone, Debug, Deserialize, Serialize)]
#[allow(missing_docs)]
pub struct Listed {
    pub id: NodeId,
    /// Where it answers an operator.
    pub address: Option<String>,
    pub is_voter: bool,
    #[serde(default)]
    pub is_read_replica: bool,
}

/// What a member without a leader adds to its report.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[allow(missing_docs)]
pub struct Details {
    pub disk: String,
    /// Whether the disk has joined no cluster. With entries, it is a copy without its file `disk`.
    pub is_new: bool,
    /// The cluster id in the log.
    pub logged_cluster_id: Option<String>,
    /// The disks that the log records for the members.
    pub seats: Vec<(NodeId, String)>,
    pub can_lead: bool,
    /// See [`Status::lost`](crate::Status::lost).
    pub lost: Option<Position>,
    /// See [`Status::remembered`](crate::Status::remembered).
    pub remembered: Vec<NodeId>,
    /// The entry before the first one in the log.
    #[serde(default)]
    pub start: Position,
    /// The last entry of a state on disk that waits for its repaired log.
    #[serde(default)]
    pub state_ahead: Option<Position>,
    /// Whether it runs on an older copy of its disk, and so does not vote.
    #[serde(default)]
    pub is_older_copy: bool,
    /// The addresses in its settings.
    #[serde(default)]
    pub seeds: Vec<String>,
    /// The last committed entry, and then the last entry of each term.
    #[serde(default)]
    pub outline: Vec<Position>,
}

impl Details {
    /// `None` if the member knows a leader.
    pub fn of(node: &NodeStatus) -> Option<Self> {
        let raft = &node.raft;
        let members = &raft.membership;
        let (disk, state) = node.disk.filter(|_| raft.leader.is_none())?;
        let contacts = members.contacts().iter();
        let seats = contacts.filter_map(|(id, contact)| Some((*id, contact.disk?.to_string())));
        let was_added = members.contains(raft.id) || members.removed().contains(&raft.id);
        let lags = matches!(state, DiskState::Admitted { since } if raft.last.index < since);
        Some(Self {
            disk: disk.to_string(),
            is_new: state == DiskState::New,
            logged_cluster_id: members.cluster().map(|id| id.to_string()),
            seats: seats.collect(),
            can_lead: was_added && !lags && !members.is_witness(raft.id),
            lost: raft.lost,
            remembered: raft.remembered.clone(),
            start: raft.start,
            state_ahead: node.state_ahead,
            is_older_copy: node.conditions(raft.id).contains(Condition::OlderCopy),
            seeds: Vec::new(),
            outline: node.log_outline.clone(),
        })
    }
}

impl Answer {
    /// The cluster to which the member's data belongs.
    pub fn cluster(&self) -> Option<&str> {
        let logged = || self.details.as_ref()?.logged_cluster_id.as_deref();
        self.cluster_id.as_deref().or_else(logged)
    }

    pub(super) fn is_of_another_cluster(&self, ours: Option<&str>) -> bool {
        self.cluster()
            .zip(ours)
            .is_some_and(|(its, ours)| its != ours)
    }

    /// Whether two members with different cluster ids belong together: a recovery has kept both,
    /// and one of them has missed it, or has gone back to a copy. Their cores hear each other,
    /// unless damage has removed the recovery from the newer log.
    pub fn is_kin_of(&self, other: &Self) -> bool {
        // The older log need not know a member that has joined since.
        let (older, newer) = if self.last <= other.last {
            (self, other)
        } else {
            (other, self)
        };
        let disk = older.details.as_ref().map(|it| &*it.disk);
        let has_dropped = older.has_given_up(newer) || newer.has_given_up(older);
        disk.is_some() && newer.seat(older.id) == disk && !has_dropped
    }

    /// Whether this member once had a newer log than `other`, and had removed `other` by then.
    /// After damage, the shortened log may still seat `other`, so the disk's record decides. An
    /// answer has only the node ids of that record, so they can rule out kinship, but not prove it.
    fn has_given_up(&self, other: &Self) -> bool {
        let reach = other.lost().max(Some(other.last));
        let details = self.details.as_ref();
        details.is_some_and(|it| it.lost > reach && !it.remembered.contains(&other.id))
    }

    /// Whether the log of this member has seated the disk that a node shows on its card.
    pub fn has_seated(&self, card: &Card) -> bool {
        let (Phase::Member(cluster), Some(id)) = (card.phase, card.id) else {
            return false;
        };
        let disk = cluster.disk.map(|it| DiskId(it).to_string());
        disk.is_some() && self.seat(id) == disk.as_deref()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.cluster_id.is_none() && self.last.index == Index::ZERO && self.lost().is_none()
    }

    pub(super) fn is_new(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.is_new)
    }

    pub(super) fn can_lead(&self) -> bool {
        self.details.as_ref().is_none_or(|details| details.can_lead)
    }

    pub(super) fn lost(&self) -> Option<Position> {
        self.details.as_ref()?.lost
    }

    pub(super) fn state_ahead(&self) -> Option<Position> {
        self.details.as_ref()?.state_ahead
    }

    /// Whether the log has `entry`, or has committed another one in its place. Without an outline,
    /// it must only be long and new enough. Entries of a newer term can have lower indexes.
    pub(super) fn holds(&self, entry: Position) -> bool {
        let reaches = self.last >= entry && self.last.index >= entry.index;
        let details = self.details.as_ref();
        let details = details.filter(|it| entry.index > it.start.index);
        reaches
            && match details.map_or(&[][..], |it| &it.outline) {
                [] => true,
                [committed, ..] if entry.index <= committed.index => entry.term <= committed.term,
                ends => {
                    let end = ends.iter().find(|end| end.index >= entry.index);
                    end.is_some_and(|end| end.term == entry.term)
                }
            }
    }

    /// The last entry that a recovery with this member must keep.
    pub(super) fn committed(&self) -> Option<Position> {
        let details = self.details.as_ref()?;
        let logged = details.outline.first().filter(|_| details.can_lead);
        logged.copied().max(details.state_ahead)
    }

    /// The last entry that a recovery with all `answers` must keep.
    pub(super) fn committed_by_any<'a>(
        answers: impl Iterator<Item = &'a Self>,
    ) -> Option<Position> {
        answers.filter_map(Self::committed).max()
    }

    /// The order of logs in a recovery. A log can end with uncommitted entries of a newer term, and
    /// lack the `committed` entry.
    pub(super) fn rank(&self, committed: Option<Position>) -> (bool, Position) {
        (committed.is_none_or(|entry| self.holds(entry)), self.last)
    }

    pub(super) fn needs_snapshot_of(&self, leader: &Self) -> bool {
        leader
            .details
            .as_ref()
            .is_some_and(|it| !self.holds(it.start))
    }

    /// Whether a recovery on this member keeps the survivor `id`. It keeps no member that only its
    /// lost entries named.
    pub(super) fn keeps(&self, id: NodeId) -> bool {
        let is_remembered = self
            .details
            .as_ref()
            .is_some_and(|it| it.remembered.contains(&id));
        id == self.id || self.listed(id).is_some() && (!is_remembered || self.seat(id).is_some())
    }

    pub(super) fn has_voter(&self, id: NodeId) -> bool {
        self.listed(id).is_some_and(|it| it.is_voter)
    }

    pub(super) fn has_read_replica(&self, id: NodeId) -> bool {
        self.listed(id).is_some_and(|it| it.is_read_replica)
    }

    pub(super) fn listed(&self, id: NodeId) -> Option<&Listed> {
        self.members.iter().find(|member| member.id == id)
    }

    pub(super) fn seat(&self, id: NodeId) -> Option<&str> {
        let mut seats = self.details.as_ref()?.seats.iter();
        seats.find_map(|(member, disk)| (*member == id).then_some(&**disk))
    }
}

impl From<Report> for Answer {
    fn from(report: Report) -> Self {
        let members = report.members.into_iter().map(|seat| Listed {
            id: seat.id,
            address: seat.address,
            is_voter: !seat.is_learner,
            is_read_replica: seat.is_read_replica,
        });
        Self {
            id: report.id,
            cluster_id: report.cluster_id,
            leader: report.leader,
            last: report.last,
            members: members.collect(),
            is_marked: report.has_diverged,
            details: report.survivor,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Answer, NodeId};

    /// The disk of each member has the name of its id.
    fn answer(id: u64, term: u64, seated: &[u64]) -> Answer {
        let seats = Vec::from_iter(seated.iter().map(|id| (id, id.to_string())));
        let details = json!({
            "disk": id.to_string(), "is_new": false, "seats": seats, "can_lead": true,
            "remembered": [],
        });
        let last = json!({ "term": term, "index": 9 });
        let answer = json!({ "id": id, "last": last, "members": [], "details": details });
        serde_json::from_value(answer).unwrap()
    }

    #[test]
    fn only_the_recovered_log_decides_who_was_kept() {
        let old = answer(1, 1, &[1, 2]);
        let joined_later = answer(3, 70_000, &[1, 3]);
        let recovered_alone = answer(2, 70_000, &[2]);
        for (new, is_kin) in [(joined_later, true), (recovered_alone, false)] {
            assert_eq!([old.is_kin_of(&new), new.is_kin_of(&old)], [is_kin; 2]);
        }
    }

    #[test]
    fn the_record_of_a_disk_decides_who_was_kept_if_the_recovery_is_lost() {
        let old = answer(1, 4, &[1, 2, 3]);
        for (term, seated) in [(0, &[][..]), (2, &[1, 2, 3]), (5, &[1, 2, 3])] {
            for (remembered, is_kin) in [(1, true), (3, false)] {
                let mut damaged = answer(2, term, seated);
                let details = damaged.details.as_mut().unwrap();
                details.lost = Some(answer(2, 70_000, &[]).last);
                details.remembered = vec![NodeId(remembered)];
                let found = [old.is_kin_of(&damaged), damaged.is_kin_of(&old)];
                assert_eq!(found, [is_kin; 2], "term {term}, n{remembered}");
            }
        }
    }
}
