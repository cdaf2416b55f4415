//! Decides whether this node may vote. A voter whose disk was lost or restored has forgotten its
//! promises, and must not vote again. Chandra et al. describe the problem ("Paxos Made Live",
//! §5.1); the rules are our own.
//!
//! Safety rests on two checks: the machine votes only on the disk that has its seat
//! (`Paxos::counts`), and it gets no message of another cluster ([`Admission::is_foreign`]). An
//! empty disk adopts a cluster once, with the first members that give its seat to no other disk.
//! Until then it votes only by rule 3, in a cluster without an id.
//!
//! The rules below add what seats cannot do. Rules 1, 2 and 4 notice many older copies of a seated
//! disk. The other rules, and the first disk in rule 2, apply only where seats or tags are missing.
//!
//! 1. Each disk has a random id. After each start, a voter introduces its disk and its last
//!    incarnations to its peers. It ignores the requests and votes of a peer until that peer
//!    *vouches* for it: the peer remembers this disk and this incarnation.
//! 2. A node remembers the first disk that it hears of for each voter, durably before it says so.
//!    It remembers a newer incarnation only if the disk still has the incarnation that the node
//!    knows. Introductions pass on all known disks, so joiners learn them, too.
//! 3. A voter on a new disk ignores all requests and votes until a quorum vouches for it, itself
//!    included. Then the disk is *admitted*. One peer that knows another disk ends the node before
//!    that, and no peer ends it afterwards.
//! 4. A voter abstains until it stops if a peer remembers an incarnation of this very disk that
//!    the disk has lost. So after each start it waits a moment for all voters: the first one that
//!    vouches may have missed that incarnation.
//! 5. A disk is known for the epoch in which its voter joined. So a node that was removed can be
//!    added again with another disk.
//! 6. Members and hearsay about disks count only from *kin*: a peer that is on its known disk, or
//!    that knows the disk of this node. A higher epoch alone may belong to another cluster. A new
//!    disk has nothing to lose, and takes them from anybody.
//!
//! A machine of 0.1.4 has no introductions. It vouches for everybody while the members have no
//! seats, and is ignored from then on. It does not admit a new disk, because that disk cannot know
//! whether there are seats. The exception is a disk of `quorate-paxos-node`, which can bootstrap a
//! cluster with such machines.

mod explain;
mod founding;
mod identity;
mod introductions;
mod peers;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_clocks::{Incarnation, NodeId};
use quorate_raft_core::Founding;

pub use self::identity::{DiskRecord, Identity};
pub(crate) use self::peers::Peers;
use crate::{Conflict, KnownDisk, Members, Rejection, Standing, Tag};

/// The number of peers that a node keeps track of. Beyond it, the node forgets those that are no
/// voters, and they introduce themselves again.
const MAX_PEERS: usize = 4_096;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Admission {
    id: NodeId,
    record: DiskRecord,
    founding: Founding,
    /// Peers without tags may admit this disk while it is new.
    is_admitted_by_untagged: bool,
    members: Members,
    /// The tag of each peer's last message.
    tags: BTreeMap<NodeId, Option<Tag>>,
    /// While this disk was empty, it was sent members that give its seat to another one.
    is_refused: bool,
    /// Counts the changes of `record`.
    changes: u64,
    /// Some voters have not vouched since the start, and still have time to.
    is_starting: bool,
    /// The epoch in which this node joined, if it is a voter. The following fields start over when
    /// it changes.
    joined: Option<u64>,
    vouchers: BTreeSet<NodeId>,
    /// The peers whose last introduction did not know this node on another disk, and whether each
    /// is kin.
    met: BTreeMap<NodeId, bool>,
    /// The peers that know this node on another disk.
    doubters: BTreeSet<NodeId>,
    /// The peer that remembers a lost incarnation.
    witness: Option<NodeId>,
    /// What the application has not been told yet.
    conflicts: Vec<Conflict>,
}

impl Admission {
    fn new(id: NodeId, record: DiskRecord, founding: Founding) -> Self {
        Self {
            id,
            record,
            founding,
            is_admitted_by_untagged: false,
            members: Members::default(),
            tags: BTreeMap::new(),
            is_refused: false,
            changes: 0,
            is_starting: true,
            joined: None,
            vouchers: BTreeSet::new(),
            met: BTreeMap::new(),
            doubters: BTreeSet::new(),
            witness: None,
            conflicts: Vec::new(),
        }
    }

    fn tag_of(&self, peer: NodeId) -> Option<Tag> {
        *self.tags.get(&peer)?
    }

    fn cluster_of(&self, peer: NodeId) -> Option<u64> {
        match self.tag_of(peer)?.standing {
            Standing::Member(cluster) => Some(cluster),
            _ => None,
        }
    }

    /// Whether the last message of `peer` came from another cluster.
    fn is_foreign(&self, peer: NodeId) -> bool {
        let both = self.cluster_of(peer).zip(self.members.cluster());
        both.is_some_and(|(theirs, ours)| theirs != ours)
    }

