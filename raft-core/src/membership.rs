//! The members of a cluster, and their rights.

mod change;
mod cluster;
mod contact;
pub(crate) mod quorum;
mod tolerance;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use quorate_clocks::NodeId;

use self::quorum::MAX_MEMBERS;
use crate::MembershipError;
use crate::uncompared::Uncompared;

pub use change::{MembershipChange, Transition};
pub use cluster::ClusterId;
pub(crate) use cluster::Lineage;
pub(crate) use contact::Records;
pub use contact::{Contact, DiskId};
pub use quorum::QuorumSet;

/// The members of a cluster, and their rights.
///
/// | Member | holds entries | votes | can lead | counts for commits |
/// |---|---|---|---|---|
/// | voter | yes | yes | yes | yes |
/// | witness | only their terms | yes | no | yes |
/// | learner | yes | its vote does not count | no | no |
///
/// [`Raft::membership`](crate::Raft::membership) returns the current membership, and a
/// [`MembershipChange`] changes it. Create one yourself for
/// [`Config::founding`](crate::Config::founding).
///
/// A witness needs almost no memory, disk or network. It receives an entry only once its
/// acknowledgement can commit it. So if a commit needs the witness, two disks write one after the
/// other.
///
/// While a membership is *joint* (Raft §6), it has the old and the new voters, and every decision
/// needs a quorum of both.
///
/// `==` and `Hash` cover the members and their rights. [`is_identical`](Self::is_identical) also
/// compares the [`contacts`](Self::contacts), the [`removed`](Self::removed) members and the
/// [`cluster`](Self::cluster).
///
/// ```
/// use quorate_raft_core::{Membership, NodeId};
///
/// let members = Membership::of_voters([1, 2, 3].map(NodeId))?.with_learners([NodeId(4)])?;
/// assert!(members.is_voter(NodeId(2)) && members.is_learner(NodeId(4)));
/// assert!(members.is_quorum(|id| id <= NodeId(2)));
/// assert_eq!(members.to_string(), "voters n1 n2 n3, learners n4");
/// # Ok::<(), quorate_raft_core::MembershipError>(())
/// ```
#[derive(Clone, Default, Eq, Hash, PartialEq)]
pub struct Membership {
    inner: Arc<Inner>,
}

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
struct Inner {
    voters: QuorumSet,
    /// The old voters, while the membership is joint.
    outgoing: Option<QuorumSet>,
    /// Whether the leader leaves the joint membership by itself.
    leaves_alone: bool,
    /// Sorted. Some may still vote in `outgoing`.
    learners: Vec<NodeId>,
    /// Sorted.
    witnesses: Vec<NodeId>,
    /// All voters and learners, sorted.
    members: Vec<NodeId>,
    /// `==` ignores the records.
    records: Uncompared<Records>,
}

/// # Creating a membership
impl Membership {
    /// Maximum number of members: 1,024.
    pub const MAX_MEMBERS: usize = MAX_MEMBERS;

    /// A membership in which a majority of the voters decides.
    ///
    /// # Errors
    ///
    /// If a voter is named twice, or there are more than 1,024.
    pub fn of_voters(voters: impl IntoIterator<Item = NodeId>) -> Result<Self, MembershipError> {
        QuorumSet::majority(voters).map(Self::new)
    }

    /// A membership with these voters.
    pub fn new(voters: QuorumSet) -> Self {
        Self::from_inner(Inner {
            voters,
            ..Inner::default()
        })
    }

    /// Replaces the learners.
    ///
    /// # Errors
    ///
    /// If one of them is a voter, or there would be more than 1,024 members.
    pub fn with_learners(
        &self,
        learners: impl IntoIterator<Item = NodeId>,
    ) -> Result<Self, MembershipError> {
        Self::checked(Inner {
            learners: sorted(learners.into_iter().collect()),
            ..Inner::clone(&self.inner)
        })
    }

    /// Replaces the witnesses, which must be voters.
    ///
    /// # Errors
    ///
    /// If one of them is not a voter, or every voter would be a witness.
    pub fn with_witnesses(
        &self,
        witnesses: impl IntoIterator<Item = NodeId>,
    ) -> Result<Self, MembershipError> {
        Self::checked(Inner {
            witnesses: sorted(witnesses.into_iter().collect()),
            ..Inner::clone(&self.inner)
        })
    }

