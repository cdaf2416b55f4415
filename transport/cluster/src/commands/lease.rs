//! `quorate lease`.

use std::process::ExitCode;
use std::time::Duration;

use quorate_clocks::Instant;
use tokio::time::sleep;

use super::pages::print_pages;
use super::session::once;
use super::{CommandError, Session, line, run};
use crate::api::{
    AcquireLease, LeaseGranted, LeaseReleased, LeaseState, ProblemKind, ReleaseLease, RenewLease,
};
use crate::cli::{AcquireArgs, LeaseArgs, LeaseCommand};
use crate::client::{Client, Outcome, Page, Route};
use crate::service::Guard;
use crate::terminal::{Table, print};

const HEAD: [&str; 4] = ["LEASE", "TOKEN", "EXPIRES IN", "OWNER"];
/// The longest time between two requests for a lease that somebody else holds.
const MAX_PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn run(args: LeaseArgs) -> Result<ExitCode, CommandError> {
    let json = args.connect.json;
    let mut session = Session::new(&args.connect)?;
    match args.command {
        LeaseCommand::List { prefix, level } => {
            let page = Page {
                prefix,
                ..Page::default()
            };
            let level = level.consistency;
            let ask = async |client: &mut Client, page: &Page| client.leases(page, level).await;
            print_pages(&mut session, json, page, Some(HEAD), row, ask).await?;
        }
        LeaseCommand::Show { name, level } => {
            let level = level.consistency;
            let read = session.read(async |client| client.lease(&name, level, Route::Leader).await);
            let Some(lease) = read.await?.found else {
                return Err(CommandError::Refused(format!(
                    "nobody holds the lease {name:?}"
                )));
            };
            print(if json {
                line(&lease)
            } else {
                Table::new().lines(&[HEAD.map(str::to_owned), row(&lease)])
            })?;
        }
        LeaseCommand::Acquire(args) => {
            let (granted, _) = acquire(&mut session, &args).await?;
            print(if json {
                line(&granted)
            } else {
                format!("{}:{}\n", granted.name, granted.token)
            })?;
        }
        LeaseCommand::Renew { lease, ttl } => {
            let asked = RenewLease {
                token: lease.token,
                ttl_ms: ttl * 1_000,
            };
            let options = once();
            let renewed = session
                .write(async |client| client.renew(&lease.lease, &asked, &options).await)
                .await?;
            print(if json {
                line(&renewed)
            } else {
                format!("expires in {}\n", seconds(renewed.ttl_ms))
            })?;
        }
        LeaseCommand::Release { lease } => {
            let released = release(&mut session, &lease).await?;
            print(if json {
                line(&released)
            } else {
                "released\n".to_owned()
            })?;
        }
        LeaseCommand::Run { lease, command } => {
            return Ok(run::run(&args.connect, &lease, &command).await);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Waits for the lease as long as the options allow. Returns also when the successful request was sent, on the clock of the session.
pub(super) async fn acquire(
    session: &mut Session,
    args: &AcquireArgs,
) -> Result<(LeaseGranted, Instant), CommandError> {
    let clock = session.clock;
    let start = clock.now();
    let asked = AcquireLease {
        owner: args.owner.clone().unwrap_or_else(owner),
        ttl_ms: args.ttl * 1_000,
    };
    loop {
        let sent_at = clock.now();
        let options = once();
        let mut holder_leaves_in = None;
        let granted = session.write(async |client| {
            let mut outcome = client.acquire(&args.name, &asked, &options).await;
            if let Outcome::Refused(problem) = &mut outcome
                && problem.kind() == Some(ProblemKind::LeaseHeld)
                && let (Some(holder), Some(millis)) = (&problem.holder, problem.remaining_ms)
            {
                holder_leaves_in = Some(Duration::from_millis(millis));
                problem.detail = format!(
                    "{holder:?} holds the lease {:?} for another {}. Retry later, or wait longer with --wait",
                    args.name,
                    seconds(millis)
                );
            }
            outcome
        });
        let refused = match granted.await {
            Ok(granted) => return Ok((granted, sent_at)),
            Err(error) => error,
        };
        let waited = clock.now().since(start);
        let left = Duration::from_secs(args.wait).saturating_sub(waited);
        match holder_leaves_in {
            Some(pause) if !left.is_zero() => sleep(pause.min(left).min(MAX_PAUSE)).await,
            _ => return Err(refused),
        }
    }
}

pub(super) async fn release(
    session: &mut Session,
    lease: &Guard,
) -> Result<LeaseReleased, CommandError> {
    let asked = ReleaseLease { token: lease.token };
    let options = once();
    session
        .write(async |client| client.release(&lease.lease, &asked, &options).await)
        .await
}

fn owner() -> String {
    let user = std::env::var("USER").unwrap_or_else(|_| "somebody".to_owned());
    let machine = rustix::system::uname();
    format!("{user}@{}", machine.nodename().to_string_lossy())
}

fn row(lease: &LeaseState) -> [String; 4] {
    [
        lease.name.clone(),
        lease.token.to_string(),
        seconds(lease.remaining_ms),
        lease.owner.clone(),
    ]
}

fn seconds(millis: u64) -> String {
    format!("{} s", millis.div_ceil(1_000))
}
