//! Records what the clients saw, and lets the checkers judge it.

use std::ops::Range;

use quorate_clocks::Instant;
use quorate_consistency::{
    Access, Budget, Counter, CounterInput, CounterOutput, FencedLease, FencedLeaseInput,
    FencedLeaseOutput, History, Operation, SessionAccess, check, check_sessions,
};

use crate::Result;
use crate::state::{Action, Answer};

#[derive(Clone, Default)]
pub(crate) struct Histories {
    payments: History<CounterInput, CounterOutput>,
    lock: History<FencedLeaseInput<String>, FencedLeaseOutput<String>>,
    /// The total only grows, so it serves as its own revision.
    sessions: Vec<SessionAccess<&'static str>>,
}

impl Histories {
    /// A request and all its retries are one operation.
    pub(crate) fn wrote(
        &mut self,
        client: u64,
        action: Action,
        answer: &Answer,
        span: Range<Instant>,
    ) {
        let call = span.start.as_nanos();
        let ret = span.end.as_nanos();
        let input = match action {
            Action::Lock => FencedLeaseInput::Acquire,
            Action::WriteReport { token, text } => FencedLeaseInput::Write {
                token: token.0,
                value: text,
            },
            Action::Pay { amount } => {
                // A refused payment must have no effect, so the checker does not get it.
                if let Answer::Paid { total } = *answer {
                    let input = CounterInput::AddAndGet(amount.into());
                    let output = CounterOutput::Value(total.into());
                    self.payments
                        .push(Operation::ok(client, input, output, call, ret));
                    let revision = total.into();
                    self.accessed(client, Access::Write { revision }, span);
                }
                return;
            }
        };
        let output = match answer {
            Answer::Locked { token } => FencedLeaseOutput::Granted { token: token.0 },
            Answer::Refused(_) => FencedLeaseOutput::Refused,
            Answer::Written | Answer::Paid { .. } => FencedLeaseOutput::Done,
        };
        self.lock
            .push(Operation::ok(client, input, output, call, ret));
    }

    /// A read on a follower is not linearizable, so only the session guarantees apply to it.
    pub(crate) fn read(&mut self, client: u64, total: u32, span: Range<Instant>) {
        let revision = total.into();
        self.accessed(client, Access::Read { revision }, span);
    }

    fn accessed(&mut self, session: u64, access: Access, span: Range<Instant>) {
        self.sessions.push(SessionAccess {
            operation: self.sessions.len(),
            session,
            key: "total",
            access,
            call: span.start.as_nanos(),
            ret: span.end.as_nanos(),
        });
    }

    pub(crate) fn judge(&self) -> Result<()> {
        let payments = check(&Counter::new(), &self.payments, Budget::default());
        if !payments.holds() {
            return Err(format!("the payments fail the check: {payments:?}").into());
        }
        let lock = check(&FencedLease::new(), &self.lock, Budget::default());
        if !lock.holds() {
            return Err(format!("the lock fails the check: {lock:?}").into());
        }
        Ok(check_sessions(&self.sessions)?)
    }
}
