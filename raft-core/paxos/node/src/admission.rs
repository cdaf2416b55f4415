//! Decides whether this node may vote. A voter whose disk was lost or restored has forgotten its
//! promises, and must not vote again. Chandra et al. describe the problem ("Paxos Made Live",
//! §5.1); the rules are our own.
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
//! A peer without introductions vouches for everybody. It runs an older version, or another driver.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::NodeId;
use quorate_paxos::{Introduction, KnownDisk, Members};

use crate::Fault;
use crate::identity::{Identity, has_lost};

/// The part of the admission that is in the database.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disks {
    /// This node's disk is not admitted.
    pub(crate) is_new: bool,
    /// One entry for each node that was ever a voter. This node has one only if a peer knows it on
    /// another disk.
    pub(crate) known: BTreeMap<NodeId, KnownDisk>,
}

pub(crate) struct Admission {
    id: NodeId,
    identity: Identity,
    disks: Disks,
    /// Counts the changes of `disks`.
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
}

impl Admission {
    pub(crate) const fn new(id: NodeId, identity: Identity, disks: Disks) -> Self {
        Self {
            id,
            identity,
            disks,
            changes: 0,
            is_starting: true,
            joined: None,
            vouchers: BTreeSet::new(),
            met: BTreeMap::new(),
            doubters: BTreeSet::new(),
            witness: None,
        }
    }

    pub(crate) const fn disks(&self) -> &Disks {
        &self.disks
    }

    pub(crate) const fn changes(&self) -> u64 {
        self.changes
    }

