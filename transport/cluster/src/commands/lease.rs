//! `quorate lease`.

use std::process::ExitCode;
use std::time::Duration;

use super::acquire::{NotAcquired, acquire, seconds};
use super::args::{LeaseArgs, LeaseCommand};
use super::connect::{answer, once};
use super::pages::print_pages;
use super::{CommandError, line, print_answer, run, say};
use crate::api::{LeaseState, ReleaseLease, RenewLease};
use crate::client::{Client, Level, Page, Route, WriteOptions};
use crate::interrupts::Interrupts;
use crate::service::Guard;
use crate::terminal::{Table, print, visible_name};

const HEAD: [&str; 4] = ["LEASE", "TOKEN", "EXPIRES IN", "OWNER"];

pub(super) async fn run(args: LeaseArgs) -> Result<ExitCode, CommandError> {
    let json = args.connect.json;
    let patience = Duration::from_secs(args.connect.timeout);
    let mut client = args.connect.to_client()?;
    match args.command {
        LeaseCommand::List { prefix, level } => {
            let page = Page {
                prefix,
                ..Page::default()
            };
            let level = level.consistency;
            let ask = async |client: &mut Client, page: &Page| client.leases(page, level).await;
            print_pages(&mut client, json, page, Some(HEAD), row, ask).await?;
        }
        LeaseCommand::Show { name, level } => {
            let level = level.consistency;
            let Some(lease) = answer(client.lease(&name, level, Route::Leader).await)?.found else {
                return Err(CommandError::Refused(format!(
                    "nobody holds the lease {name:?}"
                )));
            };
            let text = Table::new().lines(&[HEAD.map(str::to_owned), row(&lease)]);
            print(if json { line(&lease) } else { text })?;
        }
        LeaseCommand::Acquire(args) => {
            let mut interrupts = Interrupts::new()
                .map_err(|error| CommandError::Input(format!("cannot catch signals: {error}")))?;
            let granted = match acquire(&mut client, patience, &args, &mut interrupts).await {
                Ok(granted) => granted,
                Err(NotAcquired::Held(_, Some(failure))) => {
                    return Err(CommandError::Unknown { failure });
                }
                Err(NotAcquired::Held(why, None)) => return Err(CommandError::Refused(why)),
                Err(NotAcquired::Interrupted(code)) => return Ok(ExitCode::from(code)),
                Err(NotAcquired::Failed(error)) => return Err(error),
            };
            let text = format!("{}:{}\n", visible_name(&granted.name), granted.token);
            print_answer(json, &granted, &text)?;
        }
        LeaseCommand::Renew { lease, ttl } => {
            let asked = RenewLease {
                token: lease.token,
                ttl_ms: ttl * 1_000,
            };
            // A repeated renewal is harmless, so it needs no idempotency key.
            let options = WriteOptions::default();
            let renewed = answer(client.renew(&lease.lease, &asked, &options).await)?;
            let text = format!("expires in {}\n", seconds(renewed.ttl_ms));
            print_answer(json, &renewed, &text)?;
        }
        LeaseCommand::Release { lease } => {
            let asked = ReleaseLease { token: lease.token };
            let options = once();
            let released = answer(client.release(&lease.lease, &asked, &options).await)?;
            print_answer(json, &released, "released\n")?;
            say_if_waiting(client, &lease).await;
        }
        LeaseCommand::Run { lease, command } => {
            return Ok(run::run(client, patience, &lease, &command).await);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Tells the user if a release waits for a job. The release has succeeded, so this asks only once.
async fn say_if_waiting(mut client: Client, released: &Guard) {
    client.patience = None;
    let read = client.lease(&released.lease, Level::Linearizable, Route::Leader);
    if let Some(held) = read.await.ok().and_then(|read| read.found)
        && held.token == released.token
    {
        let message = format!(
            "the job of {:?} may still be running. The lease is free when that job has stopped, or \
             in {} at the latest",
            held.owner,
            seconds(held.remaining_ms)
        );
        say("lease", message);
    }
}

fn row(lease: &LeaseState) -> [String; 4] {
    let remark = if lease.released { " (released)" } else { "" };
    [
        lease.name.clone(),
        lease.token.to_string(),
        seconds(lease.remaining_ms) + remark,
        lease.owner.clone(),
    ]
}
