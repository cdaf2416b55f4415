//! What this service does: payments that run once, and a report behind a fenced lock.
//!
//! Put your own actions and data here. The log stores the variants of [`Action`] and [`Answer`] by
//! their position, and a restart runs the log again. So add variants at the end, and change neither
//! the fields nor the effect of an existing one.

use std::fmt;
use std::time::Duration;

use quorate_clocks::WallTime;
use quorate_idempotency::SessionId;
use quorate_leases::{Fence, FencingToken, LeaseTable};
use serde::{Deserialize, Serialize};

use super::{Result, parse, usage};

pub const LOCK_TTL: Duration = Duration::from_secs(10);
const LOCK_NAME: &str = "report";

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub enum Action {
    Pay { amount: u32 },
    Lock,
    WriteReport { token: FencingToken, text: String },
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub enum Answer {
    Paid(u32),
    /// The token and the remaining time. Count it from when you first sent this call.
    Locked(FencingToken, Duration),
    /// An earlier attempt got the lock, and that lease has ended.
    Expired(FencingToken),
    /// The total, and the report with its date.
    Found(u32, Option<(String, WallTime)>),
    Done,
    /// The request had no effect, and its retries get this answer too.
    Refused(String),
    /// This attempt did not run. Another one can, so keep the key or the number for a retry.
    Failed(String),
    Opened(SessionId),
    /// An earlier attempt has run, and a limit has dropped its answer. Go on with the next request.
    AlreadyApplied,
    /// This attempt did not run, but an earlier one may have. Find out, and open a new session.
    SessionEnded,
}

/// A snapshot stores this as JSON, so a new field starts at its default. An unknown field is an
/// error, because ignoring it would lose data.
#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Data {
    /// Protects `report`. A fence belongs where the data is, which can also be another system.
    pub fence: Fence,
    pub report: Option<(String, WallTime)>,
    /// The sum of all payments.
    pub total: u32,
}

/// All that an action may depend on, besides [`Data`]. It is equal on all replicas.
pub struct Context<'a> {
    pub client: &'a str,
    /// Only for people to read. A wall clock can jump, so nothing expires by it.
    pub date: WallTime,
    pub leases: &'a mut LeaseTable,
}

impl Data {
    /// Runs once for each request. An error refuses it, so return errors before you change data.
    pub fn run(&mut self, action: &Action, context: Context<'_>) -> Result<Answer> {
        let leases = context.leases;
        match action {
            Action::Pay { amount } => {
                self.total = self.total.checked_add(*amount).ok_or("too much money")?;
                Ok(Answer::Paid(self.total))
            }
            Action::Lock => {
                let grant = leases.acquire(leases.now(), LOCK_NAME, context.client, LOCK_TTL)?;
                // Otherwise an earlier holder could write after the new one has read the report.
                self.fence.raise(grant.token)?;
                Ok(Answer::Locked(grant.token, grant.remaining))
            }
            Action::WriteReport { token, text } => {
                // A mistyped token would raise the fence above the next holders.
                if *token > leases.last_token() {
                    return Err(format!("token {token} was never granted").into());
                }
                self.fence.check_and_raise(*token)?;
                self.report = Some((text.clone(), context.date));
                Ok(Answer::Done)
            }
        }
    }

    /// Shuts out the holders of a lost cluster, also before this one has granted a lock.
    pub fn refuse_tokens_before(&mut self, first: FencingToken) {
        // This fails only if the fence is higher already.
        let _ = self.fence.raise(first);
    }

    pub fn read(&self) -> Answer {
        Answer::Found(self.total, self.report.clone())
    }
}

impl Action {
    pub const USAGE: &str = "  pay CLIENT KEY AMOUNT
  lock CLIENT KEY
  write CLIENT KEY TOKEN TEXT";

    /// Reads an action from the command line. The `arguments` follow the client and the key.
    pub fn parse(name: &str, arguments: &[&str]) -> Result<Self> {
        Ok(match (name, arguments) {
            ("pay", [amount]) => Self::Pay {
                amount: parse(amount)?,
            },
            ("lock", []) => Self::Lock,
            ("write", [token, text]) => Self::WriteReport {
                token: FencingToken(parse(token.trim_start_matches('#'))?),
                text: text.to_string(),
            },
            _ => return Err(usage()),
        })
    }
}

impl Answer {
    /// Updates a stored answer for a retry. It outlives a lease, so its time would mislead.
    pub fn for_retry(self, leases: &LeaseTable) -> Self {
        let Self::Locked(token, _) = self else {
            return self;
        };
        let now = leases.now();
        match leases.get(now, LOCK_NAME) {
            Some(held) if held.token == token => Self::Locked(token, held.expires_at.since(now)),
            _ => Self::Expired(token),
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Paid(total) => write!(f, "total {total}"),
            Self::Locked(token, left) => write!(f, "fencing token {token}, for {left:.1?}"),
            Self::Expired(token) => write!(f, "the lease {token} has expired; lock with a new key"),
            Self::Found(total, None) => write!(f, "total {total}, no report"),
            Self::Found(total, Some((text, date))) => {
                write!(f, "total {total}, report {text:?} of {date}")
            }
            Self::Done => write!(f, "done"),
            Self::Refused(reason) => write!(f, "refused, {reason}"),
            Self::Failed(reason) => write!(f, "failed, {reason}"),
            Self::Opened(session) => write!(f, "opened {session}"),
            Self::AlreadyApplied => write!(f, "the request has run, and its answer was dropped"),
            Self::SessionEnded => write!(f, "the session has ended; the request may have run"),
        }
    }
}
