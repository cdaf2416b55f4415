//! Waits for a lease, for `quorate lease acquire` and `quorate lease run`.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::CommandError;
use super::args::AcquireArgs;
use super::connect::{answer, once};
use crate::api::{AcquireLease, LeaseGranted, ProblemKind, ReleaseLease};
use crate::client::{Client, Failure, Outcome, WriteOptions};
use crate::interrupts::Interrupts;

/// The longest time between two requests of a waiter.
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// The time that a node has to answer a waiter. The next node must be asked before the place in the
/// queue expires.
const ATTEMPT: Duration = Duration::from_secs(2);

pub(super) enum NotAcquired {
    /// Somebody else holds the lease. Contains the message for the user, and a failure if an
    /// unanswered request can still get the lease.
    Held(String, Option<Failure>),
    /// With the exit code for the signal.
    Interrupted(u8),
    Failed(CommandError),
}

/// Waits for the lease as long as the options allow. `patience` is the value of `--timeout`.
pub(super) async fn acquire(
    client: &mut Client,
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
    tokio::spawn(client.learn_members());
    if args.wait > 0 {
        client.timeout = ATTEMPT;
        client.startup_patience = None;
    }
    let signal = tokio::select! {
        acquired = request.wait(client, patience, Duration::from_secs(args.wait)) => return acquired,
        signal = interrupts.next() => signal,
    };
    let _ = timeout(ATTEMPT, request.withdraw(client)).await;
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
    /// Repeats the request until the lease is granted.
    async fn wait(
        &mut self,
        client: &mut Client,
        patience: Duration,
        wait: Duration,
    ) -> Result<LeaseGranted, NotAcquired> {
        let start = Instant::now();
        let left = || wait.saturating_sub(start.elapsed());
        let mut doubt = None;
        let outcome = loop {
            // The last request leaves the queue.
            let queues = !left().is_zero();
            client.patience = Some(left().max(patience));
            let outcome = if queues {
                client.queue(self.name, &self.asked, &self.options).await
            } else {
                client.acquire(self.name, &self.asked, &self.options).await
            };
            let problem = match &outcome {
                Outcome::Refused(problem) => problem,
                Outcome::Unknown(Failure::Unavailable(problem)) => {
                    doubt = Some(Failure::Unavailable(problem.clone()));
                    problem
                }
                _ => break outcome,
            };
            let remaining_ms = problem.remaining_ms.unwrap_or_default();
            match problem.kind() {
                // This request has missed its turn.
                Some(ProblemKind::LeaseLost) => (self.options, doubt) = (once(), None),
                // A leader of 0.1.4 can still write a command of version 1. The cluster stores its
                // answer, and would repeat it for ten minutes.
                Some(ProblemKind::LeaseHeld) if client.was_replayed => self.options = once(),
                Some(ProblemKind::LeaseHeld) if queues => {
                    sleep(
                        Duration::from_millis(remaining_ms)
                            .min(MAX_PAUSE)
                            .min(left()),
                    )
                    .await
                }
                Some(ProblemKind::LeaseHeld) => {
                    let why = format!(
                        "{:?} holds the lease {:?} for another {}. Retry later, or wait longer \
                         with --wait",
                        problem.holder.as_deref().unwrap_or_default(),
                        self.name,
                        seconds(remaining_ms)
                    );
                    return Err(NotAcquired::Held(why, doubt));
                }
                _ => break outcome,
            }
        };
        let outcome = match outcome {
            Outcome::Failed(failure) if doubt.is_some() => Outcome::Unknown(failure),
            Outcome::Refused(problem) if doubt.is_some() => {
                Outcome::Unknown(Failure::Unavailable(problem))
            }
            outcome => outcome,
        };
        answer(outcome).map_err(NotAcquired::Failed)
    }

    /// Leaves the queue, and releases the lease if it was granted meanwhile.
    async fn withdraw(&self, client: &mut Client) {
        let granted = client.acquire(self.name, &self.asked, &self.options).await;
        if let Outcome::Ok(LeaseGranted { token, .. }) = granted {
            let asked = ReleaseLease { token };
            let options = WriteOptions::default();
            let _ = client.release(self.name, &asked, &options).await;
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
