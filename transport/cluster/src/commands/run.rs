//! `quorate lease run`: a command that runs only while its lease is held.

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, IsTerminal};
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_leases::{Drift, SafeUntil};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use super::lease::{acquire, release};
use super::session::once;
use super::{CommandError, Session, say};
use crate::api::RenewLease;
use crate::cli::{AcquireArgs, ConnectArgs};
use crate::client::Outcome;
use crate::service::Guard;

/// Time between two looks at the clock. It is short, because the timers of tokio stand still while the machine sleeps.
const TICK: Duration = Duration::from_millis(100);
/// Somebody else holds the lease, or it was lost.
const NOT_HELD: u8 = 124;
const NO_ANSWER: u8 = 125;
const NOT_STARTED: u8 = 126;

pub(super) async fn run(
    connect: &ConnectArgs,
    args: &AcquireArgs,
    command: &[OsString],
) -> ExitCode {
    let ttl = Duration::from_secs(args.ttl);
    // Several renewals must fail before the lease is lost.
    let mut session = match Session::new(connect) {
        Ok(session) => session.with_attempts(ttl / 6),
        Err(error) => return failed(error.exit_code(), error),
    };
    let (granted, sent_at) = match acquire(&mut session, args).await {
        Ok(granted) => granted,
        Err(error) => {
            let code = match &error {
                CommandError::Refused(_) => NOT_HELD,
                _ => NO_ANSWER,
            };
            return failed(code, error);
        }
    };
    let lease = Guard {
        lease: granted.name,
        token: granted.token,
    };
    let mut held = Held {
        ttl,
        lease,
        sent_at,
        session,
    };
    if !held.safe_until().is_safe(held.session.clock.now()) {
        let late =
            "the lease was granted, but the answer came too late to use it. Retry, or raise --ttl";
        return failed(NOT_HELD, late);
    }
    let name = format!("{}:{}", held.lease.lease, held.lease.token);
    let mut process = Command::new(&command[0]);
    process.args(&command[1..]).env("QUORATE_LEASE", name);
    // A signal then reaches everything that the command has started. On a terminal, it could not read any more.
    let has_group = !io::stdin().is_terminal();
    if has_group {
        process.process_group(0);
    }
    let ended = match process.spawn() {
        Ok(child) => {
            let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
            let mut job = Job {
                child,
                pid,
                has_group,
            };
            held.supervise(&mut job).await
        }
        Err(error) => {
            let error = format!("cannot start {}: {error}", command[0].display());
            Ok((failed(NOT_STARTED, error), true))
        }
    };
    // After an error, the command may still run.
    let (code, is_held) = ended.unwrap_or_else(|error| (failed(NO_ANSWER, error), false));
    if is_held && let Err(error) = release(&mut held.session, &held.lease).await {
        let ttl = args.ttl;
        say(
            "lease",
            format!("cannot release the lease, so it expires in {ttl} s: {error}"),
        );
    }
    code
}

fn failed(code: u8, error: impl Display) -> ExitCode {
    say("lease", error);
    ExitCode::from(code)
}

struct Held {
    session: Session,
    lease: Guard,
    ttl: Duration,
    /// When the last successful request for the lease was sent, on the clock of the session.
    sent_at: Instant,
}

impl Held {
    /// Waits for the command, and renews the lease meanwhile. Returns also whether the lease is still held.
    async fn supervise(&mut self, job: &mut Job) -> io::Result<(ExitCode, bool)> {
        let mut terminate = signal(SignalKind::terminate())?;
        // A terminal sends these to the command, too. This process must live longer than the command, to release the lease.
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let margin = self.margin();
        let mut lost = pin!(self.keep());
        let why = loop {
            tokio::select! {
                ended = job.child.wait() => return Ok((exit_code(ended?), true)),
                _ = terminate.recv() => job.send(Signal::TERM),
                _ = interrupt.recv(), if job.has_group => job.send(Signal::INT),
                _ = hangup.recv(), if job.has_group => job.send(Signal::HUP),
                why = &mut lost => break why,
            }
        };
        say("lease", format!("{why}. Ending the command"));
        job.send(Signal::TERM);
        let ended = timeout(margin, job.child.wait()).await;
        // What the command has started may outlive it.
        if ended.is_err() || job.has_group {
            job.send(Signal::KILL);
        }
        job.child.wait().await?;
        Ok((ExitCode::from(NOT_HELD), false))
    }

    /// The time that the command gets to end before the lease expires.
    fn margin(&self) -> Duration {
        self.ttl / 5
    }

    fn safe_until(&self) -> SafeUntil {
        SafeUntil::new(self.sent_at, self.ttl, Drift::SLEWED, self.margin())
    }

    /// Renews the lease after each third of its time. Returns why the lease is lost, in time to end the command.
    async fn keep(&mut self) -> String {
        let asked = RenewLease {
            token: self.lease.token,
            ttl_ms: self.ttl.as_millis() as u64,
        };
        loop {
            let safe = self.safe_until();
            sleep(TICK).await;
            let now = self.session.clock.now();
            if !safe.is_safe(now) {
                return "the lease was not renewed in time".to_owned();
            }
            if now.since(self.sent_at) < self.ttl / 3 {
                continue;
            }
            let options = once();
            let renewal = self
                .session
                .client
                .renew(&self.lease.lease, &asked, &options);
            match timeout(safe.remaining(now), renewal).await {
                Ok(Outcome::Ok(_)) => self.sent_at = now,
                Ok(Outcome::Refused(problem)) => return problem.detail,
                _ => {}
            }
        }
    }
}

/// The command, and what it has started.
struct Job {
    child: Child,
    pid: Option<Pid>,
    /// The command leads a process group of its own.
    has_group: bool,
}

impl Job {
    fn send(&self, signal: Signal) {
        let Some(pid) = self.pid else { return };
        // Both fail if everything has ended.
        let _ = if self.has_group {
            kill_process_group(pid, signal)
        } else {
            kill_process(pid, signal)
        };
    }
}

/// That of the command, or 128 and the number of the signal that ended it, as shells do.
fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or_else(|| Some(128 + status.signal()?));
    ExitCode::from(
        code.and_then(|code| code.try_into().ok())
            .unwrap_or(u8::MAX),
    )
}