    /// Checks a membership from a peer or a disk.
    pub(crate) fn from_parts(
        voters: QuorumSet,
        outgoing: Option<QuorumSet>,
        leaves_alone: bool,
        learners: Vec<NodeId>,
        witnesses: Vec<NodeId>,
    ) -> Result<Self, MembershipError> {
        Self::checked(Inner {
            voters,
            outgoing,
            leaves_alone,
            learners,
            witnesses,
            members: Vec::new(),
            records: Uncompared::default(),
        })
    }

    /// The joint membership between this one and `target`.
    pub(crate) fn joint_with(&self, target: &Self, leaves_alone: bool) -> Self {
        // A removed witness stays one until the joint membership is left.
        let both = self.witnesses().iter().chain(target.witnesses());
        Self::from_inner(Inner {
            outgoing: Some(self.inner.voters.clone()),
            leaves_alone,
            witnesses: sorted(both.copied().collect()),
            ..Inner::clone(&target.inner)
        })
    }

    /// The membership after this joint one.
    pub(crate) fn left(&self) -> Self {
        let voters = self.inner.voters.clone();
        let is_left = |id: &&NodeId| voters.contains(**id);
        let witnesses = self.inner.witnesses.iter().filter(is_left);
        Self::from_inner(Inner {
            witnesses: witnesses.copied().collect(),
            outgoing: None,
            leaves_alone: false,
            ..Inner::clone(&self.inner)
        })
    }

    fn checked(inner: Inner) -> Result<Self, MembershipError> {
        let membership = Self::from_inner(inner);
        let Inner {
            voters,
            learners,
            witnesses,
            members,
            ..
        } = &*membership.inner;
        if members.len() > MAX_MEMBERS {
            return Err(MembershipError::TooMany);
        }
        if let Some(&id) = learners.iter().find(|&&id| voters.contains(id)) {
            return Err(MembershipError::Twice { id });
        }
        if let Some(&id) = witnesses.iter().find(|&&id| !membership.is_voter(id)) {
            return Err(MembershipError::WitnessDoesNotVote { id });
        }
        let sets = [Some(voters), membership.outgoing()].into_iter().flatten();
        for set in sets {
            let is_witness = |id: &NodeId| witnesses.binary_search(id).is_ok();
            if !set.is_empty() && set.members().iter().all(is_witness) {
                return Err(MembershipError::NobodyCanLead);
            }
        }
        Ok(membership)
    }

    fn from_inner(mut inner: Inner) -> Self {
        let mut members = inner.voters.members();
        members.extend(inner.outgoing.iter().flat_map(QuorumSet::members));
        members.extend(&inner.learners);
        inner.members = sorted(members);
        Self {
            inner: Arc::new(inner),
        }
    }
}

/// # Members and their roles
impl Membership {
    /// The voters. In a joint membership, the new ones.
    pub fn voters(&self) -> &QuorumSet {
        &self.inner.voters
    }

    /// True if every quorum certainly has at least two members. False means that this is unknown.
    pub(crate) fn needs_two(&self) -> bool {
        self.inner.voters.needs_two()
    }

    /// The learners, by id. In a joint membership, some may still vote in
    /// [`outgoing`](Self::outgoing).
    pub fn learners(&self) -> &[NodeId] {
        &self.inner.learners
    }

    /// The witnesses, by id.
    pub fn witnesses(&self) -> &[NodeId] {
        &self.inner.witnesses
    }

    /// All members, by id.
    pub fn members(&self) -> &[NodeId] {
        &self.inner.members
    }

    /// Whether a node is a member of any kind.
    pub fn contains(&self, id: NodeId) -> bool {
        self.members().binary_search(&id).is_ok()
    }

    /// Whether a node is a voter. In a joint membership, an old or a new one.
    pub fn is_voter(&self, id: NodeId) -> bool {
        let votes_still = |outgoing: &QuorumSet| outgoing.contains(id);
        self.inner.voters.contains(id) || self.outgoing().is_some_and(votes_still)
    }

