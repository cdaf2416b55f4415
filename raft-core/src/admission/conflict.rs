//! Nodes that do not count, and how they are reported.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::NodeId;
use quorate_transport::phrases::{IGNORE_EACH_OTHER, RECOVERED_WITHOUT};

use super::peers::{Peer, Said};
use crate::{Cause, ClusterId, DiskId, Event, Membership, Raft, Rejection, Role};

/// How long a member does not vote after it has met the successor of its cluster, in election
/// timeouts. It greets the successor several times meanwhile.
const SUPERSEDED_FOR: u32 = 4;

/// Why a member ignores another node.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::{Conflict, DiskId};
///
/// let conflict = Conflict::OtherDisk {
///     peer: NodeId(2),
///     known: DiskId(0x91c0_3f2a << 96),
///     found: DiskId(0x7f3a_9c01 << 96),
/// };
/// assert_eq!(
///     conflict.to_string(),
///     "n2 runs on disk 7f3a9c01, but took part on disk 91c03f2a: its votes are lost, so it does not count. Remove it from the \
///      cluster, then add it again, or a new member"
/// );
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Conflict {
    #[error(
        "there are two clusters: {peer} was started with the initial members {theirs}, and this \
         member with {ours}. {IGNORE_EACH_OTHER}. Decide which one stays, and let the members \
         of the other join it with empty disks"
    )]
    OtherFounders {
        peer: NodeId,
        #[cfg_attr(
            feature = "serde",
            serde(serialize_with = "crate::serde_forms::readable")
        )]
        ours: Membership,
        #[cfg_attr(
            feature = "serde",
            serde(serialize_with = "crate::serde_forms::readable")
        )]
        theirs: Membership,
    },
    #[error(
        "{peer} runs on disk {found}, but took part on disk {known}: its votes are lost, so it \
         does not count. Remove it from the cluster, then add it again, or a new member"
    )]
    OtherDisk {
        peer: NodeId,
        known: DiskId,
        found: DiskId,
    },
    /// An id is `None` if that cluster has none yet.
    #[error(
        "a node with the id {peer} belongs to {}, and this member to {}. {IGNORE_EACH_OTHER}. \
         Check the address and the data directory of both",
        named(*theirs),
        named(*ours)
    )]
    OtherCluster {
        peer: NodeId,
        ours: Option<ClusterId>,
        theirs: Option<ClusterId>,
    },
    #[error(
        "{peer} {RECOVERED_WITHOUT} this member, as cluster {by}. This member does \
         not vote while it reaches {peer}. If the recovery was a mistake, stop the members of \
         {by}. Otherwise stop this one"
    )]
    Superseded { peer: NodeId, by: ClusterId },
    #[error(
        "{peer} runs a version that cannot tell its disk or its cluster, so it does not count. \
         Upgrade it"
    )]
    OldVersion { peer: NodeId },
    /// The [copy](crate::admission#older-copies) still gets entries. It reports this event too,
    /// with its own id.
    #[error(
        "{peer} runs on an older copy of its disk, and may have forgotten votes and entries. It \
         does not count until a leader has repaired it. Start the other members. If they cannot \
         elect a leader, recover the cluster"
    )]
    OlderCopy { peer: NodeId },
}

fn named(cluster: Option<ClusterId>) -> String {
    cluster.map_or_else(
        || "a cluster without an id".into(),
        |id| format!("the cluster {id}"),
    )
}

crate::saved::saved!(enum Conflict {
    0 => OtherFounders { peer, ours, theirs },
    1 => OtherDisk { peer, known, found },
    2 => OtherCluster { peer, ours, theirs },
    3 => Superseded { peer, by },
    4 => OldVersion { peer },
    5 => OlderCopy { peer },
});

impl Conflict {
    /// The other node.
    pub const fn peer(&self) -> NodeId {
        match self {
            Self::OtherFounders { peer, .. }
            | Self::OtherDisk { peer, .. }
            | Self::OtherCluster { peer, .. }
            | Self::Superseded { peer, .. }
            | Self::OldVersion { peer }
            | Self::OlderCopy { peer } => *peer,
        }
    }
}

impl Raft {
    /// The disk that counts for a member, if only one does.
    pub(super) fn known_disk(&self, id: NodeId) -> Option<DiskId> {
        self.seats().seat(id).or_else(|| self.first_disk(id))
    }

    /// Whether another disk counts for this node's id.
    pub(super) fn is_unseated(&self, peer: &Peer) -> bool {
        self.known_disk(peer.id).is_some() && !self.counts_in(self.membership(), peer.id)
    }

    pub(super) fn conflict(&self, peer: &Peer) -> Option<Conflict> {
        let Some(said) = &peer.said else {
            return self.too_old(peer.id).filter(|_| peer.cannot_greet);
        };
        self.objection(peer.id, said)
    }

    /// An older copy is reported, but stays welcome: it needs entries, and can survive a recovery.
    fn conflict_or_copy(&self, peer: &Peer) -> Option<Conflict> {
        let copy = Conflict::OlderCopy { peer: peer.id };
        self.conflict(peer)
            .or_else(|| peer.is_copy().then_some(copy))
    }

    /// What is wrong with the cluster or the disk in a greeting.
    pub(super) fn objection(&self, peer: NodeId, said: &Said) -> Option<Conflict> {
        self.stranger(peer, said).or_else(|| {
            let found = said.disk;
            let known = self.known_disk(peer).filter(|known| *known != found)?;
            // This log may lack the entries that have replaced the known disk.
            let is_behind =
                self.role != Role::Leader && said.admitted_since > Some(self.membership_index());
            // Restored directories all have new disks, and must be able to recover together.
            let are_restored = self.is_new() && said.admitted_since.is_none();
            (!is_behind && !are_restored).then_some(Conflict::OtherDisk { peer, known, found })
        })
    }

    /// The reported conflicts that still exist.
    pub(crate) fn conflicts(&self) -> Vec<Conflict> {
        let reported = self.admission.peers().filter(|it| it.reported.is_some());
        reported
            .filter_map(|peer| self.conflict_or_copy(peer))
            .collect()
    }

    /// Reports the conflict with a node that was just heard, if it is a new one.
    pub(super) fn report_conflict(&mut self, id: NodeId) {
        let conflict = self.peer(id).and_then(|peer| self.conflict_or_copy(peer));
        match conflict.clone() {
            Some(Conflict::OtherFounders { peer, ours, theirs }) if self.is_new() => {
                return self.reject(Rejection::OtherFounders { peer, ours, theirs });
            }
            Some(Conflict::Superseded { .. }) => self.give_way_to(id),
            // A crash can still undo the id of this cluster. The next greeting shows the conflict.
            Some(Conflict::OtherCluster { .. })
                if self.adopted().is_some() && self.durable_cluster().is_none() =>
            {
                return;
            }
            _ => {}
        }
        if let Some(peer) = (self.admission.as_mut()).and_then(|own| own.peers.get_mut(id))
            && peer.reported.as_deref() != conflict.as_ref()
        {
            peer.reported = conflict.clone().map(Box::new);
            self.events.extend(conflict.map(Event::Conflict));
        }
    }

    /// Whether a node has the id from a recovery of this cluster, and does not seat this member.
    pub(super) fn seems_superseded_by(&self, id: NodeId) -> bool {
        let conflict = self.peer(id).and_then(|peer| self.conflict(peer));
        matches!(conflict, Some(Conflict::Superseded { .. }))
    }

    /// Stops voting for a while, because `peer` has recovered the cluster without this member.
    fn give_way_to(&mut self, peer: NodeId) {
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
