//! Requests to change the members.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::NodeId;

use crate::membership::Records;
use crate::membership::sorted;
use crate::{Index, Membership, MembershipError, QuorumSet};

/// A request to change the members, for
/// [`Raft::change_membership`](crate::Raft::change_membership).
///
/// [`Raft::change`](crate::Raft::change) starts one from the current members. The request fails if
/// they change in between. So if two operators each remove one of three members, only the first
/// succeeds.
///
/// A removed id can be added again, on an empty disk. With [identities](crate::admission), the
/// first disk that answers gets its seat, so stop the earlier member before. Without them, Raft
/// cannot tell the two members apart: give each new member a new id.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::{Index, Membership, MembershipChange};
///
/// let members = Membership::of_voters([1, 2, 3].map(NodeId))?;
/// let change = MembershipChange::of(Index(7), &members)
///     .learner(NodeId(4))
///     .remove(NodeId(3));
/// assert_eq!(change.target()?.to_string(), "voters n1 n2, learners n4");
/// # Ok::<(), quorate_raft_core::MembershipError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MembershipChange {
    base: Index,
    voters: Result<QuorumSet, MembershipError>,
    learners: Vec<NodeId>,
    /// The witnesses, and those learners that become read replicas. One list keeps the format of
    /// recordings.
    special: Vec<NodeId>,
    transition: Transition,
    even_if_behind: bool,
    /// The address for members and the one for clients.
    addresses: BTreeMap<NodeId, (String, String)>,
}

/// How a cluster moves from the old voters to the new ones.
///
/// While the membership is joint (Raft §6), every decision needs a quorum of the old and of the new
/// voters.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Transition {
    /// One step if at most one voter of equal weight is added or removed (thesis §4.1); otherwise
    /// [`Joint`](Self::Joint).
    #[default]
    Shortest,
    /// Through a joint membership, which the leader leaves when it is committed.
    Joint,
    /// Into a joint membership that stays until [`Raft::leave_joint`](crate::Raft::leave_joint).
    /// Use it to watch the new members before the old ones leave.
    JointUntilLeft,
}

crate::saved::saved!(enum Transition {
    0 => Shortest,
    1 => Joint,
    2 => JointUntilLeft,
});

crate::saved::saved!(struct MembershipChange {
    base, voters, learners, special, transition, even_if_behind, addresses
});

impl MembershipChange {
    /// An empty change of `membership`, which the entry at `base` has set.
    pub fn of(base: Index, membership: &Membership) -> Self {
        Self {
            base,
            voters: Ok(membership.voters().clone()),
            learners: membership.learners().to_vec(),
            special: membership.witnesses().to_vec(),
            transition: Transition::default(),
            even_if_behind: false,
            addresses: BTreeMap::new(),
        }
    }

    /// Makes a member a voter of weight 1.
    ///
    /// First add it as a learner. It must have caught up with the log, except for
    /// [`max_promotion_lag`](crate::Config::max_promotion_lag) entries.
    #[must_use]
    pub fn voter(self, id: NodeId) -> Self {
        let mut change = self.without_learner(id);
        change.voters = change.voters.and_then(|voters| voters.with(id));
        change
    }

    /// Adds a witness: a voter that holds no commands. A member of another kind cannot become one.
    ///
    /// The node gets entries without their commands even if the change fails. Empty its disk before
    /// you add it in another role.
    #[must_use]
    pub fn witness(self, id: NodeId) -> Self {
        let mut change = self.voter(id);
        change.special.push(id);
        change
    }

    /// Adds a learner, or makes a voter a learner.
    #[must_use]
    pub fn learner(self, id: NodeId) -> Self {
        let mut change = self.remove(id);
        change.learners.push(id);
        change
    }

    /// Like [`learner`](Self::learner), and records that the member should stay a learner, until a
    /// change makes it a voter or removes it. Raft promotes nobody by itself, so the record is for
    /// the code that does: see [`Membership::is_read_replica`].
    #[must_use]
    pub fn read_replica(self, id: NodeId) -> Self {
        let mut change = self.learner(id);
        change.special.push(id);
        change
    }

    /// Sets the address at which the other members reach this one, such as `host:port`. The
    /// membership records it, so that all members know it. At most 255 bytes.
    ///
    /// A member also tells its own address, so this is only needed for one that does not know the
    /// others yet.
    #[must_use]
    pub fn at(mut self, id: NodeId, address: impl Into<String>) -> Self {
        self.addresses.entry(id).or_default().0 = address.into();
        self
    }

    /// Sets the address at which clients reach this member. Raft does not use it. At most 255
    /// bytes.
    #[must_use]
    pub fn clients_at(mut self, id: NodeId, address: impl Into<String>) -> Self {
        self.addresses.entry(id).or_default().1 = address.into();
        self
    }

    /// Removes a member of any kind.
    #[must_use]
    pub fn remove(self, id: NodeId) -> Self {
        let mut change = self.without_learner(id);
        change.special.retain(|&special| special != id);
        change.voters = change.voters.and_then(|voters| voters.without(id));
        change
    }