    /// Whether both nodes have the id of a cluster. Then `is_foreign` replaces rule 6.
    fn is_named(&self, peer: NodeId) -> bool {
        self.cluster_of(peer)
            .and_then(|_| self.members.cluster())
            .is_some()
    }

    /// Whether `peer` has no tags, or belongs to a cluster without an id.
    fn is_unnamed(&self, peer: NodeId) -> bool {
        let is_unnamed =
            |tag: &Option<Tag>| tag.is_none_or(|tag| tag.standing == Standing::Unnamed);
        self.tags.get(&peer).is_some_and(is_unnamed)
    }

    /// Whether a peer without tags vouches for this node.
    fn trusts_untagged(&self) -> bool {
        !self.members.has_seats() && (!self.record.is_new || self.is_admitted_by_untagged)
    }

    /// Whether `peer` shows this node that the cluster has no id.
    fn proves_unnamed(&self, peer: NodeId) -> bool {
        self.is_unnamed(peer) && (self.tag_of(peer).is_some() || self.trusts_untagged())
    }

    fn has_empty_disk(&self, peer: NodeId) -> bool {
        self.cluster_of(peer).is_none() && !self.is_unnamed(peer)
    }

    const fn is_empty(&self) -> bool {
        self.record.is_new && self.members.cluster().is_none()
    }

    fn has_open_seat(&self) -> bool {
        let is_voter = self.members.all().contains(&self.id);
        is_voter && self.members.has_seats() && self.members.seat(self.id).is_none()
    }

    /// Whether this node has had another disk since it joined.
    fn is_lost(&self) -> bool {
        if self.members.has_seats() {
            return self.rival_in(&self.members).is_some();
        }
        // An entry for an earlier membership is harmless (rule 5).
        let earlier = self
            .record
            .known
            .get(&self.id)
            .filter(|known| known.disk != self.record.disk);
        let has_earlier = earlier.is_some_and(|earlier| Some(earlier.joined) == self.joined);
        self.record.is_new && (self.is_refused || has_earlier)
    }

    /// The other disk that has the seat of this node.
    fn rival_in(&self, members: &Members) -> Option<KnownDisk> {
        seated(members, self.id).filter(|seat| seat.disk != self.record.disk)
    }

    /// Whether this disk is empty, and has no place in these members. An initial member then never
    /// bootstraps.
    fn refuses(&mut self, members: &Members) -> bool {
        let rival = self.rival_in(members).filter(|_| self.is_empty());
        if let Some(rival) = rival
            && !self.is_refused
        {
            self.is_refused = true;
            let joined = self.joined.unwrap_or(rival.joined);
            self.remember(KnownDisk::new(self.id, joined, rival.disk, rival.life));
        }
        rival.is_some()
    }

    /// Notes the tag of a message. Returns false if the peer's earlier messages may have come from
    /// another disk or cluster.
    fn note_tag(&mut self, from: NodeId, tag: Option<Tag>) -> bool {
        let cluster = self.cluster_of(from);
        let before = self.tags.insert(from, tag).flatten();
        let is_same = before.map(|tag| tag.disk) == tag.map(|tag| tag.disk)
            && (cluster.is_none() || cluster == self.cluster_of(from));
        if !is_same {
            self.met.remove(&from);
            self.vouchers.remove(&from);
        }
        if before != tag && self.is_foreign(from) {
            self.conflicts.push(Conflict::OtherCluster { peer: from });
        }
        is_same
    }

    /// Forgets the peers that are no voters, if there are too many. Returns whether it did.
    fn make_room(&mut self) -> bool {
        let is_full = self.tags.len() >= MAX_PEERS;
        if is_full {
            let is_voter = |id: &NodeId| self.members.all().contains(id);
            self.tags.retain(|id, _| is_voter(id));
            self.met.retain(|id, _| is_voter(id));
            self.vouchers.retain(is_voter);
            self.doubters.retain(is_voter);
        }
        is_full
    }

    /// Whether this node is a voter that has just started, or whose disk is not admitted.
    fn is_waiting(&self) -> bool {
        self.is_lost() || self.joined.is_some() && (self.is_starting || self.is_new())
    }

    fn is_new(&self) -> bool {
        self.record.is_new && !self.members.has_seats()
    }

    /// Whether this node is a voter for which `peer` has not vouched.
    fn needs(&self, peer: NodeId) -> bool {
        self.joined.is_some() && !self.vouchers.contains(&peer)
    }

    /// Whether the machine may get questions and votes from `peer`.
    fn listens_to(&self, peer: NodeId) -> bool {
        !self.needs(peer) && !self.is_waiting() && self.witness.is_none() && self.has_met(peer)
    }

    /// The peers of this cluster whose messages all pass, by id, and their tags.
    fn cleared(&self) -> impl Iterator<Item = (NodeId, Tag)> {
        let tags = self.tags.iter();
        let tags = tags.filter_map(|(peer, tag)| Some((*peer, (*tag)?)));
        tags.filter(|&(peer, _)| {
            let is_own = self.is_named(peer) && !self.is_foreign(peer);
            is_own && self.listens_to(peer) && !self.has_open_seat()
        })
    }

