//! The part of a node that grants the lease.

use core::time::Duration;

use quorate_clocks::Instant;

use super::{Ballot, Message};

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Acceptor {
    term: Duration,
    /// Until then, a lease from before the restart may be valid. This node has forgotten it, so it
    /// must not vote.
    pub(super) silent_until: Instant,
    promised: Ballot,
    /// The last lease that this node has granted, and when it ends.
    granted: Option<(Ballot, Instant)>,
}

impl Acceptor {
    pub(super) fn new(term: Duration, now: Instant) -> Self {
        Self {
            term,
            silent_until: now + term,
            promised: Ballot::default(),
            granted: None,
        }
    }

    /// The lease that is valid as far as this node knows.
    pub(super) fn lease(&self, now: Instant) -> Option<Ballot> {
        let valid = self.granted.filter(|(_, until)| now < *until);
        valid.map(|(lease, _)| lease)
    }

    /// Handles a request. Returns the answer, if there is one. The numbered rules are in the
    /// [module's docs](super).
    ///
    /// Invariant: for one term after an `Accepted`, this node grants nothing to another owner,
    /// unless that lease is released. Any two quorums overlap, so there is at most one holder.
    pub(super) fn handle(&mut self, request: Message, now: Instant) -> Option<Message> {
        // Rule 5: silence takes the place of a disk.
        if now < self.silent_until {
            return None;
        }
        let ballot = request.ballot();
        let lease = self.lease(now);
        // Rule 2. Unlike in plain Paxos, a higher ballot is not enough: a restart forgets promises,
        // so ballots alone cannot protect a lease.
        let is_taken = lease.is_some_and(|lease| !lease.has_owner_of(&ballot));
        let is_refused = is_taken || ballot < self.promised;
        match request {
            Message::Prepare { .. } | Message::Accept { .. } if is_refused => {
                let round = self.promised.round;
                Some(Message::Refused { ballot, round })
            }
            Message::Prepare { .. } => {
                self.promised = ballot;
                Some(Message::Promise { ballot, lease })
            }
            Message::Accept { .. } => {
                self.promised = ballot;
                // The term starts later here than at the holder, so it also ends later.
                self.granted = Some((ballot, now + self.term));
                Some(Message::Accepted { ballot })
            }
            Message::Release { .. } => {
                // Rule 6: a late release must not end a newer lease of the same owner.
                if lease == Some(ballot) {
                    self.granted = None;
                }
                // An `Accept` that arrives after the release must not grant the lease again.
                let after = Ballot {
                    round: ballot.round.saturating_add(1),
                    ..Ballot::default()
                };
                self.promised = self.promised.max(after);
                None
            }
            Message::Promise { .. } | Message::Accepted { .. } | Message::Refused { .. } => None,
        }
    }
}
