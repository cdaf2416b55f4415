//! The record of everything that the invariants check.

use core::fmt;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    Entry, HardState, Index, Message, Payload, Position, ProposeTicket, ReadTicket, Term,
};

use crate::Outcome;

/// An observation on a disk, in an application, or at a client.
#[derive(Clone, Debug)]
pub(crate) enum Fact {
    /// A node started. Its application contains all entries up to `applied`.
    Started {
        node: NodeId,
        applied: Index,
    },
    /// A node lost its disk, and all its promises with it.
    DiskLost {
        node: NodeId,
    },
    /// An entry became durable. `previous` is the entry before it.
    Wrote {
        node: NodeId,
        previous: Position,
        entry: Entry,
    },
    /// A term and a vote became durable.
    Voted {
        node: NodeId,
        state: HardState,
    },
    /// A node sent a message that it must remember after a crash.
    Said {
        node: NodeId,
        to: NodeId,
        message: Message,
    },
    /// A node in term `known` applied an entry.
    Applied {
        node: NodeId,
        known: Term,
        entry: Entry,
    },
    /// A snapshot replaced the state of an application.
    Restored {
        node: NodeId,
        through: Position,
        state: Bytes,
    },
    Acknowledged {
        position: Position,
        command: Bytes,
    },
    /// A client or operator requested something and received a ticket.
    Asked {
        node: NodeId,
        ticket: Ticket,
    },
    /// A node reported the end of a request, other than by applying its entry.
    Ended {
        node: NodeId,
        ticket: Ticket,
    },
    /// A client may read on the lease of `term` until this true time.
    Permitted {
        node: NodeId,
        term: Term,
        until: Instant,
    },
    /// A client was told that its command will never be applied.
    Refuted {
        command: Bytes,
    },
    /// A client read the state of a node at index `shown`. When the read began, everything up to
    /// `acknowledged` had been acknowledged.
    Read {
        node: NodeId,
        level: &'static str,
        acknowledged: Index,
        shown: Index,
    },
}

/// Identifies a request that takes a while.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Ticket {
    /// A command or a change of the members.
    Proposal(Position),
    /// A request to the leader to append a command.
    Request(ProposeTicket),
    Read(ReadTicket),
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Proposal(position) => write!(f, "proposal {position}"),
            Self::Request(ticket) => write!(f, "{ticket:?}"),
            Self::Read(ticket) => write!(f, "{ticket:?}"),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    seen: Vec<Fact>,
    pub(crate) counts: Outcome,
    /// The last index that a client knows to be committed.
    pub(crate) acknowledged: Index,
    /// The first failure that is not a violation of an invariant.
    failed: Option<String>,
}

impl Record {
    /// Reports a failure that is not a violation of an invariant. Only the first one counts.
    pub(crate) fn fail(&mut self, what: String) {
        self.failed.get_or_insert(what);
    }

    /// The reported failure, if any.
    pub(crate) fn failed(&self) -> Result<(), String> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn note(&mut self, seen: Fact) {
        let counts = &mut self.counts;
        match &seen {
            Fact::Acknowledged { position, .. } => {
                self.acknowledged = self.acknowledged.max(position.index);
                counts.acknowledged += 1;
            }
            Fact::Refuted { .. } => counts.refuted += 1,
            Fact::Restored { .. } => counts.restored += 1,
            Fact::Read { level: "lease", .. } => counts.lease_reads += 1,
            Fact::Read { .. } => counts.reads += 1,
            Fact::Applied { entry, .. } => {
                let is_change = matches!(entry.payload, Payload::Membership(_));
                counts.changes += u64::from(is_change);
            }
            _ => {}
        }
        self.seen.push(seen);
    }

    pub(crate) fn asked(&mut self, node: NodeId, ticket: Ticket) {
        self.note(Fact::Asked { node, ticket });
    }

    pub(crate) fn ended(&mut self, node: NodeId, ticket: Ticket) {
        self.note(Fact::Ended { node, ticket });
    }

    /// The observations since the last call with the same cursor.
    pub(crate) fn since(&self, cursor: &mut usize) -> &[Fact] {
        let new = &self.seen[*cursor..];
        *cursor = self.seen.len();
        new
    }

    /// Frees the observations if the reader with this cursor has read them all.
    pub(crate) fn forget_seen(&mut self, cursor: &mut usize) {
        if *cursor == self.seen.len() {
            self.seen.clear();
            *cursor = 0;
        }
    }

    /// The index of this command, if a client was told that it is committed and that observation is
    /// not freed yet.
    pub(crate) fn acknowledged_at(&self, command: &Bytes) -> Option<Index> {
        self.seen.iter().find_map(|seen| match seen {
            Fact::Acknowledged {
                position,
                command: known,
            } if known == command => Some(position.index),
            _ => None,
        })
    }
}