    /// Replaces all voters. Learners among the new voters become voters.
    #[must_use]
    pub fn voters(mut self, voters: QuorumSet) -> Self {
        // A read replica must not become a voter, and a witness must stay one.
        let learners = &self.learners;
        (self.special).retain(|id| learners.contains(id) != voters.contains(*id));
        self.learners.retain(|&learner| !voters.contains(learner));
        self.voters = Ok(voters);
        self
    }

    /// Sets how the cluster moves to the new voters. Default: [`Transition::Shortest`].
    #[must_use]
    pub const fn through(mut self, transition: Transition) -> Self {
        self.transition = transition;
        self
    }

    /// Accepts new voters that have not caught up.
    ///
    /// Until they have, the cluster tolerates fewer failures than its size suggests, or none. With
    /// [identities](crate::admission), a new voter counts once a leader has seated it. If the new
    /// quorum needs it, start it first: a cluster that loses its leader earlier needs a recovery.
    #[must_use]
    pub const fn even_if_behind(mut self) -> Self {
        self.even_if_behind = true;
        self
    }

    /// The members after the change.
    ///
    /// # Errors
    ///
    /// If that membership is invalid, or an address is too long.
    pub fn target(&self) -> Result<Membership, MembershipError> {
        let is_long = |address: &String| address.len() > Records::MAX_ADDRESS_BYTES;
        let mut addresses = self.addresses.iter();
        if let Some((&id, _)) = addresses.find(|(_, (one, two))| is_long(one) || is_long(two)) {
            return Err(MembershipError::LongAddress { id });
        }
        let mut witnesses = self.special.clone();
        witnesses.retain(|id| !self.learners.contains(id));
        Membership::from_parts(
            self.voters.clone()?,
            None,
            false,
            sorted(self.learners.clone()),
            sorted(witnesses),
        )
    }

    /// The entry that set the members before the change; zero for the initial members.
    pub const fn base(&self) -> Index {
        self.base
    }

    pub(crate) const fn transition(&self) -> Transition {
        self.transition
    }

    /// The addresses that this change sets: for members, and for clients. Empty ones stay as they
    /// are.
    pub const fn addresses(&self) -> &BTreeMap<NodeId, (String, String)> {
        &self.addresses
    }

    pub(crate) const fn needs_caught_up_voters(&self) -> bool {
        !self.even_if_behind
    }

    /// The learners that this change makes read replicas.
    pub(crate) fn read_replicas(&self) -> impl Iterator<Item = NodeId> {
        let special = self.special.iter().copied();
        special.filter(|id| self.learners.contains(id))
    }

    fn without_learner(mut self, id: NodeId) -> Self {
        if self.learners.contains(&id) {
            self.special.retain(|&special| special != id);
        }
        self.learners.retain(|&learner| learner != id);
        self
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn the_last_role_of_a_member_counts() {
        let [one, nine] = [1, 9].map(NodeId);
        let change = MembershipChange::of(Index(1), &members()).read_replica(one);
        let change = change.read_replica(nine);
        let all_vote = QuorumSet::majority([one, nine]).unwrap();
        for (change, replicas) in [
            (change.clone(), &[one, nine][..]),
            (change.clone().voter(one), &[nine]),
            (change.clone().remove(nine), &[one]),
            (change.voters(all_vote), &[]),
        ] {
            assert_eq!(Vec::from_iter(change.read_replicas()), replicas);
            let target = change.target().unwrap();
            assert!(replicas.iter().all(|id| target.is_learner(*id)));
            assert!(!target.is_witness(one) && !target.is_witness(nine));
        }
    }

    fn members() -> Membership {
        let voters = [1, 2, 3].map(NodeId);
        Membership::of_voters(voters)
            .unwrap()
            .with_learners([NodeId(4)])
            .unwrap()
    }

    fn change() -> MembershipChange {
        MembershipChange::of(Index(0), &members())
    }

    #[test]
    fn changes_produce_the_requested_members() {
        let text = |change: MembershipChange| change.target().unwrap().to_string();
        assert_eq!(text(change().voter(NodeId(4))), "voters n1 n2 n3 n4");
        assert_eq!(
            text(change().learner(NodeId(1))),
            "voters n2 n3, learners n1 n4"
        );
        assert_eq!(
            text(
                change()
                    .witness(NodeId(9))
                    .remove(NodeId(2))
                    .remove(NodeId(4))
            ),
            "voters n1 n3 n9, witnesses n9"
        );
        assert_eq!(
            change().voter(NodeId(2)).remove(NodeId(77)).target(),
            Ok(members())
        );
        let weighted = QuorumSet::weighted([(NodeId(4), 5), (NodeId(1), 1)]).unwrap();
        assert_eq!(text(change().voters(weighted)), "voters n1 n4");
    }

    #[test]
    fn removing_a_member_removes_it_from_its_group() {
        let group = |ids: &[u64]| QuorumSet::majority(ids.iter().copied().map(NodeId)).unwrap();
        let set = QuorumSet::majority_of([group(&[1, 2]), group(&[3])]).unwrap();
        let members = Membership::new(set);
        let change = MembershipChange::of(Index(0), &members).remove(NodeId(3));
        let left = QuorumSet::majority_of([group(&[1, 2])]).unwrap();
        assert_eq!(change.target().unwrap().voters(), &left);
    }
}