    /// Whether a node is a learner and does not vote.
    pub fn is_learner(&self, id: NodeId) -> bool {
        self.learners().binary_search(&id).is_ok() && !self.is_voter(id)
    }

    /// Whether a node is a learner that [should stay one](crate::MembershipChange::read_replica).
    pub fn is_read_replica(&self, id: NodeId) -> bool {
        self.contact(id).is_some_and(|it| it.is_read_replica)
    }

    /// Whether a node is a witness.
    pub fn is_witness(&self, id: NodeId) -> bool {
        self.witnesses().binary_search(&id).is_ok()
    }

    /// Whether a node can lead: it is a voter, but not a witness.
    pub fn can_lead(&self, id: NodeId) -> bool {
        self.is_voter(id) && !self.is_witness(id)
    }
}

/// # Quorums and joint memberships
impl Membership {
    /// Whether the members for which `has` returns true are a quorum.
    pub fn is_quorum(&self, mut has: impl FnMut(NodeId) -> bool) -> bool {
        self.is_quorum_by(&mut has)
    }

    /// Not generic, so that it is compiled once, and not for each caller.
    fn is_quorum_by(&self, has: &mut dyn FnMut(NodeId) -> bool) -> bool {
        self.inner.voters.is_quorum(&mut *has)
            && self
                .outgoing()
                .is_none_or(|outgoing| outgoing.is_quorum(has))
    }

    /// The greatest value that a quorum has reached, from the value of each voter. `None` without
    /// voters.
    pub fn reached<T: Copy + Default + Ord>(
        &self,
        mut value: impl FnMut(NodeId) -> T,
    ) -> Option<T> {
        let incoming = self.inner.voters.reached(&mut value)?;
        match self.outgoing() {
            Some(outgoing) => Some(incoming.min(outgoing.reached(value)?)),
            None => Some(incoming),
        }
    }

    /// The old voters, in a joint membership.
    pub fn outgoing(&self) -> Option<&QuorumSet> {
        self.inner.outgoing.as_ref()
    }

    /// Whether the membership is joint.
    pub fn is_joint(&self) -> bool {
        self.inner.outgoing.is_some()
    }

    /// Whether the leader leaves the joint membership by itself, once it is committed.
    pub fn leaves_alone(&self) -> bool {
        self.inner.leaves_alone
    }
}

/// # Disks, addresses and the cluster
impl Membership {
    /// The disk and the addresses of a member, if the membership records them.
    pub fn contact(&self, id: NodeId) -> Option<&Contact> {
        let contacts = self.contacts();
        let at = contacts.binary_search_by_key(&id, |(id, _)| *id).ok()?;
        contacts.get(at).map(|(_, contact)| contact)
    }

    /// The disks and addresses of the members, by id. Members without a record are missing.
    pub fn contacts(&self) -> &[(NodeId, Contact)] {
        &self.inner.records.0.contacts
    }

    /// The members that were removed last. At most 256.
    pub fn removed(&self) -> &[NodeId] {
        &self.inner.records.0.removed
    }

    /// The id of the cluster, if this membership [records it](crate::admission#bootstrap).
    pub fn cluster(&self) -> Option<ClusterId> {
        self.records().lineage.map(|lineage| lineage.id)
    }

    /// Whether the cluster has had another id. Members that were given up may still have that one.
    #[doc(hidden)]
    pub fn was_recovered(&self) -> bool {
        self.records()
            .lineage
            .is_some_and(|it| it.previous.is_some())
    }

    /// Like `==`, but the [`contacts`](Self::contacts), the [`removed`](Self::removed) members and
    /// the [`cluster`](Self::cluster) must be equal too.
    ///
    /// Use it to decide whether one membership can replace the other, or to test that a membership
    /// was stored completely.
    pub fn is_identical(&self, other: &Self) -> bool {
        self == other && self.records() == other.records()
    }

    pub(crate) fn records(&self) -> &Records {
        &self.inner.records.0
    }

    /// The same members with other records. `contacts` must be sorted.
    pub(crate) fn with_records(&self, records: Records) -> Self {
        Self {
            inner: Arc::new(Inner {
                records: Uncompared(records),
                ..Inner::clone(&self.inner)
            }),
        }
    }
}

