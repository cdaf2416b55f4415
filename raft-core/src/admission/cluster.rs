//! The id of the cluster: drawing it, adopting it, and recognising strangers (rules 6 to 8, and
//! 11).

use quorate_clocks::NodeId;

use super::peers::{Peer, Trust};
use crate::membership::Lineage;
use crate::message::Credentials;
use crate::{Cause, ClusterId, Conflict, DiskId, DiskState, Index, Introduction, Raft, Role};

/// How long a member does not vote after it has met the successor of its cluster, in election
/// timeouts. It greets the successor several times meanwhile.
const SUPERSEDED_FOR: u32 = 4;

/// Orders the successive ids of one cluster: 0 for none, 1 for the first, and one more for each
/// recovery.
fn rank(lineage: Option<Lineage>) -> u64 {
    lineage.map_or(0, |lineage| 1 + u64::from(lineage.recoveries))
}

impl Raft {
    /// The id that this member has adopted.
    pub(crate) fn adopted(&self) -> Option<Lineage> {
        self.admission.as_ref()?.record.lineage
    }

    /// The cluster to which this member belongs. A recovery counts as soon as it is in the log, so
    /// that no lost member can undo it.
    pub(super) fn claim(&self) -> Option<Lineage> {
        let (adopted, logged) = (self.adopted(), self.membership().records().lineage);
        if rank(logged) > rank(adopted).max(1) {
            logged
        } else {
            adopted
        }
    }

    /// The disk of a member in the newest membership. `None` if that membership has another cluster
    /// id than this member: a new member may still be receiving the entries from before a recovery.
    pub(super) fn recorded_disk(&self, id: NodeId) -> Option<DiskId> {
        let members = self.membership();
        let is_current = members.records().lineage == self.claim();
        members.contact(id)?.disk.filter(|_| is_current)
    }

    /// The first id for the cluster, if it has none and all members are ready for it (rule 6).
    pub(super) fn first_id(&self) -> Option<Lineage> {
        let own = self.admission.as_ref()?;
        let is_ready = |id: &NodeId| own.peers.get(*id).is_some_and(Peer::is_ready_for_id);
        // The same leader draws the same id again. So a member that it has admitted with an id that
        // was lost can still join.
        (self.lacks_id() && self.others.iter().all(is_ready)).then(|| Lineage {
            id: ClusterId::drawn(own.record.disk, 0),
            recoveries: 0,
            previous: None,
        })
    }

    pub(super) fn lacks_id(&self) -> bool {
        self.membership().cluster().is_none() && self.adopted().is_none()
    }

    /// A new id for a recovery by this member.
    pub(super) fn next_id(&mut self, disk: DiskId) -> Lineage {
        let known = self.claim().or_else(|| self.membership().records().lineage);
        Lineage {
            id: ClusterId::drawn(disk, self.random.next_u64() ^ self.hard_state.term.0),
            recoveries: known.map_or(1, |known| known.recoveries.saturating_add(1)),
            previous: self.adopted().or(known).map(|known| known.id),
        }
    }

    /// Adopts the id of the newest committed membership (rule 7). Older ids are ignored: a member
    /// that has joined replays the memberships from before its admission.
    pub(super) fn adopt_committed(&mut self) {
        let state = self.admission.as_ref().map(|own| own.record.state);
        let committed = self.log.members().at(self.commit);
        let lineage = committed.and_then(|members| members.records().lineage);
        if matches!(state, Some(DiskState::Admitted { .. })) && rank(lineage) > rank(self.adopted())
        {
            self.adopt(lineage, None);
        }
    }

    /// Adopts the first id of the cluster from a disk that this member trusts, if the id was drawn
    /// without this member (rule 7).
    ///
    /// That happens when the entry that admitted this member is lost. This member then has no id,
    /// or one that was lost too. No membership with the real id records this disk, so the others
    /// would take it for a stranger, also after it is added again.
    pub(super) fn adopt_missed(&mut self, peer: NodeId, disk: DiskId, theirs: &Credentials) {
        let certain = self.log.members().at(self.commit);
        let may_have_missed = self.admitted_since() > Index::ZERO
            && certain.is_none_or(|members| members.cluster().is_none())
            && rank(self.claim()) <= 1
            && theirs.recorded.is_none();
        let first_id = theirs.claim().filter(|lineage| lineage.recoveries == 0);
        if !may_have_missed || first_id.is_none() || first_id == self.adopted() {
            return;
        }
        // A disk that this member has only heard of may belong to another cluster, which had no id
        // then. The leader that admitted this member has its vote, and is the only node whose disk
        // is remembered before the log names any member.
        let has_admitted =
            self.hard_state.vote == Some(peer) || self.membership().members().is_empty();
        let remembered = self.known_disk(peer).0.filter(|_| has_admitted);
        let trusted = self.recorded_disk(peer).or(remembered);
        if trusted == Some(disk) {
            self.adopt(first_id, Some(peer));
        }
    }