    /// Whether this node is a voter that has just started, or whose disk is not admitted.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.joined.is_some() && (self.is_starting || self.disks.is_new)
    }

    /// Whether this node is a voter for which `peer` has not vouched.
    pub(crate) fn needs(&self, peer: NodeId) -> bool {
        self.joined.is_some() && !self.vouchers.contains(&peer)
    }

    /// Whether the machine may get questions and votes from `peer`.
    pub(crate) fn listens_to(&self, peer: NodeId) -> bool {
        !self.needs(peer) && !self.is_waiting() && self.witness.is_none() && self.has_met(peer)
    }

    /// Whether this node may tell `peer` its members.
    pub(crate) fn has_met(&self, peer: NodeId) -> bool {
        self.disks.is_new || self.met.contains_key(&peer)
    }

    /// Whether this node may adopt the members of `peer`.
    pub(crate) fn is_kin(&self, peer: NodeId) -> bool {
        self.disks.is_new || self.met.get(&peer) == Some(&true)
    }

    /// Call this after each change of the members, before the next message.
    pub(crate) fn follow(&mut self, members: &Members) {
        let joined = joined(members, self.id);
        if joined != self.joined {
            self.joined = joined;
            self.vouchers.clear();
            self.doubters.clear();
            self.witness = None;
        }
    }

    /// Ends the start, and admits a new disk if a quorum vouches for it. With `needs_all`, every
    /// voter must vouch for both.
    ///
    /// # Errors
    ///
    /// If the disk is new, and this node has had another one.
    pub(crate) fn decide(&mut self, members: &Members, needs_all: bool) -> Result<(), Fault> {
        // Rule 3. A quorum remembers the disk before its first vote. Any later quorum overlaps with
        // that one, so a replacement of the disk meets a peer that knows better. The exception is
        // an overlap in this node alone, which is why `needs_all` first gives every voter time to
        // answer.
        let vouches = |id| id == self.id || self.vouchers.contains(&id);
        let waits_for_all = needs_all && !members.all().iter().copied().all(vouches);
        self.is_starting &= waits_for_all && self.joined.is_some();
        if self.joined.is_none() || !self.disks.is_new {
            return Ok(());
        }
        // This node has an entry for itself only if a peer knows it on another disk. An entry for
        // an earlier membership is harmless (rule 5).
        let earlier = self.disks.known.get(&self.id);
        if earlier.is_some_and(|earlier| Some(earlier.joined) == self.joined) {
            return Err(Fault::LostDisk { id: self.id });
        }
        let is_quorum = members.voters().is_quorum(vouches)
            && members.next().is_none_or(|next| next.is_quorum(vouches));
        if is_quorum && !waits_for_all {
            self.disks.is_new = false;
            self.changes += 1;
        }
        Ok(())
    }

    /// Send the result only when all changes are durable: a voucher that a crash can undo is
    /// worthless.
    pub(crate) fn introduction(&self, members: &Members, wants_answer: bool) -> Introduction {
        let known = self
            .disks
            .known
            .values()
            .filter(|known| is_current(known, members));
        let mut introduction = Introduction::default();
        introduction.joined = self.joined.unwrap_or(0);
        introduction.disk = self.identity.disk;
        introduction.lives.clone_from(&self.identity.incarnations);
        // The limit keeps the message within `Config::max_message_bytes`.
        introduction.known = known.take(2 * Members::MAX).copied().collect();
        introduction.wants_answer = wants_answer;
        introduction
    }

    /// Handles a peer that has no introductions.
    pub(crate) fn trust(&mut self, peer: NodeId) {
        self.vouchers.insert(peer);
        self.met.insert(peer, true);
    }

    /// Handles an introduction: checks the sender first, and then learns the disks that it knows.
    pub(crate) fn hear(&mut self, from: NodeId, introduction: &Introduction, members: &Members) {
        let own = introduction
            .known
            .iter()
            .find(|known| known.node == self.id);
        let has_votes = !self.disks.is_new && self.joined.is_some();
        let knows_this_disk = own.is_some_and(|own| own.disk == self.identity.disk);
        let is_known = |disks: &Disks| {
            disks
                .known
                .get(&from)
                .is_some_and(|known| known.disk == introduction.disk)
        };
        // A known peer may only have missed that this node was added again, with another disk.
        if let Some(own) = own.filter(|_| !knows_this_disk && !self.disks.is_new)
            && (Some(own.joined) >= self.joined || !is_known(&self.disks))
        {
            self.met.remove(&from);
            self.vouchers.remove(&from);
            return self.hear_of_itself(from, own);
        }
        let is_later = |joined| joined > members.epoch();
        let is_ahead = introduction
            .known
            .iter()
            .any(|known| is_later(known.joined));
        let is_credible = knows_this_disk || !has_votes;
        // A peer that has lost its own state cannot vouch for others. The first disk of a peer
        // that is ahead is no evidence, so it is not remembered.
        let is_kin = (is_credible || is_known(&self.disks) || !is_ahead)
            && self.recognise(from, introduction, members)
            && (is_credible || is_known(&self.disks));
        // This node may have missed that the peer was added again, with another disk.
        self.met.insert(
            from,
            is_kin || knows_this_disk && is_later(introduction.joined),
        );
        if !is_kin {
            self.vouchers.remove(&from);
            return;
        }
        for known in introduction
            .known
            .iter()
            .filter(|known| is_current(known, members))
        {
            if known.node == self.id {
                self.hear_of_itself(from, known);
            } else if self.is_news(known) {
                self.remember(*known);
            }
        }
    }

    /// Remembers the sender's disk and incarnation. Returns false if they contradict what this node
    /// knows.
    fn recognise(&mut self, from: NodeId, introduction: &Introduction, members: &Members) -> bool {
        let Some(incarnation) = introduction.lives.last() else {
            return false;
        };
        let claimed = KnownDisk::new(from, introduction.joined, introduction.disk, *incarnation);
        // Rule 2: the first disk wins, and is never replaced while its voter stays a member.
        // Keeping the old entry is what tells the sender, in the reply, that it has lost state.
        if is_current(&claimed, members) && self.is_news(&claimed) {
            self.remember(claimed);
        } else if let Some(&known) = self.disks.known.get(&from)
            && is_current(&known, members)
        {
            if known.disk != claimed.disk || has_lost(&introduction.lives, known.life) {
                return false;
            }
            if known.life < claimed.life {
                self.remember(KnownDisk::new(from, known.joined, known.disk, claimed.life));
            }
        }
        true
    }

    /// Handles what a peer remembers about this node: another disk, this incarnation, or a lost
    /// one. An older incarnation that the disk still has means that the peer has not heard of this
    /// start yet.
    fn hear_of_itself(&mut self, from: NodeId, known: &KnownDisk) {
        let applies = Some(known.joined) == self.joined;
        if known.disk != self.identity.disk {
            // The entry is durable, so a restart does not give a new disk a second chance.
            if self.disks.is_new && self.is_news(known) {
                self.remember(*known);
            }
            if (applies || !self.disks.is_new && !self.has_met(from)) && self.doubters.insert(from)
            {
                tracing::warn!(peer = %from, "a peer knows this node on another disk, and does not work with it");
            }
        } else if applies && known.life == self.identity.incarnation() {
            self.vouchers.insert(from);
        } else if applies
            && has_lost(&self.identity.incarnations, known.life)
            && self.witness.replace(from).is_none()
        {
            tracing::error!("the node {}", abstains(from));
        }
    }

    /// Whether this node knows no disk of the voter since it last joined.
    fn is_news(&self, heard: &KnownDisk) -> bool {
        let known = self.disks.known.get(&heard.node);
        heard.joined > known.map_or(0, |known| known.joined)
    }

    fn remember(&mut self, known: KnownDisk) {
        self.disks.known.insert(known.node, known);
        self.changes += 1;
    }

    /// Says why this node does not vote, in words that follow "the node".
    pub(crate) fn explain(&self) -> Option<String> {
        if let Some(witness) = self.witness {
            return Some(abstains(witness));
        }
        if let Some(doubter) = self.doubters.first() {
            return Some(format!(
                "is known to {doubter} on another disk. Check the directory of this node and the address of {doubter}. \
                 If the disk was lost, replace this node by a new one with another id"
            ));
        }
        let waits = "has a new disk, and votes once a quorum remembers that disk";
        (self.joined.is_some() && self.disks.is_new).then(|| waits.into())
    }
}

fn abstains(witness: NodeId) -> String {
    format!(
        "does not vote, because its directory is an older copy: {witness} remembers a later start. \
         Replace this node by a new one with another id"
    )
}

/// Whether an entry fits these members.
fn is_current(known: &KnownDisk, members: &Members) -> bool {
    joined(members, known.node) == Some(known.joined)
}

/// The epoch in which a node joined, if it is a voter.
fn joined(members: &Members, id: NodeId) -> Option<u64> {
    let at = members.all().binary_search(&id).ok()?;
    members.joined().get(at).copied()
}

#[cfg(test)]
mod tests {
    use quorate_clocks::Incarnation;
    use quorate_paxos::QuorumSet;

    use super::*;

    #[test]
    fn after_a_start_one_voucher_is_enough_only_when_the_others_had_their_time() {
        let voters = QuorumSet::majority([1, 2, 3].map(NodeId)).unwrap();
        let members = Members::from_parts(1, voters, None, 0, vec![1; 3]).unwrap();
        for third_answers in [false, true] {
            let incarnations = vec![Incarnation(1)];
            let mut one = Admission::new(
                NodeId(1),
                Identity {
                    disk: 7,
                    incarnations,
                },
                Disks::default(),
            );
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
