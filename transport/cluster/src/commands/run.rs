//! `quorate lease run`: a command that runs only while its lease is held.

use std::ffi::OsString;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_clocks::Instant;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::acquire::{NotAcquired, acquire, exit_code};
use super::args::AcquireArgs;
use super::connect::answer;
use super::job::{End, Job, now};
use super::renewal::{Renewal, of_job};
use super::{CommandError, say};
use crate::api::{LeaseGranted, MIN_LEASE_TTL_MS, ProblemKind, ReleaseLease, RenewLease};
use crate::client::Client;
use crate::interrupts::Interrupts;

/// Somebody else holds the lease, or it was lost while the command ran.
const NOT_HELD: u8 = 124;
const FAILED: u8 = 125;
/// How long a message may wait for the reader of stderr.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(
    client: Client,
    patience: Duration,
    args: &AcquireArgs,
    command: &[OsString],
) -> ExitCode {
    let exit = hold(client, patience, args, command).await;
    // Messages come last, when the job has ended and the lease is released, because stderr may
    // block.
    if let Some(message) = exit.message {
        let (done, is_done) = oneshot::channel();
        let _ = std::thread::Builder::new().spawn(move || {
            say("lease", message);
            done.send(())
        });
        let _ = timeout(MESSAGE_TIMEOUT, is_done).await;
    }
    ExitCode::from(exit.code)
}

struct Exit {
    code: u8,
    message: Option<String>,
}

impl Exit {
    fn silent(code: u8) -> Self {
        Self {
            code,
            message: None,
        }
    }

    fn saying(code: u8, message: impl ToString) -> Self {
        let message = Some(message.to_string());
        Self { code, message }
    }
}

/// Acquires the lease, runs the job, and releases the lease.
async fn hold(
    mut client: Client,
    patience: Duration,
    args: &AcquireArgs,
    command: &[OsString],
) -> Exit {
    let mut interrupts = match Interrupts::unless_ignored() {
        Ok(interrupts) => interrupts,
        Err(error) => return Exit::saying(FAILED, format!("cannot catch signals: {error}")),
    };
    let granted = match acquire(&mut client, patience, args, &mut interrupts).await {
        Ok(granted) => granted,
        Err(NotAcquired::Held(why, _)) => return Exit::saying(NOT_HELD, why),
        Err(NotAcquired::Interrupted(code)) => return Exit::silent(code),
        Err(NotAcquired::Failed(error @ CommandError::Input(_))) => {
            return Exit::saying(error.exit_code(), error);
        }
        Err(NotAcquired::Failed(error)) => return Exit::saying(FAILED, error),
    };
    let ttl = Duration::from_secs(args.ttl);
    let kept_until = now() + Duration::from_secs(args.hold.unwrap_or(0));
    let mut renewal = Renewal::new(client.clone(), &granted, ttl);
    let lease = format!("{}:{}", granted.name, granted.token);
    let linger = args.linger.map(Duration::from_secs);
    let end = supervise(
        &mut renewal,
        patience,
        command,
        lease,
        linger,
        &mut interrupts,
    )
    .await;
    let is_kept = matches!(end, Ok(End::Exited(_))) && now() < kept_until;
    let mut exit = match end {
        Ok(End::Exited(code)) => Exit::silent(code),
        Ok(End::NotStarted { code, why }) => Exit::saying(code, why),
        Ok(End::Overdue) => {
            let why = format!("ended the command, because {}", renewal.why_lost());
            // After a refusal, a release may wait for the end of the job. Otherwise the lease is
            // about to expire, and the cluster may not answer.
            if !renewal.was_refused {
                return Exit::saying(NOT_HELD, why);
            }
            Exit::saying(NOT_HELD, why)
        }
        // The lease is left to expire, because nobody has seen the end of the job.
        Ok(End::Unwatched) => {
            return Exit::saying(
                FAILED,
                "killed the command, because its watchdog process has ended",
            );
        }
        Err(Unstarted::Interrupted(code)) => Exit::silent(code),
        Err(Unstarted::Failed(why)) => Exit::saying(FAILED, why),
        Err(Unstarted::NotRenewed) => Exit::saying(
            FAILED,
            format!("did not start the command, because {}", renewal.why_lost()),
        ),
    };
    client.patience = Some(patience.min(ttl));
    if is_kept {
        tokio::select! {
            () = keep_without_job(&mut client, &granted) => {}
            _ = interrupts.next() => {}
        }
        return exit;
    }
    // A repeated release is harmless, so it needs no idempotency key.
    let asked = ReleaseLease {
        token: granted.token,
    };
    let options = of_job(false);
    let released = tokio::select! {
        released = client.release(&granted.name, &asked, &options) => released,
        _ = interrupts.next() => return exit,
    };
    if released.refusal() != Some(ProblemKind::LeaseLost)
        && let Err(error) = answer(released)
    {
        exit.message.get_or_insert_with(|| {
            format!("cannot release the lease, so it stays held until it expires: {error}")
        });
    }
    exit
}

/// Leaves the lease to expire, as `--hold` asks, but lets a release end it at once. If this fails,
/// a release waits for the expiry.
async fn keep_without_job(client: &mut Client, granted: &LeaseGranted) {
    // A renewal never shortens a lease.
    let asked = RenewLease {
        token: granted.token,
        ttl_ms: MIN_LEASE_TTL_MS,
    };
    let _ = client.renew(&granted.name, &asked, &of_job(false)).await;
}

/// Why there was no job.
enum Unstarted {
    /// With the exit code.
    Interrupted(u8),
    NotRenewed,
    Failed(String),
}

/// Starts the job after the first renewal, and renews the lease until the whole job has ended.
async fn supervise(
    renewal: &mut Renewal,
    patience: Duration,
    command: &[OsString],
    lease: String,
    linger: Option<Duration>,
    interrupts: &mut Interrupts,
) -> Result<End, Unstarted> {
    let grace = renewal.grace();
    let (publisher, mut deadline) = watch::channel(Instant::ORIGIN);
    let is_stopped = AtomicBool::new(false);
    let mut lost = pin!(renewal.keep(&publisher, &is_stopped));
    tokio::select! {
        first = timeout(patience, deadline.changed()) => drop(first.map_err(|_| Unstarted::NotRenewed)?),
        () = &mut lost => return Err(Unstarted::NotRenewed),
        signal = interrupts.next() => return Err(Unstarted::Interrupted(exit_code(signal))),
    }
    let job = Job::start(command, lease, *deadline.borrow(), grace, linger);
    let mut job = job.map_err(|error| {
        Unstarted::Failed(format!("cannot start the watchdog of the command: {error}"))
    })?;
    let mut is_lost = false;
    loop {
        // A stopped job must not keep the lease forever, so renewals pause with it.
        is_stopped.store(job.is_stopped(), Ordering::Relaxed);
        tokio::select! {
            end = job.step() => if let Some(end) = end {
                return Ok(end);
            },
            signal = interrupts.next() => job.signal(signal),
            _ = deadline.changed(), if !is_lost => job.set_deadline(*deadline.borrow()),
            () = &mut lost, if !is_lost => {
                is_lost = true;
                job.set_deadline(now());
            }
        }
    }
}
