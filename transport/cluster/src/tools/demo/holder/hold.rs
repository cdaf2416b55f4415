//! The process of a lease holder.

use std::io::{self, BufRead, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::lines::{Line, RELEASE, machine_nanos};
use crate::api::{AcquireLease, LeaseGranted, ReleaseLease, RenewLease, Written};
use crate::client::seam::Observer;
use crate::client::{Client, Outcome, WriteOptions};
use crate::tools::demo::args::HolderArgs;
use crate::tools::demo::workload::REQUEST_TIMEOUT;

/// Time between two writes.
const PAUSE: Duration = Duration::from_millis(10);
/// Each holder writes its own range of this many values. The other clients share the first range.
const VALUES_PER_SESSION: u64 = 1 << 32;
/// Maximum time to wait before the next request for a lease that another holder has.
const MAX_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Renews the lease after this many writes. It does not use the clock: see [`hold()`].
const RENEW_AFTER: u64 = 2;

/// The demo has closed the standard output of this process.
struct Disconnected;

/// Acquires a lease and writes with its token. Ends when it is told to release the lease, when a
/// write is refused, or when its standard input ends. Reports each step on its standard output.
///
/// It never checks the clock to see whether it still has the lease. A careful holder does, but may
/// be paused between the check and the write. This holder always tests that case.
pub(crate) async fn hold(args: HolderArgs) -> ExitCode {
    die_with_parent();
    let (told, order) = watch::channel(false);
    let mut orders = order.clone();
    // Not a task of the runtime, which would wait for the blocked read when the process ends.
    std::thread::spawn(move || {
        for line in io::stdin().lock().lines() {
            match line {
                Ok(line) if line.trim() == RELEASE => told.send_replace(true),
                Ok(_) => continue,
                Err(_) => break,
            };
        }
    });
    let mut client = Client::new(&args.http, REQUEST_TIMEOUT).with_retries(Duration::MAX);
    client.observer = Some(Arc::new(Attempts));
    let mut holding = Holding {
        client,
        args,
        order,
        next: 0,
    };
    tokio::select! {
        // Ignore a closed output: nobody sees the exit code.
        _ = holding.run() => (),
        // The sender is dropped when the standard input ends.
        () = async { while orders.changed().await.is_ok() {} } => (),
    }
    ExitCode::SUCCESS
}

/// Asks the kernel to kill this process when the demo ends, because a stopped process does not see
/// the end of its standard input. On other systems than Linux, a stopped holder may outlive a demo
/// that is killed.
fn die_with_parent() {
    #[cfg(target_os = "linux")]
    if let Err(error) =
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
    {
        tracing::warn!(%error, "this holder may outlive the demo");
    }
}

struct Holding {
    client: Client,
    args: HolderArgs,
    /// Turns true when the holder must release the lease.
    order: watch::Receiver<bool>,
    next: u64,
}

impl Holding {
    async fn run(&mut self) -> Result<(), Disconnected> {
        let token = self.acquire().await?;
        for written in 1.. {
            if *self.order.borrow() {
                return self.release(token).await;
            }
            if !self.write(token).await? {
                return Ok(());
            }
            if written == RENEW_AFTER {
                self.renew(token).await?;
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn acquire(&mut self) -> Result<u64, Disconnected> {
        let asked = AcquireLease {
            owner: format!("holder-{}", self.args.number),
            ttl_ms: self.args.ttl_ms,
        };
        loop {
            let options = self.once();
            // The lease counts from the first attempt, because a retry gets the first answer.
            let call_ns = machine_nanos();
            let lease = &self.args.lease;
            let outcome = self.client.acquire(lease, &asked, &options).await;
            match outcome {
                Outcome::Ok(LeaseGranted { token, .. }) => {
                    say(&Line::Granted {
                        call_ns,
                        return_ns: machine_nanos(),
                        token,
                    })?;
                    return Ok(token);
                }
                Outcome::Refused(problem) => {
                    let wait = problem.remaining_ms.map(Duration::from_millis);
                    sleep(wait.unwrap_or(MAX_RETRY_PAUSE).min(MAX_RETRY_PAUSE)).await;
                }
                Outcome::Unknown(_) | Outcome::Failed(_) => sleep(MAX_RETRY_PAUSE).await,
            }
        }
    }

    /// Asks for more time. Continues after a refusal, because the service must refuse late writes.
    async fn renew(&mut self, token: u64) -> Result<(), Disconnected> {
        let ttl_ms = self.args.ttl_ms;
        let options = self.once();
        let call_ns = machine_nanos();
        let asked = RenewLease { token, ttl_ms };
        let outcome = self.client.renew(&self.args.lease, &asked, &options).await;
        match outcome {
            Outcome::Ok(_) => say(&Line::Renewed { call_ns }),
            _ => Ok(()),
        }
    }

    async fn release(&mut self, token: u64) -> Result<(), Disconnected> {
        let options = self.once();
        let lease = &self.args.lease;
        let asked = ReleaseLease { token };
        // A refusal means that the lease has ended already.
        let _ = self.client.release(lease, &asked, &options).await;
        say(&Line::Released)
    }

    /// Retries a write until its result is known. Returns whether it succeeded.
    async fn write(&mut self, token: u64) -> Result<bool, Disconnected> {
        let options = self.once().under_lease(self.args.lease.clone(), token);
        let key = &self.args.key;
        let value = self.args.number * VALUES_PER_SESSION + self.next;
        let call_ns = machine_nanos();
        say(&Line::Writing { call_ns, value })?;
        let outcome = self.client.put(key, value.to_string(), &options).await;
        let return_ns = machine_nanos();
        if let Outcome::Ok(Written { revision }) = outcome {
            say(&Line::Written {
                return_ns,
                revision,
            })?;
            return Ok(true);
        }
        // Without this line, the demo records the write as unknown.
        if let Some(problem) = outcome.refusal().map(|kind| kind.name().to_owned()) {
            say(&Line::Refused { return_ns, problem })?;
        }
        Ok(false)
    }

    /// Options with a fresh idempotency key.
    fn once(&mut self) -> WriteOptions {
        self.next += 1;
        let key = format!(
            "demo-{:x}-{}-{}",
            self.args.run, self.args.number, self.next
        );
        WriteOptions::default().idempotency_key(key)
    }
}

/// Reports each attempt.
#[derive(Debug)]
struct Attempts;

impl Observer for Attempts {
    fn attempted(&self, took: Duration, answered: bool) {
        let return_ns = machine_nanos();
        // The next step notices a closed output.
        let _ = say(&Line::Attempt {
            call_ns: return_ns - took.as_nanos() as u64,
            return_ns,
            answered,
        });
    }
}

fn say(line: &Line) -> Result<(), Disconnected> {
    // Cannot fail for this type.
    let mut text = serde_json::to_vec(line).unwrap_or_default();
    text.push(b'\n');
    let mut out = io::stdout().lock();
    let said = out.write_all(&text).and_then(|()| out.flush());
    said.map_err(|_| Disconnected)
}
