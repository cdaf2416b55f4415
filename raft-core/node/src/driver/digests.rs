//! Finds members whose state differs, although they applied the same commands.
//!
//! Each member tells the leader the digest of its state at the same indexes. The digests are not in
//! the log, so a member that was down does not repeat a comparison.
//!
//! A digest of index 0 tells the version of a member's state machine, and its last applied entry in
//! place of the digest. A follower answers such a digest with its own.

use std::collections::VecDeque;
use std::collections::btree_map::{BTreeMap, Entry};
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{DiskId, Index, Message, Raft, Role, StateDigest};
use quorate_transport::{Lane, Refused, Transmit};

use super::marks::{HAS_MARK, Marks, VERDICT};
use super::{Driver, MemberState};
use crate::Replicated;

/// The number of digests to keep, for members that are ahead or behind.
const MAX_KEPT: usize = 64;

/// How often a follower tells the leader its version. A message may be lost.
const TELL_VERSION_EVERY: Duration = Duration::from_secs(1);

/// A member and its disk. Findings about a member end when it gets another disk.
pub(super) type Seat = (NodeId, Option<DiskId>);

#[derive(Default)]
pub(super) struct Digests {
    /// This member's digests, ascending by index.
    own: VecDeque<StateDigest>,
    /// The digests that this leader has compared, with its own, at the indexes in `own`.
    compared: BTreeMap<Index, BTreeMap<Seat, u64>>,
    pub(super) marks: Marks,
    /// Digests of other members, at indexes that this member has not reached.
    ahead: VecDeque<(NodeId, StateDigest)>,
    /// The first index at which a member differed from this leader.
    diverged: BTreeMap<Seat, Index>,
    /// The versions that members have told this leader.
    versions: BTreeMap<NodeId, u32>,
    /// When this follower last told its version to the leader.
    told_version_at: Option<Instant>,
}

/// The result of a comparison.
#[derive(Debug, Eq, PartialEq)]
enum Found {
    Equal,
    Different,
    /// This member has not applied the entry yet.
    Ahead,
    /// The versions differ, or this member's own digest is forgotten.
    Incomparable,
}

impl Digests {
    pub(super) fn with_mark(mark: Index) -> Box<Self> {
        Box::new(Self {
            marks: Marks::with_own(mark),
            ..Self::default()
        })
    }

    /// Only a leader lists other members, and only current ones. So the alert ends when the member
    /// is replaced.
    pub(super) fn diverged(&self, raft: &Raft) -> Vec<(NodeId, Index)> {
        if self.diverged.is_empty() && self.marks.is_empty() {
            return Vec::new();
        }
        let is_current = |of: Seat| raft.membership().contains(of.0) && of == seat(raft, of.0);
        let differing = self.diverged.iter().map(|(seat, index)| (*seat, *index));
        let others = differing.chain(self.marks.of_others());
        let others = others.filter(|(of, _)| raft.role() == Role::Leader && is_current(*of));
        let mut listed = BTreeMap::from_iter(others.map(|((id, _), index)| (id, index)));
        listed.extend(self.marks.own.map(|mark| (raft.config().id, mark)));
        Vec::from_iter(listed)
    }

    pub(super) fn forget_differences(&mut self) {
        self.diverged.clear();
        self.compared.clear();
    }

    pub(super) fn forget_difference_of(&mut self, seat: Seat) {
        self.diverged.remove(&seat);
        for digests in self.compared.values_mut() {
            digests.remove(&seat);
        }
    }

    pub(super) fn versions(&self) -> Vec<(NodeId, u32)> {
        let versions = self.versions.iter();
        versions.map(|(id, version)| (*id, *version)).collect()
    }

    /// Call it when the leader changes: the followers tell the new one their versions and marks.
    pub(super) fn forget_followers(&mut self) {
        self.versions.clear();
        self.compared.clear();
        self.marks.forget_others();
        self.told_version_at = None;
    }

