//! The replicated state. It depends on the commands alone, so all replicas compute the same.

use std::collections::VecDeque;

use quorate_clocks::{Expiring, Instant, LogClock, WallTime};
use quorate_idempotency::{
    self as idempotency, Claim, Class, ClientSessions, Fingerprint, Key, KeyStore, SessionBegin,
    SessionBeginError, SessionId, SessionLimits, SessionRequest,
};
use quorate_leases::{self as leases, FencingToken, LeaseTable};
use serde::{Deserialize, Serialize};

use super::Result;
use super::app::{Action, Answer, Context, Data};
use super::limits::Limits;
use super::protocol::{Numbered, Request, decode, encode};

/// For how many sessions the state recognises a copy of the call that opened them. Never change it:
/// a restart would compute another state from the same log.
const REMEMBERED_OPENS: usize = 10_000;

/// One entry of the log, with the time and the date of its leader.
#[derive(Deserialize, Serialize)]
pub struct Command {
    pub time: Instant,
    pub date: WallTime,
    pub operation: Operation,
}

#[derive(Deserialize, Serialize)]
pub enum Operation {
    /// Only advances the time.
    Tick,
    SetLimits(Box<Limits>),
    Run(Request),
    /// Has the random number of the call.
    Open(u64),
    RunNumbered(Numbered),
    Close(SessionId),
    /// Starts the fencing tokens above the date, unless they have started.
    StartTokens,
}

pub struct State {
    pub keys: KeyStore,
    pub sessions: ClientSessions,
    /// The latest sessions, each with the number of the call that opened it.
    pub opens: VecDeque<(u64, SessionId)>,
    pub leases: LeaseTable,
    pub data: Data,
}

impl Default for State {
    /// The state before the first command. Never change it: a restart would compute another state
    /// from the same log. The limits that you can change are in `limits.rs`.
    fn default() -> Self {
        Self {
            keys: KeyStore::new(idempotency::Limits {
                keys: 100_000,
                keys_per_scope: 10_000,
                tombstones: 0,
                ..Default::default()
            }),
            sessions: ClientSessions::new(SessionLimits::default()),
            opens: VecDeque::new(),
            leases: LeaseTable::new(leases::Limits::default()),
            data: Data::default(),
        }
    }
}

impl State {
    /// The tables whose entries expire by the time of the log.
    pub fn tables(&self) -> [&dyn Expiring; 3] {
        [&self.keys, &self.sessions, &self.leases]
    }

    /// Returns the answer, if the command comes from a client.
    pub fn apply(&mut self, command: Command) -> Option<Answer> {
        LogClock::apply(
            &mut [&mut self.keys, &mut self.sessions, &mut self.leases],
            command.time,
        );
        let answer = match command.operation {
            Operation::Tick => return None,
            Operation::SetLimits(limits) => {
                self.keys.set_limits(limits.keys);
                self.sessions.set_limits(limits.sessions);
                self.leases.set_limits(limits.leases);
                return None;
            }
            Operation::StartTokens => {
                self.start_tokens(command.date);
                return None;
            }
            Operation::Run(request) => self.run_with_key(&request, command.date),
            Operation::Open(call) => self.open_session(call),
            Operation::RunNumbered(request) => self.run_in_session(&request, command.date),
            Operation::Close(session) => {
                // This fails only if there is no such session, as after an earlier attempt.
                let _ = self.sessions.close(self.sessions.now(), session);
                Ok(Answer::Done)
            }
        };
        Some(answer.unwrap_or_else(|error| Answer::Failed(error.to_string())))
    }

    pub fn has_tokens(&self) -> bool {
        self.leases.last_token() != FencingToken::NONE
    }

    /// An earlier cluster may have lost all its disks. It has granted less than one token per
    /// microsecond, so the tokens of this one exceed all of those, if the wall clocks are right.
    fn start_tokens(&mut self, date: WallTime) {
        if !self.has_tokens() {
            let first = FencingToken(date.as_nanos() / 1_000 + 1);
            self.leases.skip_tokens_to(first);
            self.data.refuse_tokens_before(first);
        }
    }

    /// Runs the first request with a key. Its retries get the stored answer.
    fn run_with_key(&mut self, request: &Request, date: WallTime) -> Result<Answer> {
        let now = self.keys.now();
        let key = Key::new(&request.client, &request.key)?;
        let claim = idempotency::Request::new(&key, fingerprint(&request.action));
        match self.keys.claim(now, claim)? {
            Claim::Run(attempt) => {
                let answer = self.run(&request.client, &request.action, date);
                let mut stored = encode(&answer);
                // The action has run, so its size must not turn the answer into a failure.
                if stored.len() as u64 > self.keys.limits().response_bytes {
                    stored = encode(&Answer::AlreadyApplied);
                }
                self.keys
                    .complete(now, &key, attempt.token, Class::Success, stored)?;
                Ok(answer)
            }
            Claim::Replay(stored) => self.replay(&stored),
            Claim::AlreadyApplied => Ok(Answer::AlreadyApplied),
            Claim::Mismatch { .. } => Err("another request has used this key".into()),
            other => Err(format!("cannot use this key: {other:?}").into()),
        }
    }

    /// A copy of the call gets the same session, even if that is closed by now.
    fn open_session(&mut self, call: u64) -> Result<Answer> {
        if let Some((_, session)) = self.opens.iter().rfind(|(earlier, _)| *earlier == call) {
            return Ok(Answer::Opened(*session));
        }
        let session = self.sessions.open(self.sessions.now())?;
        if self.opens.len() == REMEMBERED_OPENS {
            self.opens.pop_front();
        }
        self.opens.push_back((call, session));
        Ok(Answer::Opened(session))
    }

    /// Runs the first request with a number, and forgets the earlier answers of its session.
    fn run_in_session(&mut self, request: &Numbered, date: WallTime) -> Result<Answer> {
        let now = self.sessions.now();
        let session = request.session;
        let sequence = request.sequence;
        let begin = SessionRequest {
            session,
            sequence,
            first_unacknowledged: sequence,
            fingerprint: Some(fingerprint(&request.action)),
        };
        match self.sessions.begin(now, &begin) {
            Ok(SessionBegin::Run) => {
                let answer = self.run(&session.to_string(), &request.action, date);
                self.sessions
                    .complete(now, session, sequence, encode(&answer))?;
                Ok(answer)
            }
            Ok(SessionBegin::Replay(stored)) => self.replay(&stored),
            Ok(SessionBegin::AlreadyApplied) => Ok(Answer::AlreadyApplied),
            Err(SessionBeginError::NoSession { .. }) => Ok(Answer::SessionEnded),
            Err(error) => Err(error.into()),
            Ok(other) => {
                Err(format!("request {sequence} of {session} has no answer: {other:?}").into())
            }
        }
    }

    fn run(&mut self, client: &str, action: &Action, date: WallTime) -> Answer {
        let context = Context {
            client,
            date,
            leases: &mut self.leases,
        };
        let answer = self.data.run(action, context);
        answer.unwrap_or_else(|error| Answer::Refused(error.to_string()))
    }

    fn replay(&self, stored: &[u8]) -> Result<Answer> {
        Ok(decode::<Answer>(stored)?.for_retry(&self.leases))
    }
}

fn fingerprint(action: &Action) -> Fingerprint {
    Fingerprint::of([("action", &encode(action)[..])])
}
