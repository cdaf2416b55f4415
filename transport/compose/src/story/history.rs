//! What the clients saw, and the checks of it.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_clocks::Instant;
use quorate_consistency::session::Session;
use quorate_consistency::{
    Access, Budget, Counter, CounterInput, CounterOutput, FencedLease, FencedLeaseInput,
    FencedLeaseOutput, History, Operation, SessionAccess, check, check_sessions_per_key,
};
use quorate_leases::FencingToken;
use quorate_raft_core::Index;

use crate::service::Result;
use crate::service::app::{Action, Answer};
use crate::service::protocol::{Call, SHARD};

/// A call, from its first attempt to its answer.
#[derive(Clone, Debug)]
pub struct Record {
    pub client: u64,
    pub call: Call,
    pub answer: Answer,
    pub index: Index,
    pub span: Range<Instant>,
}

impl Record {
    fn operation<I, O>(&self, input: I, output: O) -> Operation<I, O> {
        let Range { start, end } = self.span;
        Operation::ok(self.client, input, output, start.as_nanos(), end.as_nanos())
    }

    pub const fn action(&self) -> Option<&Action> {
        match &self.call {
            Call::Run(request) => Some(&request.action),
            Call::RunNumbered(request) => Some(&request.action),
            Call::Read(_) | Call::Replace(_) | Call::Open | Call::Close(_) => None,
        }
    }

    /// The token and the text, if this call has written the report.
    fn written(&self) -> Option<(FencingToken, &str)> {
        match (self.action()?, &self.answer) {
            (Action::WriteReport { token, text }, Answer::Done) => Some((*token, text)),
            _ => None,
        }
    }
}

/// A read with the session token that the client has after this history.
pub fn read_after(history: &[Record], client: u64) -> Call {
    let mut session = Session::default();
    for record in history.iter().filter(|record| record.client == client) {
        match record.call {
            Call::Read(_) => session.observe_read(SHARD, record.index.0),
            _ => session.observe_write(SHARD, record.index.0),
        };
    }
    Call::Read(session.token().clone())
}

/// Checks a history in which the calls of each client are in order.
pub fn judge(history: &[Record]) -> Result<()> {
    let operations = without_replays(history)?;
    check_linearizable(&operations)?;
    check_reads(&operations)?;
    check_leases(history)
}

/// A later call with the same key or number is a retry. It must repeat the first answer.
fn without_replays(history: &[Record]) -> Result<Vec<&Record>> {
    let mut by_key = BTreeMap::new();
    let mut by_number = BTreeMap::new();
    let mut operations = Vec::new();
    for record in history {
        let earlier = match &record.call {
            Call::Run(request) => by_key.insert((&request.client, &request.key), &record.answer),
            Call::RunNumbered(it) => by_number.insert((it.session, it.sequence), &record.answer),
            _ => None,
        };
        match (earlier, &record.answer) {
            (None, _) => operations.push(record),
            (Some(Answer::Locked(old, _)), Answer::Locked(new, _) | Answer::Expired(new))
                if old == new => {}
            (Some(old), new) if old == new => {}
            (Some(old), _) => return Err(format!("a retry of {old:?} ran: {record:?}").into()),
        }
    }
    Ok(operations)
}

fn check_linearizable(operations: &[&Record]) -> Result<()> {
    let mut payments = History::default();
    let mut lock = History::default();
    for record in operations {
        let Some(action) = record.action() else {
            continue;
        };
        let input = match (action, &record.answer) {
            (Action::Pay { amount }, Answer::Paid(total)) => {
                let input = CounterInput::AddAndGet((*amount).into());
                payments.push(record.operation(input, CounterOutput::Value((*total).into())));
                continue;
            }
            (Action::Pay { .. }, _) => return Err(format!("unexpected: {record:?}").into()),
            (Action::Lock, _) => FencedLeaseInput::Acquire,
            (Action::WriteReport { token, text }, _) => FencedLeaseInput::Write {
                token: token.0,
                value: text.clone(),
            },
        };
        let output = match record.answer {
            Answer::Locked(token, _) | Answer::Expired(token) => {
                // A grant also raises the fence. That operation overlaps with the grant, so it
                // needs a client of its own.
                let raise = FencedLeaseInput::Raise { token: token.0 };
                let mut raise = record.operation(raise, FencedLeaseOutput::Done);
                raise.process = u64::MAX - record.client;
                lock.push(raise);
                FencedLeaseOutput::Granted { token: token.0 }
            }
            Answer::Done => FencedLeaseOutput::Done,
            Answer::Refused(_) => FencedLeaseOutput::Refused,
            _ => return Err(format!("unexpected: {record:?}").into()),
        };
        lock.push(record.operation(input, output));
    }
    let payments = check(&Counter::new(), &payments, Budget::default());
    if !payments.holds() {
        return Err(format!("the payments fail the check: {payments:?}").into());
    }
    let lock = check(&FencedLease::new(), &lock, Budget::default());
    if !lock.holds() {
        return Err(format!("the lock fails the check: {lock:?}").into());
    }
    Ok(())
}

/// A read on a follower is not linearizable, so only the session guarantees apply to it.
fn check_reads(operations: &[&Record]) -> Result<()> {
    // The fence orders the reports by their tokens, and each holder writes one at a time.
    let mut reports = Vec::from_iter(operations.iter().filter_map(|record| {
        let (token, text) = record.written()?;
        Some((token, record.span.start, text))
    }));
    reports.sort_unstable();
    let revision_of = |text: &str, record: &Record| {
        let mut reports = reports.iter();
        let rank = reports.rposition(|&(_, began, it)| it == text && began <= record.span.end);
        let error = || format!("no accepted write has this report: {record:?}");
        rank.map(|rank| rank as u64 + 1).ok_or_else(error)
    };
    let mut accesses = Vec::new();
    for (operation, record) in operations.iter().enumerate() {
        let mut push = |key, revision| {
            accesses.push(SessionAccess {
                operation,
                session: record.client,
                key,
                access: match record.call {
                    Call::Read(_) => Access::Read { revision },
                    _ => Access::Write { revision },
                },
                call: record.span.start.as_nanos(),
                ret: record.span.end.as_nanos(),
            });
        };
        if let Answer::Paid(total) | Answer::Found(total, _) = record.answer {
            // The total only grows, so it serves as its own revision.
            push("total", total.into());
        }
        match (&record.answer, record.written()) {
            (Answer::Found(_, None), _) => push("report", 0),
            (Answer::Found(_, Some((text, _))), _) => push("report", revision_of(text, record)?),
            (_, Some((_, text))) => push("report", revision_of(text, record)?),
            _ => {}
        }
    }
    Ok(check_sessions_per_key(&accesses)?)
}

/// `FencedLease` lets a lease end at any time. This compares each promise with the true time.
fn check_leases(history: &[Record]) -> Result<()> {
    for holder in history {
        let Answer::Locked(token, remaining) = holder.answer else {
            continue;
        };
        let promised = holder.span.start + remaining;
        let shows_end = |other: &&Record| match other.answer {
            Answer::Locked(next, _) => next > token,
            Answer::Expired(ended) => ended >= token,
            _ => false,
        };
        let mut ends = history.iter().filter(shows_end);
        if let Some(early) = ends.find(|other| other.span.end < promised) {
            return Err(format!("the lease {token} ended before {promised}: {early:?}").into());
        }
    }
    Ok(())
}