    /// Whether this node may tell `peer` its members.
    fn has_met(&self, peer: NodeId) -> bool {
        self.is_kin(peer) || self.has_empty_disk(peer) || self.met.contains_key(&peer)
    }

    /// Whether this node may adopt the members of `peer`.
    fn is_kin(&self, peer: NodeId) -> bool {
        self.is_empty() || self.is_named(peer) || self.met.get(&peer) == Some(&true)
    }

    /// Call this before each message. Returns whether the members have changed.
    fn follow(&mut self, members: &Members) -> bool {
        let version = |members: &Members| (members.epoch(), members.has_seats());
        if version(members) == version(&self.members) {
            return false;
        }
        self.members = members.clone();
        self.is_refused = false;
        for seat in members.all().iter().filter_map(|id| seated(members, *id)) {
            let is_seat =
                |known: &KnownDisk| (known.joined, known.disk) == (seat.joined, seat.disk);
            if !self.record.known.get(&seat.node).is_some_and(is_seat) {
                self.remember(seat);
            }
        }
        if members.has_seats() {
            // Ends the trust in peers without introductions.
            for (peer, _) in self.tags.iter().filter(|(_, tag)| tag.is_none()) {
                self.vouchers.remove(peer);
                self.met.remove(peer);
            }
        }
        let joined = joined(members, self.id).filter(|_| !self.has_open_seat());
        if joined != self.joined {
            self.joined = joined;
            self.vouchers.clear();
            self.doubters.clear();
            self.witness = None;
        }
        true
    }

    /// Whether this node is an empty initial member that knows of no cluster without an id.
    fn awaits_charter(&self) -> bool {
        let has_unnamed = self.members.all().iter().any(|id| self.proves_unnamed(*id));
        self.is_empty() && self.members.epoch() == 1 && !has_unnamed
    }

    /// Ends the start, and admits a new disk if a quorum vouches for it. With `needs_all`, every
    /// voter must vouch for both.
    ///
    /// # Errors
    ///
    /// If this node has had another disk. With `needs_all`, newer members may still disprove that.
    fn decide(&mut self, members: &Members, needs_all: bool) -> Result<(), Rejection> {
        // Rule 3. A quorum remembers the disk before its first vote. Any later quorum overlaps with
        // that one, so a replacement of the disk meets a peer that knows better. The exception is
        // an overlap in this node alone, which is why `needs_all` first gives every voter time to
        // answer.
        let vouches = |id| id == self.id || self.vouchers.contains(&id);
        let waits_for_all = needs_all && !members.all().iter().copied().all(vouches);
        self.is_starting &= waits_for_all && self.joined.is_some();
        if self.is_lost() && !needs_all {
            return Err(Rejection::LostDisk { id: self.id });
        }
        // The backed initial member may have written a charter with this disk.
        let backs = self.record.backs.filter(|_| members.epoch() == 1);
        let is_founding =
            self.awaits_charter() || backs.is_some_and(|(id, _)| !self.proves_unnamed(id));
        if self.joined.is_none() || !self.is_new() || self.is_lost() || is_founding {
            return Ok(());
        }
        let is_quorum = members.voters().is_quorum(vouches)
            && members.next().is_none_or(|next| next.is_quorum(vouches));
        if is_quorum && !waits_for_all {
            self.record.is_new = false;
            self.changes += 1;
        }
        Ok(())
    }

    fn remember(&mut self, known: KnownDisk) {
        self.record.known.insert(known.node, known);
        self.changes += 1;
    }
}

fn seated(members: &Members, id: NodeId) -> Option<KnownDisk> {
    let joined = joined(members, id)?;
    let disk = members.seat(id)?;
    Some(KnownDisk::new(id, joined, disk, Incarnation(0)))
}

/// The epoch in which a node joined, if it is a voter.
fn joined(members: &Members, id: NodeId) -> Option<u64> {
    let at = members.all().binary_search(&id).ok()?;
    members.joined().get(at).copied()
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::QuorumSet;

    #[test]
    fn after_a_start_one_voucher_is_enough_only_when_the_others_had_their_time() {
        let voters = QuorumSet::majority([1, 2, 3].map(NodeId)).unwrap();
        let members = Members::from_parts(1, voters, None, 0, vec![1; 3]).unwrap();
        for third_answers in [false, true] {
            let mut one = Admission::new(NodeId(1), DiskRecord::new(7, false), Founding::Auto);
            one.follow(&members);
            one.trust(NodeId(2));
            one.decide(&members, true).unwrap();
            assert!(!one.listens_to(NodeId(2)));
            if third_answers {
                one.trust(NodeId(3));
            }
            one.decide(&members, third_answers).unwrap();
            assert!(one.listens_to(NodeId(2)));
        }
    }
}
