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

use super::{Driver, MemberState};
use crate::Replicated;

/// The number of digests to keep, for members that are ahead or behind.
const MAX_KEPT: usize = 64;

/// How often a follower tells the leader its version. A message may be lost.
const TELL_VERSION_EVERY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Digests {
    /// This member's digests, ascending by index.
    own: VecDeque<StateDigest>,
    /// Digests of other members, at indexes that this member has not reached.
    ahead: VecDeque<(NodeId, StateDigest)>,
    /// The first index at which a member differed, by the member and its disk.
    diverged: BTreeMap<(NodeId, Option<DiskId>), Index>,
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
    /// The versions differ, or the own digest is forgotten.
    Incomparable,
}

impl Digests {
    /// Only a leader lists members, and only current ones. So the alarm ends when the member is
    /// replaced.
    pub(super) fn diverged(&self, raft: &Raft) -> Vec<(NodeId, Index)> {
        let is_listed = |id| raft.role() == Role::Leader && raft.membership().contains(id);
        let diverged = self
            .diverged
            .iter()
            .filter(|(of, _)| is_listed(of.0) && **of == seat(raft, of.0));
        diverged.map(|((id, _), index)| (*id, *index)).collect()
    }

    pub(super) fn versions(&self) -> Vec<(NodeId, u32)> {
        let versions = self.versions.iter();
        versions.map(|(id, version)| (*id, *version)).collect()
    }

    /// Call it when the leader changes: the followers must tell the new one their versions again.
    pub(super) fn forget_versions(&mut self) {
        self.versions.clear();
        self.told_version_at = None;
    }

    fn add(&mut self, own: StateDigest) {
        // After a snapshot, the indexes may begin again.
        self.own.retain(|earlier| earlier.index < own.index);
        self.own.push_back(own);
        if self.own.len() > MAX_KEPT {
            self.own.pop_front();
        }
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

fn seat(raft: &Raft, id: NodeId) -> (NodeId, Option<DiskId>) {
    (id, raft.membership().contact(id).and_then(|it| it.disk))
}

impl<S: Replicated> MemberState<S> {
    fn digests(&mut self) -> &mut Digests {
        self.digests.get_or_insert_default()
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
    /// default.
    pub(super) fn tell_version_when_due(&mut self) {
        let version = self.common.options.state_version;
        if version == 0 || self.raft.role() == Role::Leader {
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
        let version = StateDigest {
            index: Index::ZERO,
            version: self.common.options.state_version,
            digest: self.member.apply.applied.0,
        };
        self.send_digest(Some(to), version)
    }

    /// Returns whether the member can be reached. A lost digest is not resent.
    fn send_digest(&mut self, to: Option<NodeId>, digest: StateDigest) -> bool {
        let Some(to) = to.filter(|to| self.raft.reaches(*to)) else {
            return false;
        };
        let (lane, message) = (Lane::Urgent, self.raft.seal(to, Message::Digest(digest)));
        if let Err(Refused::Unreachable(_)) =
            self.outlet.send(Transmit { to, lane, message }, self.now)
        {
            self.raft.handle_unreachable(to, self.now);
        }
        true
    }

    pub(super) fn handle_digest(&mut self, from: NodeId, theirs: StateDigest) {
        if self.raft.role() != Role::Leader {
            if theirs.index == Index::ZERO && self.raft.leader() == Some(from) {
                self.tell_version(from);
            }
            return;
        }
        self.member.digests().versions.insert(from, theirs.version);
        if theirs.index == Index::ZERO {
            self.compare_applied(from, Index(theirs.digest));
        } else {
            self.compare_digest(from, theirs);
        }
    }

    fn compare_digest(&mut self, from: NodeId, theirs: StateDigest) {
        let digests = self.member.digests.get_or_insert_default();
        match digests.compare(&theirs) {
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
                if let Entry::Vacant(first) = digests.diverged.entry(seat(self.raft, from)) {
                    first.insert(theirs.index);
                    tracing::error!(
                        id = self.member.id.0,
                        member = from.0,
                        index = theirs.index.0,
                        digest_every = self.common.options.digest_every,
                        "the state of this member differs from the leader's: a command had another result there, at this index or up to \
                         digest_every before. See NodeStatus::diverged"
                    );
                }
            }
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
