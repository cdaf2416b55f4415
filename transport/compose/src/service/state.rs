//! The replicated state. It depends on the commands alone, so all replicas compute the same.

use std::time::Duration;

use quorate_clocks::{Instant, WallTime};
use quorate_idempotency::{self as idempotency, Claim, Class, Fingerprint, Key, KeyStore};
use quorate_leases::{self as leases, Fence, FencingToken, LeaseTable};
use serde::{Deserialize, Serialize};

use super::Result;
use super::protocol::{Action, Answer, Request, encode};

pub const LOCK_TTL: Duration = Duration::from_secs(10);

/// One entry of the log, with the times of its leader.
#[derive(Deserialize, Serialize)]
pub struct Command {
    pub key_time: Instant,
    pub lease_time: Instant,
    /// Only for people to read. A wall clock can jump, so nothing expires by it.
    pub date: WallTime,
    /// `None` is a tick, which only advances the times.
    pub request: Option<Request>,
}

#[derive(Deserialize, Serialize)]
pub struct State {
    pub keys: KeyStore,
    pub leases: LeaseTable,
    /// Protects `report`. A fence belongs where the data is, which can also be another system.
    fence: Fence,
    pub report: Option<(String, WallTime)>,
    /// The sum of all payments.
    pub total: u32,
}

impl Default for State {
    fn default() -> Self {
        Self {
            // A snapshot blocks the replica, so the state must stay small.
            keys: KeyStore::new(idempotency::Limits {
                keys: 100_000,
                keys_per_scope: 10_000, // so that one client cannot fill the store
                tombstones: 0,
                ..Default::default()
            }),
            leases: LeaseTable::new(leases::Limits::default()),
            fence: Fence::new(),
            report: None,
            total: 0,
        }
    }
}

impl State {
    pub fn apply(&mut self, command: Command) -> Option<Answer> {
        // These calls set the time of each table, and free what has expired.
        self.keys.expire(command.key_time);
        self.leases.expire(command.lease_time);
        let answer = self.run_once(&command.request?, command.date);
        Some(answer.unwrap_or_else(|error| Answer::Failed(error.to_string())))
    }

    /// Runs the first request with a key. Its retries get the stored answer.
    fn run_once(&mut self, request: &Request, date: WallTime) -> Result<Answer> {
        let now = self.keys.now();
        let key = Key::new(&request.client, &request.key)?;
        let fingerprint = Fingerprint::of([("action", &encode(&request.action)[..])]);
        let claim = idempotency::Request::new(&key, fingerprint);
        match self.keys.claim(now, claim)? {
            Claim::Run(attempt) => {
                let answer = self.run(request, date);
                let answer = answer.unwrap_or_else(|error| Answer::Refused(error.to_string()));
                self.keys
                    .complete(now, &key, attempt.token, Class::Success, encode(&answer))?;
                Ok(answer)
            }
            Claim::Replay(stored) => match postcard::from_bytes(&stored)? {
                // A key outlives a lease, so the stored time would mislead the client.
                Answer::Locked(token, _) => Ok(self.lease_of(token)),
                answer => Ok(answer),
            },
            Claim::Mismatch { .. } => Err("another request has used this key".into()),
            other => Err(format!("cannot use this key: {other:?}").into()),
        }
    }

    fn run(&mut self, request: &Request, date: WallTime) -> Result<Answer> {
        match &request.action {
            Action::Pay { amount } => {
                self.total = self.total.checked_add(*amount).ok_or("too much money")?;
                Ok(Answer::Paid(self.total))
            }
            Action::Lock => {
                let now = self.leases.now();
                let owner = &request.client;
                let grant = self.leases.acquire(now, "report", owner, LOCK_TTL)?;
                Ok(Answer::Locked(grant.token, grant.remaining))
            }
            Action::WriteReport { token, text } => {
                // A mistyped token would raise the fence above the next holders.
                if *token > self.leases.last_token() {
                    return Err(format!("token {token} was never granted").into());
                }
                self.fence.check_and_raise(*token)?;
                self.report = Some((text.clone(), date));
                Ok(Answer::Done)
            }
        }
    }

    fn lease_of(&self, token: FencingToken) -> Answer {
        let now = self.leases.now();
        match self.leases.get(now, "report") {
            Some(held) if held.token == token => Answer::Locked(token, held.expires_at.since(now)),
            _ => Answer::Expired(token),
        }
    }
}
