//! The rule for retries: when to send a request again, and what all its attempts mean together.

#[cfg(test)]
mod tests;

use std::mem;
use std::time::Duration;

use crate::api::ProblemKind;
use crate::arrival::Overtime;
use crate::client::Client;
use crate::outcome::{Failure, Outcome};

/// The longest time between two attempts. The first pauses are shorter.
pub const PAUSE: Duration = Duration::from_millis(100);
/// The last attempt may take this long. A write that is cut off at once would have an unknown
/// outcome.
const LAST_ATTEMPT: Duration = Duration::from_secs(1);
/// Half the time for which the service keeps an idempotency key.
const KEYED_PATIENCE: Duration = Duration::from_secs(300);

/// Whether a request may be sent again although it may have run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Repeat {
    /// Always, and the request changes nothing.
    Read,
    /// Always.
    Harmless,
    /// While the service remembers the idempotency key.
    Keyed,
    /// Never.
    Never,
}

/// The attempts of one request. The times are those of the client's `Env`.
#[derive(Debug)]
pub struct Retries {
    repeat: Repeat,
    start: Duration,
    deadline: Duration,
    /// Is added to the deadline once, when an attempt times out during a lookup.
    lookup_grace: Duration,
    /// The start of the current attempt.
    sent: Duration,
    timeout: Duration,
    tried: Tried,
}

/// The failed attempts.
#[derive(Debug, Default)]
struct Tried {
    attempts: usize,
    timeouts: usize,
    unconnected: usize,
    /// Attempts whose download has moved the deadline.
    downloads: usize,
    /// Attempts that found something other than a node that this client can use.
    wrong: usize,
    may_run: bool,
    /// The failure to report.
    clearest: Option<Failure>,
}

impl Retries {
    /// Call this just before the first attempt.
    pub fn new(client: &Client, patience: Duration, repeat: Repeat) -> Self {
        let start = client.env.now();
        Self {
            repeat,
            start,
            deadline: start.saturating_add(patience),
            lookup_grace: client.lookup_grace,
            sent: start,
            timeout: client.timeout,
            tried: Tried::default(),
        }
    }

    /// The timeout of the next attempt.
    pub fn timeout(&self) -> Duration {
        let left = self.deadline.saturating_sub(self.sent);
        self.timeout.min(left.max(LAST_ATTEMPT))
    }

    /// How long the next attempt may go on while its answer arrives.
    pub(crate) fn overtime(&self, client: &Client) -> Overtime {
        // The first download that is too slow is left, because its node may be the cause.
        let is_link_slow = client.nodes() == 1 || self.tried.timeouts > 0;
        if self.finishes_downloads(client) && is_link_slow {
            Overtime::Unlimited
        } else if client.nodes() > 1 {
            Overtime::IfCompleteBy(self.deadline)
        } else {
            Overtime::Until(self.deadline)
        }
    }

    fn finishes_downloads(&self, client: &Client) -> bool {
        client.finishes_downloads && self.repeat == Repeat::Read
    }

    /// Moves the deadline by the time of a download, so that a retry can follow if it broke off.
    /// A request ends although all its downloads break, since only one per node counts.
    pub(crate) fn discount(&mut self, client: &Client, download: Duration) {
        if self.finishes_downloads(client)
            && !download.is_zero()
            && self.tried.downloads < client.nodes()
        {
            self.tried.downloads += 1;
            self.deadline = self.deadline.saturating_add(download);
        }
    }

