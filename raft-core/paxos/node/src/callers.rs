//! The callers that wait for an outcome, and their deadlines.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_paxos::{Outcome, Ticket};
use tokio::sync::oneshot;

use crate::Failed;

pub(crate) type Reply = oneshot::Sender<Result<Outcome, Failed>>;

pub(crate) struct Caller {
    pub(crate) key: Bytes,
    /// The deadline.
    pub(crate) until: Instant,
    pub(crate) reply: Reply,
}

/// The callers of all operations that are under way.
#[derive(Default)]
pub(crate) struct Callers {
    by_ticket: BTreeMap<Ticket, Caller>,
    by_deadline: BTreeSet<(Instant, Ticket)>,
}

impl Callers {
    pub(crate) fn insert(&mut self, ticket: Ticket, caller: Caller) {
        self.by_deadline.insert((caller.until, ticket));
        self.by_ticket.insert(ticket, caller);
    }

    pub(crate) fn remove(&mut self, ticket: Ticket) -> Option<Caller> {
        let caller = self.by_ticket.remove(&ticket)?;
        self.by_deadline.remove(&(caller.until, ticket));
        Some(caller)
    }

    /// The earliest deadline, and the operation that it ends.
    pub(crate) fn first(&self) -> Option<(Instant, Ticket)> {
        self.by_deadline.first().copied()
    }
}
