//! The memberships along the log.

use alloc::collections::VecDeque;

use quorate_clocks::NodeId;

use crate::{Index, Membership};

/// The memberships that the log contains, each with the index of its entry.
///
/// A membership takes effect when its entry is *appended*, not when it is committed or applied
/// (thesis §4.1). If it took effect when it is applied, a member could win an election with the
/// votes of an old membership after a newer one was committed (etcd #7280), and a cluster could get
/// stuck when the members that know of the commit lack the votes (etcd #12359). So when an entry is
/// removed from the log, its membership must go too.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Members {
    /// All but the newest, by ascending index.
    older: VecDeque<MembershipAt>,
    newest: MembershipAt,
    /// Whether `newest` has changed since the last [`take_changed`](Self::take_changed).
    has_changed: bool,
}

crate::saved::saved!(struct Members {
    older, newest, has_changed
});

/// A membership, and the index of the entry that set it.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct MembershipAt {
    pub(crate) index: Index,
    pub(crate) membership: Membership,
}

crate::saved::saved!(struct MembershipAt {
    index, membership
});

impl Members {
    pub(crate) const fn new(from: Index, membership: Membership) -> Self {
        Self::resume(
            VecDeque::new(),
            MembershipAt {
                index: from,
                membership,
            },
        )
    }

    pub(crate) const fn resume(older: VecDeque<MembershipAt>, newest: MembershipAt) -> Self {
        Self {
            older,
            newest,
            has_changed: false,
        }
    }

    /// All memberships, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &MembershipAt> {
        self.older.iter().chain([&self.newest])
    }

    pub(crate) const fn current(&self) -> &Membership {
        &self.newest.membership
    }

    /// The entry that set the current membership; zero for the initial members.
    pub(crate) const fn index(&self) -> Index {
        self.newest.index
    }

    /// The entry that gave the current members their rights. Later ones only recorded disks and
    /// addresses.
    pub(crate) fn changed_at(&self) -> Index {
        let same = self.older.iter().rev();
        let same = same.take_while(|it| it.membership == self.newest.membership);
        same.last().map_or(self.newest.index, |it| it.index)
    }

    /// The entry since which a node is a member without interruption, as far as the log shows it.
    pub(crate) fn member_since(&self, id: NodeId) -> Index {
        let older = self.older.iter().rev();
        let with = older.take_while(|it| it.membership.contains(id));
        with.last().map_or(self.newest.index, |it| it.index)
    }

    /// Whether an entry after `before`, and up to `last`, has removed this member.
    pub(crate) fn removes(&self, id: NodeId, before: Index, last: Index) -> bool {
        let mut steps = self.iter().zip(self.iter().skip(1));
        steps.any(|(old, new)| {
            new.index > before
                && new.index <= last
                && old.membership.contains(id)
                && !new.membership.contains(id)
        })
    }

    /// The first index at which the membership is known.
    pub(crate) fn known_from(&self) -> Index {
        let mut known = self.iter().filter(|it| is_known(&it.membership));
        known.next().map_or(self.newest.index, |it| it.index)
    }

    /// Whether a member is a witness, or was one when it was last a member. Then it holds no
    /// commands.
    #[inline(never)]
    pub(crate) fn has_witness(&self, id: NodeId) -> bool {
        // A fast path: a driver calls this in each turn, and most logs have one membership.
        if self.older.is_empty() {
            return self.current().is_witness(id);
        }
        let mut memberships = self.since(Index::ZERO);
        let last = memberships.find(|membership| membership.contains(id));
        last.is_some_and(|membership| membership.is_witness(id))
    }

    /// This list has every membership after the returned index.
    pub(crate) fn listed_after(&self) -> Index {
        self.older.front().unwrap_or(&self.newest).index
    }

    /// The first membership whose entry is at or after `index`.
    pub(crate) fn next_from(&self, index: Index) -> Option<&MembershipAt> {
        let before = self.older.partition_point(|it| it.index < index);
        let newest = Some(&self.newest).filter(|it| it.index >= index);
        self.older.get(before).or(newest)
    }

    /// Adds the membership of an appended entry.
    pub(crate) fn push(&mut self, index: Index, membership: Membership) {
        let before = core::mem::replace(&mut self.newest, MembershipAt { index, membership });
        self.older.push_back(before);
        self.has_changed = true;
    }

    /// Replaces or inserts the membership of an entry anywhere in the log.
    pub(crate) fn set(&mut self, index: Index, membership: Membership) {
        if index > self.newest.index {
            self.push(index, membership);
        } else if index == self.newest.index {
            self.newest.membership = membership;
            self.has_changed = true;
        } else {
            match self.older.binary_search_by_key(&index, |it| it.index) {
                Ok(at) => self.older[at].membership = membership,
                Err(at) => self.older.insert(at, MembershipAt { index, membership }),
            }
        }
    }

    /// Replaces everything by the membership of a snapshot.
    pub(crate) fn reset(&mut self, index: Index, membership: Membership) {
        self.older.clear();
        self.has_changed |= !self.newest.membership.is_identical(&membership);
        self.newest = MembershipAt { index, membership };
    }

    /// Whether the current membership has changed since the last call.
    pub(crate) const fn take_changed(&mut self) -> bool {
        core::mem::replace(&mut self.has_changed, false)
    }

    /// The membership at an entry, if known.
    pub(crate) fn at(&self, index: Index) -> Option<&Membership> {
        let membership = if self.newest.index <= index {
            &self.newest.membership
        } else {
            let until = self.older.partition_point(|it| it.index <= index);
            &self.older.get(until.checked_sub(1)?)?.membership
        };
        Some(membership).filter(|members| is_known(members))
    }

    /// The membership at an entry and all later ones, the newest first.
    pub(crate) fn since(&self, index: Index) -> impl Iterator<Item = &Membership> {
        let first = if self.newest.index <= index {
            self.older.len()
        } else {
            let until = self.older.partition_point(|it| it.index <= index);
            until.saturating_sub(1)
        };
        let older = self.older.range(first..).rev();
        core::iter::once(&self.newest.membership).chain(older.map(|it| &it.membership))
    }

    /// Removes the memberships of the entry at `from` and of all later ones.
    pub(crate) fn truncate(&mut self, from: Index) {
        while self.newest.index >= from
            && let Some(before) = self.older.pop_back()
        {
            self.newest = before;
            self.has_changed = true;
        }
    }

    /// Removes the memberships that are needed only for entries before `index`.
    pub(crate) fn forget_before(&mut self, index: Index) {
        let next =
            |older: &VecDeque<MembershipAt>, newest| older.get(1).map_or(newest, |it| it.index);
        while !self.older.is_empty() && next(&self.older, self.newest.index) <= index {
            self.older.pop_front();
        }
    }
}