    /// Takes the outcome of an attempt. Returns that of the request, or `None` when the next
    /// attempt is due.
    pub async fn judge<T>(&mut self, client: &Client, outcome: Outcome<T>) -> Option<Outcome<T>> {
        if let Some(observer) = &client.observer {
            observer.attempted(client.env.now() - self.sent, outcome.is_definite());
        }
        let kind = outcome.refusal();
        let failure = match outcome {
            Outcome::Ok(_) => return Some(outcome),
            Outcome::Refused(problem) if kind == Some(ProblemKind::KeyInFlight) => {
                self.doubt();
                Failure::Unavailable(problem)
            }
            // The nodes and the client get a new token one after another.
            Outcome::Refused(problem)
                if problem.status == 401
                    && (client.was_admitted || self.tried.attempts + 1 < client.nodes()) =>
            {
                Failure::Unavailable(problem)
            }
            // The service does not store this refusal, so an earlier attempt can still run.
            Outcome::Refused(problem)
                if self.tried.may_run && !kind.is_some_and(ProblemKind::is_final) =>
            {
                return Some(Outcome::Unknown(Failure::Unavailable(problem)));
            }
            Outcome::Refused(_) => return Some(outcome),
            Outcome::Unknown(failure) => {
                self.doubt();
                failure
            }
            Outcome::Failed(failure) => failure,
        };
        self.count(client, failure);
        if client.env.now() < self.end(client) {
            client
                .env
                .sleep(PAUSE / 5 * self.tried.attempts.min(5) as u32)
                .await;
        }
        // Checked after the pause, in which the process may have been stopped.
        self.sent = client.env.now();
        if self.sent < self.end(client) {
            return None;
        }
        self.tried.clearest.take().map(|failure| match failure {
            _ if self.tried.may_run => Outcome::Unknown(failure),
            Failure::Unavailable(problem) if problem.is_denial() => Outcome::Refused(problem),
            _ => Outcome::Failed(failure),
        })
    }

    /// The current attempt may have run, or may run later.
    fn doubt(&mut self) {
        self.tried.may_run = self.repeat != Repeat::Read;
        match self.repeat {
            Repeat::Read | Repeat::Harmless => {}
            Repeat::Keyed => self.deadline = self.deadline.min(self.sent + KEYED_PATIENCE),
            Repeat::Never => (self.deadline, self.tried.clearest) = (self.sent, None),
        }
    }

    fn count(&mut self, client: &Client, failure: Failure) {
        let tried = &mut self.tried;
        tried.attempts += 1;
        if let Failure::Lookup { .. } = failure {
            let grace = mem::take(&mut self.lookup_grace);
            self.deadline = self.deadline.saturating_add(grace);
        }
        match failure {
            Failure::Timeout(_) | Failure::Lookup { .. } => {
                tried.timeouts += 1;
                if tried.timeouts.is_multiple_of(client.nodes()) {
                    self.timeout = self.timeout.saturating_mul(2);
                }
            }
            Failure::Connect { .. } => tried.unconnected += 1,
            // A proxy answers like this while its node is away or busy.
            Failure::Unintelligible {
                status: 408 | 429 | 500..,
                ..
            } => {}
            Failure::Unintelligible { .. }
            | Failure::Tls { .. }
            | Failure::Address { .. }
            | Failure::Unencrypted { .. }
            | Failure::Redirect { .. } => tried.wrong += 1,
            Failure::Unsendable(_) => self.deadline = self.sent,
            _ => {}
        }
        if tried.clearest.as_ref().map(clarity) <= Some(clarity(&failure)) {
            tried.clearest = Some(failure);
        }
    }

    /// The deadline, or an earlier time if all addresses seem to be wrong. An address that has
    /// answered once is right.
    fn end(&self, client: &Client) -> Duration {
        let tried = &self.tried;
        match client.startup_patience {
            _ if client.has_reached_a_node || tried.attempts < client.nodes() => self.deadline,
            _ if tried.wrong == tried.attempts => self.start,
            Some(patience) if tried.wrong + tried.unconnected == tried.attempts => {
                self.deadline.min(self.start + patience)
            }
            _ => self.deadline,
        }
    }
}

/// How much a failure tells the user. An answer tells more than the silence of another node.
fn clarity(failure: &Failure) -> u8 {
    match failure {
        Failure::Connect { .. }
        | Failure::ConnectionLost { .. }
        | Failure::Timeout(_)
        | Failure::Lookup { .. } => 0,
        Failure::Unavailable(_) => 2,
        _ => 1,
    }
}
