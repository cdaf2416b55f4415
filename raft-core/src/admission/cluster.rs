//! The cluster to which a disk belongs (rule 4).

use quorate_clocks::NodeId;

use super::peers::Said;
use crate::membership::Lineage;
use crate::{ClusterId, Conflict, DiskId, DiskState, Index, Membership, Raft};

/// Orders the successive ids of one cluster: 0 for none, 1 for the first, and one more for each
/// recovery.
fn rank(lineage: Option<Lineage>) -> u64 {
    lineage.map_or(0, |lineage| 1 + u64::from(lineage.recoveries))
}

fn id(lineage: Option<Lineage>) -> Option<ClusterId> {
    lineage.map(|lineage| lineage.id)
}

/// Whether a member with the id `older` may have missed that its cluster got the id `newer`.
fn may_precede(older: Option<Lineage>, newer: Option<Lineage>) -> bool {
    let is_next = older.is_none() || newer.and_then(|newer| newer.previous) == id(older);
    rank(older) < rank(newer) && is_next || rank(older) + 1 < rank(newer)
}

impl Raft {
    /// The id that this member has adopted.
    pub(crate) fn adopted(&self) -> Option<Lineage> {
        self.admission.as_ref()?.record.lineage
    }

    /// The id to show. Until the adoption is durable, a crash can lead to another one.
    pub(crate) fn durable_cluster(&self) -> Option<ClusterId> {
        let own = self.admission.as_ref()?;
        own.record.cluster().filter(|_| own.durable >= own.adoption)
    }

    /// The cluster to which this member belongs. A recovery counts as soon as it is in the log, so
    /// that no lost member can undo it.
    pub(super) fn claim(&self) -> Option<Lineage> {
        let adopted = self.adopted();
        let logged = self.membership().records().lineage;
        if rank(logged) > rank(adopted).max(1) {
            logged
        } else {
            adopted
        }
    }

    /// Makes a new disk a part of a cluster, for good. It takes part once that is durable. Returns
    /// whether the disk was free to do so.
    pub(super) fn adopt(
        &mut self,
        cluster: Option<Lineage>,
        founders: Membership,
        since: Index,
    ) -> bool {
        // A restored directory is a new disk with entries. They must be of this cluster.
        let logged = self.membership().cluster();
        let fits = [None, id(cluster), cluster.and_then(|it| it.previous)].contains(&logged);
        if !self.is_new() || !fits || logged.is_none() && self.has_first_state() {
            return false;
        }
        // A damaged log is repaired only if its record names peers, also before the first commit.
        let seats = founders.other_seats(self.config.id);
        self.note(|record| {
            record.lineage = cluster;
            record.founders = founders;
            record.others.extend(seats);
        });
        self.admit(since);
        if let Some(own) = self.admission.as_mut() {
            own.adoption = own.newest;
        }
        true
    }

    /// Follows the cluster to a new id that is committed. Older ids are ignored: a member that has
    /// joined replays the memberships from before its admission.
    pub(super) fn adopt_committed(&mut self) {
        let state = self.admission.as_ref().map(|own| own.record.state);
        let committed = self.log.members().at(self.commit);
        let lineage = committed.and_then(|members| members.records().lineage);
        if matches!(state, Some(DiskState::Admitted { .. })) && rank(lineage) > rank(self.adopted())
        {
            self.note(|record| record.lineage = lineage);
        }
    }

    /// The seat of a member. `None` if the seats have another cluster id than this member: a new
    /// member may still be receiving the entries from before a recovery.
    pub(super) fn recorded_disk(&self, id: NodeId) -> Option<DiskId> {
        let seats = self.seats();
        let is_current = seats.records().lineage == self.claim();
        seats.seat(id).filter(|_| is_current)
    }

    /// A new id for a recovery by this member.
    pub(super) fn next_id(&mut self, disk: DiskId) -> Lineage {
        let known = self.claim().or_else(|| self.membership().records().lineage);
        Lineage {
            id: ClusterId::drawn(disk, self.random.next_u64() ^ self.hard_state.term.0),
            recoveries: known.map_or(1, |known| known.recoveries.saturating_add(1)),
            previous: id(self.adopted().or(known)),
        }
    }

    /// Why a node cannot belong to this cluster. `None` also if one of the two disks is new.
    pub(super) fn stranger(&self, peer: NodeId, said: &Said) -> Option<Conflict> {
        // An id proves more than a list of initial members, which an operator may have edited.
        let has_same_id = said.cluster.is_some() && id(said.cluster) == id(self.claim());
        if let Some(theirs) = said.other_founders.clone().filter(|_| !has_same_id) {
            let ours = self.disk_record()?.founders.clone();
            return Some(Conflict::OtherFounders { peer, ours, theirs });
        }
        let ours = self.claim();
        let theirs = said.cluster;
        let is_new = ours.is_none() && self.is_new() || said.is_new();
        if id(ours) == id(theirs) || is_new || self.shares_first_id(said) {
            return None;
        }
        // A member may have missed the newest id. The side with that id must then seat its disk.
        // After two recoveries side by side, both sides must.
        let we_vouch = self.recorded_disk(peer) == Some(said.disk);
        let they_vouch = said.seats_me;
        if may_precede(theirs, ours) && we_vouch
            || may_precede(ours, theirs) && they_vouch
            || rank(ours).min(rank(theirs)) > 1 && we_vouch && they_vouch
        {
            return None;
        }
        // If the other cluster was recovered from this one, this member was given up as lost.
        Some(match (id(ours), theirs) {
            (Some(ours), Some(theirs)) if theirs.previous == Some(ours) => Conflict::Superseded {
                peer,
                by: theirs.id,
            },
            (ours, theirs) => Conflict::OtherCluster {
                peer,
                ours,
                theirs: id(theirs),
            },
        })
    }
}