    fn add(&mut self, own: StateDigest) {
        // After a snapshot, the indexes may begin again.
        self.own.retain(|earlier| earlier.index < own.index);
        self.own.push_back(own);
        if self.own.len() > MAX_KEPT {
            self.own.pop_front();
        }
        let earlier = self.own[0].index..own.index;
        self.compared.retain(|index, _| earlier.contains(index));
    }

    fn compare(&self, theirs: &StateDigest) -> Found {
        let newest = self.own.back().map_or(Index::ZERO, |own| own.index);
        let own = self.own.iter().find(|own| own.index == theirs.index);
        match own {
            None if theirs.index > newest => Found::Ahead,
            Some(own) if own.version == theirs.version && own.digest == theirs.digest => {
                Found::Equal
            }
            Some(own) if own.version == theirs.version => Found::Different,
            _ => Found::Incomparable,
        }
    }
}

pub(super) fn seat(raft: &Raft, id: NodeId) -> Seat {
    (id, raft.membership().contact(id).and_then(|it| it.disk))
}

impl<S: Replicated> MemberState<S> {
    pub(super) fn digests(&mut self) -> &mut Digests {
        self.digests.get_or_insert_default()
    }

    pub(super) fn needs_turns_for_mark(&self) -> bool {
        (self.digests.as_ref()).is_some_and(|digests| digests.marks.needs_turns())
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// Sends the digest of this member to the leader, or compares it as the leader.
    pub(super) fn tell_digest(&mut self, index: Index, digest: u64) {
        let own = StateDigest {
            index,
            version: self.common.options.state_version,
            digest,
        };
        self.member.digests().add(own);
        if self.raft.role() != Role::Leader {
            self.member.digests().ahead.clear();
            self.member.digests().diverged.clear();
            self.send_digest(self.raft.leader(), own);
            return;
        }
        for (from, theirs) in std::mem::take(&mut self.member.digests().ahead) {
            self.compare_digest(from, theirs);
        }
    }

    /// Tells the leader the version of this follower, unless it is 0: the leader assumes 0 by
    /// default. A marked member also acts on its mark.
    pub(super) fn tend_digests(&mut self) {
        if self.common.options.state_version == 0 {
            return;
        }
        if self.member.needs_turns_for_mark() {
            self.tend_mark();
        }
        if self.raft.role() == Role::Leader {
            return;
        }
        let told_at = self.member.digests().told_version_at;
        if told_at.is_some_and(|at| self.now.since(at) < TELL_VERSION_EVERY) {
            return;
        }
        if self.raft.leader().is_some_and(|to| self.tell_version(to)) {
            self.member.digests().told_version_at = Some(self.now);
        }
    }

    pub(super) fn tell_version(&mut self, to: NodeId) -> bool {
        if self.raft.role() != Role::Leader && self.member.needs_turns_for_mark() {
            self.tell_mark(to);
        }
        let version = StateDigest {
            index: Index::ZERO,
            version: self.common.options.state_version,
            digest: self.member.apply.applied.0,
        };
        self.send_digest(Some(to), version)
    }

    /// Returns whether the member can be reached. A lost digest is not resent.
    pub(super) fn send_digest(&mut self, to: Option<NodeId>, digest: StateDigest) -> bool {
        let Some(to) = to.filter(|to| self.raft.reaches(*to)) else {
            return false;
        };
        let lane = Lane::Urgent;
        let message = self.raft.seal(to, Message::Digest(digest));
        if let Err(Refused::Unreachable(_)) =
            self.outlet.send(Transmit { to, lane, message }, self.now)
        {
            self.raft.handle_unreachable(to, self.now);
        }
        true
    }

    pub(super) fn handle_digest(&mut self, from: NodeId, theirs: StateDigest) {
        if self.raft.role() != Role::Leader {
            match theirs.index {
                _ if self.raft.leader() != Some(from) => {}
                Index::ZERO => _ = self.tell_version(from),
                VERDICT => self.take_verdict(Index(theirs.digest)),
                _ => {}
            }
            return;
        }
        self.member.digests().versions.insert(from, theirs.version);
        match theirs.index {
            Index::ZERO => {
                self.review_mark_of(from, Index(theirs.digest));
                self.compare_applied(from, Index(theirs.digest));
            }
            HAS_MARK => self.take_mark_of(from, Index(theirs.digest)),
            // It is from a former leader.
            VERDICT => {}
            _ => self.compare_digest(from, theirs),
        }
    }

    fn compare_digest(&mut self, from: NodeId, theirs: StateDigest) {
        let digests = self.member.digests.get_or_insert_default();
        let found = digests.compare(&theirs);
        match found {
            Found::Ahead => {
                digests.ahead.push_back((from, theirs));
                if digests.ahead.len() > MAX_KEPT {
                    digests.ahead.pop_front();
                    self.member.counters.digests_skipped += 1;
                }
            }
            Found::Incomparable => self.member.counters.digests_skipped += 1,
            Found::Equal => {
                self.member.counters.digests_compared += 1;
                // It has received a snapshot.
                if !self.common.options.keeps_diverged {
                    digests.diverged.remove(&seat(self.raft, from));
                }
            }
            Found::Different => {
                self.member.counters.digests_compared += 1;
                // All sound members differ from a marked leader.
                if digests.marks.own.is_none()
                    && let Entry::Vacant(first) = digests.diverged.entry(seat(self.raft, from))
                {
                    first.insert(theirs.index);
                    tracing::error!(
                        id = self.member.id.0,
                        member = from.0,
                        index = theirs.index.0,
                        digest_every = self.common.options.digest_every,
                        "the state of this member differs from the leader's: a command had \
                         another result there, at this index or up to digest_every before. See \
                         NodeStatus::diverged"
                    );
                }
            }
        }
        if self.common.options.marks_diverged && matches!(found, Found::Equal | Found::Different) {
            self.count_vote(from, theirs);
        }
    }

    /// Judges the members as soon as the digests at one index differ.
    fn count_vote(&mut self, from: NodeId, theirs: StateDigest) {
        let own_seat = seat(self.raft, self.member.id);
        let Digests { own, compared, .. } = self.member.digests();
        let own = own.iter().find(|own| own.index == theirs.index);
        let digests = compared.entry(theirs.index).or_default();
        digests.extend(own.map(|own| (own_seat, own.digest)));
        digests.insert(seat(self.raft, from), theirs.digest);
        digests.retain(|of, _| *of == seat(self.raft, of.0));
        if digests.values().any(|digest| *digest != theirs.digest) {
            let digests = BTreeMap::from_iter(digests.iter().map(|(of, digest)| (of.0, *digest)));
            self.judge(theirs.index, &digests);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64, version: u32, digest: u64) -> StateDigest {
        StateDigest {
            index: Index(index),
            version,
            digest,
        }
    }

    #[test]
    fn only_equal_indexes_and_versions_are_compared() {
        let mut digests = Digests::default();
        assert_eq!(digests.compare(&at(10, 0, 1)), Found::Ahead);
        digests.add(at(10, 0, 1));
        digests.add(at(20, 1, 2));
        assert_eq!(digests.compare(&at(10, 0, 1)), Found::Equal);
        assert_eq!(digests.compare(&at(10, 0, 2)), Found::Different);
        assert_eq!(digests.compare(&at(20, 0, 3)), Found::Incomparable);
        assert_eq!(digests.compare(&at(15, 1, 2)), Found::Incomparable);
        assert_eq!(digests.compare(&at(30, 1, 2)), Found::Ahead);
        for index in 3..100 {
            digests.add(at(index * 10, 1, 2));
        }
        assert_eq!(digests.own.len(), MAX_KEPT);
        assert_eq!(digests.compare(&at(10, 0, 2)), Found::Incomparable);
    }
}
