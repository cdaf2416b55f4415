//! The replicated state. It depends on the commands alone, so all replicas compute the same.

use std::time::Duration;

use quorate_clocks::{Instant, NodeStamp};
use quorate_idempotency::{self as idempotency, Claim, Class, Fingerprint, Key, KeyStore};
use quorate_leases::{self as leases, Fence, FencingToken, LeaseTable};
use serde::{Deserialize, Serialize};

use crate::Result;

pub(crate) const LOCK_TTL: Duration = Duration::from_secs(10);

/// One entry of the log.
#[derive(Deserialize, Serialize)]
pub(crate) struct Command {
    /// When and where the request arrived. No two commands have the same stamp.
    pub(crate) stamp: NodeStamp,
    pub(crate) request: Request,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Request {
    pub(crate) client: String,
    /// The idempotency key, which each retry repeats.
    pub(crate) key: String,
    pub(crate) action: Action,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) enum Action {
    Pay { amount: u32 },
    Lock,
    WriteReport { token: FencingToken, text: String },
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) enum Answer {
    Paid { total: u32 },
    Locked { token: FencingToken },
    Written,
    Refused(String),
}

pub(crate) struct State {
    keys: KeyStore,
    leases: LeaseTable,
    /// Protects `report`. A fence belongs where the data is, which can also be another system.
    fence: Fence,
    pub(crate) report: String,
    /// The sum of all payments.
    pub(crate) total: u32,
}

impl State {
    pub(crate) fn new() -> Self {
        Self {
            keys: KeyStore::new(idempotency::Limits::default()),
            leases: LeaseTable::new(leases::Limits::default()),
            fence: Fence::new(),
            report: String::new(),
            total: 0,
        }
    }

    pub(crate) fn apply(&mut self, command: &Command) -> Answer {
        // The time comes from the log, never from this replica's clock. One stamp far in the future
        // would expire all keys. `KeyClock` and `LeaseClock` do not trust wall clocks that much.
        let now = Instant::from_millis(command.stamp.stamp.millis());
        self.run_once(now, &command.request).unwrap_or_else(refusal)
    }

    /// Runs the first request with a key. Its retries get the stored answer.
    fn run_once(&mut self, now: Instant, request: &Request) -> Result<Answer> {
        let key = Key::new(&request.client, &request.key)?;
        let action = serde_json::to_vec(&request.action)?;
        let claim = idempotency::Request::new(&key, Fingerprint::of([("action", &action[..])]));
        match self.keys.claim(now, claim)? {
            Claim::Run(attempt) => {
                let answer = self.run(now, request).unwrap_or_else(refusal);
                let stored = serde_json::to_vec(&answer)?.into();
                self.keys
                    .complete(now, &key, attempt.token, Class::Success, stored)?;
                Ok(answer)
            }
            Claim::Replay(stored) => Ok(serde_json::from_slice(&stored)?),
            other => Err(format!("cannot use the key {}: {other:?}", request.key).into()),
        }
    }

    fn run(&mut self, now: Instant, request: &Request) -> Result<Answer> {
        match &request.action {
            Action::Pay { amount } => {
                self.total = self.total.checked_add(*amount).ok_or("too much money")?;
                Ok(Answer::Paid { total: self.total })
            }
            Action::Lock => {
                let owner = &request.client;
                let grant = self.leases.acquire(now, "report", owner, LOCK_TTL)?;
                Ok(Answer::Locked { token: grant.token })
            }
            Action::WriteReport { token, text } => {
                self.fence.check_and_raise(*token)?;
                self.report.clone_from(text);
                Ok(Answer::Written)
            }
        }
    }
}

fn refusal(error: impl ToString) -> Answer {
    Answer::Refused(error.to_string())
}