/// A member that joins later starts with an empty membership, because it does not know the
/// initial members.
fn is_known(membership: &Membership) -> bool {
    !membership.members().is_empty()
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn alone(id: u64) -> Membership {
        Membership::of_voters([NodeId(id)]).unwrap()
    }

    fn members() -> Members {
        let mut members = Members::new(Index::ZERO, alone(0));
        for index in [5, 9] {
            members.push(Index(index), alone(index));
        }
        members
    }

    #[test]
    fn each_membership_counts_from_its_entry_to_the_next() {
        let members = members();
        for (index, expected) in [(0, 0), (4, 0), (5, 5), (8, 5), (9, 9), (99, 9)] {
            assert_eq!(members.at(Index(index)), Some(&alone(expected)));
        }
    }

    #[test]
    fn a_joining_member_does_not_know_the_founders() {
        let mut members = Members::new(Index::ZERO, Membership::default());
        assert_eq!(members.at(Index(7)), None);
        members.push(Index(5), alone(5));
        assert_eq!(members.at(Index(4)), None);
        assert_eq!(members.at(Index(5)), Some(&alone(5)));
        assert_eq!(members.known_from(), Index(5));
    }

    #[test]
    fn removing_an_entry_restores_the_membership_before_it() {
        for (from, expected) in [(10, 9), (9, 5), (6, 5), (5, 0), (1, 0)] {
            let mut members = members();
            members.truncate(Index(from));
            assert_eq!(
                (members.current(), members.index()),
                (&alone(expected), Index(expected))
            );
        }
    }

    #[test]
    fn since_lists_the_membership_at_an_entry_and_all_later_ones() {
        let members = members();
        for (index, expected) in [
            (0, &[9, 5, 0][..]),
            (4, &[9, 5, 0]),
            (5, &[9, 5]),
            (8, &[9, 5]),
            (9, &[9]),
        ] {
            let since = members.since(Index(index)).cloned().collect::<Vec<_>>();
            let expected = expected.iter().map(|&id| alone(id)).collect::<Vec<_>>();
            assert_eq!(since, expected, "{index}");
        }
    }

    #[test]
    fn a_removed_witness_still_counts_as_one() {
        let [one, two, three] = [1, 2, 3].map(NodeId);
        let witnessed = Membership::of_voters([one, two]).unwrap();
        let mut members = Members::new(Index::ZERO, witnessed.with_witnesses([two]).unwrap());
        members.push(Index(5), alone(1));
        assert!(members.has_witness(two));
        assert!(!members.has_witness(one) && !members.has_witness(three));
    }

    #[test]
    fn a_new_record_changes_no_rights() {
        let mut members = members();
        assert_eq!(members.changed_at(), Index(9));
        let removed = alloc::vec![NodeId(7)];
        let records = crate::membership::Records {
            removed,
            ..Default::default()
        };
        members.push(Index(11), alone(9).with_records(records));
        assert_eq!(
            (members.index(), members.changed_at()),
            (Index(11), Index(9))
        );
    }

    #[test]
    fn memberships_before_the_log_are_forgotten() {
        for (before, oldest) in [(4, 0), (5, 5), (8, 5), (9, 9), (99, 9)] {
            let mut members = members();
            members.forget_before(Index(before));
            assert_eq!(members.at(Index(before)), Some(&alone(oldest)));
            let older = oldest
                .checked_sub(1)
                .and_then(|index| members.at(Index(index)));
            assert_eq!(older, None);
            assert_eq!(members.current(), &alone(9));
        }
    }
}
