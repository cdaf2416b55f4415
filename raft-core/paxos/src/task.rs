//! What a proposer remembers while it works on a key.

use alloc::collections::VecDeque;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;

use crate::members::MemberSet;
use crate::{Ballot, Body, Change, Expected, Listed, Members, Outcome, Read, Ticket};

/// The operations of this node on one key. One is under way, and the others wait for it.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Task {
    pub(crate) operation: Operation,
    pub(crate) waiting: VecDeque<Operation>,
    pub(crate) attempt: Attempt,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Operation {
    pub(crate) asker: Asker,
    pub(crate) command: Command,
    /// The ballot in which the change was first proposed. From then on, others may finish it.
    pub(crate) proposed: Option<Ballot>,
    pub(crate) duel: Duel,
}

/// Detects duelling proposers: they refuse each other's ballots, and no change is accepted.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Duel {
    /// The highest ballot that the operation has seen accepted.
    accepted: Ballot,
    /// The first refusal since then.
    since: Option<Instant>,
}

impl Duel {
    pub(crate) const NONE: Self = Self {
        accepted: Ballot::ZERO,
        since: None,
    };

    /// A member has accepted this ballot. A new one ends the duel.
    pub(crate) fn note_accepted(&mut self, accepted: Ballot) {
        if accepted > self.accepted {
            self.accepted = accepted;
            self.since = None;
        }
    }

    /// A member has refused the operation. Returns how long the duel has lasted.
    pub(crate) fn note_refusal(&mut self, now: Instant) -> Duration {
        now.since(*self.since.get_or_insert(now))
    }
}

/// Who waits for an operation.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Asker {
    Caller(Ticket),
    /// A change of the members.
    Members,
    /// The binding of open seats.
    Seats,
    /// The removal of a deleted key. Any other operation on the key replaces it.
    Removal,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Command {
    Load(Read),
    Change {
        expected: Expected,
        /// `None` to delete.
        value: Option<Bytes>,
    },
    /// Asks for all keys after this one.
    List(Bytes),
    /// Makes sure that a quorum has accepted the key in this epoch. In a joint epoch, that copies
    /// the key to the new voters.
    Copy,
    /// Checks that the voters of the coming joint epoch are reachable.
    Ping,
}

/// One ballot of an operation.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Attempt {
    pub(crate) ballot: Ballot,
    pub(crate) phase: Phase,
    /// The members that have answered.
    pub(crate) heard: MemberSet,
    /// Whether a member has refused the ballot. The others may still form a quorum until `due`.
    pub(crate) is_refused: bool,
    pub(crate) sent_at: Instant,
    pub(crate) due: Instant,
}

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) enum Phase {
    /// Backs off.
    #[default]
    Resting,
    Querying(Answers),
    Preparing(Answers),
    Proposing {
        change: Change,
        and_next: bool,
    },
    /// All members hold the deletion of the key, and are asked to remove it.
    Forgetting,
    /// Collects one page of keys.
    Listing {
        after: Bytes,
        listed: Listed,
    },
    Pinging,
}

impl Phase {
    pub(crate) fn question(&self) -> Option<Body> {
        match self {
            Self::Resting => None,
            Self::Querying(_) | Self::Pinging => Some(Body::Query),
            Self::Preparing(_) => Some(Body::Prepare),
            Self::Proposing { change, and_next } => Some(Body::Accept {
                change: change.clone(),
                and_next: *and_next,
            }),
            Self::Forgetting => Some(Body::Forget),
            Self::Listing { after, .. } => Some(Body::List(after.clone())),
        }
    }

    /// The members that get the question. `joint` is the epoch that a change of the members will
    /// begin.
    pub(crate) const fn asked<'a>(
        &self,
        members: &'a Members,
        joint: Option<&'a Members>,
    ) -> &'a Members {
        match (self, joint) {
            (Self::Pinging, Some(joint)) => joint,
            _ => members,
        }
    }
}

impl Operation {
    /// Removes a deleted key from all members. It begins like a read, in case that somebody has
    /// written since.
    pub(crate) const REMOVAL: Self = Self {
        asker: Asker::Removal,
        command: Command::Load(Read::Settled),
        proposed: None,
        duel: Duel::NONE,
    };

    /// Whether a change is the one of this operation. A node works on one operation for a key at a
    /// time, so all its proposals since the first one belong to it.
    pub(crate) fn is_own(&self, change: &Change) -> bool {
        let is_since = |first: Ballot| {
            let origin = change.origin;
            origin >= first && (origin.node, origin.life) == (first.node, first.life)
        };
        self.proposed.is_some_and(is_since)
    }

    /// The outcome if this is the newest change of the key.
    pub(crate) fn outcome(&self, newest: &Change) -> Outcome {
        if self.is_own(newest) {
            return Outcome::Applied(newest.version());
        }
        match self.command {
            Command::Change { .. } => Outcome::Differs(newest.cell()),
            _ => Outcome::Found(newest.cell()),
        }
    }
}

/// What the members hold, according to their answers.
///
/// It keeps the two highest ballots only. This suffices to see that two of three members agree.
/// With more members, a read sometimes writes although a quorum agrees.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Answers {
    highest: Held,
    other: Held,
}

/// A change, and the members that have accepted it in the same ballot.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
struct Held {
    change: Change,
    holders: MemberSet,
}

impl Answers {
    pub(crate) fn add(&mut self, at: usize, change: Change) {
        debug_assert!(!self.highest.holders.contains(at) && !self.other.holders.contains(at));
        if change.accepted > self.highest.change.accepted {
            self.other = core::mem::take(&mut self.highest);
            self.highest.change = change;
            self.highest.holders.add(at);
        } else if change.accepted == self.highest.change.accepted {
            // Members without the key report their floor as the origin. Keep the highest.
            let origin = &mut self.highest.change.origin;
            *origin = change.origin.max(*origin);
            self.highest.holders.add(at);
        } else if change.accepted > self.other.change.accepted {
            self.other = Held {
                change,
                holders: MemberSet::default(),
            };
            self.other.holders.add(at);
        } else if change.accepted == self.other.change.accepted {
            self.other.holders.add(at);
        }
    }

    pub(crate) const fn highest(&self) -> &Change {
        &self.highest.change
    }

    /// Whether a quorum holds the highest ballot. Then its change is chosen, and nothing newer is.
    pub(crate) fn is_settled(&self, members: &Members) -> bool {
        members.is_quorum(self.highest.holders)
    }

    /// The change that a quorum has accepted in the same ballot.
    pub(crate) fn settled(&self, members: &Members) -> Option<&Change> {
        let mut both = [&self.highest, &self.other].into_iter();
        let settled = both.find(|held| members.is_quorum(held.holders));
        settled.map(|held| &held.change)
    }
}
