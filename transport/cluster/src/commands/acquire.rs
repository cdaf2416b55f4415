//! Waits for a lease, for `quorate lease acquire` and `quorate lease run`.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::args::AcquireArgs;
use super::session::once;
use super::{CommandError, Session};
use crate::api::{AcquireLease, LeaseGranted, ProblemKind, ReleaseLease};
use crate::client::{Outcome, WriteOptions};
use crate::interrupts::Interrupts;

/// The longest time between two requests of a waiter.
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// The time that a node has to answer a waiter. The next node must be asked before the place in the
/// queue expires.
const ATTEMPT: Duration = Duration::from_secs(2);

pub(super) enum NotAcquired {
    /// Somebody else holds the lease. Contains the message for the user.
    Held(String),
    /// With the exit code for the signal.
    Interrupted(u8),
    Failed(CommandError),
}

/// Waits for the lease as long as the options allow. `patience` is the value of `--timeout`.
pub(super) async fn acquire(
    session: &mut Session,
    patience: Duration,
    args: &AcquireArgs,
    interrupts: &mut Interrupts,
) -> Result<LeaseGranted, NotAcquired> {
    let mut request = Request {
        name: &args.name,
        asked: AcquireLease {
            owner: args.owner.clone().unwrap_or_else(owner),
            ttl_ms: args.ttl.max(args.hold.unwrap_or(0)) * 1_000,
        },
        options: once(),
    };
    if args.wait > 0 {
        session.set_attempts(ATTEMPT);
    }
    let signal = tokio::select! {
        acquired = request.wait(session, patience, Duration::from_secs(args.wait)) => return acquired,
        signal = interrupts.next() => signal,
    };
    let _ = timeout(ATTEMPT, request.withdraw(session)).await;
    Err(NotAcquired::Interrupted(exit_code(signal)))
}

/// The exit code that shells report for a process that this signal has ended.
pub(super) fn exit_code(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}

struct Request<'a> {
    name: &'a str,
    asked: AcquireLease,
    /// The idempotency key identifies the place in the queue.
    options: WriteOptions,
}

impl Request<'_> {
    /// Repeats the request until the lease is granted. An older node has no queue, and treats each
    /// request as a new attempt.
    async fn wait(
        &mut self,
        session: &mut Session,
        patience: Duration,
        wait: Duration,
    ) -> Result<LeaseGranted, NotAcquired> {
        let start = Instant::now();
        let left = || wait.saturating_sub(start.elapsed());
        loop {
            // The last request leaves the queue.
            let queues = !left().is_zero();
            if !wait.is_zero() {
                session.set_patience(left().max(patience));
            }
            let mut refusal = None;
            let granted = session.write(async |client| {
                let outcome = if queues {
                    client.queue(self.name, &self.asked, &self.options).await
                } else {
                    client.acquire(self.name, &self.asked, &self.options).await
                };
                refusal = match &outcome {
                    Outcome::Refused(problem) => Some((problem.clone(), client.was_replayed())),
                    _ => None,
                };
                outcome
            });
            let error = match granted.await {
                Ok(granted) => return Ok(granted),
                Err(error) => error,
            };
            let Some((problem, is_replayed)) = refusal else {
                return Err(NotAcquired::Failed(error));
            };
            let remaining_ms = problem.remaining_ms.unwrap_or_default();
            match problem.kind() {
                // This request has missed its turn.
                Some(ProblemKind::LeaseLost) => self.options = once(),
                // A cluster with commands of version 1 stores this answer, and would repeat it for
                // ten minutes.
                Some(ProblemKind::LeaseHeld) if is_replayed => self.options = once(),
                Some(ProblemKind::LeaseHeld) if queues => {
                    sleep(
                        Duration::from_millis(remaining_ms)
                            .min(MAX_PAUSE)
                            .min(left()),
                    )
                    .await
                }
                Some(ProblemKind::LeaseHeld) => {
                    return Err(NotAcquired::Held(format!(
                        "{:?} holds the lease {:?} for another {}. Retry later, or wait longer with --wait",
                        problem.holder.unwrap_or_default(),
                        self.name,
                        seconds(remaining_ms)
                    )));
                }
                _ => return Err(NotAcquired::Failed(error)),
            }
        }
    }

    /// Leaves the queue, and releases the lease if it was granted meanwhile.
    async fn withdraw(&self, session: &mut Session) {
        let granted = session
            .write(async |client| client.acquire(self.name, &self.asked, &self.options).await);
        if let Ok(LeaseGranted { token, .. }) = granted.await {
            let (asked, options) = (ReleaseLease { token }, WriteOptions::default());
            let _ = session
                .write(async |client| client.release(self.name, &asked, &options).await)
                .await;
        }
    }
}

fn owner() -> String {
    let user = std::env::var("USER").unwrap_or_else(|_| "somebody".to_owned());
    let machine = rustix::system::uname();
    format!("{user}@{}", machine.nodename().to_string_lossy())
}

pub(super) fn seconds(millis: u64) -> String {
    format!("{} s", millis.div_ceil(1_000))
}