/// Short if `Display` shows everything: the membership is not joint, and a majority decides.
impl fmt::Debug for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let voters = self.voters();
        let is_plain = QuorumSet::majority(voters.members()).as_ref() == Ok(voters);
        if is_plain && !self.is_joint() {
            write!(f, "Membership({self})")
        } else {
            self.inner.fmt(f)
        }
    }
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.members().is_empty() {
            return f.write_str("no members");
        }
        let voters = self.voters().members();
        let outgoing = self.outgoing().map(QuorumSet::members).unwrap_or_default();
        let parts = [
            ("voters", &voters[..]),
            ("outgoing voters", &outgoing),
            ("learners", self.learners()),
            ("witnesses", self.witnesses()),
        ];
        let parts = parts.into_iter().filter(|(_, ids)| !ids.is_empty());
        for (at, (name, ids)) in parts.enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            write!(f, "{comma}{name}")?;
            for id in ids {
                write!(f, " {id}")?;
            }
        }
        Ok(())
    }
}

/// Sorts node ids and removes duplicates.
pub(crate) fn sorted(mut ids: Vec<NodeId>) -> Vec<NodeId> {
    ids.sort_unstable();
    ids.dedup();
    ids
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    fn ids(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn voters(of: &[u64]) -> Membership {
        Membership::of_voters(ids(of)).unwrap()
    }

    #[test]
    fn debug_is_short_for_a_plain_membership() {
        let plain = voters(&[1, 2]).with_learners(ids(&[3])).unwrap();
        assert_eq!(
            format!("{plain:?}"),
            "Membership(voters n1 n2, learners n3)"
        );
        let weighted = QuorumSet::weighted([(NodeId(1), 2), (NodeId(2), 1)]).unwrap();
        assert!(format!("{:?}", Membership::new(weighted)).contains("weight: 2"));
        let joint = voters(&[1]).joint_with(&voters(&[2]), true);
        assert!(format!("{joint:?}").contains("leaves_alone: true"));
    }

    #[test]
    fn a_joint_membership_needs_a_quorum_of_both() {
        let joint = voters(&[1]).joint_with(&voters(&[1, 2, 3]), true);
        assert!(!joint.is_quorum(|id| id == NodeId(1)));
        assert!(!joint.is_quorum(|id| id != NodeId(1)));
        assert!(joint.is_quorum(|id| id <= NodeId(2)));
        assert_eq!(joint.reached(|id| id.0), Some(1));
        assert_eq!(joint.left(), voters(&[1, 2, 3]));
    }

    #[test]
    fn a_voter_that_becomes_a_learner_votes_until_the_joint_membership_is_left() {
        let target = voters(&[1, 2]).with_learners(ids(&[3])).unwrap();
        let joint = voters(&[1, 2, 3]).joint_with(&target, true);
        assert!(joint.is_voter(NodeId(3)) && !joint.is_learner(NodeId(3)));
        assert!(joint.left().is_learner(NodeId(3)) && !joint.left().is_voter(NodeId(3)));
        assert_eq!(joint.members(), ids(&[1, 2, 3]));
    }

    #[test]
    fn a_witness_votes_and_somebody_else_leads() {
        let members = voters(&[1, 2, 3]);
        let witnessed = members.with_witnesses(ids(&[3])).unwrap();
        assert!(witnessed.is_voter(NodeId(3)) && !witnessed.can_lead(NodeId(3)));
        assert_eq!(
            members.with_witnesses(ids(&[1, 2, 3])),
            Err(MembershipError::NobodyCanLead)
        );
        assert_eq!(
            members.with_witnesses(ids(&[4])),
            Err(MembershipError::WitnessDoesNotVote { id: NodeId(4) })
        );
        assert_eq!(
            members.with_learners(ids(&[2])),
            Err(MembershipError::Twice { id: NodeId(2) })
        );
        let joint = witnessed.joint_with(&voters(&[1, 2]), true);
        assert!(joint.is_witness(NodeId(3)));
        assert_eq!(joint.left(), voters(&[1, 2]));
    }
}