    /// Saves the id of the cluster. `leader` told this member the id, and stays trusted although
    /// the log may not record its disk yet.
    pub(super) fn adopt(&mut self, lineage: Option<Lineage>, leader: Option<NodeId>) {
        self.note(|record| record.lineage = lineage);
        self.doubt_unrecorded(leader);
    }

    /// Stops trusting the lost members once the log has a recovery.
    pub(super) fn notice_recovery(&mut self) {
        if self.claim() != self.adopted() {
            self.doubt_unrecorded(None);
        }
    }

    /// Lets the nodes introduce themselves again that were trusted under another id, unless the
    /// membership records their disks.
    fn doubt_unrecorded(&mut self, except: Option<NodeId>) {
        let members = self.log.members().current();
        let stays = |peer: &Peer| {
            let recorded = members.contact(peer.id).and_then(|contact| contact.disk);
            Some(peer.id) == except || recorded.is_some() && recorded == peer.disk
        };
        if let Some(own) = self.admission.as_mut() {
            own.peers.forget_others(stays, self.now);
        }
    }

    /// Why a node does not belong to this cluster, as far as ids show that (rule 8).
    pub(super) fn other_cluster(
        &self,
        peer: NodeId,
        said: &Introduction,
        credentials: Option<&Credentials>,
    ) -> Option<Conflict> {
        let own = self.admission.as_ref()?;
        let Some(credentials) = credentials else {
            return self.too_old(peer);
        };
        let (ours, theirs) = (self.claim(), credentials.claim());
        let id = |lineage: Option<Lineage>| lineage.map(|lineage| lineage.id);
        // Nodes with different ids are in conflict, with three exceptions: `is_new`, the two that
        // vouch, and `is_first_id`.
        //
        // A new disk has no id yet, and belongs to no cluster until it is admitted.
        let is_new = ours.is_none() && own.record.state == DiskState::New
            || theirs.is_none() && said.admitted_since.is_none();
        // A member may have missed the newest id. The side with the newer id must then have the
        // other's disk in its membership. If neither id is newer, both sides must.
        let we_vouch = rank(ours) < rank(theirs) || self.recorded_disk(peer) == Some(said.disk);
        let they_vouch = rank(theirs) < rank(ours) || credentials.recorded == Some(own.record.disk);
        // One of the two may have the first id in its log, and not know yet that it is committed.
        let is_first_id = |claim: Option<Lineage>, logged: Option<ClusterId>| {
            claim.is_some() && id(claim) == logged
        };
        let is_same = id(ours) == id(theirs)
            || theirs.is_none() && is_first_id(ours, id(credentials.cluster))
            || ours.is_none() && is_first_id(theirs, self.membership().cluster());
        if is_same || is_new || we_vouch && they_vouch {
            return None;
        }
        // If the other cluster was recovered from this one, this member was given up as lost (rule
        // 11).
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

    /// The conflict with a node that cannot read cluster ids, if this member's log has one.
    pub(super) fn too_old(&self, peer: NodeId) -> Option<Conflict> {
        (!self.lacks_id()).then_some(Conflict::OldVersion { peer })
    }

    /// Stops voting for a while, because `peer` has recovered the cluster without this member (rule
    /// 11).
    pub(super) fn give_way_to(&mut self, peer: NodeId) {
        if let Some(own) = self.admission.as_mut() {
            let until = self.now + self.config.election_timeout * SUPERSEDED_FOR;
            own.superseded = Some((peer, until));
        }
        if self.role != Role::Follower {
            self.become_follower(self.hard_state.term, None, Cause::Superseded { by: peer });
        }
    }

    /// The node that has recovered the cluster without this member, while they are in contact.
    pub(crate) fn superseded_by(&self) -> Option<NodeId> {
        Some(self.admission.as_ref()?.superseded?.0)
    }
}

impl Peer {
    /// Whether this node can read the id of the cluster, and its disk is final.
    pub(super) fn is_ready_for_id(&self) -> bool {
        self.trust == Trust::Met && self.answer.is_some() && self.admitted_since.is_some()
    }
}
