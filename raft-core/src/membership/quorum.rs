//! Sets of voters, and which of them are a quorum.

use alloc::vec::Vec;
use core::cmp::Reverse;

use quorate_clocks::NodeId;

use crate::MembershipError;

/// A set of voters. More than half of its weight is a quorum.
///
/// Each part of the set is a member or a group, which is a set itself. A group counts when it has a
/// quorum of its own. So the same rule covers majorities, weights, and hierarchies such as data
/// centres (Kumar, "Hierarchical Quorum Consensus", 1991). Any two quorums of a set have a common
/// member, which Raft needs.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::QuorumSet;
///
/// let plain = QuorumSet::majority([1, 2, 3].map(NodeId))?;
/// assert!(plain.is_quorum(|id| id != NodeId(3)));
///
/// // Two of three zones, with two of three members in each.
/// let zone = |from| QuorumSet::majority((from..from + 3).map(NodeId));
/// let zones = QuorumSet::majority_of([zone(1)?, zone(4)?, zone(7)?])?;
/// assert!(zones.is_quorum(|id| [1, 2, 4, 5].map(NodeId).contains(&id)));
/// assert!(!zones.is_quorum(|id| id <= NodeId(3) || id == NodeId(4) || id == NodeId(7)));
/// # Ok::<(), quorate_raft_core::MembershipError>(())
/// ```
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct QuorumSet {
    /// Members by id, then groups by their first member.
    pub(crate) parts: Vec<Part>,
    total_weight: u64,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Part {
    pub(crate) weight: u32,
    pub(crate) who: Who,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Who {
    Member(NodeId),
    Group(QuorumSet),
}

/// Maximum nesting of groups.
pub(crate) const MAX_DEPTH: usize = 4;

/// Maximum number of members in a set or a cluster.
pub(crate) const MAX_MEMBERS: usize = 1024;

/// Up to this many parts, values are sorted without an allocation.
const SORTED: usize = 9;

impl QuorumSet {
    /// A quorum is more than half of the members.
    ///
    /// # Errors
    ///
    /// If a member is named twice, or there are more than 1,024.
    pub fn majority(members: impl IntoIterator<Item = NodeId>) -> Result<Self, MembershipError> {
        Self::weighted(members.into_iter().map(|id| (id, 1)))
    }

    /// A quorum has more than half of the weight.
    ///
    /// # Errors
    ///
    /// If a member is named twice or has weight 0, or there are more than 1,024.
    pub fn weighted(
        members: impl IntoIterator<Item = (NodeId, u32)>,
    ) -> Result<Self, MembershipError> {
        let members = members.into_iter();
        Self::of(members.map(|(id, weight)| Part {
            weight,
            who: Who::Member(id),
        }))
    }

    /// A quorum consists of quorums in more than half of the groups.
    ///
    /// # Errors
    ///
    /// If a member is in two groups, a group is empty, there are more than 1,024 members, or groups
    /// are nested more than four deep.
    pub fn majority_of(groups: impl IntoIterator<Item = Self>) -> Result<Self, MembershipError> {
        Self::weighted_of(groups.into_iter().map(|group| (group, 1)))
    }

    /// A quorum consists of quorums in groups that have more than half of the weight.
    ///
    /// # Errors
    ///
    /// Like [`majority_of`](Self::majority_of), or if a group has weight 0.
    pub fn weighted_of(
        groups: impl IntoIterator<Item = (Self, u32)>,
    ) -> Result<Self, MembershipError> {
        let groups = groups.into_iter();
        Self::of(groups.map(|(group, weight)| Part {
            weight,
            who: Who::Group(group),
        }))
    }

    /// Sorts and checks the parts.
    pub(crate) fn of(parts: impl Iterator<Item = Part>) -> Result<Self, MembershipError> {
        let mut set = Self::default();
        for part in parts {
            if part.weight == 0 || matches!(&part.who, Who::Group(group) if group.is_empty()) {
                return Err(MembershipError::NoWeight);
            }
            set.total_weight += u64::from(part.weight);
            set.parts.push(part);
            if set.parts.len() > MAX_MEMBERS {
                return Err(MembershipError::TooMany);
            }
        }
        set.parts.sort_unstable_by_key(Part::order);
        let members = set.members();
        if members.len() > MAX_MEMBERS {
            return Err(MembershipError::TooMany);
        }
        if let Some(twice) = members.windows(2).find(|pair| pair.first() == pair.last()) {
            let id = twice.first().copied().unwrap_or_default();
            return Err(MembershipError::Twice { id });
        }
        if set.depth() > MAX_DEPTH {
            return Err(MembershipError::TooDeep);
        }
        Ok(set)
    }

    /// Whether the set has no members. It then has no quorum either.
    pub const fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// True if every quorum certainly has at least two members. False means that this is unknown.
    pub(crate) fn needs_two(&self) -> bool {
        self.parts.len() > 1 && self.has_equal_weights()
    }

    /// Whether the set contains a member.
    pub fn contains(&self, id: NodeId) -> bool {
        self.parts.iter().any(|part| match &part.who {
            Who::Member(member) => *member == id,
            Who::Group(group) => group.contains(id),
        })
    }

    /// All members, including those of groups, by id.
    pub fn members(&self) -> Vec<NodeId> {
        let mut members = Vec::new();
        self.collect(&mut members);
        members.sort_unstable();
        members
    }

    fn collect(&self, members: &mut Vec<NodeId>) {
        for part in &self.parts {
            match &part.who {
                Who::Member(member) => members.push(*member),
                Who::Group(group) => group.collect(members),
            }
        }
    }

    fn has_equal_weights(&self) -> bool {
        self.total_weight == self.parts.len() as u64
    }

    fn depth(&self) -> usize {
        let parts = self.parts.iter();
        let below = parts.map(|part| match &part.who {
            Who::Member(_) => 0,
            Who::Group(group) => group.depth(),
        });
        below.max().unwrap_or(0) + 1
    }

    /// Adds a member of weight 1, unless the set contains it.
    pub(crate) fn with(self, id: NodeId) -> Result<Self, MembershipError> {
        if self.contains(id) {
            return Ok(self);
        }
        let who = Who::Member(id);
        Self::of(self.parts.into_iter().chain([Part { weight: 1, who }]))
    }

    /// Removes a member, and groups that become empty.
    pub(crate) fn without(self, id: NodeId) -> Result<Self, MembershipError> {
        let mut kept = Vec::new();
        for Part { weight, who } in self.parts {
            let who = match who {
                Who::Member(member) if member == id => continue,
                Who::Member(_) => who,
                Who::Group(group) => Who::Group(group.without(id)?),
            };
            if !matches!(&who, Who::Group(group) if group.is_empty()) {
                kept.push(Part { weight, who });
            }
        }
        Self::of(kept.into_iter())
    }

    /// Whether the sets differ by at most one voter, and all voters have equal weight. Then every
    /// quorum of one set has a common member with every quorum of the other (thesis §4.1).
    pub(crate) fn is_one_step_from(&self, other: &Self) -> bool {
        if self == other {
            return true;
        }
        let only = |one: &Self, other: &Self| {
            let members = one.members();
            members
                .into_iter()
                .filter(|&id| !other.contains(id))
                .count()
        };
        self.is_plain() && other.is_plain() && only(self, other) + only(other, self) <= 1
    }

    /// Whether the set has no groups, and every member has weight 1.
    pub(crate) fn is_plain(&self) -> bool {
        let is_plain = |part: &Part| part.weight == 1 && matches!(part.who, Who::Member(_));
        self.parts.iter().all(is_plain)
    }

    /// Whether the members for which `has` returns true are a quorum.
    pub fn is_quorum(&self, mut has: impl FnMut(NodeId) -> bool) -> bool {
        self.reached(&mut has).unwrap_or(false)
    }

    /// The greatest value that a quorum has reached, from the value of each member. `None` if the
    /// set is empty.
    ///
    /// It always looks at all members. A shortcut that trusted an earlier order has committed
    /// entries without a quorum (openraft #1802).
    pub fn reached<T: Copy + Default + Ord>(
        &self,
        mut value: impl FnMut(NodeId) -> T,
    ) -> Option<T> {
        self.reached_by(&mut value)
    }

    fn reached_by<T: Copy + Default + Ord>(
        &self,
        value: &mut impl FnMut(NodeId) -> T,
    ) -> Option<T> {
        match self.parts.len() {
            0 => None,
            count if count > SORTED => self.reached_by_many(value),
            _ if self.has_equal_weights() => self.reached_by_equals(value),
            _ => self.reached_by_few(value),
        }
    }

    #[inline(never)]
    fn reached_by_few<T: Copy + Default + Ord>(
        &self,
        value: &mut impl FnMut(NodeId) -> T,
    ) -> Option<T> {
        let mut sorted = [(T::default(), 0_u32); SORTED];
        let mut count = 0;
        for part in &self.parts {
            let Some(place) = sorted.get_mut(count) else {
                break;
            };
            *place = (part.reached_by(value)?, part.weight);
            let mut at = count;
            while at > 0
                && let Some([before, after]) = sorted.get_mut(at - 1..=at)
                && before.0 < after.0
            {
                core::mem::swap(before, after);
                at -= 1;
            }
            count += 1;
        }
        self.deciding(sorted.get(..count)?)
    }

    /// With equal weights, the result is the median.
    fn reached_by_equals<T: Copy + Default + Ord>(
        &self,
        value: &mut impl FnMut(NodeId) -> T,
    ) -> Option<T> {
        if let [one, two, three] = self.parts.as_slice() {
            let one = one.reached_by(value)?;
            let two = two.reached_by(value)?;
            let three = three.reached_by(value)?;
            return Some(one.min(two).max(one.max(two).min(three)));
        }
        let decides = self.parts.len() / 2;
        // Sort only the greater half.
        let mut sorted = [T::default(); SORTED / 2 + 1];
        let sorted = sorted.get_mut(..=decides)?;
        for (count, part) in self.parts.iter().enumerate() {
            let mut value = part.reached_by(value)?;
            for (at, place) in sorted.iter_mut().enumerate() {
                if at == count {
                    *place = value;
                    break;
                }
                if *place < value {
                    core::mem::swap(place, &mut value);
                }
            }
        }
        sorted.last().copied()
    }

    #[inline(never)]
    fn reached_by_many<T: Copy + Default + Ord>(
        &self,
        value: &mut impl FnMut(NodeId) -> T,
    ) -> Option<T> {
        let parts = self.parts.iter();
        let of_part = |part: &Part| Some((part.reached_by(value)?, part.weight));
        self.deciding_unsorted(parts.map(of_part).collect::<Option<_>>()?)
    }

    /// A function of its own, so that the sorting algorithm is compiled once for each `T`, not for
    /// each caller.
    fn deciding_unsorted<T: Copy + Ord>(&self, mut values: Vec<(T, u32)>) -> Option<T> {
        values.sort_unstable_by_key(|&(value, _)| Reverse(value));
        self.deciding(&values)
    }

    /// The first of the descending values at which more than half of the weight is reached.
    fn deciding<T: Copy>(&self, descending: &[(T, u32)]) -> Option<T> {
        let mut weight = 0;
        let decides = |&&(_, part): &&(T, u32)| {
            weight += u64::from(part);
            weight > self.total_weight / 2
        };
        descending.iter().find(decides).map(|&(value, _)| value)
    }
}

impl Part {
    fn reached_by<T: Copy + Default + Ord>(
        &self,
        value: &mut impl FnMut(NodeId) -> T,
    ) -> Option<T> {
        match &self.who {
            Who::Member(member) => Some(value(*member)),
            Who::Group(group) => group.reached_by(value),
        }
    }

    /// The sort key: members come before groups, and each kind is sorted by its first id.
    fn order(&self) -> (bool, NodeId) {
        match &self.who {
            Who::Member(member) => (false, *member),
            Who::Group(group) => (true, group.members().first().copied().unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests;
